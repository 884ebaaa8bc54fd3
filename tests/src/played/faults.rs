//! Faults of the machines under a played fleet. Needs root for the small disk, and libfaketime for the clocks.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};

use super::fleet::{PlayedFleet, REPLICAS};
use super::partition::Proxy;
use crate::disk::SmallDisk;
use crate::group::{Group, Options};
use crate::pki;
use crate::process::until;

/// No fault restarts this replica, so a leak shows in it.
pub const STEADY: usize = 1;
/// The replica whose certificate expires.
const EXPIRING: usize = 2;
/// The replica whose disk becomes full.
const ON_SMALL_DISK: usize = 3;
const DISK_MIB: u32 = 2048;
/// The number of agents whose certificates expire.
const EXPIRING_AGENTS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The leader receives nothing from its peers.
    Partition,
    /// No replica receives anything from its peers.
    Split,
    /// The leader gets SIGSTOP.
    Pause,
    /// A replica ends because its disk is full, and starts again when there is room.
    FullDisk,
    /// The leader's wall clock jumps by this number of seconds, and then back.
    ClockStep(i32),
    /// A replica and some agents restart with certificates that soon expire. They get new ones only at the end of the fault.
    Expiry,
}

impl Fault {
    pub const ALL: [Self; 7] =
        [Self::Partition, Self::ClockStep(7_200), Self::Pause, Self::FullDisk, Self::Split, Self::ClockStep(-600), Self::Expiry];
}

/// What stands between the replicas and their machine.
#[derive(Debug)]
pub struct Faults {
    proxies: Vec<Proxy>,
    disk: SmallDisk,
}

fn clock_file(group: &Group, number: usize) -> PathBuf {
    group.folder().join(format!("r{number}.clock"))
}

/// libfaketime reads the file again each second, and must never find it empty.
fn set_clock(group: &Group, number: usize, seconds: i32) -> Result<()> {
    let new = group.folder().join("clock");
    std::fs::write(&new, format!("{seconds:+}\n"))?;
    Ok(std::fs::rename(new, clock_file(group, number))?)
}

fn faked_clock(file: &Path) -> Result<Vec<(&'static str, String)>> {
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    ensure!(Path::new(&library).exists(), "{library} is missing: install the package faketime");
    let settings = ["FAKETIME_CACHE_DURATION", "FAKETIME_DONT_FAKE_MONOTONIC", "NO_FAKE_STAT"].map(|name| (name, "1".to_owned()));
    Ok([("LD_PRELOAD", library), ("FAKETIME_TIMESTAMP_FILE", file.display().to_string())].into_iter().chain(settings).collect())
}

/// Replaces a certificate by one that is valid until `end`.
fn replace_certificate(group: &Group, role: &str, name: &str, end: SystemTime) -> Result<()> {
    let (certificate, key) = pki::issue(group, role, name, end)?;
    let file = |extension: &str| group.folder().join(format!("pki/{role}-{name}.{extension}"));
    std::fs::write(file("key"), key)?;
    Ok(std::fs::write(file("crt"), certificate)?)
}

impl Faults {
    /// Starts replicas that can suffer each fault. They run `program`, or else the binary under test.
    ///
    /// # Errors
    /// If the disk cannot be mounted, libfaketime is missing, or a replica does not start.
    pub async fn start_group(program: Option<PathBuf>) -> Result<(Self, Group)> {
        let (mut group, mut proxies) = (Group::empty(Options { program, ..Options::default() })?, Vec::new());
        (1..=REPLICAS).try_for_each(|_| group.prepare_replica().map(drop))?;
        let disk = SmallDisk::mount(&group.replica(ON_SMALL_DISK).data, DISK_MIB)?;
        for number in 1..=REPLICAS {
            let own = group.replica(number).peer;
            let proxy = Proxy::start(own).await?;
            // The folder keeps the address that the peers use.
            group.replicas[number - 1].peer = proxy.address;
            group.make_folder(number)?;
            group.replicas[number - 1].peer = own;
            proxies.push(proxy);
            set_clock(&group, number, 0)?;
            group.replicas[number - 1].environment = faked_clock(&clock_file(&group, number))?;
            group.start_replica(number)?;
            group.wait_until_it_answers(number).await?;
        }
        group.wait_for_voters(REPLICAS).await?;
        Ok((Self { proxies, disk }, group))
    }

    /// Restarts one replica after the other with the binary under test.
    ///
    /// # Errors
    /// If a replica does not end or start.
    pub async fn upgrade(group: &mut Group) -> Result<()> {
        group.set_program(None);
        for number in 1..=REPLICAS {
            group.terminate(number)?;
            Self::start_again(group, number).await?;
        }
        Ok(())
    }

    async fn start_again(group: &mut Group, number: usize) -> Result<()> {
        group.start_replica(number)?;
        let probes = group.replica(number).probes;
        until("the replica is ready", || crate::http::get(probes, "/readyz")).await.map(drop)
    }

    /// Causes a fault, and ends it after a time.
    ///
    /// # Errors
    /// If the fault has no effect, or a replica or an agent does not return.
    pub async fn cause(&mut self, fault: Fault, fleet: &mut PlayedFleet, lasts: Duration) -> Result<()> {
        let (leader, end) = (fleet.group.leader().await?, tokio::time::sleep(lasts));
        match fault {
            Fault::Partition => {
                self.proxies[leader - 1].set_cut(true);
                end.await;
                ensure!(fleet.group.leader().await? != leader, "replica {leader} leads although it receives nothing");
                self.proxies[leader - 1].set_cut(false);
            }
            Fault::Split => {
                self.proxies.iter().for_each(|proxy| proxy.set_cut(true));
                tokio::time::sleep(lasts / 2).await;
                let placed = fleet.ledger.counts();
                end.await;
                ensure!(fleet.ledger.counts() == placed, "a replica without peers acknowledges changes");
                self.proxies.iter().for_each(|proxy| proxy.set_cut(false));
            }
            Fault::Pause => {
                fleet.group.pause(leader)?;
                end.await;
                fleet.group.resume(leader)?;
            }
            Fault::FullDisk => {
                self.fill_disk(&mut fleet.group, lasts).await?;
                Self::start_again(&mut fleet.group, ON_SMALL_DISK).await?;
            }
            Fault::ClockStep(seconds) => {
                set_clock(&fleet.group, leader, seconds)?;
                end.await;
                set_clock(&fleet.group, leader, 0)?;
            }
            Fault::Expiry => {
                Self::replace_certificates(fleet, SystemTime::now() + lasts / 2)?;
                fleet.group.terminate(EXPIRING)?;
                fleet.group.start_replica(EXPIRING)?;
                for number in 0..EXPIRING_AGENTS {
                    fleet.restart_agent(number).await?;
                }
                end.await;
                // Such a certificate is valid for the hour before its end.
                Self::replace_certificates(fleet, SystemTime::now() + Duration::from_mins(45))?;
            }
        }
        fleet.until_agents_are_back(Instant::now()).await.map(drop)
    }

    /// The log's file has some room of its own, so the replica may outlast a short fault. It is then killed.
    async fn fill_disk(&self, group: &mut Group, lasts: Duration) -> Result<()> {
        let began = Instant::now();
        while began.elapsed() < lasts {
            // A replica frees space when it deletes a file.
            tokio::task::block_in_place(|| self.disk.fill())?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let process = group.replicas[ON_SMALL_DISK - 1].process.take().context("the replica was not started")?;
        let log = process.log_tail();
        ensure!(!log.contains("panicked"), "the replica with the full disk has panicked:\n{log}");
        drop(process);
        self.disk.free()
    }

    fn replace_certificates(fleet: &PlayedFleet, end: SystemTime) -> Result<()> {
        replace_certificate(&fleet.group, "replica", &format!("r{EXPIRING}"), end)?;
        fleet.clusters[..EXPIRING_AGENTS].iter().try_for_each(|cluster| replace_certificate(&fleet.group, "agent", &cluster.name(), end))
    }
}
