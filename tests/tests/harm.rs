//! Tests of a group under load while processes are killed, disks are full and logs are damaged. Every acknowledged placement must exist
//! exactly once, and a replica that cannot continue must log what to do.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use roadstead_tests::disk::{SmallDisk, not_run};
use roadstead_tests::fleet::{Fleet, Placements};
use roadstead_tests::group::{Group, Options};
use roadstead_tests::process::{HUNG_AFTER, Process, until};
use roadstead_tests::tenants::{Acknowledged, Load, all, clients, place, try_to_place, uid_and_cluster, verify};
use serde_json::json;

/// A fleet with more room than the load can fill.
const FLEET: Fleet = Fleet { clusters: 100, regions: 5, tenant_cap: 2_000 };
/// Number of clients that send the load.
const WORKERS: usize = 4;
const KILL_ROUNDS: usize = 20;
const STOP_ROUNDS: usize = 10;
/// Number of placements that must be acknowledged before the next fault.
const BETWEEN: u64 = 20;
/// Size of the disk that is filled, in MiB.
const DISK_MIB: u32 = 64;
/// Size of the values of the tenants that fill a log's file.
const LARGE_NOTE_BYTES: usize = 8 << 10;
/// Number of tenants in the log that the tests damage.
const IN_LOG: u64 = 200;

/// Pseudo-random numbers, the same in every run.
struct Drawn(u64);

impl Drawn {
    fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 % limit as u64).expect("the number is below `limit`, which is a usize")
    }
}

/// A group with a fleet, and a running load.
async fn under_load(replicas: usize) -> Result<(Group, Load)> {
    let group = Group::start(replicas).await?;
    FLEET.declare(&group.channel(group.leader().await?, "admin-test")?).await?;
    let load = Load::start(&clients(&group)?, &Placements::new("t"), WORKERS);
    load.wait_for_more(BETWEEN).await?;
    Ok((group, load))
}

/// Checks that every replica has exactly the acknowledged tenants.
async fn verify_all(group: &Group, acknowledged: &Acknowledged) -> Result<()> {
    for replica in &group.replicas {
        group.wait_until_it_answers(replica.number).await?;
        // Retry, because a replica refuses reads while it has no leader.
        until("the replica has all acknowledged tenants", || verify(group, replica.number, acknowledged)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_sigkill_of_any_replicas_loses_and_duplicates_no_placement() -> Result<()> {
    let (mut group, load) = under_load(3).await?;
    let mut drawn = Drawn(0x9e37_79b9_7f4a_7c15);
    for round in 0..KILL_ROUNDS {
        // Every fourth round kills a majority, and every eighth all replicas.
        let dying = [1, 1, 1, 2, 1, 1, 1, 3][round % 8];
        let first = drawn.below(3);
        let dead: Vec<usize> = (0..dying).map(|at| (first + at) % 3 + 1).collect();
        for &number in &dead {
            group.kill(number)?;
        }
        if dying == 1 {
            load.wait_for_more(BETWEEN).await.with_context(|| format!("round {round}: two of three replicas do not continue"))?;
        }
        for &number in &dead {
            group.start_replica(number)?;
        }
        for &number in &dead {
            group.wait_until_it_answers(number).await.with_context(|| format!("round {round}"))?;
        }
        load.wait_for_more(BETWEEN).await.with_context(|| format!("round {round}: the three replicas do not continue"))?;
    }
    let acknowledged = load.stop().await?;
    println!("{KILL_ROUNDS} rounds, {} placements acknowledged", acknowledged.len());
    verify_all(&group, &acknowledged).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_pauses_and_resumes_loses_and_duplicates_no_placement() -> Result<()> {
    let (mut group, load) = under_load(3).await?;
    for round in 0..STOP_ROUNDS {
        let leader = group.leader().await?;
        group.pause(leader)?;
        let on = load.wait_for_more(BETWEEN).await;
        group.resume(leader)?;
        on.with_context(|| format!("round {round}: the other replicas do not continue"))?;
        load.wait_for_more(BETWEEN).await?;
    }
    let acknowledged = load.stop().await?;
    println!("{STOP_ROUNDS} rounds, {} placements acknowledged", acknowledged.len());
    verify_all(&group, &acknowledged).await
}

/// A group in which these replicas keep their data on small disks.
async fn on_small_disks(numbers: &[usize], backend: &str) -> Result<(Group, Vec<SmallDisk>)> {
    let mut group = Group::empty(Options { log_backend: backend.to_owned(), ..Options::default() })?;
    let mut disks = Vec::new();
    for number in 1..=3 {
        ensure!(group.prepare_replica()? == number, "replicas count from 1");
        if numbers.contains(&number) {
            disks.push(SmallDisk::mount(&group.replica(number).data, DISK_MIB)?);
        }
        group.make_folder(number)?;
        group.start_replica(number)?;
        group.wait_until_it_answers(number).await?;
    }
    group.wait_for_voters(3).await?;
    FLEET.declare(&group.channel(group.leader().await?, "admin-test")?).await?;
    Ok((group, disks))
}

/// Waits until a replica has ended. The replica's log must say that the disk is full and what to do.
async fn expect_full(group: &mut Group, number: usize, disk: &SmallDisk) -> Result<()> {
    let process = group.process(number)?;
    // A replica frees space when it deletes a file, so the disk is filled again and again.
    let ended = until("the replica has ended", || {
        std::future::ready(disk.fill().and_then(|()| process.ended()?.with_context(|| format!("it still runs:\n{}", process.log_tail()))))
    });
    let status = ended.await?;
    let log = process.log_tail();
    ensure!(!status.success(), "a replica with a full disk has exited with success:\n{log}");
    ensure!(
        log.contains("no space left on the disk") && log.contains("free some space, then start the replica again"),
        "the log is:\n{log}"
    );
    ensure!(!log.contains("panicked"), "the replica has panicked:\n{log}");
    group.replicas[number - 1].process = None;
    Ok(())
}

async fn full_disk_of_one(backend: &str) -> Result<()> {
    if let Err(why) = SmallDisk::possible()? {
        return not_run(&format!("a full disk of one replica with {backend}"), &why);
    }
    let (mut group, disks) = on_small_disks(&[2], backend).await?;
    let load = Load::start(&clients(&group)?, &Placements::new("t"), WORKERS);
    load.wait_for_more(BETWEEN).await?;
    disks[0].fill()?;
    expect_full(&mut group, 2, &disks[0]).await?;
    load.wait_for_more(BETWEEN).await.context("the other two replicas do not continue")?;
    // If the replica starts while the disk is still full, it logs the same message and ends again. The other replicas continue.
    std::fs::write(group.folder().join("r2.log"), "").context("failed to empty a log")?;
    group.start_replica(2)?;
    expect_full(&mut group, 2, &disks[0]).await?;
    load.wait_for_more(BETWEEN).await.context("the other two replicas do not continue")?;
    disks[0].free()?;
    group.start_replica(2)?;
    group.wait_until_it_answers(2).await?;
    load.wait_for_more(BETWEEN).await?;
    let acknowledged = load.stop().await?;
    println!("{} placements acknowledged", acknowledged.len());
    verify_all(&group, &acknowledged).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_with_sled_stops_on_a_full_disk_and_restarts_when_there_is_room() -> Result<()> {
    full_disk_of_one("sled").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_with_redb_stops_on_a_full_disk_and_restarts_when_there_is_room() -> Result<()> {
    full_disk_of_one("redb").await
}

fn ended_now(group: &mut Group, number: usize) -> bool {
    matches!(group.process(number).and_then(Process::ended), Ok(Some(_)))
}

/// Replicas that have ended by themselves.
fn ended(group: &mut Group) -> Vec<usize> {
    (1..=3).filter(|number| ended_now(group, *number)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disks_of_all_replicas_refuse_placements_and_lose_none() -> Result<()> {
    if let Err(why) = SmallDisk::possible()? {
        return not_run("full disks of all replicas", &why);
    }
    let (mut group, disks) = on_small_disks(&[1, 2, 3], "sled").await?;
    let (clients, placements) = (clients(&group)?, Placements::new("t"));
    let mut acknowledged = Acknowledged::new();
    for number in 0..IN_LOG {
        let tenant = place(&clients, &placements.request(number)).await?;
        acknowledged.insert(tenant.name.clone(), uid_and_cluster(&tenant));
    }
    for disk in &disks {
        disk.fill()?;
    }
    // Place tenants until the disks of a majority are full. All placements that are acknowledged until then must survive.
    let (mut number, mut last_success) = (IN_LOG, Instant::now());
    let (ended, unanswered, refused) = loop {
        let (ended, mut request) = (ended(&mut group), placements.request(number));
        // The log's file still has megabytes of room. Large requests use this room up sooner.
        request.spec.as_mut().context("a request has no spec")?.values_json = json!({"note": "x".repeat(LARGE_NOTE_BYTES)}).to_string();
        let running = (1..=3).find(|replica| !ended.contains(replica)).unwrap_or(1);
        match try_to_place(&mut clients[running - 1].clone(), &request).await {
            Ok(tenant) => {
                acknowledged.insert(tenant.name.clone(), uid_and_cluster(&tenant));
                (number, last_success) = (number + 1, Instant::now());
            }
            Err(status) if ended.len() >= 2 => break (ended, request, status),
            Err(status) => {
                ensure!(last_success.elapsed() < HUNG_AFTER, "only the replicas {ended:?} have stopped, and placements fail: {status:?}");
            }
        }
    };
    println!("{} placements acknowledged, then: {refused:?}", acknowledged.len());
    for &number in &ended {
        expect_full(&mut group, number, &disks[number - 1]).await?;
    }
    // The remaining replica refuses placements within the caller's deadline. On a busy machine, the client's own timeout may end the
    // request first.
    for client in &clients {
        let refused = until("the placement is refused", || async {
            let Err(status) = try_to_place(&mut client.clone(), &unanswered).await else { return Ok(false) };
            ensure!(matches!(status.code(), tonic::Code::Unavailable | tonic::Code::Unknown | tonic::Code::DeadlineExceeded), "{status:?}");
            Ok(true)
        });
        ensure!(refused.await?, "a tenant was placed without a majority");
    }
    for disk in &disks {
        disk.free()?;
    }
    for number in 1..=3 {
        if group.replica(number).process.is_none() || ended_now(&mut group, number) {
            group.start_replica(number)?;
        }
    }
    for request in std::iter::once(unanswered).chain((1..BETWEEN).map(|more| placements.request(number + more))) {
        let tenant = place(&clients, &request).await?;
        acknowledged.insert(tenant.name.clone(), uid_and_cluster(&tenant));
    }
    verify_all(&group, &acknowledged).await
}

/// A function that damages a file of a log while the replica does not run.
type Damage = fn(&Path) -> Result<()>;

fn with_bytes(path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> Result<()> {
    let mut bytes = std::fs::read(path).with_context(|| format!("failed to read {}", path.display()))?;
    change(&mut bytes);
    std::fs::write(path, bytes).with_context(|| format!("failed to write {}", path.display()))
}

/// Length of a file without the zeros at its end.
fn used(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

fn flip(path: &Path, per_cent: usize) -> Result<()> {
    with_bytes(path, |bytes| {
        let at = used(bytes) * per_cent / 100;
        let end = (at + 64).min(bytes.len());
        bytes[at..end].iter_mut().for_each(|byte| *byte ^= 0xff);
    })
}

const DAMAGES: [(&str, Damage); 9] = [
    ("bytes flipped at a tenth", |file| flip(file, 10)),
    ("bytes flipped at a quarter", |file| flip(file, 25)),
    ("bytes flipped in the middle", |file| flip(file, 50)),
    ("bytes flipped at three quarters", |file| flip(file, 75)),
    ("bytes flipped near the end", |file| flip(file, 99)),
    ("cut to half", |file| {
        with_bytes(file, |bytes| {
            let half = used(bytes) / 2;
            bytes.truncate(half);
        })
    }),
    ("last page zeroed", |file| {
        with_bytes(file, |bytes| {
            let end = used(bytes);
            bytes[end.saturating_sub(4096)..end].fill(0);
        })
    }),
    ("emptied", |file| with_bytes(file, Vec::clear)),
    ("removed", |file| std::fs::remove_file(file).context("failed to remove a file")),
];

/// Copies a folder and its contents.
fn copy(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to).context("failed to create a folder")?;
    for item in std::fs::read_dir(from).context("failed to list a folder")? {
        let item = item.context("failed to list a folder")?;
        let target = to.join(item.file_name());
        if item.file_type().context("an item has no type")?.is_dir() {
            copy(&item.path(), &target)?;
        } else {
            std::fs::copy(item.path(), &target).context("failed to copy a file")?;
        }
    }
    Ok(())
}

/// Starts the only replica of a group with a damaged log. Returns `true` if the replica refuses to start and logs instructions, and `false`
/// if it starts with every acknowledged tenant. Anything else is an error.
async fn refuses(group: &mut Group, what: &str, acknowledged: &Acknowledged) -> Result<bool> {
    std::fs::write(group.folder().join("r1.log"), "").context("failed to empty a log")?;
    group.start_replica(1)?;
    let deadline = Instant::now() + HUNG_AFTER;
    loop {
        if let Some(status) = group.process(1)?.ended()? {
            let log = group.process(1)?.log_tail();
            group.replicas[0].process = None;
            ensure!(!status.success(), "{what}: the replica has exited with success:\n{log}");
            ensure!(log.contains("join") && log.contains("as a new member"), "{what}: the log has no instructions:\n{log}");
            return Ok(true);
        }
        if group.status(1).await.is_ok() {
            break;
        }
        ensure!(Instant::now() < deadline, "{what}: the replica neither starts nor refuses");
    }
    let verified = until("the replica has all acknowledged tenants", || verify(group, 1, acknowledged)).await;
    group.kill(1)?;
    verified.with_context(|| format!("{what}: the replica has started without all tenants"))?;
    Ok(false)
}

async fn damaged_logs(backend: &str, file: &str) -> Result<()> {
    let options = Options { log_backend: backend.to_owned(), ..Options::default() };
    let mut group = Group::start_with(1, options).await?;
    FLEET.declare(&group.channel(1, "admin-test")?).await?;
    let (clients, placements) = (clients(&group)?, Placements::new("t"));
    let mut acknowledged = Acknowledged::new();
    for number in 0..IN_LOG {
        let tenant = place(&clients, &placements.request(number)).await?;
        acknowledged.insert(tenant.name.clone(), uid_and_cluster(&tenant));
    }
    group.kill(1)?;
    let (data, sound) = (group.replica(1).data.clone(), group.folder().join("sound"));
    copy(&data, &sound)?;
    ensure!(!refuses(&mut group, "nothing", &acknowledged).await?, "a sound log is refused");
    let mut refused = Vec::new();
    for (what, damage) in DAMAGES {
        std::fs::remove_dir_all(&data).context("failed to remove a folder")?;
        copy(&sound, &data)?;
        damage(&data.join("log").join(backend).join(file))?;
        if refuses(&mut group, what, &acknowledged).await? {
            refused.push(what);
        }
    }
    println!("{backend}: refused {} of {} damages: {refused:?}; started with all tenants after the others", refused.len(), DAMAGES.len());
    ensure!(
        refused.contains(&"cut to half") && refused.contains(&"emptied"),
        "a log without its newest half was accepted; refused were only {refused:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_sled_log_is_refused_or_complete() -> Result<()> {
    damaged_logs("sled", "db").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_redb_log_is_refused_or_complete() -> Result<()> {
    damaged_logs("redb", "log.redb").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_damaged_log_rejoins_as_a_new_member_while_the_group_works() -> Result<()> {
    let (mut group, load) = under_load(3).await?;
    let damaged = group.leader().await?;
    let id = group.until_status(damaged).await?.member_id;
    group.kill(damaged)?;
    let file = group.replica(damaged).data.join("log/sled/db");
    with_bytes(&file, |bytes| bytes.truncate(used(bytes) / 2))?;
    group.start_replica(damaged)?;
    let status = group.process(damaged)?.wait()?;
    let log = group.process(damaged)?.log_tail();
    if status.success() || !log.contains("as a new member") {
        bail!("the replica has ended with {status}:\n{log}");
    }
    group.replicas[damaged - 1].process = None;
    load.wait_for_more(BETWEEN).await.context("the other two replicas do not continue")?;
    // The steps that the replica's log and docs/guides/repair-service.md describe.
    until("the member is removed", || async { roadstead_tests::cli::run(&group, damaged % 3 + 1, &["admin", "members", "remove", &id]) })
        .await?;
    std::fs::remove_dir_all(&group.replica(damaged).data).context("failed to remove a folder")?;
    group.make_folder(damaged)?;
    group.start_replica(damaged)?;
    group.wait_until_it_answers(damaged).await?;
    group.wait_for_voters(3).await?;
    load.wait_for_more(BETWEEN).await?;
    let acknowledged = load.stop().await?;
    verify_all(&group, &acknowledged).await?;
    ensure!(all(&mut clients(&group)?[damaged - 1]).await?.len() == acknowledged.len(), "the new member has other tenants");
    Ok(())
}
