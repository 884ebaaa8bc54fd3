//! The loss of a cluster whose tenant has a backup, and disks that another cluster names too.

use roadstead_core::model::backup::{BackupCommand, BackupPolicy};
use roadstead_core::model::migration::Stage;
use roadstead_core::model::plan::{PlanControl, Purpose};
use roadstead_core::model::{Ask, Command, Millis, TenantSpec, TroubleKind};

use super::super::plan_fleet::{act, control, home_of, id_of, made, store};
use super::world::World;
use crate::common::backups::{KEEP, ask, back_up, begin_repository, put_store};
use crate::common::{name, spec};

#[test]
fn a_failover_restores_over_shared_disks_only_if_the_tenant_has_changed() {
    for (stage, has_changed) in [(Stage::Quiesce, false), (Stage::Soak, false), (Stage::Soak, true)] {
        let policy = BackupPolicy { verify: None, store: name("vault"), every: Millis::from_secs(60), keep: KEEP };
        let (mut world, saved) = (World::new(), TenantSpec { backup: Some(Box::new(policy)), ..spec("a") });
        let update = |spec| Ask::UpdateTenant { spec: Box::new(spec), expected: None };
        world.fleet.must(put_store(1));
        world.fleet.must(update(saved.clone()));
        world.move_to(1);
        world.run_until(stage);
        let fleet = &mut world.fleet;
        if has_changed {
            fleet.must(update(TenantSpec { priority: 1, ..saved }));
        }
        begin_repository(fleet, "a");
        back_up(fleet, "a");
        let lost = home_of(fleet, "a");
        fleet.command(Command::MarkSilent { cluster: id_of(fleet, &lost) });
        fleet.must(store(made(fleet, Purpose::Failover { cluster: name(&lost) })));
        fleet.must(control("p", PlanControl::Restore { accepts_loss: false }));
        act(fleet);
        assert_ne!(home_of(fleet, "a"), lost);
        assert_eq!(fleet.state.restore_of(fleet.tenant("a").id).is_some(), has_changed, "{stage:?}");
    }
}

#[test]
fn a_restore_replaces_no_disk_that_the_last_cluster_still_shares() {
    let (mut world, policy) = (World::new(), BackupPolicy { verify: None, store: name("vault"), every: Millis::from_secs(60), keep: KEEP });
    world.fleet.must(put_store(1));
    world.fleet.must(Ask::UpdateTenant { spec: Box::new(TenantSpec { backup: Some(Box::new(policy)), ..spec("a") }), expected: None });
    world.move_to(1);
    world.run_until(Stage::Soak);
    let fleet = &mut world.fleet;
    begin_repository(fleet, "a");
    let point = back_up(fleet, "a");
    fleet.report_facts("a", &[], Some((TroubleKind::VolumeLost, "gone")));
    assert!(fleet.refused(ask(BackupCommand::Restore(name("a"), point))).to_string().contains("migration revert"));
}
