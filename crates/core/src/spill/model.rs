//! A model of a cloud in virtual time, with lead times, failures, quotas and a bill. It creates nothing, and decides nothing: it carries out
//! [`Action`]s.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Action, Contents, Rented, Seen, Trouble};
use crate::model::{Millis, Name, Timestamp};

const HOUR_MS: u128 = 3_600_000;

/// How the model behaves for one pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provider {
    /// Time until a new cluster is available.
    pub cluster_lead: Millis,
    /// Time until added nodes are ready.
    pub node_lead: Millis,
    /// Time until a deleted cluster is gone. The cluster is billed until then.
    pub deletion_takes: Millis,
    /// The most nodes that all clusters of the pool get together.
    pub quota_nodes: Option<u32>,
    /// Every n-th cluster fails at the end of its lead time; 0 for none.
    pub fail_every: u32,
    /// Every n-th cluster never becomes available, and shows no error; 0 for none.
    pub hang_every: u32,
    /// Price of a node per hour, in millionths of the currency.
    pub node_hour: u64,
    /// Price of a cluster per hour, in millionths of the currency.
    pub cluster_hour: u64,
}

/// How the creation of a cluster ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Fate {
    Works,
    Fails,
    Hangs,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ModelCluster {
    pool: Name,
    provider: Provider,
    fate: Fate,
    /// The end of the cluster's lead time.
    up_at: Timestamp,
    asked_nodes: u32,
    /// Nodes that the quota has granted. They are billed before they are ready.
    nodes: u32,
    ready_nodes: u32,
    /// When all granted nodes are ready.
    nodes_ready_at: Timestamp,
    contents: Contents,
    gone_at: Option<Timestamp>,
}

impl ModelCluster {
    fn rent(&self) -> u64 {
        self.provider.node_hour.saturating_mul(u64::from(self.nodes)).saturating_add(self.provider.cluster_hour)
    }

    fn seen(&self, now: Timestamp) -> Seen {
        if self.gone_at.is_some() {
            return Seen::Deleting { nodes: self.nodes };
        }
        let (trouble, message) = match self.fate {
            Fate::Fails if now >= self.up_at => (Some(Trouble::Failed), "the model cloud failed to create the cluster"),
            _ if self.nodes < self.asked_nodes => (Some(Trouble::OutOfQuota), "the quota of the model cloud is exhausted"),
            Fate::Works | Fate::Fails | Fate::Hangs => (None, ""),
        };
        let is_reachable = self.contents != Contents::Nothing;
        Seen::Present(Rented {
            asked_nodes: self.asked_nodes,
            nodes: self.nodes,
            ready_nodes: self.ready_nodes,
            is_autoscaled: false,
            is_reachable,
            is_available: is_reachable && self.ready_nodes >= self.asked_nodes,
            contents: self.contents,
            trouble,
            message: message.to_owned(),
        })
    }
}

/// What the model records for a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Account {
    created: u32,
    /// Sum of rent per hour times milliseconds, so that short intervals are not rounded away.
    charges: u128,
}

/// The clusters and the bills of all pools.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelCloud {
    now: Timestamp,
    clusters: BTreeMap<Name, ModelCluster>,
    accounts: BTreeMap<Name, Account>,
}

impl ModelCloud {
    /// Lets the time pass until `now`. An earlier time than in the last call changes nothing.
    pub fn advance(&mut self, now: Timestamp) {
        let (before, now) = (self.now, now.max(self.now));
        self.now = now;
        for cluster in self.clusters.values_mut() {
            let billed = cluster.gone_at.map_or(now, |gone_at| gone_at.min(now)).since(before);
            self.accounts.entry(cluster.pool.clone()).or_default().charges += u128::from(cluster.rent()) * u128::from(billed.0);
            if cluster.fate == Fate::Works && now >= cluster.up_at {
                if cluster.contents == Contents::Nothing {
                    cluster.contents = Contents::Unchecked;
                }
                if now >= cluster.nodes_ready_at {
                    cluster.ready_nodes = cluster.nodes;
                }
            }
        }
        self.clusters.retain(|_, cluster| cluster.gone_at.is_none_or(|gone_at| gone_at > now));
        self.grant_nodes();
    }

    /// Gives each cluster the nodes that it asks for, as far as the quota allows.
    fn grant_nodes(&mut self) {
        let mut used: BTreeMap<Name, u32> = BTreeMap::new();
        for cluster in self.clusters.values() {
            *used.entry(cluster.pool.clone()).or_default() += cluster.nodes;
        }
        for cluster in self.clusters.values_mut().filter(|cluster| cluster.gone_at.is_none()) {
            let used = used.entry(cluster.pool.clone()).or_default();
            let free = cluster.provider.quota_nodes.map_or(u32::MAX, |quota| quota.saturating_sub(*used));
            let added = cluster.asked_nodes.saturating_sub(cluster.nodes).min(free);
            if added > 0 {
                (cluster.nodes, *used) = (cluster.nodes + added, *used + added);
                cluster.nodes_ready_at = self.now.after(cluster.provider.node_lead);
            }
        }
    }

    /// Carries out an action for the cluster `name`. Only [`Action::Create`] uses `pool` and `provider`.
    pub fn act(&mut self, name: &Name, pool: &Name, provider: Provider, action: Action) {
        let now = self.now;
        match (action, self.clusters.get_mut(name)) {
            (Action::Create(nodes), None) => self.create(name, pool, provider, nodes),
            (Action::Create(_), Some(_)) | (_, None) => {}
            (_, Some(cluster)) if cluster.gone_at.is_some() => {}
            (Action::Resize(nodes), Some(cluster)) => {
                cluster.asked_nodes = nodes;
                (cluster.nodes, cluster.ready_nodes) = (cluster.nodes.min(nodes), cluster.ready_nodes.min(nodes));
            }
            (Action::Equip, Some(cluster)) => cluster.contents = Contents::Equipped,
            (Action::Clear, Some(cluster)) => cluster.contents = Contents::Cleared,
            (Action::Delete, Some(cluster)) => cluster.gone_at = Some(now.after(cluster.provider.deletion_takes)),
        }
        self.grant_nodes();
    }

    fn create(&mut self, name: &Name, pool: &Name, provider: Provider, asked_nodes: u32) {
        let account = self.accounts.entry(pool.clone()).or_default();
        account.created += 1;
        let fate = match (account.created.is_multiple_of(provider.fail_every), account.created.is_multiple_of(provider.hang_every)) {
            (true, _) => Fate::Fails,
            (false, true) => Fate::Hangs,
            (false, false) => Fate::Works,
        };
        let cluster = ModelCluster {
            pool: pool.clone(),
            provider,
            fate,
            up_at: self.now.after(provider.cluster_lead),
            asked_nodes,
            nodes: 0,
            ready_nodes: 0,
            nodes_ready_at: self.now,
            contents: Contents::Nothing,
            gone_at: None,
        };
        self.clusters.insert(name.clone(), cluster);
    }

    /// All clusters: the name, the pool, and what the cloud shows.
    pub fn clusters(&self) -> impl Iterator<Item = (&Name, &Name, Seen)> {
        self.clusters.iter().map(|(name, cluster)| (name, &cluster.pool, cluster.seen(self.now)))
    }

    /// What the cloud shows under a name.
    #[must_use]
    pub fn seen(&self, name: &Name) -> Seen {
        self.clusters.get(name).map_or(Seen::Absent, |cluster| cluster.seen(self.now))
    }

    /// What the clusters of a pool cost per hour now, in millionths of the currency.
    #[must_use]
    pub fn rent(&self, pool: &Name) -> u64 {
        self.clusters.values().filter(|cluster| cluster.pool == *pool).map(ModelCluster::rent).fold(0, u64::saturating_add)
    }

    /// What the clusters of a pool have cost so far, in millionths of the currency.
    #[must_use]
    pub fn bill(&self, pool: &Name) -> u64 {
        self.accounts.get(pool).map_or(0, |account| u64::try_from(account.charges / HOUR_MS).unwrap_or(u64::MAX))
    }
}
