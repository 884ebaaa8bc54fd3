//! The part of the golden log about the order and the lives of backups, and about tenants that return. Requires level 25.

use roadstead_core::model::backup::{BackupCommand, BackupPolicy, Keep, NewTenant, News, Point, Source};
use roadstead_core::model::{Ask, Millis, TenantId, TenantSpec};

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
}
