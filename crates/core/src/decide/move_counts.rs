//! Counts moves in progress, and checks the limits on concurrent moves. The limits protect networks, disks and API servers.
//!
//! Only the leader enforces these limits, when it chooses the move that begins next. [`crate::apply`] does not check the limits: one move
//! too many does no harm to data.
//!
//! A migration that waits for a silent cluster does not count. Otherwise one dead cluster could use up the limits of the others for ever.

use std::collections::BTreeMap;

use crate::model::migration::Moving;
use crate::model::{ClusterId, MovesAtOnce, Name, Phase, ShardId};
use crate::rules::migration::{Link, link};
use crate::state::State;

/// The clusters and the shard against whose limits a move counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Route {
    /// The cluster that the tenant leaves.
    pub(crate) source: ClusterId,
    /// The tenant's shard in the source.
    pub(super) shard: ShardId,
    /// The cluster that the tenant goes to.
    pub(crate) target: ClusterId,
}

impl Route {
    /// The route of a moving tenant; `None` unless the migration counts against the limits.
    pub(crate) fn of(phase: &Phase) -> Option<Self> {
        let Phase::Moving(Moving { stage, source, target, .. }) = *phase else { return None };
        stage.is_counted().then_some(Self { source: source.cluster, shard: source.shard, target: target.cluster })
    }

    /// Whether the agents of both clusters report.
    pub(super) fn is_live(self, state: &State) -> bool {
        [self.source, self.target].into_iter().all(|id| state.cluster_by_id(id).is_none_or(|cluster| !cluster.silent))
    }
}

/// A limit that is reached. The texts are messages for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LimitReached {
    /// Moves in the whole fleet.
    #[error("the limit for concurrent moves in the fleet is reached (moves.atOnce.fleet: {0})")]
    Fleet(u32),
    /// Moves out of and into one cluster.
    #[error("the limit for concurrent moves from or to cluster {cluster} is reached (moves.atOnce.cluster: {limit})")]
    Cluster { cluster: Name, limit: u32 },
    /// Moves out of one shard.
    #[error("the limit for concurrent moves out of shard {shard} of cluster {cluster} is reached (moves.atOnce.shard: {limit})")]
    Shard {
        cluster: Name,
        /// Number of the shard.
        shard: u16,
        limit: u32,
    },
    /// Moves between two regions.
    #[error("the limit for concurrent moves between {from} and {to} is reached (moves.atOnce.link: {limit})")]
    Link {
        /// One region, with its provider.
        from: String,
        /// The other region, with its provider.
        to: String,
        limit: u32,
    },
}

/// The number of moves in progress in the fleet, and for each cluster, shard and link.
#[derive(Clone, Debug)]
pub(super) struct MoveCounts<'a> {
    state: &'a State,
    limits: MovesAtOnce,
    fleet: u32,
    clusters: BTreeMap<ClusterId, u32>,
    shards: BTreeMap<(ClusterId, ShardId), u32>,
    links: BTreeMap<Link<'a>, u32>,
}

impl<'a> MoveCounts<'a> {
    /// Counts these moves. The limits come from the policy.
    pub(crate) fn new(state: &'a State, moves: impl IntoIterator<Item = Route>) -> Self {
        let limits = state.move_policy().at_once;
        let mut counts = Self { state, limits, fleet: 0, clusters: BTreeMap::new(), shards: BTreeMap::new(), links: BTreeMap::new() };
        moves.into_iter().filter(|route| route.is_live(state)).for_each(|route| counts.add(route));
        counts
    }

    pub(super) fn add(&mut self, route: Route) {
        self.fleet += 1;
        for cluster in [route.source, route.target] {
            *self.clusters.entry(cluster).or_default() += 1;
        }
        *self.shards.entry((route.source, route.shard)).or_default() += 1;
        if let Some(link) = link(self.state, route.source, route.target) {
            *self.links.entry(link).or_default() += 1;
        }
    }

    /// Whether the fleet allows another move.
    pub(super) fn check_fleet(&self) -> Result<(), LimitReached> {
        if self.fleet < self.limits.fleet { Ok(()) } else { Err(LimitReached::Fleet(self.limits.fleet)) }
    }

    /// Whether another tenant may leave a cluster.
    pub(super) fn check_cluster(&self, cluster: ClusterId) -> Result<(), LimitReached> {
        let limit = self.limits.cluster;
        if self.clusters.get(&cluster).is_none_or(|moves| *moves < limit) {
            return Ok(());
        }
        Err(LimitReached::Cluster { cluster: self.name(cluster), limit })
    }

    /// Whether another tenant may leave a shard. This check needs no target.
    pub(super) fn check_source(&self, cluster: ClusterId, shard: ShardId) -> Result<(), LimitReached> {
        self.check_fleet()?;
        self.check_cluster(cluster)?;
        let limit = self.limits.shard;
        if self.shards.get(&(cluster, shard)).is_none_or(|moves| *moves < limit) {
            return Ok(());
        }
        Err(LimitReached::Shard { cluster: self.name(cluster), shard: shard.0, limit })
    }

    /// Whether another move may begin.
    pub(crate) fn check(&self, route: Route) -> Result<(), LimitReached> {
        self.check_source(route.source, route.shard)?;
        self.check_cluster(route.target)?;
        let (limit, link) = (self.limits.link, link(self.state, route.source, route.target));
        match link.filter(|link| self.links.get(link).is_some_and(|moves| *moves >= limit)) {
            None => Ok(()),
            Some([from, to]) => {
                let text = |(provider, region): (&str, &str)| format!("{provider}/{region}");
                Err(LimitReached::Link { from: text(from), to: text(to), limit })
            }
        }
    }

    /// Whether moves may begin together. If they exceed a limit by themselves, it is enough that the limits allow one more move.
    pub(super) fn check_all(&self, routes: &[Route]) -> Result<(), LimitReached> {
        let in_turn = |mut counts: Self| routes.iter().try_for_each(|route| counts.check(*route).map(|()| counts.add(*route)));
        if in_turn(Self::new(self.state, [])).is_ok() {
            in_turn(self.clone())
        } else {
            routes.iter().try_for_each(|route| self.check(*route))
        }
    }

    fn name(&self, cluster: ClusterId) -> Name {
        self.state.cluster_by_id(cluster).expect("a cluster with tenants exists").spec.name.clone()
    }
}
