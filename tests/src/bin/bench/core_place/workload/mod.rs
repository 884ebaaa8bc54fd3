//! The work of `core-place`: replaces tenants one by one in a fleet, and compares some decisions with the reference.
//!
//! The measured time contains a leader's work for one tenant: return the resources of the released tenant, place the next tenant, and take
//! that tenant's resources. It does not contain the creation of random tenants and the updates of the reference.

mod fleet;
mod reference;

use std::time::{Duration, Instant};

use roadstead_core::ledger::{Ledger, PlacedTenants};
use roadstead_core::model::{ClusterId, Placement, ShardId, Share, TenantSpec};
use roadstead_core::schedule::{self, PlacementCache};

use self::fleet::Tenants;
use self::reference::Books;
use crate::chance::Chance;

pub(crate) use self::fleet::CLUSTERS;

const SEED: u64 = 42;
/// Rounds at each fill level. In each round, 990 placements are measured together, and 10 are compared with the reference.
pub(crate) const ROUNDS: usize = 300;
const MEASURED: usize = 990;
const COMPARED: usize = 10;

struct Resident {
    spec: TenantSpec,
    cluster: ClusterId,
    shard: ShardId,
}

/// The fleet, its tenants and the state of the reference.
pub(crate) struct Bench {
    ledger: Ledger,
    /// The cluster and shard of each tenant. The scheduler needs them for affinity terms.
    present: PlacedTenants,
    cache: PlacementCache,
    books: Books,
    tenants: Tenants,
    chance: Chance,
    residents: Vec<Resident>,
}

/// The results at one fill level.
#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) placed: usize,
    pub(crate) refused: usize,
    /// Wall-clock time.
    took: Duration,
    /// Processor time.
    spent: Duration,
    pub(crate) compared: usize,
    pub(crate) different: usize,
    pub(crate) reached: f64,
    pub(crate) tenants: usize,
}

impl Seen {
    /// Placements per second of processor time.
    pub(crate) fn rate(&self) -> f64 {
        self.placed as f64 / self.spent.as_secs_f64()
    }

    pub(crate) fn rate_on_the_wall(&self) -> f64 {
        self.placed as f64 / self.took.as_secs_f64()
    }
}

impl std::fmt::Display for Seen {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{:.0} placements/s of processor time ({:.0} of wall-clock time), {} placed, {} refused, {} of {} compared decisions differ, {:.2} % full at the end, {} tenants",
            self.rate(),
            self.rate_on_the_wall(),
            self.placed,
            self.refused,
            self.different,
            self.compared,
            100.0 * self.reached,
            self.tenants
        )
    }
}

impl Bench {
    pub(crate) fn new() -> Self {
        let mut chance = Chance::new(SEED);
        let (clusters, pools) = (fleet::clusters(&mut chance), fleet::pools());
        let mut ledger = Ledger::default();
        for cluster in &clusters {
            ledger.put_cluster(cluster, pools.iter().find(|pool| pool.spec.name == cluster.spec.pool));
        }
        Self {
            ledger,
            present: PlacedTenants::default(),
            cache: PlacementCache::default(),
            books: Books::new(clusters, pools),
            tenants: Tenants::new(chance.clone()),
            chance,
            residents: Vec::new(),
        }
    }

    /// Places tenants until the fleet has this fill level, from 0 to 1.
    pub(crate) fn fill(&mut self, fill: f64) {
        while self.books.fill() < fill {
            for _ in 0..100 {
                let spec = self.tenants.draw();
                if let Ok(placement) = schedule::place(&mut self.cache, &self.ledger, &self.present, &spec) {
                    self.take(&spec, &placement);
                    self.books.enter(&spec, placement.cluster.row(), placement.shard.0);
                    self.residents.push(Resident { spec, cluster: placement.cluster, shard: placement.shard });
                }
            }
        }
    }

    /// Keeps the fill level for some rounds: releases one tenant for each placement.
    pub(crate) fn hold(&mut self, rounds: usize) -> Seen {
        let mut seen = Seen::default();
        for _ in 0..rounds {
            self.measure(&mut seen);
            for _ in 0..COMPARED {
                self.compare(&mut seen);
            }
        }
        seen.reached = self.books.fill();
        seen.tenants = self.residents.len();
        seen
    }

    /// The number of exceeded limits.
    pub(crate) fn crossed(&self) -> usize {
        self.books.crossed()
    }

    fn measure(&mut self, seen: &mut Seen) {
        let leaving: Vec<_> = (0..MEASURED).map(|_| self.release()).collect();
        // Draw more tenants than needed, because the next tenant replaces a refused tenant.
        let drawn: Vec<_> = (0..2 * MEASURED).map(|_| self.tenants.draw()).collect();
        let mut coming = drawn.into_iter();
        let mut entered = Vec::with_capacity(MEASURED);
        let (start, spent) = (Instant::now(), cpu_time());
        'leaving: for resident in &leaving {
            self.give(resident);
            for spec in coming.by_ref() {
                match schedule::place(&mut self.cache, &self.ledger, &self.present, &spec) {
                    Ok(placement) => {
                        self.take(&spec, &placement);
                        entered.push((spec, placement));
                        continue 'leaving;
                    }
                    Err(_) => seen.refused += 1,
                }
            }
        }
        seen.spent += cpu_time() - spent;
        seen.took += start.elapsed();
        seen.placed += entered.len();
        for resident in leaving {
            self.books.leave(&resident.spec, resident.cluster.row(), resident.shard.0);
        }
        for (spec, placement) in entered {
            self.books.enter(&spec, placement.cluster.row(), placement.shard.0);
            self.residents.push(Resident { spec, cluster: placement.cluster, shard: placement.shard });
        }
    }

    fn take(&mut self, spec: &TenantSpec, placement: &Placement) {
        self.ledger.add(spec, Share::Full, placement.cluster, placement.shard);
        self.present.add(&spec.name, placement.cluster, placement.shard);
    }

    fn give(&mut self, resident: &Resident) {
        self.ledger.remove(&resident.spec, Share::Full, resident.cluster, resident.shard);
        self.present.remove(&resident.spec.name, resident.cluster, resident.shard);
    }

    fn release(&mut self) -> Resident {
        let position = self.chance.below(self.residents.len());
        self.residents.swap_remove(position)
    }

    /// Replaces a tenant, and compares the scheduler's decision with the reference's decision.
    fn compare(&mut self, seen: &mut Seen) {
        let resident = self.release();
        self.give(&resident);
        self.books.leave(&resident.spec, resident.cluster.row(), resident.shard.0);
        loop {
            let spec = self.tenants.draw();
            let expected = self.books.choose(&spec);
            let placed = schedule::place(&mut self.cache, &self.ledger, &self.present, &spec);
            seen.compared += 1;
            let is = placed.as_ref().ok().map(|placement| (placement.cluster.row(), placement.shard.0));
            let differs = is != expected.map(|choice| (choice.cluster, choice.shard));
            if differs && seen.different == 0 {
                eprintln!("first difference: {is:?} against {expected:?} for {spec:?}");
            }
            seen.different += usize::from(differs);
            if let Ok(placement) = placed {
                self.take(&spec, &placement);
                self.books.enter(&spec, placement.cluster.row(), placement.shard.0);
                self.residents.push(Resident { spec, cluster: placement.cluster, shard: placement.shard });
                return;
            }
        }
    }
}

/// The processor time of this thread.
fn cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux provides the run time of threads");
    let nanoseconds =
        text.split_whitespace().next().and_then(|first| first.parse().ok()).expect("the first number is the run time in nanoseconds");
    Duration::from_nanos(nanoseconds)
}
