//! Tests of backup and restore with real processes: the restored state, the fence until all clusters have reported, and the recovery from
//! one surviving member.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use roadstead_api::v1;
use roadstead_api::v1::fleet_service_client::FleetServiceClient;
use roadstead_tests::agent::Agent;
use roadstead_tests::cli;
use roadstead_tests::client::repeated;
use roadstead_tests::fleet::{Fleet, Placements, cluster_name, request_id};
use roadstead_tests::group::Group;
use roadstead_tests::process::{HUNG_AFTER, until};
use roadstead_tests::tenants::{Placing, all, clients, get, place, place_at, reason};
use tonic::{Code, Streaming};

/// Three clusters with room for twelve tenants. A fourth cluster is declared after the backup.
const FLEET: Fleet = Fleet { clusters: 3, regions: 3, tenant_cap: 4 };
const LARGER: Fleet = Fleet { clusters: 4, ..FLEET };
const ROOM: u64 = 12;
/// Number of the tenant that waits for a place during the backup.
const WAITING: u64 = ROOM;
/// Number of the tenant that is placed after the backup.
const LATER: u64 = ROOM + 1;
/// Number of the tenant that is released after the backup.
const RELEASED: u64 = 0;

fn path(path: &Path) -> &str {
    path.to_str().expect("a temporary folder's name is text")
}

fn binding(tenant: &v1::Tenant) -> Option<&v1::Binding> {
    tenant.status.as_ref()?.binding.as_ref()
}

fn incarnation(revision: Option<&v1::Revision>) -> Option<u32> {
    revision.map(|revision| revision.incarnation)
}

/// Tenants that are bound to a cluster.
fn tenants_of(tenants: &BTreeMap<String, v1::Tenant>, cluster: &str) -> Vec<v1::Tenant> {
    let here = |tenant: &&v1::Tenant| binding(tenant).is_some_and(|binding| binding.cluster == cluster);
    tenants.values().filter(here).cloned().collect()
}

/// The agents of all clusters, connected to one replica.
fn agents(group: &Group, number: usize, fleet: Fleet) -> Result<Vec<Agent>> {
    let channel = group.channel(number, "admin-test")?;
    Ok(fleet.declarations().clusters.into_iter().map(|(_, facts)| Agent::new(channel.clone(), facts)).collect())
}

/// Declares the cluster that is not in the backup.
async fn declare_the_fourth(group: &Group, number: usize) -> Result<()> {
    let (put, report) = LARGER.declarations().clusters.pop().context("there is no fourth cluster")?;
    let fleet = FleetServiceClient::new(group.channel(number, "admin-test")?);
    repeated(|| async { fleet.clone().put_cluster(put.clone()).await }).await.context("failed to declare the fourth cluster")?;
    repeated(|| async { fleet.clone().report_capacity(report.clone()).await }).await.context("failed to report the fourth cluster")?;
    Ok(())
}

/// A group whose clusters are full, with one tenant that waits for a place.
async fn full_group(replicas: usize) -> Result<(Group, Placements)> {
    let group = Group::start(replicas).await?;
    FLEET.declare(&group.channel(group.leader().await?, "admin-test")?).await?;
    let (clients, placements) = (clients(&group)?, Placements::new("t"));
    for number in 0..ROOM {
        let tenant = place(&clients, &placements.request(number)).await?;
        ensure!(binding(&tenant).is_some(), "{} was not placed although there is room", tenant.name);
    }
    let waiting = place(&clients, &placements.request(WAITING)).await?;
    ensure!(binding(&waiting).is_none(), "a tenant was placed although all clusters are full");
    Ok((group, placements))
}

/// Writes a backup. Returns the tenants that a restore must bring back.
async fn back_up(group: &Group, number: usize, file: &Path) -> Result<BTreeMap<String, v1::Tenant>> {
    cli::run(group, number, &["admin", "backup", "-o", path(file)])?;
    all(&mut Placing::new(group.channel(number, "viewer-test")?)).await
}

async fn release(group: &Group, number: usize, name: String) -> Result<(), tonic::Status> {
    let channel = group.channel(number, "client-test").map_err(|error| tonic::Status::internal(error.to_string()))?;
    let request = v1::ReleaseTenantRequest { request_id: request_id(), name, ..Default::default() };
    repeated(|| async { Placing::new(channel.clone()).release_tenant(request.clone()).await }).await.map(drop)
}

async fn expect_fenced(group: &Group, number: usize, placements: &Placements) -> Result<()> {
    let client = Placing::new(group.channel(number, "client-test")?);
    let refusals = [
        ("placed", place_at(&client, &placements.request(100)).await.map(drop)),
        ("released", release(group, number, placements.name(1)).await),
    ];
    for (what, refused) in refusals {
        let status = refused.err().with_context(|| format!("a tenant was {what} before every cluster had reported"))?;
        ensure!(status.code() == Code::Unavailable && reason(&status) == "FENCED", "refused for another reason: {status:?}");
    }
    Ok(())
}

/// A replica's status, including all acknowledged changes. Makes a linearizable read first, so that a lagging replica catches up.
async fn current_status(group: &Group, number: usize) -> Result<v1::GetStatusResponse> {
    all(&mut Placing::new(group.channel(number, "viewer-test")?)).await?;
    group.until_status(number).await
}

/// Restores a backup exactly once. An election can make the command fail with an unknown outcome, so each attempt first checks whether the
/// restore has happened.
async fn restore(group: &Group, number: usize, file: &Path) -> Result<()> {
    until("the backup is restored", || async {
        if incarnation(current_status(group, number).await?.applied.as_ref()) == Some(0) {
            cli::run(group, number, &["admin", "restore", path(file), "--i-know"])?;
        }
        Ok(())
    })
    .await
}

async fn fenced(group: &Group, number: usize) -> Result<Vec<String>> {
    Ok(current_status(group, number).await?.fenced_clusters)
}

/// Opens a watch on every replica and reads its initial state.
async fn watch_all(group: &Group) -> Result<Vec<Streaming<v1::WatchResponse>>> {
    try_join_all(group.replicas.iter().map(|replica| async {
        let client = Placing::new(group.channel(replica.number, "viewer-test")?);
        let request = v1::WatchRequest { with_initial_state: true, ..Default::default() };
        let mut watch =
            repeated(|| async { client.clone().watch(request.clone()).await }).await.context("a watch was refused")?.into_inner();
        while !watch.message().await.context("a watch broke")?.context("a watch ended")?.initial_state_complete {}
        Ok(watch)
    }))
    .await
}

/// Reads until the watch ends, and checks that it ends with the reason `COMPACTED`: the watch cannot be resumed.
async fn expect_compacted(mut watch: Streaming<v1::WatchResponse>) -> Result<()> {
    let end = async {
        loop {
            match watch.message().await {
                Ok(Some(_)) => {}
                Ok(None) => anyhow::bail!("a watch ended without an error"),
                Err(status) => return Ok(status),
            }
        }
    };
    let status = tokio::time::timeout(HUNG_AFTER, end).await.context("a watch continues after a restore")??;
    ensure!(reason(&status) == "COMPACTED", "a watch ended for another reason: {status:?}");
    Ok(())
}

/// Waits until all replicas hold the same state.
async fn expect_same_state(group: &Group) -> Result<()> {
    until("all replicas hold the same state", || async {
        let statuses = try_join_all(group.replicas.iter().map(|replica| group.status(replica.number))).await?;
        let states: Vec<_> = statuses.iter().map(|status| (status.digest_index, &status.digest)).collect();
        ensure!(states.windows(2).all(|pair| pair[0] == pair[1]), "{states:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_restored_group_decides_nothing_until_every_cluster_has_reported() -> Result<()> {
    let (group, placements) = full_group(3).await?;
    let leader = group.leader().await?;
    let mut client = Placing::new(group.channel(leader, "client-test")?);
    let file = group.folder().join("fleet.backup");
    let backed_up = back_up(&group, leader, &file).await?;

    // Make changes that the backup does not contain: declare a new cluster, in which the waiting tenant is placed, place another tenant,
    // and release a tenant.
    declare_the_fourth(&group, leader).await?;
    let late = cluster_name(3);
    let placed = until("the waiting tenant is placed", || async {
        let tenant = get(&mut client.clone(), placements.name(WAITING)).await?;
        ensure!(binding(&tenant).is_some(), "the tenant is pending");
        Ok(tenant)
    })
    .await?;
    ensure!(binding(&placed).is_some_and(|binding| binding.cluster == late), "the tenant was placed in a full cluster");
    let unknown = place_at(&client, &placements.request(LATER)).await.context("the placement was refused although there is room")?;
    release(&group, leader, placements.name(RELEASED)).await.context("a release was refused")?;
    let resumable = current_status(&group, leader).await?.applied.context("a status has no revision")?;

    let watches = watch_all(&group).await?;
    let follower = leader % 3 + 1;
    // Send the command to a follower, because the command line must find the leader by itself.
    restore(&group, follower, &file).await?;
    for watch in watches {
        expect_compacted(watch).await?;
    }
    let resumed =
        repeated(|| async { client.clone().watch(v1::WatchRequest { after: Some(resumable), ..Default::default() }).await }).await;
    match resumed {
        Ok(watch) => expect_compacted(watch.into_inner()).await?,
        Err(status) => ensure!(reason(&status) == "COMPACTED", "an old watch was refused for another reason: {status:?}"),
    }

    // The restored state waits for the reports of four clusters: the three in the backup and the new one. Only complete reports for the new
    // incarnation count.
    let restored = all(&mut client).await?;
    ensure!(restored.keys().eq(backed_up.keys()), "the restored tenants are not those of the backup");
    ensure!(restored.iter().all(|(name, tenant)| tenant.uid == backed_up[name].uid), "a restored tenant has another UID");
    ensure!(fenced(&group, leader).await?.len() == 4, "not every cluster is fenced: {:?}", fenced(&group, leader).await?);
    expect_fenced(&group, leader, &placements).await?;
    let mut agents = agents(&group, leader, LARGER)?;
    let stale = agents[0].report(&tenants_of(&backed_up, &cluster_name(0)), Some(resumable)).await.context("a report was refused")?;
    ensure!(stale.complete_wanted, "a report from before the restore has ended the fence");
    ensure!(incarnation(stale.revision.as_ref()) == Some(1), "the agent gets another incarnation: {:?}", stale.revision);
    ensure!(fenced(&group, leader).await?.len() == 4, "a report from before the restore has ended the fence");

    for agent in &mut agents[..2] {
        let tenants = tenants_of(&backed_up, agent.cluster());
        agent.report_everything(&tenants).await?;
    }
    cli::run(&group, leader, &["admin", "waive-fence", &cluster_name(2), "--i-know"])?;
    ensure!(fenced(&group, leader).await? == [late.clone()], "fenced clusters: {:?}", fenced(&group, leader).await?);
    expect_fenced(&group, leader, &placements).await?;
    agents[3].report_everything(&[placed.clone(), unknown.clone()]).await?;
    ensure!(fenced(&group, leader).await?.is_empty(), "the group is fenced after all reports");

    // The tenant that was pending in the backup is bound to the cluster where it runs, with an epoch of the new incarnation.
    let found = get(&mut client, placements.name(WAITING)).await?;
    ensure!(binding(&found).is_some_and(|binding| binding.cluster == late), "a running tenant is not bound where it runs");
    ensure!(incarnation(binding(&found).and_then(|binding| binding.epoch.as_ref())) == Some(1), "the epoch is of the old incarnation");
    let released = get(&mut client, placements.name(RELEASED)).await?;
    ensure!(binding(&released) == binding(&backed_up[&released.name]), "a tenant released after the backup is not restored");
    let new = place(&clients(&group)?, &placements.request(200)).await?;
    ensure!(binding(&new).is_some_and(|binding| binding.cluster == late), "only the fourth cluster has room");
    ensure!(incarnation(binding(&new).and_then(|binding| binding.epoch.as_ref())) == Some(1), "a new epoch is of the old incarnation");
    ensure!(incarnation(new.revision.as_ref()) == Some(1), "a new revision is of the old incarnation");
    ensure!(new.uid != unknown.uid && backed_up.values().all(|tenant| tenant.uid != new.uid), "a UID was used again");
    release(&group, leader, new.name).await.context("a release was refused")?;
    expect_same_state(&group).await
}

#[tokio::test]
async fn a_backup_can_start_a_new_group_of_one_replica() -> Result<()> {
    let (old, placements) = full_group(1).await?;
    let file = old.folder().join("fleet.backup");
    let backed_up = back_up(&old, 1, &file).await?;
    declare_the_fourth(&old, 1).await?;
    let old_client = Placing::new(old.channel(1, "client-test")?);
    let running = until("the waiting tenant is placed", || async {
        let tenant = get(&mut old_client.clone(), placements.name(WAITING)).await?;
        ensure!(binding(&tenant).is_some(), "the tenant is pending");
        Ok(tenant)
    })
    .await?;
    let lost = place_at(&old_client, &placements.request(LATER)).await.context("the placement was refused although there is room")?;

    let group = Group::start(1).await?;
    ensure!(group.until_status(1).await?.group_id != old.until_status(1).await?.group_id, "both groups have the same id");
    let output = cli::run(&group, 1, &["admin", "restore", path(&file), "--i-know"])?;
    ensure!(output.contains("restored 13 tenants as of revision 1."), "{output}");
    ensure!(fenced(&group, 1).await?.len() == 3, "not every cluster of the backup is fenced");
    expect_fenced(&group, 1, &placements).await?;
    // The restored state has no fourth cluster. Declare this cluster again before all other clusters have reported.
    declare_the_fourth(&group, 1).await?;
    let mut agents = agents(&group, 1, LARGER)?;
    for agent in &mut agents[..3] {
        expect_fenced(&group, 1, &placements).await?;
        let tenants = tenants_of(&backed_up, agent.cluster());
        agent.report_everything(&tenants).await?;
    }
    ensure!(fenced(&group, 1).await? == [cluster_name(3)], "the service does not wait for the cluster that was declared again");
    agents[3].report_everything(&[running, lost.clone()]).await?;
    let mut client = Placing::new(group.channel(1, "client-test")?);
    let found = get(&mut client, placements.name(WAITING)).await?;
    ensure!(binding(&found).is_some_and(|binding| binding.cluster == cluster_name(3)), "a running tenant is not bound where it runs");
    ensure!(get(&mut client, lost.name).await.is_err(), "the backup contains a later tenant");
    let new = place_at(&client, &placements.request(200)).await.context("the group is fenced after all reports")?;
    ensure!(incarnation(new.revision.as_ref()) == Some(1) && binding(&new).is_some(), "{new:?}");
    Ok(())
}

#[tokio::test]
async fn a_damaged_or_truncated_backup_is_refused_and_changes_nothing() -> Result<()> {
    let (group, placements) = full_group(1).await?;
    let file = group.folder().join("fleet.backup");
    let before = back_up(&group, 1, &file).await?;
    let whole = std::fs::read(&file).context("failed to read the backup")?;
    let flipped = |at: usize| {
        let mut bytes = whole.clone();
        bytes[at] ^= 0x20;
        bytes
    };
    let half = whole.len() / 2;
    let bad = [
        ("a flipped bit in the header", flipped(9)),
        ("a flipped bit in the middle", flipped(half)),
        ("a flipped bit in the checksum", flipped(whole.len() - 1)),
        ("a cut end", whole[..whole.len() - 1].to_vec()),
        ("half of the file", whole[..half].to_vec()),
        ("a missing middle", [&whole[..half - 50], &whole[half..]].concat()),
        ("additional bytes", [&whole[..], b"more"].concat()),
        ("another file", b"apiVersion: roadstead.dev/v1\n".repeat(100)),
    ];
    let state = group.until_status(1).await?;
    for (what, bytes) in bad {
        std::fs::write(&file, bytes).context("failed to write a bad backup")?;
        let output = cli::try_run(&group, 1, &["admin", "restore", path(&file), "--i-know"])?;
        ensure!(output.code == 2 && output.text.contains("not a complete backup"), "{what}: ended with {}:\n{}", output.code, output.text);
    }
    std::fs::write(&file, "").context("failed to write a bad backup")?;
    let output = cli::try_run(&group, 1, &["admin", "restore", path(&file), "--i-know"])?;
    ensure!(
        output.code == 2 && output.text.contains("the bytes of a backup"),
        "an empty file: ended with {}:\n{}",
        output.code,
        output.text
    );
    let after = group.until_status(1).await?;
    ensure!(after.fenced_clusters.is_empty() && after.digest == state.digest, "a refused backup has changed something");
    let mut client = Placing::new(group.channel(1, "client-test")?);
    ensure!(all(&mut client).await? == before, "a refused backup has changed a tenant");
    release(&group, 1, placements.name(RELEASED)).await.context("the group does not continue")?;
    std::fs::write(&file, whole).context("failed to write the backup")?;
    cli::run(&group, 1, &["admin", "restore", path(&file), "--i-know"]).map(drop)
}

#[tokio::test]
async fn one_surviving_member_becomes_a_new_group_and_keeps_all_its_data() -> Result<()> {
    let (mut group, placements) = full_group(3).await?;
    let survivor = group.leader().await? % 3 + 1;
    let held = all(&mut Placing::new(group.channel(survivor, "viewer-test")?)).await?;
    let old = group.until_status(survivor).await?;
    for number in 1..=3 {
        group.kill(number)?;
    }
    let (data, into) = (group.replica(survivor).data.clone(), group.folder().join("survivor"));
    let (client, peer) = (group.replica(survivor).client.to_string(), group.replica(survivor).peer.to_string());
    let recover = ["server", "recover", "--data", path(&data), "--into", path(&into), "--client-address", &client, "--peer-address", &peer];
    let unasked = cli::offline(&recover)?;
    ensure!(unasked.code == 2 && unasked.text.contains("--i-know"), "the command did not ask for confirmation: {}", unasked.text);
    let recover = [&recover[..], &["--i-know"]].concat();
    let output = cli::offline(&recover)?;
    ensure!(output.code == 0 && output.text.contains("never start a replica from"), "{} {}", output.code, output.text);
    let again = cli::offline(&recover)?;
    ensure!(again.code == 4 && again.text.contains("holds a replica already"), "{} {}", again.code, again.text);

    group.replicas[survivor - 1].data = into;
    group.start_replica(survivor)?;
    group.wait_for_voters(1).await?;
    let new = group.until_status(survivor).await?;
    ensure!(new.group_id != old.group_id && new.members.len() == 1, "{new:?}");
    ensure!(incarnation(new.applied.as_ref()) == Some(1), "the incarnation has not changed: {:?}", new.applied);
    let mut reader = Placing::new(group.channel(survivor, "viewer-test")?);
    let tenants = all(&mut reader).await?;
    ensure!(tenants.keys().eq(held.keys()), "the survivor has lost tenants");
    let same = |name: &String, tenant: &v1::Tenant| tenant.uid == held[name].uid && binding(tenant) == binding(&held[name]);
    ensure!(tenants.iter().all(|(name, tenant)| same(name, tenant)), "a tenant has another UID or binding");
    ensure!(new.fenced_clusters.len() == 3, "the clusters are not fenced");
    expect_fenced(&group, survivor, &placements).await?;

    // The two other members start again, and form a majority of the old group. They must not influence the new group.
    let others: Vec<usize> = (1..=3).filter(|number| *number != survivor).collect();
    for &number in &others {
        group.start_replica(number)?;
    }
    until("the old members elect a leader", || async {
        let status = group.status(others[0]).await?;
        ensure!(status.group_id == old.group_id && status.members.iter().any(|member| member.leader), "no old member leads");
        Ok(())
    })
    .await?;
    for mut agent in agents(&group, survivor, FLEET)? {
        let tenants = tenants_of(&held, agent.cluster());
        agent.report_everything(&tenants).await?;
    }
    release(&group, survivor, placements.name(RELEASED)).await.context("a release was refused")?;
    let now = group.until_status(survivor).await?;
    ensure!(
        (&now.group_id, now.term, now.members.len()) == (&new.group_id, new.term, 1),
        "an old member has influenced the new group: {now:?}"
    );
    ensure!(get(&mut reader, placements.name(RELEASED)).await.is_ok_and(|tenant| tenant.revision != held[&tenant.name].revision));

    // With empty folders, the two old members join the new group.
    for &number in &others {
        group.kill(number)?;
    }
    for &number in &others {
        std::fs::remove_dir_all(&group.replica(number).data).context("failed to remove an old folder")?;
        group.make_folder(number)?;
        group.start_replica(number)?;
        group.wait_until_it_answers(number).await?;
    }
    group.wait_for_voters(3).await?;
    expect_same_state(&group).await
}
