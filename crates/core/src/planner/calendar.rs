//! How long moves would wait for their maintenance windows if the plan were applied at once.
//!
//! Most tenants and clusters have the same windows, so each combination of windows is computed only once.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::model::maintenance::WindowSpec;
use crate::model::{ClusterId, Millis, Name, Tenant, Timestamp};
use crate::rules::maintenance::Schedule;
use crate::state::State;

/// Stands for the set of windows that name an object. The default stands for no window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct WindowSet(usize);

/// The windows of a tenant, of its class and of its cluster. Tenants with equal windows wait equally long for each target.
pub(super) type OwnWindows = [WindowSet; 3];

/// The windows of a fleet at one time.
pub(super) struct Calendar<'a> {
    state: &'a State,
    now: Timestamp,
    tenants: BTreeMap<&'a Name, WindowSet>,
    classes: BTreeMap<&'a Name, WindowSet>,
    clusters: BTreeMap<ClusterId, WindowSet>,
    /// The waits that were computed so far, by the windows of the tenant and of the target.
    waits: RefCell<BTreeMap<(OwnWindows, WindowSet), Option<Millis>>>,
}

impl<'a> Calendar<'a> {
    pub(crate) fn new(state: &'a State, now: Timestamp) -> Self {
        let clusters = window_sets(state, |spec| &spec.clusters).into_iter();
        Self {
            state,
            now,
            tenants: window_sets(state, |spec| &spec.tenants),
            classes: window_sets(state, |spec| &spec.classes),
            clusters: clusters.filter_map(|(name, windows)| Some((state.cluster(name.as_str())?.id, windows))).collect(),
            waits: RefCell::default(),
        }
    }

    pub(super) fn own_windows(&self, tenant: &Tenant, source: ClusterId) -> OwnWindows {
        [self.tenants.get(&tenant.spec.name), self.classes.get(&tenant.spec.class), self.clusters.get(&source)]
            .map(|windows| windows.copied().unwrap_or_default())
    }

    /// Time until all windows of a move are open together; `None` if they never are.
    pub(super) fn wait(&self, tenant: &Tenant, source: ClusterId, target: ClusterId) -> Option<Millis> {
        let key = (self.own_windows(tenant, source), self.clusters.get(&target).copied().unwrap_or_default());
        let compute = || Schedule::of(self.state, Some(tenant), &[source, target]).opens_in(self.now);
        *self.waits.borrow_mut().entry(key).or_insert_with(compute)
    }
}

/// The set of windows for each name in one list of the windows.
fn window_sets(state: &State, names: fn(&WindowSpec) -> &BTreeSet<Name>) -> BTreeMap<&Name, WindowSet> {
    let mut positions = BTreeMap::<&Name, Vec<usize>>::new();
    for (position, window) in state.maintenance_windows().enumerate() {
        names(&window.spec).iter().for_each(|name| positions.entry(name).or_default().push(position));
    }
    let mut sets = BTreeMap::new();
    let number = |(name, windows)| {
        let next = WindowSet(sets.len() + 1);
        (name, *sets.entry(windows).or_insert(next))
    };
    positions.into_iter().map(number).collect()
}
