//! Tests of class versions.

use crate::common::*;
use roadstead_core::model::{Ask, Bytes, ClassVersion, Done, Rejection, TenantSpec, VolumeSpec};

#[test]
fn a_new_class_version_changes_no_tenant_and_a_version_in_use_cannot_be_deleted() {
    let mut fleet = Fleet::with_clusters(1, 10, 1000);
    fleet.place("a");
    let before = fleet.tenant("a");
    fleet.must(Ask::PutClass { class: Box::new(class("2", 500)) });
    assert_eq!(fleet.tenant("a"), before);
    let used = Ask::DeleteClass { name: name("shop"), version: "1".to_owned() };
    assert!(matches!(fleet.refused(used), Rejection::InUse { .. }));
    fleet.must(Ask::DeleteClass { name: name("shop"), version: "2".to_owned() });
}

#[test]
fn a_class_version_is_immutable_and_writing_it_again_changes_nothing() {
    let mut fleet = Fleet::new();
    let created = fleet.state.class("shop", "1").expect("declared").created;
    let again = fleet.must(Ask::PutClass { class: Box::new(class("1", 100)) });
    assert_eq!(again, Done::Changed { revision: created });
    assert!(matches!(fleet.refused(Ask::PutClass { class: Box::new(class("1", 101)) }), Rejection::InUse { .. }));
}

#[test]
fn existing_volumes_never_shrink_and_grow_only_if_their_class_allows_it() {
    let mut fleet = Fleet::with_clusters(1, 5, 1000);
    let volume = |text: &str, grow| VolumeSpec { name: name(text), size: Bytes(10), storage: "fast".to_owned(), grow };
    let class = ClassVersion { volumes: vec![volume("grows", true), volume("fixed", false)], ..class("2", 100) };
    fleet.must(Ask::PutClass { class: Box::new(class) });
    let sized = |grows, fixed| TenantSpec {
        version: "2".to_owned(),
        volumes: vec![(name("grows"), Bytes(grows)), (name("fixed"), Bytes(fixed))],
        ..spec("a")
    };
    fleet.must(place(sized(20, 10)));
    let update = |spec| Ask::UpdateTenant { spec: Box::new(spec), expected: None };
    let before = fleet.tenant("a").clone();
    for (bad, why) in [(sized(19, 10), "cannot shrink"), (sized(20, 11), "does not let it grow")] {
        let Rejection::Invalid { field, problem } = fleet.refused(update(bad)) else { panic!("{why}") };
        assert_eq!(field, "spec.volumes");
        assert!(problem.contains(why), "{problem}");
    }
    assert_eq!(fleet.tenant("a"), before, "the rejected update changed nothing");
    fleet.must(update(sized(30, 10)));
    assert_eq!(fleet.tenant("a").spec.requests.total.storage.0 - before.spec.requests.total.storage.0, 10);
}
