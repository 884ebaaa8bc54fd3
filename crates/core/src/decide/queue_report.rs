//! Why the moves in the queue have not begun.

use std::collections::BTreeMap;

use super::group::{queued_group, routes};
use super::move_counts::MoveCounts;
use super::moves::MovedBy;
use super::{LimitReached, WorkingCopy};
use crate::model::{Rejection, Tenant, TenantId, Timestamp};
use crate::rules::maintenance::Closed;
use crate::rules::migration::check_windows;
use crate::state::State;

/// The maximum number of queued moves for which one list or one scrape of the metrics searches a place.
const MAX_REPORTED_SEARCHES: usize = 64;

/// Why a move waits in the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueuedBecause {
    /// Too many tenants move at once.
    Limit(LimitReached),
    /// The tenant cannot move at present. The leader tries again.
    Refused(Rejection),
    /// Nothing prevents the move, so it begins within seconds.
    Due,
}

/// Explains why moves wait in the queue, at one revision of the state.
#[derive(Debug)]
pub struct QueueReport<'a> {
    pub(super) state: &'a State,
    working: WorkingCopy,
    pub(super) counts: MoveCounts<'a>,
}

impl<'a> QueueReport<'a> {
    /// A report about the queue of this state.
    #[must_use]
    pub fn new(state: &'a State) -> Self {
        let working = WorkingCopy::without_spares(state);
        let counts = working.moves.counts(state, MovedBy::Operator, state.time());
        Self { state, working, counts }
    }

    /// The limit that keeps a queued move from beginning, if any. This check is fast enough for every move in the queue.
    #[must_use]
    pub fn limit(&self, tenant: &Tenant) -> Option<LimitReached> {
        let binding = tenant.phase.binding()?;
        let to = self.state.queued_move(tenant.id)?.to;
        let source = self.counts.check_source(binding.cluster, binding.shard);
        source.and_then(|()| to.map_or(Ok(()), |to| self.counts.check_cluster(to))).err()
    }

    /// The maintenance windows that keep a queued move from beginning, if any.
    #[must_use]
    pub fn closed_windows(&self, tenant: &Tenant, now: Timestamp) -> Option<Closed> {
        let queued = self.state.queued_move(tenant.id)?;
        check_windows(self.state, tenant, queued.to, &queued.options, now).err()
    }

    /// The queued moves that find no target, with the reasons. Only the first moves that no limit holds back are examined. A move without a
    /// target stays in the queue while others begin, so it gets among these.
    #[must_use]
    pub fn refused(&self) -> BTreeMap<TenantId, Rejection> {
        let queue = self.working.moves.queued(self.state.time()).into_iter().filter_map(|(id, ..)| self.state.tenant_by_id(id));
        let refusal = |tenant: Tenant| match self.because(&tenant) {
            QueuedBecause::Refused(rejection) => Some((tenant.id, rejection)),
            QueuedBecause::Limit(_) | QueuedBecause::Due => None,
        };
        queue.filter(|tenant| self.limit(tenant).is_none()).take(MAX_REPORTED_SEARCHES).filter_map(refusal).collect()
    }

    /// Why a queued move has not begun. This includes a search for a place.
    #[must_use]
    pub fn because(&self, tenant: &Tenant) -> QueuedBecause {
        if let Some(limit) = self.limit(tenant) {
            return QueuedBecause::Limit(limit);
        }
        let queued = self.state.queued_move(tenant.id);
        let to = queued.and_then(|queued| queued.to);
        let needs_window = queued.is_some_and(|queued| queued.options.needs_maintenance_window());
        if let Some(group) = queued_group(self.state, tenant) {
            let mut found = self.working.find_group_target(self.state, &group, to, None, &[]).map_err(|none| none.why);
            if needs_window {
                found = found.and_then(|members| self.working.make_timely(self.state, tenant, members, to, None, self.state.time()));
            }
            return match found {
                Err(why) => QueuedBecause::Refused(why),
                Ok(members) => self.counts.check_all(&routes(&members)).err().map_or(QueuedBecause::Due, QueuedBecause::Limit),
            };
        }
        let found = if needs_window {
            self.working.find_timely_target(self.state, tenant, to, None, self.state.time())
        } else {
            self.working.find_target(self.state, tenant, to, None, &[])
        };
        match found {
            Err(rejection) => QueuedBecause::Refused(rejection),
            Ok((_, route)) => self.counts.check(route).err().map_or(QueuedBecause::Due, QueuedBecause::Limit),
        }
    }
}
