//! Tests of groups of replicas: elections, writes, reads, changes of members, catching up, restore and recovery.

use crate::test_group::requests::{register, write};
use crate::test_group::{GROUP, TestGroup, info, member, small_config};
use roadstead_consensus::config::Config;
use roadstead_consensus::interface::{Answer, Input};
use roadstead_consensus::member::GroupId;
use roadstead_consensus::recover::force_new_group;
use roadstead_consensus::replica::Replica;
use roadstead_core::model::{Ask, Batch, Command, Envelope, FIRST_LEVEL, Incarnation, Outcome, Principal, SUPPORTED_LEVEL};

#[test]
fn a_single_voter_elects_itself_and_answers_after_apply() {
    let mut group = TestGroup::new(small_config());
    let leader = group.until_leader();
    let (outcome, revision) = group.done(leader, write("a", 5, 1));
    assert!(matches!(outcome, Outcome::Done(_)), "{outcome:?}");
    assert_eq!(group.replica(leader).state().revision(), revision);
    assert_eq!(register(group.replica(leader).state(), "a"), Some(5));
}

#[test]
fn all_members_apply_a_write() {
    let mut group = TestGroup::with_voters(3, small_config());
    let leader = group.leader().unwrap();
    let (_, revision) = group.done(leader, write("a", 7, 1));
    group.until("all members have the new revision", |group| {
        group.running().iter().all(|id| group.replica(*id).state().revision() >= revision)
    });
    for id in group.running() {
        assert_eq!(register(group.replica(id).state(), "a"), Some(7));
    }
    assert_eq!(group.alarms, Vec::<String>::new());
}

#[test]
fn a_write_is_answered_only_after_a_majority_has_it_on_disk() {
    let mut group = TestGroup::with_voters(3, small_config());
    let leader = group.leader().unwrap();
    group.eager_disks = false;
    let ticket = group.request(leader, write("a", 7, 1));
    group.deliver_all();
    assert_eq!(group.answers.get(&ticket), None, "the write is on no disk");
    group.sync_one(leader);
    group.deliver_all();
    assert_eq!(group.answers.get(&ticket), None, "the write is on one disk of three");
    let follower = group.running().into_iter().find(|id| *id != leader).unwrap();
    group.sync_one(follower);
    group.deliver_all();
    assert!(matches!(group.answers[&ticket], Answer::Outcome { .. }), "the write is on two disks of three");
}

#[test]
fn a_follower_answers_with_the_leaders_id() {
    let mut group = TestGroup::with_voters(3, small_config());
    let leader = group.leader().unwrap();
    let follower = group.running().into_iter().find(|id| *id != leader).unwrap();
    let ticket = group.request(follower, write("a", 7, 1));
    assert_eq!(group.answers[&ticket], Answer::NotLeader { leader: Some(leader) });
}

#[test]
fn a_retry_gets_the_first_answer_from_the_next_leader() {
    let mut group = TestGroup::with_voters(3, small_config());
    let first = group.leader().unwrap();
    let before = group.done(first, write("a", 7, 1));
    group.crash(first, 0);
    let second = group.until_leader();
    assert_ne!(first, second);
    let after = group.done(second, write("a", 7, 1));
    assert_eq!(before.0, after.0);
    let (outcome, _) = group.done(second, write("a", 8, 1));
    assert!(matches!(outcome, Outcome::Rejected(_)), "the same id with another body is refused: {outcome:?}");
}

#[test]
fn an_isolated_leader_answers_unknown_and_a_retry_writes_once() {
    let mut group = TestGroup::with_voters(3, small_config());
    let first = group.leader().unwrap();
    group.isolate(first);
    let lost = group.request(first, write("a", 7, 1));
    group.until("another member leads", |group| group.leader().is_some_and(|leader| leader != first));
    group.until("the old leader gives up", |group| group.answers.contains_key(&lost));
    assert_eq!(group.answers[&lost], Answer::Unknown);
    let second = group.leader().unwrap();
    group.heal();
    let (outcome, _) = group.done(second, write("a", 7, 1));
    assert!(matches!(outcome, Outcome::Done(_)));
    group.until("the old leader has caught up", |group| register(group.replica(first).state(), "a") == Some(7));
}

#[test]
fn reads_are_linearizable_on_every_member() {
    let mut group = TestGroup::with_voters(3, small_config());
    let leader = group.leader().unwrap();
    let (_, written) = group.done(leader, write("a", 7, 1));
    for id in group.running() {
        let ticket = group.read(id);
        group.until("the read is served", |group| group.reads.contains_key(&ticket));
        assert!(group.reads[&ticket].0 >= written);
    }
}

#[test]
fn a_deposed_leader_serves_no_read() {
    let mut group = TestGroup::with_voters(3, small_config());
    let first = group.leader().unwrap();
    group.isolate(first);
    let ticket = group.read(first);
    group.until("another member leads", |group| group.leader().is_some_and(|leader| leader != first));
    let second = group.leader().unwrap();
    let (_, written) = group.done(second, write("a", 7, 1));
    assert!(!group.reads.contains_key(&ticket));
    group.heal();
    group.until("the read is served", |group| group.reads.contains_key(&ticket));
    assert!(group.reads[&ticket].0 >= written, "the read was served after the write was acknowledged");
}

#[test]
fn a_read_without_a_leader_is_given_up_after_a_timeout() {
    let mut group = TestGroup::with_voters(3, small_config());
    let ids = group.running();
    group.crash(ids[0], 0);
    group.crash(ids[1], 0);
    let ticket = group.read(ids[2]);
    group.until("the read is given up", |group| group.answers.contains_key(&ticket));
    assert_eq!(group.answers[&ticket], Answer::Unknown);
}

#[test]
fn acknowledged_writes_survive_power_loss_on_all_members() {
    let mut group = TestGroup::with_voters(3, small_config());
    for n in 1..=20 {
        let leader = group.until_leader();
        group.done(leader, write("a", n, n));
        for id in group.running() {
            group.crash(id, 0);
        }
        for id in group.nodes.keys().copied().collect::<Vec<_>>() {
            group.start(id);
        }
        let leader = group.until_leader();
        assert_eq!(register(group.replica(leader).state(), "a"), Some(n));
    }
}

#[test]
fn a_member_that_missed_many_entries_catches_up_by_snapshot() {
    let config = Config { snapshot_every_entries: 20, kept_entries: 10, ..small_config() };
    let mut group = TestGroup::with_voters(3, config);
    let leader = group.leader().unwrap();
    let away = group.running().into_iter().find(|id| *id != leader).unwrap();
    group.crash(away, 0);
    for n in 1..=200 {
        group.request(leader, write("a", n, n));
        group.deliver_all();
    }
    assert!(group.nodes[&leader].disk.entries[0].index > 100, "the log was compacted");
    group.start(away);
    group.until("the member has caught up", |group| register(group.replica(away).state(), "a") == Some(200));
    assert_eq!(group.alarms, Vec::<String>::new());
    group.crash(away, 0);
    group.start(away);
    group.until("the member has caught up after its restart", |group| register(group.replica(away).state(), "a") == Some(200));
}

#[test]
fn many_changes_in_few_entries_cause_a_snapshot() {
    for (snapshot_every_changes, is_taken) in [(u64::MAX, false), (5, true)] {
        let mut group = TestGroup::new(Config { snapshot_every_entries: u64::MAX, snapshot_every_changes, ..small_config() });
        let leader = group.until_leader();
        (1..=10).for_each(|n| _ = group.done(leader, write("a", n, n)));
        while group.do_file() {}
        assert_eq!(group.nodes[&leader].disk.snapshots.iter().any(|file| file.index > 5), is_taken);
    }
}

#[test]
fn a_snapshot_that_cannot_be_fetched_is_offered_again() {
    let mut group = TestGroup::with_voters(1, small_config());
    let leader = group.leader().unwrap();
    group.done(leader, write("a", 7, 1));
    group.insert_empty(2);
    group.eager_files = false;
    let ticket = group.ticket();
    group.input(leader, Input::AddMember { ticket, id: member(2), info: info(2) });
    group.until("the leader takes a snapshot", |group| !group.files.is_empty());
    group.do_file();
    group.until("the new member fetches a snapshot", |group| !group.files.is_empty());
    group.nodes.get_mut(&leader).unwrap().disk.snapshots.pop();
    group.do_file();
    group.until("the new member fetches a snapshot again", |group| !group.files.is_empty());
}

#[test]
fn a_silent_learner_is_not_promoted_and_does_not_block_writes() {
    let mut group = TestGroup::new(small_config());
    let leader = group.until_leader();
    let ticket = group.ticket();
    group.input(leader, Input::AddMember { ticket, id: member(9), info: info(9) });
    group.deliver_all();
    assert!(matches!(group.answers[&ticket], Answer::Completed { .. }));
    for _ in 0..200 {
        group.tick();
    }
    group.done(leader, write("a", 5, 1));
    let replica = group.replica(leader);
    assert!(replica.membership().learners.contains_key(&member(9)));
    let progress = replica.progress();
    let of = |id| *progress.iter().find(|progress| progress.id == id).unwrap();
    assert_eq!((of(member(9)).matched, of(member(9)).active, of(member(9)).supported), (0, false, None));
    assert_eq!((of(leader).matched, of(leader).active), (replica.committed(), true));
}

#[test]
fn a_removed_member_stops_and_the_others_continue() {
    let mut group = TestGroup::with_voters(3, small_config());
    let leader = group.leader().unwrap();
    let removed = group.running().into_iter().find(|id| *id != leader).unwrap();
    let ticket = group.ticket();
    group.input(leader, Input::RemoveMember { ticket, id: removed });
    group.until("the member is removed", |group| group.nodes[&removed].removed);
    assert!(matches!(group.answers[&ticket], Answer::Completed { .. }));
    group.crash(removed, 0);
    group.done(leader, write("a", 7, 1));
    assert_eq!(group.replica(leader).membership().voters.len(), 2);
}

#[test]
fn a_member_removed_while_stopped_is_notified_after_its_restart() {
    let mut group = TestGroup::with_voters(3, small_config());
    let leader = group.leader().unwrap();
    let removed = group.running().into_iter().find(|id| *id != leader).unwrap();
    group.crash(removed, 0);
    let ticket = group.ticket();
    group.input(leader, Input::RemoveMember { ticket, id: removed });
    group.until("the member is removed", |group| group.answers.contains_key(&ticket));
    group.start(removed);
    group.until("the removed member is notified", |group| group.nodes[&removed].removed);
    assert_eq!(group.leader(), Some(leader), "the leader stays");
}

#[test]
fn a_leader_transfers_leadership_before_it_is_removed() {
    let mut group = TestGroup::with_voters(3, small_config());
    let first = group.leader().unwrap();
    let ticket = group.ticket();
    group.input(first, Input::RemoveMember { ticket, id: first });
    group.until("the request is answered", |group| group.answers.contains_key(&ticket));
    let Answer::NotLeader { leader: Some(second) } = group.answers[&ticket] else { panic!("{:?}", group.answers[&ticket]) };
    group.until("the other member leads", |group| group.leader() == Some(second));
    let ticket = group.ticket();
    group.input(second, Input::RemoveMember { ticket, id: first });
    group.until("the member is removed", |group| group.nodes[&first].removed);
    group.done(second, write("a", 7, 1));
}

#[test]
fn a_group_shrinks_to_one_and_grows_again() {
    let mut group = TestGroup::with_voters(3, small_config());
    let leader = group.leader().unwrap();
    for id in group.running().into_iter().filter(|id| *id != leader) {
        let ticket = group.ticket();
        group.input(leader, Input::RemoveMember { ticket, id });
        group.until("the member is removed", |group| group.nodes[&id].removed);
    }
    group.done(leader, write("a", 1, 1));
    group.crash(leader, 0);
    group.start(leader);
    group.until_leader();
    group.join(9);
    group.done(leader, write("a", 2, 2));
}

#[test]
fn leadership_is_transferred_to_the_requested_member() {
    let mut group = TestGroup::with_voters(3, small_config());
    let first = group.leader().unwrap();
    let to = group.running().into_iter().find(|id| *id != first).unwrap();
    let ticket = group.ticket();
    group.input(first, Input::Transfer { ticket, to: Some(to) });
    group.until("the requested member leads", |group| group.leader() == Some(to));
    group.until("the request is answered", |group| group.answers.contains_key(&ticket));
    assert!(matches!(group.answers[&ticket], Answer::Completed { .. }), "{:?}", group.answers[&ticket]);
}

#[test]
fn requests_during_a_transfer_are_answered_with_the_new_leader() {
    let mut group = TestGroup::with_voters(3, small_config());
    let first = group.leader().unwrap();
    let transfer = group.ticket();
    group.input(first, Input::Transfer { ticket: transfer, to: None });
    let ticket = group.request(first, write("a", 7, 1));
    group.until("the request is answered", |group| group.answers.contains_key(&ticket));
    assert!(matches!(group.answers[&ticket], Answer::NotLeader { .. }), "the request was never proposed: {:?}", group.answers[&ticket]);
}

#[test]
fn too_many_requests_are_refused_early() {
    let config = Config { max_waiting: 10, ..small_config() };
    let mut group = TestGroup::with_voters(3, config);
    let leader = group.leader().unwrap();
    group.eager_disks = false;
    let tickets: Vec<_> = (0..20).map(|n| group.request(leader, write("a", n, n + 1))).collect();
    let refused =
        tickets.iter().filter(|ticket| matches!(group.answers.get(ticket), Some(Answer::Overloaded { retry_after_ms: 1.. }))).count();
    assert_eq!(refused, 10);
}

#[test]
fn a_restored_backup_replaces_the_state_everywhere_in_one_step() {
    let mut group = TestGroup::with_voters(3, small_config());
    let leader = group.leader().unwrap();
    group.done(leader, write("a", 1, 1));
    let backup = group.replica(leader).state().clone();
    let chunks: Vec<Vec<u8>> = roadstead_core::state::snapshot(&backup).collect();
    let (_, before) = group.done(leader, write("a", 2, 2));
    let ticket = group.ticket();
    group.input(leader, Input::Restore { ticket, state: Box::new(backup), chunks });
    group.until("the restore is answered", |group| group.answers.contains_key(&ticket));
    let Answer::Completed { revision } = group.answers[&ticket].clone() else { panic!("{:?}", group.answers[&ticket]) };
    assert!(revision > before && revision.incarnation > before.incarnation);
    group.until("all members have the new revision", |group| {
        group.running().iter().all(|id| group.replica(*id).state().revision() >= revision)
    });
    for id in group.running() {
        assert_eq!(register(group.replica(id).state(), "a"), Some(1));
    }
    for id in group.running() {
        group.crash(id, 0);
        group.start(id);
    }
    let leader = group.until_leader();
    assert_eq!(group.replica(leader).state().incarnation(), revision.incarnation, "the new incarnation survives a restart");
    group.done(leader, write("b", 3, 3));
}

#[test]
fn a_restore_interrupted_by_an_election_changes_nothing() {
    let mut group = TestGroup::with_voters(3, small_config());
    let first = group.leader().unwrap();
    group.done(first, write("a", 1, 1));
    let backup = group.replica(first).state().clone();
    let mut chunks: Vec<Vec<u8>> = roadstead_core::state::snapshot(&backup).collect();
    // The leader sends only the first chunk.
    chunks.truncate(1);
    group.done(first, write("a", 2, 2));
    let ticket = group.ticket();
    group.eager_disks = false;
    group.input(first, Input::Restore { ticket, state: Box::new(backup), chunks });
    group.crash(first, 0);
    group.eager_disks = true;
    let second = group.until_leader();
    group.start(first);
    group.done(second, write("b", 3, 3));
    assert_eq!(register(group.replica(second).state(), "a"), Some(2));
    assert_eq!(group.replica(second).state().incarnation(), Incarnation(0));
}

#[test]
fn a_single_survivor_recovers_as_a_new_group() {
    let mut group = TestGroup::with_voters(3, small_config());
    let leader = group.leader().unwrap();
    group.done(leader, write("a", 7, 1));
    let survivor = group.running().into_iter().find(|id| *id != leader).unwrap();
    group.until("the survivor has the write on disk", |group| register(group.replica(survivor).state(), "a") == Some(7));
    for id in group.running() {
        group.crash(id, 0);
    }
    let new_group = GroupId(0xbeef);
    let forced = force_new_group(group.persisted(survivor), new_group, info(survivor.0), SUPPORTED_LEVEL).unwrap();
    assert_eq!(forced.state.incarnation(), Incarnation(1));
    let disk = &mut group.nodes.get_mut(&survivor).unwrap().disk;
    disk.entries = forced.entries;
    disk.hard_state = forced.hard_state;
    disk.snapshots = vec![crate::test_group::disk::File {
        term: forced.snapshot_term,
        index: forced.snapshot_index,
        membership: forced.membership,
        state: forced.state,
    }];
    group.set_group(survivor, new_group);
    group.start(survivor);
    let leader = group.until_leader();
    assert_eq!((leader, register(group.replica(leader).state(), "a")), (survivor, Some(7)));
    // The old members come back, and the new group ignores them.
    for id in group.nodes.keys().copied().collect::<Vec<_>>() {
        if id != survivor {
            group.start(id);
        }
    }
    for _ in 0..100 {
        group.now += group.config.tick_ms;
        for id in group.running() {
            group.input(id, Input::Tick);
        }
        group.deliver_all();
    }
    assert!(group.nodes[&survivor].status.leading);
    assert_eq!(group.replica(survivor).membership().voters.len(), 1);
    assert_ne!(GROUP, new_group);
}

#[test]
fn malformed_messages_are_dropped_with_an_alarm() {
    let mut group = TestGroup::with_voters(3, small_config());
    let leader = group.leader().unwrap();
    let follower = group.running().into_iter().find(|id| *id != leader).unwrap();
    let messages = vec![vec![], vec![0; 17], vec![0; 40], vec![9; 100]];
    let level = SUPPORTED_LEVEL;
    group.input(follower, Input::Messages { from: leader, level, messages });
    assert_eq!(group.alarms.len(), 4);
    group.done(leader, write("a", 7, 1));
}

#[test]
fn the_feature_level_rises_when_all_members_support_it() {
    let mut group = TestGroup::with_voters(3, small_config());
    let leader = group.leader().unwrap();
    group.until("the level is raised", |group| group.replica(leader).state().level() == SUPPORTED_LEVEL);
    group.until("all members have the new level", |group| {
        group.running().iter().all(|id| group.replica(*id).state().level() == SUPPORTED_LEVEL)
    });
}

#[test]
fn replicated_time_advances_when_the_leader_changes() {
    let mut group = TestGroup::with_voters(3, small_config());
    let first = group.leader().unwrap();
    group.done(first, write("a", 1, 1));
    let (time, at) = (group.replica(first).state().time().0, group.now);
    group.crash(first, 0);
    let second = group.until_leader();
    group.done(second, write("a", 2, 2));
    let (passed, wall) = (group.replica(second).state().time().0 - time, group.now - at);
    assert!(wall >= 200 && passed + 100 >= wall && passed <= wall, "replicated time advanced by {passed} ms in {wall} ms");
}

#[test]
fn the_feature_level_does_not_rise_while_one_member_lacks_it() {
    let mut group = TestGroup::new(Config { supported_level: FIRST_LEVEL, ..small_config() });
    group.until_leader();
    group.join(2);
    group.join(3);
    // Members 1 and 2 are upgraded, one after the other.
    for n in 1..=2 {
        group.levels.insert(member(n), SUPPORTED_LEVEL);
        group.crash(member(n), 0);
        group.start(member(n));
    }
    (0..100).for_each(|_| group.tick());
    let leader = group.until_leader();
    assert_eq!(group.replica(leader).state().level(), FIRST_LEVEL);
    group.levels.insert(member(3), SUPPORTED_LEVEL);
    group.crash(member(3), 0);
    group.start(member(3));
    group.until("the level is raised", |group| group.running().iter().all(|id| group.replica(*id).state().level() == SUPPORTED_LEVEL));
}

#[test]
fn a_replica_with_an_older_build_stops_at_a_newer_feature_level() {
    let mut group = TestGroup::with_voters(1, small_config());
    let leader = group.leader().unwrap();
    group.until("the level is raised", |group| group.replica(leader).state().level() == SUPPORTED_LEVEL);
    group.crash(leader, 0);
    group.levels.insert(leader, FIRST_LEVEL);
    group.fatal_allowed = true;
    group.start(leader);
    (0..50).for_each(|_| group.tick());
    assert!(group.alarms.iter().any(|problem| problem.contains("upgrade")), "{:?}", group.alarms);
    let ticket = group.request(leader, write("a", 1, 1));
    assert_eq!(group.answers[&ticket], Answer::NotLeader { leader: None }, "a stopped replica answers at once");
}

#[test]
fn a_replica_whose_state_differs_from_the_leaders_stops() {
    let mut group = TestGroup::with_voters(3, small_config());
    let leader = group.leader().unwrap();
    let victim = group.running().into_iter().find(|id| *id != leader).unwrap();
    group.done(leader, write("a", 7, 1));
    group.crash(victim, 0);
    // Change one register in the snapshot on the member's disk.
    let mut restored = group.persisted(victim);
    let before = restored.state.revision().index;
    let batch = Batch {
        level: FIRST_LEVEL,
        time: restored.state.time(),
        commands: vec![Envelope { principal: Principal::new("admin:test").unwrap(), retry: None, command: unexpected_write() }],
    };
    restored.state.continue_log_after(before - 1);
    roadstead_core::apply::apply(&mut restored.state, before, &batch);
    group.nodes.get_mut(&victim).unwrap().replica = Some(Replica::new(group.config.clone(), restored).unwrap());
    group.fatal_allowed = true;
    let ticket = group.request(leader, write("a", 8, 2));
    for _ in 0..50 {
        group.now += group.config.tick_ms;
        for id in group.running() {
            group.input(id, Input::Tick);
        }
        group.deliver_all();
    }
    assert!(group.alarms.iter().any(|problem| problem.contains("digest")), "{:?}", group.alarms);
    assert!(group.answers.contains_key(&ticket), "the other two members continue");
}

fn unexpected_write() -> Command {
    match write("unexpected", 1, 1).ask {
        Ask::PutPool { spec, expected } => Command::PutPool { spec, expected },
        other => panic!("{other:?}"),
    }
}
