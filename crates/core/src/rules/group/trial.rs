//! Tries a group in a cluster: all members leave their places, and then enter the cluster one after the other with the usual checks.
//!
//! [`crate::apply`] uses [`Trial::new`] and [`Trial::enter`], so their results must never change.

use crate::ledger::{Ledger, Refusal, Residents};
use crate::model::{ClusterId, Name, Owner, ShardId, Share, Tenant, TenantSpec, TopologyKey, places};
use crate::state::State;

/// The fleet without the members of a group, except for those that have entered their target. Members are addressed by their positions.
#[derive(Clone)]
pub(crate) struct Trial<'a> {
    state: &'a State,
    others: &'a dyn Residents,
    group: &'a [Tenant],
    ledger: Ledger,
    entered: Vec<(usize, ClusterId, ShardId)>,
}

impl<'a> Trial<'a> {
    /// `ledger` must count all members in their present places.
    pub(crate) fn new(state: &'a State, mut ledger: Ledger, others: &'a dyn Residents, group: &'a [Tenant]) -> Self {
        group.iter().for_each(|member| ledger.remove_places(&member.spec, &places(member)));
        Self { state, others, group, ledger, entered: Vec::new() }
    }

    /// The ledger without the members that have not entered.
    pub(crate) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Counts a member in a shard, unless a limit or constraint refuses it.
    pub(crate) fn enter(&mut self, member: usize, cluster: ClusterId, shard: ShardId) -> Result<(), Refusal> {
        let spec = &self.group[member].spec;
        self.ledger.check(&*self, spec, cluster, shard)?;
        self.ledger.add(spec, Share::Full, cluster, shard);
        self.entered.push((member, cluster, shard));
        Ok(())
    }

    /// The first shard that is not open yet, if the members that have entered open theirs.
    pub(crate) fn next_shard(&self, cluster: ClusterId) -> u16 {
        let open = self.state.cluster_by_id(cluster).map_or(0, |cluster| cluster.shards);
        self.entered.iter().map(|(_, _, shard)| shard.0 + 1).fold(open, u16::max)
    }

    /// A shard for each member, in an order in which they can enter. The error is a member that the cluster refuses.
    pub(crate) fn fit(&self, cluster: ClusterId) -> Result<Vec<(usize, ShardId)>, (usize, Refusal)> {
        let mut terms = self.group.iter().flat_map(|member| &member.spec.constraints.affinity);
        let last = if terms.any(|term| term.topology == TopologyKey::Shard) { self.next_shard(cluster) } else { 0 };
        let mut found = self.clone().fill(cluster, 0);
        for shard in 1..=last {
            found = found.or_else(|refusal| self.clone().fill(cluster, shard).map_err(|_| refusal));
        }
        found
    }

    /// Lets all members enter, into the `preferred` shard if possible.
    fn fill(mut self, cluster: ClusterId, preferred: u16) -> Result<Vec<(usize, ShardId)>, (usize, Refusal)> {
        let mut left: Vec<usize> = (0..self.group.len()).collect();
        while !left.is_empty() {
            let (tried, mut unmet) = (left.len(), None);
            for member in std::mem::take(&mut left) {
                let mut entered = self.enter(member, cluster, ShardId(preferred));
                for shard in (0..=self.next_shard(cluster)).filter(|shard| *shard != preferred) {
                    entered = entered.or_else(|refusal| self.enter(member, cluster, ShardId(shard)).map_err(|_| refusal));
                }
                match entered {
                    Ok(()) => {}
                    // A member that enters later may satisfy the term.
                    Err(refusal @ Refusal::Constraint { which: "together", .. }) => {
                        left.push(member);
                        unmet = Some((member, refusal));
                    }
                    Err(refusal) => return Err((member, refusal)),
                }
            }
            if let Some(unmet) = unmet.filter(|_| left.len() == tried) {
                return Err(unmet);
            }
        }
        Ok(self.entered.into_iter().map(|(member, _, shard)| (member, shard)).collect())
    }
}

impl Residents for Trial<'_> {
    fn for_each_shard_of(&self, tenant: &Name, visit: &mut dyn FnMut(ClusterId, ShardId)) {
        let Some(member) = self.group.iter().position(|member| member.spec.name == *tenant) else {
            return self.others.for_each_shard_of(tenant, visit);
        };
        self.entered.iter().filter(|(other, ..)| *other == member).for_each(|(_, cluster, shard)| visit(*cluster, *shard));
    }

    fn owner_of(&self, tenant: &Name) -> Option<Owner> {
        self.others.owner_of(tenant)
    }

    fn last_refusal(&self, spec: &TenantSpec, cluster: ClusterId) -> Option<Refusal> {
        let arrivals = self.entered.iter().map(|(member, ..)| &self.group[*member].spec);
        self.others.last_refusal(spec, cluster).or_else(|| self.state.refusal_with_arrivals(spec, cluster, arrivals))
    }
}
