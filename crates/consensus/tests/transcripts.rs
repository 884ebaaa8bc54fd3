//! Records all outputs of a group, and compares them with the files in `tests/transcripts`.
//!
//! `UPDATE_GOLDEN=1` writes the files again. Review their changes like code.

use std::path::Path;

use crate::test_group::requests::write;
use crate::test_group::{TestGroup, info, member, small_config};
use roadstead_consensus::interface::Input;

/// A command's description and its function.
type Line<'a> = (&'a str, &'a dyn Fn(&mut TestGroup));

/// Runs the commands and compares the transcript with its file.
fn play(name: &str, mut group: TestGroup, script: &[Line<'_>]) {
    let mut lines = Vec::new();
    for (command, act) in script {
        lines.push(format!("> {command}"));
        group.transcript = Some(Vec::new());
        act(&mut group);
        lines.append(group.transcript.as_mut().unwrap());
    }
    let found = lines.join("\n").replace("MemberId(", "").replace(") ", " ") + "\n";
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts").join(format!("{name}.txt"));
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &found).unwrap();
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(found, expected, "{} differs; UPDATE_GOLDEN=1 writes it again", path.display());
}

fn tick_until_leader(group: &mut TestGroup) {
    group.until_leader();
}

#[test]
fn a_write_with_a_single_voter() {
    let group = TestGroup::new(small_config());
    play(
        "group_of_one",
        group,
        &[
            ("ticks until it leads", &tick_until_leader),
            ("request 1", &|group| _ = group.request(member(1), write("a", 7, 1))),
            ("read", &|group| _ = group.read(member(1))),
            ("the same request again", &|group| _ = group.request(member(1), write("a", 7, 1))),
        ],
    );
}

#[test]
fn a_write_with_three_voters() {
    let mut group = TestGroup::with_voters(3, small_config());
    group.until("nothing more is proposed", |group| group.replica(member(1)).state().level() == roadstead_core::model::SUPPORTED_LEVEL);
    group.deliver_all();
    group.eager_disks = false;
    play(
        "write_in_three",
        group,
        &[
            ("request to the leader", &|group| _ = group.request(member(1), write("a", 7, 1))),
            ("messages arrive", &|group| group.deliver_all()),
            ("the leader's disk syncs", &|group| _ = group.sync_one(member(1))),
            ("a follower's disk syncs", &|group| _ = group.sync_one(member(2))),
            ("messages arrive", &|group| group.deliver_all()),
            ("the other follower's disk syncs", &|group| _ = group.sync_one(member(3))),
            ("messages arrive", &|group| group.deliver_all()),
            ("a read on a follower", &|group| _ = group.read(member(3))),
            ("messages arrive", &|group| group.deliver_all()),
        ],
    );
}

#[test]
fn a_member_joins() {
    let mut group = TestGroup::new(small_config());
    group.until_leader();
    play(
        "join",
        group,
        &[
            ("an empty member starts", &|group| group.insert_empty(2)),
            ("the leader adds it", &|group| {
                let ticket = group.ticket();
                group.input(member(1), Input::AddMember { ticket, id: member(2), info: info(2) });
            }),
            ("messages arrive", &|group| group.deliver_all()),
            ("ticks", &|group| (0..3).for_each(|_| group.tick())),
        ],
    );
}

#[test]
fn leadership_is_transferred() {
    let mut group = TestGroup::with_voters(3, small_config());
    group.until("nothing more is proposed", |group| group.replica(member(1)).state().level() == roadstead_core::model::SUPPORTED_LEVEL);
    group.deliver_all();
    play(
        "handover",
        group,
        &[
            ("transfer to 3", &|group| {
                let ticket = group.ticket();
                group.input(member(1), Input::Transfer { ticket, to: Some(member(3)) });
            }),
            ("messages arrive", &|group| group.deliver_all()),
        ],
    );
}
