//! The part of the golden log about the order and the lives of backups, and about tenants that return. Requires level 25.

use roadstead_core::model::backup::{BackupCommand, BackupPolicy, Keep, NewTenant, News, Point, Repository, Source, StoreSpec};
use roadstead_core::model::{Ask, Command, Millis, TenantId, TenantSpec};
use roadstead_core::rules::intent::of_purged_orphan;

use crate::common::backups::*;
use crate::common::*;

pub(super) fn keep_and_return(fleet: &mut Fleet) {
    fleet.add_cluster(cluster("keeping", 5), 1000);
    let first = add_tenant(fleet, "kept", "keeping");
    let ahead = Point { time: fleet.time.after(Millis::from_secs(3600)), bytes: 1 << 20, ..first.clone() };
    let mut almost_empty = Point { time: fleet.time, ..first };
    almost_empty.follow([&ahead]);
    for point in [&ahead, &almost_empty] {
        fleet.must(news(fleet, "kept", News::Made("kept".to_owned(), point.clone())));
    }
    assert_eq!(record_of(fleet, "kept").newest.as_ref(), Some(&almost_empty));

    let keep = Keep { hourly: 1, daily: 0, weekly: 0 };
    let backup = Some(Box::new(BackupPolicy { verify: None, store: name("vault"), every: Millis::from_secs(60), keep }));
    fleet.must(Ask::UpdateTenant { spec: Box::new(TenantSpec { backup, ..fleet.tenant("kept").spec }), expected: None });
    assert!(fleet.state.backup_hold(fleet.tenant("kept").id).is_some());

    let (data_uid, inherited) = (Some(TenantId(7777)), vec!["gone.key".to_owned()]);
    let returning = Source::RepositoryV2 { store: name("vault"), name: "gone.5.key".to_owned(), secrets: Vec::new(), data_uid, inherited };
    for (tenant, source) in [("kept-twin", Source::TenantWithUid(name("kept"))), ("returned", returning)] {
        let spec = TenantSpec { owner: owner("heirs"), ..spec(tenant) };
        fleet.must(ask(BackupCommand::Create(Box::new(NewTenant { source, spec, point: almost_empty.clone() }))));
    }

    let vault = fleet.state.backup_store(&name("vault")).expect("declared").spec.clone();
    fleet.must(ask(BackupCommand::PutStore { spec: StoreSpec { name: name("next"), ..vault }, expected: None }));
    let backup = fleet.tenant("kept").spec.backup.map(|policy| Box::new(BackupPolicy { store: name("next"), ..*policy }));
    fleet.must(Ask::UpdateTenant { spec: Box::new(TenantSpec { backup, ..fleet.tenant("kept").spec }), expected: None });
    fleet.must(news(fleet, "kept", News::Repository(Repository { store: name("next"), name: "kept.next".to_owned(), copies: Vec::new() })));
    assert!(fleet.state.left_repository(fleet.tenant("kept").id).is_some());
}

pub(super) fn purge_a_tenant_with_an_orphan(fleet: &mut Fleet) {
    fleet.add_cluster(cluster("losing", 5), 1000);
    add_tenant(fleet, "purged", "losing");
    let (id, lost) = (fleet.tenant("purged").id, fleet.tenant("purged").phase.binding().expect("placed"));
    fleet.must(Ask::DeleteCluster { name: name("losing"), forget: true });
    fleet.must(Ask::PutCluster { spec: Box::new(cluster("losing", 5)), expected: None });
    let returned = fleet.state.cluster("losing").expect("declared").id;
    fleet.command(Command::MarkSilent { cluster: returned });
    fleet.must(Ask::ReleaseTenant { name: name("purged"), purge: true, expected: None });
    assert!(of_purged_orphan(&fleet.state, id, returned, lost.epoch).is_some());
}
