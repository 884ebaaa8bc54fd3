//! Pins the answers to each operation for a tenant in each situation, at feature level 24.
//!
//! `golden/conflicts.txt` has a line for each rejection. The commands reach `apply` directly, as after a change of leader, and have request
//! ids, so each digest covers the stored text. Only the leader refuses a move.

use std::fmt::Write as _;
use std::path::Path;

use crate::common::sleep::put_spares;
use crate::common::*;
use roadstead_core::model::backup::{BackupCommand, Point};
use roadstead_core::model::migration::{Control, MoveOptions, Stage};
use roadstead_core::model::sleep::{Order, SleepCommand};
use roadstead_core::model::spare::Per;
use roadstead_core::model::{
    AdoptionControl, Ask, Command, Desired, Envelope, FeatureLevel, MovesAtOnce, ObservedPhase, Outcome, Tenant, TenantSpec, TroubleKind,
    UNFINISHED_COPY,
};

fn move_to(tenant: &str, cluster: &str) -> Ask {
    Ask::MoveTenant { name: name(tenant), to: Some(name(cluster)), options: MoveOptions::default() }
}

fn moved(fleet: &mut Fleet, cluster: &str, stage: Stage) {
    fleet.must(move_to("a", cluster));
    carry(fleet, "a", stage);
}

fn hibernate(fleet: &mut Fleet) {
    let spec = Box::new(TenantSpec { desired: Desired::Hibernated, ..fleet.tenant("a").spec });
    fleet.must(Ask::UpdateTenant { spec, expected: None });
}

fn purge(fleet: &mut Fleet, tenant: &str) {
    fleet.must(Ask::ReleaseTenant { name: name(tenant), purge: true, expected: None });
}

/// A fleet whose tenant `a` runs in `c0`, and has a backup.
fn fleet(is_adopted: bool) -> (Fleet, Point) {
    let mut fleet = Fleet::with_clusters(6, 10, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel(24) });
    fleet.support_moves();
    backups::add_tenant(&mut fleet, "other", "c5");
    let spec = Box::new(TenantSpec { version: "saved".to_owned(), ..if is_adopted { adopted("a") } else { spec("a") } });
    fleet.must(Ask::AdoptTenant { spec, cluster: name("c0"), shard: None });
    fleet.observe("a", ObservedPhase::Running);
    fleet.report_facts("a", &[("data", 1)], None);
    backups::begin_repository(&mut fleet, "a");
    let point = backups::back_up(&mut fleet, "a");
    (fleet, point)
}

const SITUATIONS: [&str; 22] = [
    "running",
    "hibernated",
    "restoring",
    "restoring and purged",
    "unfinished copy",
    "lost volume",
    "pending",
    "pending and hibernated",
    "deleted",
    "purged",
    "copying",
    "copying and deleted",
    "last copy",
    "switched",
    "rolling back",
    "soaking",
    "soaking with lost data",
    "one old copy",
    "all old copies",
    "queued",
    "spare",
    "purged spare",
];

/// Brings a tenant into a situation, and returns it.
fn arrange(fleet: &mut Fleet, point: &Point, situation: &str) -> Tenant {
    let mut tenant = "a".to_owned();
    match situation {
        "running" => {}
        "hibernated" => hibernate(fleet),
        "restoring" | "restoring and purged" => drop(fleet.must(backups::ask(BackupCommand::Restore(name("a"), point.clone())))),
        "unfinished copy" => drop(fleet.report_facts("a", &[], Some((TroubleKind::Blocked, UNFINISHED_COPY)))),
        "lost volume" => drop(fleet.report_facts("a", &[], Some((TroubleKind::VolumeLost, "gone")))),
        "pending" | "pending and hibernated" => drop(fleet.must(Ask::DeleteCluster { name: name("c0"), forget: true })),
        "deleted" => drop(fleet.release("a")),
        "purged" => purge(fleet, "a"),
        "copying" | "copying and deleted" | "rolling back" => moved(fleet, "c1", Stage::PreCopy),
        "last copy" => moved(fleet, "c1", Stage::FinalCopy),
        "switched" => moved(fleet, "c1", Stage::Activate),
        "soaking" | "soaking with lost data" => moved(fleet, "c1", Stage::Soak),
        "one old copy" => ["c1", "c2"].into_iter().for_each(|cluster| moved(fleet, cluster, Stage::Soak)),
        "all old copies" => ["c1", "c2", "c3", "c4"].into_iter().for_each(|cluster| moved(fleet, cluster, Stage::Soak)),
        "queued" => {
            fleet.limit_moves(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
            fleet.must(move_to("other", "c1"));
            fleet.must(move_to("a", "c1"));
        }
        _ => {
            fleet.must(put_spares("stocked", 1, Per::Pool));
            fleet.act_later();
            tenant = fleet.spares()[0].spec.name.to_string();
        }
    }
    match situation {
        "restoring and purged" | "purged spare" => purge(fleet, &tenant),
        "pending and hibernated" => hibernate(fleet),
        "copying and deleted" => drop(fleet.release("a")),
        "rolling back" => drop(fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Abort })),
        "soaking with lost data" => drop(fleet.report_facts("a", &[], Some((TroubleKind::VolumeLost, "gone")))),
        _ => {}
    }
    fleet.tenant(&tenant)
}

fn commands(spec: &TenantSpec, point: &Point) -> [(&'static str, Command); 14] {
    let (tenant, backup) = (|| spec.name.clone(), |command| Command::Backup(Box::new(command)));
    let update = |spec| Command::UpdateTenant { spec: Box::new(spec), expected: None };
    [
        ("update", update(TenantSpec { priority: 1, ..spec.clone() })),
        ("version", update(TenantSpec { version: "1".to_owned(), ..spec.clone() })),
        ("owner", update(TenantSpec { owner: owner("other"), ..spec.clone() })),
        ("back up", backup(BackupCommand::Request(tenant()))),
        ("verify", backup(BackupCommand::Verify(tenant()))),
        ("restore", backup(BackupCommand::Restore(tenant(), Point { bytes: 2, ..point.clone() }))),
        ("erase", backup(BackupCommand::Erase(tenant()))),
        ("sleep", Command::Sleep(SleepCommand::Order { name: tenant(), order: Order::Sleep })),
        ("wake", Command::Sleep(SleepCommand::Order { name: tenant(), order: Order::Wake })),
        ("confine", Command::ControlAdoption(tenant(), AdoptionControl::Confine(true))),
        ("release", Command::ControlAdoption(tenant(), AdoptionControl::GiveBack)),
        ("delete", Command::ReleaseTenant { name: tenant(), purge: false, expected: None }),
        ("purge", Command::ReleaseTenant { name: tenant(), purge: true, expected: None }),
        ("undelete", Command::UndeleteTenant { name: tenant() }),
    ]
}

#[test]
fn conflicts_keep_their_texts_and_their_order() {
    let mut lines = String::new();
    for (situation, is_adopted) in SITUATIONS.into_iter().map(|it| (it, true)).chain([("running", false), ("restoring", false)]) {
        let (mut fleet, point) = fleet(is_adopted);
        let spec = arrange(&mut fleet, &point, situation).spec;
        let _ = writeln!(lines, "# {situation}{}", if is_adopted { "" } else { ", not adopted" });
        for (operation, command) in commands(&spec, &point) {
            let (mut tried, envelope) =
                (fleet.clone(), Envelope { principal: fleet.principal(), retry: Some(retry(1, fleet.time)), command });
            if let Outcome::Rejected(rejection) = tried.entry(vec![envelope], false).outcomes.remove(0) {
                let _ = writeln!(lines, "{:016x} {operation}: {rejection}", tried.state.digest());
            }
        }
        if let Outcome::Rejected(rejection) = fleet.ask(move_to(spec.name.as_str(), "c5")) {
            let _ = writeln!(lines, "move: {rejection}");
        }
    }
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/conflicts.txt");
    if !file.exists() {
        std::fs::write(&file, &lines).expect("written");
    }
    assert_eq!(lines, std::fs::read_to_string(file).expect("golden conflicts"));
}
