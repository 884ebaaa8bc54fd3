//! The bills of a pool and the fill of a cluster, up to the present.

use crate::model::capacity::{Bill, BilledCurrency, FillHistory, Hour};
use crate::model::{ClusterId, Name, Timestamp};
use crate::state::State;

/// The bills of a pool until `now`. The first bill is that of the present month.
#[must_use]
pub fn bills(state: &State, pool: &Name, now: Timestamp) -> Vec<Bill> {
    state.account(pool).bills_until(now)
}

/// The currency in which a pool has spent money, or pays rent now; `None` if all its bills are empty.
pub(crate) fn billed_currency<'a>(state: &'a State, pool: &Name, now: Timestamp) -> Option<&'a str> {
    let has_spent = state.account(pool).rent.total() > 0 || bills(state, pool, now).iter().any(|bill| bill.total() > 0);
    let former = || state.records.billed_currencies.get(pool).map(|BilledCurrency::V1(code)| code.as_str());
    state.cloud(pool).map(|cloud| cloud.prices.currency.as_str()).or_else(former).filter(|_| has_spent)
}

impl FillHistory {
    /// A history that begins with the present fill of a cluster.
    #[must_use]
    pub fn begin(state: &State, cluster: ClusterId, hour: Hour) -> Self {
        let percent = Self::percent(state, cluster);
        Self { first: hour, peaks: vec![percent], present: percent }
    }

    /// The present fill of a cluster.
    pub(crate) fn percent(state: &State, cluster: ClusterId) -> u8 {
        u8::try_from(state.ledger().dominant_share_ppm(cluster) / 10_000).unwrap_or(u8::MAX)
    }
}
