//! The rules of each kind of plan: which tenants must leave, which clusters may give and take tenants, and which goals count.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::calendar::Calendar;
use super::{Error, Kind, Reason, Snapshot, StayReason};
use crate::ledger::Site;
use crate::model::goals::{Budget, Goals, Homecoming, MAX_WEIGHT};
use crate::model::{Cluster, ClusterId, Millis, Name, Phase, PoolKind, ShardId, Tenant};
use crate::rules::migration::avoided_targets;
use crate::state::State;

/// A tenant, and what the planner needs to know about it.
#[derive(Debug)]
pub(super) struct Examined {
    pub(super) tenant: Tenant,
    pub(super) cluster: ClusterId,
    pub(super) shard: ShardId,
    /// Declared size of the volumes.
    pub(super) bytes: u64,
    /// The expected stop, without the last copy.
    pub(super) restart: Millis,
    /// Clusters that recently had an obstacle for this tenant or its class, or whose old copy of the tenant is in the way.
    pub(super) avoided: Vec<ClusterId>,
    /// Why the tenant may not move; `None` if it may.
    pub(super) stays: Option<StayReason>,
    /// Whether the tenant is hibernated or asleep, so that its move stops no pod.
    pub(super) is_stopped: bool,
}

/// Which moves a plan may contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    /// Moves may make room for other moves.
    Free,
    /// Every move goes to a cluster below its mark that has room now. Prices do not count.
    Direct,
}

/// A checked request for a plan.
pub(super) struct Task<'a> {
    pub(super) snapshot: &'a Snapshot<'a>,
    pub(super) state: &'a State,
    /// The goals that count in this kind of plan.
    pub(super) goals: Goals,
    pub(super) budget: Budget,
    pub(super) style: Style,
    pub(super) calendar: Calendar<'a>,
    /// The tenants of the clusters that were read so far. Reading tenants takes most of the time of a large plan.
    pub(super) examined: RefCell<BTreeMap<ClusterId, Rc<[Rc<Examined>]>>>,
    /// The [`avoided_targets`] of the classes that were read so far.
    avoided: RefCell<BTreeMap<Name, Vec<ClusterId>>>,
}

impl<'a> Task<'a> {
    pub(crate) fn new(snapshot: &'a Snapshot<'a>, goals: &Goals, budget: &Budget, style: Style) -> Result<Self, Error> {
        let goals = match snapshot.kind {
            Kind::Home(_) => Goals { headroom: MAX_WEIGHT, canaries: goals.canaries.clone(), ..Goals::NONE },
            Kind::Fill(_) => Goals { fewer_clusters: 0, ..goals.clone() },
            Kind::Rebalance | Kind::Drain(_) | Kind::Evacuate(..) | Kind::Upgrade { .. } | Kind::Failover(_) => goals.clone(),
        };
        let calendar = Calendar::new(snapshot.state, snapshot.now);
        let task = Self {
            snapshot,
            state: snapshot.state,
            goals,
            budget: *budget,
            style,
            calendar,
            examined: RefCell::default(),
            avoided: RefCell::default(),
        };
        if let Some(id) = task.emptied().or(task.filled()) {
            let cluster = task.state.cluster_by_id(id).ok_or(Error::NoSuchCluster(id))?;
            if let Some(problem) = task.problem_with(cluster) {
                return Err(Error::Cluster { cluster: cluster.spec.name.clone(), problem });
            }
        }
        Ok(task)
    }

    /// The clusters to which no tenant of a class is sent.
    pub(super) fn avoided_by(&self, class: &Name) -> Vec<ClusterId> {
        let read = || avoided_targets(self.state, class).map(|(cluster, _)| cluster).collect();
        self.avoided.borrow_mut().entry(class.clone()).or_insert_with(read).clone()
    }

    /// The cluster that tenants must leave.
    pub(super) fn emptied(&self) -> Option<ClusterId> {
        match self.snapshot.kind {
            Kind::Drain(cluster) | Kind::Evacuate(cluster, _) | Kind::Upgrade { cluster, .. } => Some(cluster),
            Kind::Rebalance | Kind::Fill(_) | Kind::Failover(_) | Kind::Home(_) => None,
        }
    }

    /// The cluster that is filled.
    pub(super) fn filled(&self) -> Option<ClusterId> {
        if let Kind::Fill(cluster) = self.snapshot.kind { Some(cluster) } else { None }
    }

    pub(super) fn homecoming(&self) -> Option<&'a Homecoming> {
        if let Kind::Home(homecoming) = &self.snapshot.kind { Some(homecoming) } else { None }
    }

    /// The wanted version, if the plan is an upgrade.
    pub(super) fn upgrade_to(&self) -> Option<&'a str> {
        if let Kind::Upgrade { version, .. } = &self.snapshot.kind { Some(version) } else { None }
    }

    /// Whether a tenant in this shard must leave, whatever its move costs.
    pub(super) fn must_leave(&self, cluster: ClusterId, shard: ShardId) -> bool {
        self.emptied() == Some(cluster) && !matches!(self.snapshot.kind, Kind::Evacuate(_, other) if other != shard)
    }

    /// The reason of the moves that this kind of plan is for; `None` if the goals give the reasons.
    pub(super) fn reason(&self) -> Option<Reason> {
        match self.snapshot.kind {
            Kind::Drain(_) => Some(Reason::Drain),
            Kind::Fill(_) => Some(Reason::Fill),
            Kind::Evacuate(..) => Some(Reason::Evacuate),
            Kind::Upgrade { .. } => Some(Reason::Upgrade),
            Kind::Home(_) => Some(Reason::Home),
            Kind::Rebalance | Kind::Failover(_) => None,
        }
    }

    /// Whether no move may take a cluster above its high-water mark. Otherwise the goals put a price on that.
    pub(super) fn keeps_marks(&self) -> bool {
        self.style == Style::Direct || self.filled().is_some() || self.homecoming().is_some()
    }

    /// Whether tenants may leave a cluster.
    pub(super) fn is_source(&self, cluster: ClusterId, site: &Site) -> bool {
        let is_wanted = match self.snapshot.kind {
            Kind::Home(ref home) => {
                let is_rented = self.state.cluster_by_id(cluster).is_some_and(|cluster| cluster.rented.is_some());
                site.pool_kind == PoolKind::Burst && (!is_rented || home.rents.iter().any(|rent| rent.cluster == cluster))
            }
            Kind::Fill(filled) => cluster != filled,
            Kind::Rebalance | Kind::Drain(_) | Kind::Evacuate(..) | Kind::Upgrade { .. } | Kind::Failover(_) => true,
        };
        // A running drain moves the tenants of its cluster itself. The kinds of plans that the leader makes must not undo its stop either.
        let keeps_stop = matches!(self.snapshot.kind, Kind::Rebalance | Kind::Home(_));
        let is_drained =
            self.state.drain_of(cluster).is_some_and(|drain| !drain.is_stopped || keeps_stop) && self.emptied() != Some(cluster);
        is_wanted && !is_drained && !site.silent && !site.fenced && self.state.move_obstacle(cluster).is_none()
    }

    /// Why this plan moves no tenant into a cluster, even if the cluster takes tenants. The text follows a number of clusters.
    pub(super) fn exclusion(&self, cluster: ClusterId, site: &Site) -> Option<&'static str> {
        if self.emptied() == Some(cluster) {
            Some("being emptied")
        } else if self.filled().is_some_and(|filled| filled != cluster) {
            Some("not being filled")
        } else if self.homecoming().is_some() && site.pool_kind == PoolKind::Burst {
            Some("in a burst pool")
        } else if !self.has_wanted_version(cluster) {
            Some("with another version")
        } else {
            self.state.move_obstacle(cluster).map(|_| "unable to take part in moves")
        }
    }

    /// How many of the tenants that were read so far move, or rest after a move.
    pub(super) fn resting(&self) -> u32 {
        let rests = |examined: &&Rc<Examined>| {
            matches!(examined.stays, Some(StayReason::Rests(_)))
                || (examined.stays.is_some() && matches!(examined.tenant.phase, Phase::Moving(_)))
        };
        self.examined.borrow().values().map(|tenants| tenants.iter().filter(rests).count() as u32).sum()
    }

    /// Why the cluster that the kind of plan names cannot take part, as the rest of a sentence about the cluster.
    fn problem_with(&self, cluster: &Cluster) -> Option<String> {
        if cluster.silent || cluster.fenced {
            return Some("does not report; wait for its agent, or see what its loss would mean with `roadstead plan failover`".to_owned());
        }
        if let Some(obstacle) = self.state.move_obstacle(cluster.id) {
            return Some(format!("cannot take part in moves: {obstacle}"));
        }
        if self.filled().is_some() && cluster.spec.is_closed() {
            return Some("takes no tenants; end its cordon or drain first".to_owned());
        }
        if let Kind::Evacuate(_, shard) = self.snapshot.kind
            && shard.0 >= cluster.shards
        {
            return Some(format!("has no shard {}: it has {} shards, numbered from 0", shard.0, cluster.shards));
        }
        let canaries = &self.goals.canaries.clusters;
        let mut others = canaries.iter().filter_map(|name| self.state.cluster(name.as_str()));
        let late = others.find(|canary| !canaries.contains(&cluster.spec.name) && !self.has_wanted_version(canary.id))?;
        Some(format!("must wait for the canary cluster {}, which does not have the wanted version; upgrade that first", late.spec.name))
    }

    /// Whether a cluster has the version that an upgrade asks for. True in other kinds of plans.
    fn has_wanted_version(&self, cluster: ClusterId) -> bool {
        let Some((wanted, upgraded)) = self.upgrade_to().zip(self.emptied()) else { return true };
        let version = |cluster| self.state.info_of(cluster).map_or("", |info| info.version.as_str());
        if wanted.is_empty() { numbers(version(cluster)) >= numbers(version(upgraded)) } else { self.state.has_version(cluster, wanted) }
    }
}

/// The major, minor and patch number of a version, without the suffix of a distribution.
fn numbers(version: &str) -> Vec<u64> {
    version.trim_start_matches('v').split(['.', '-', '+']).map_while(|part| part.parse().ok()).take(3).collect()
}
