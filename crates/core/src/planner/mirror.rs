//! A layout as the exact ledger counts it, for tenants whose targets depend on other tenants.
//!
//! Changing the ledger is much slower than changing the layout. So the mirror only notes which candidates have moved, and catches up when
//! a check is needed.

use std::collections::BTreeSet;

use super::books::{Books, Spot};
use super::problem::{Candidate, NOWHERE, Problem};
use crate::model::ClusterId;

/// A check by the ledger, or a change of the ledger, takes as long as this many evaluations of a cost.
const LEDGER_WORK: u64 = 50;

pub(super) struct Mirror {
    books: Books,
    /// Where the books count each candidate.
    counted: Vec<Option<Spot>>,
    /// Candidates that may be counted in the wrong place; `None` as long as no candidate is entangled.
    outdated: Option<BTreeSet<usize>>,
}

impl Mirror {
    pub(crate) fn new(books: Books) -> Self {
        Self { books, counted: Vec::new(), outdated: None }
    }

    /// Adds the next candidate, which is at home.
    pub(super) fn add(&mut self, candidate: &Candidate) {
        if candidate.is_entangled && self.outdated.is_none() {
            self.outdated = Some((0..self.counted.len()).collect());
        }
        self.counted.push(Some((candidate.examined.cluster, candidate.examined.shard)));
    }

    /// Notes that a candidate's place has changed.
    #[inline]
    pub(super) fn note(&mut self, tenant: usize) {
        if let Some(outdated) = &mut self.outdated {
            outdated.insert(tenant);
        }
    }

    /// Counts every candidate in its cluster in `places`. Returns the work for this and for one check, in evaluations.
    pub(super) fn catch_up(&mut self, problem: &Problem<'_>, places: &[usize]) -> u64 {
        let (state, books) = (problem.task.state, &mut self.books);
        let mut outdated = self.outdated.as_mut().map(std::mem::take).unwrap_or_default();
        outdated.retain(|tenant| self.counted[*tenant].map_or(NOWHERE, |(cluster, _)| cluster.row()) != places[*tenant]);
        for tenant in outdated.iter().copied() {
            if let Some(spot) = self.counted[tenant].take() {
                books.leave(state, &problem.candidates[tenant].examined.tenant, spot);
            }
        }
        for tenant in outdated.iter().copied().filter(|tenant| places[*tenant] != NOWHERE) {
            let (examined, cluster) = (&problem.candidates[tenant].examined, ClusterId(places[tenant] as u32));
            let shard = if cluster == examined.cluster { examined.shard } else { books.any_shard(state, &examined.tenant.spec, cluster) };
            books.enter(state, &examined.tenant, (cluster, shard));
            self.counted[tenant] = Some((cluster, shard));
        }
        LEDGER_WORK * (1 + outdated.len() as u64)
    }

    /// Whether a cluster takes a lifted tenant. Call [`Self::catch_up`] first.
    pub(super) fn admits(&self, problem: &Problem<'_>, tenant: usize, target: usize) -> bool {
        self.books.admit(problem.task.state, &problem.candidates[tenant].examined.tenant.spec, ClusterId(target as u32)).is_ok()
    }
}
