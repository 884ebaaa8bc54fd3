//! Functions that act as the agents of sleepers and spares, and as their operators.

use roadstead_core::model::sleep::{Activity, Order, SeenSleep, SleepCommand};
use roadstead_core::model::spare::{Per, Spares};
use roadstead_core::model::{Ask, ClassVersion, Millis, ObservedPhase, Phase, PoolSpec, Revision, Tenant};

use super::{Fleet, class, name, pool};

pub fn order(tenant: &str, order: Order) -> Ask {
    Ask::Sleep(SleepCommand::Order { name: name(tenant), order })
}

pub fn put_share(sleep_share: u32) -> Ask {
    Ask::PutPool { spec: PoolSpec { sleep_share, ..pool("home") }, expected: None }
}

pub fn put_spares(version: &str, count: u32, per: Per) -> Ask {
    Ask::PutClass { class: Box::new(ClassVersion { spares: Some(Spares { count, per }), ..class(version, 100) }) }
}

/// A version of `shop` with this value of `sleep`, as JSON.
pub fn put_sleep(version: &str, sleep: &str) -> Ask {
    Ask::PutClass { class: Box::new(ClassVersion { template: format!(r#"{{"sleep":{sleep}}}"#), ..class(version, 100) }) }
}

impl Fleet {
    /// The report of a tenant's agent, which has acted on the orders up to `answered`.
    pub fn sleep_report(&self, tenant: &str, activity: Activity, answered: Revision) -> Ask {
        let (id, binding) = (self.tenant(tenant).id, self.tenant(tenant).phase.binding().expect("placed"));
        let cluster = self.state.cluster_by_id(binding.cluster).expect("declared").spec.name.clone();
        let tenants = vec![SeenSleep { id, epoch: binding.epoch, activity, answered }];
        Ask::Sleep(SleepCommand::Report { uid: format!("uid-{cluster}"), cluster, tenants })
    }

    /// A tenant's agent answers every order with this activity.
    pub fn report_sleep(&mut self, tenant: &str, activity: Activity) {
        self.must(self.sleep_report(tenant, activity, self.state.revision()));
    }

    pub fn open_order(&self, tenant: &str) -> Option<Order> {
        Some(self.state.sleep_of(self.tenant(tenant).id)?.order?.1)
    }

    /// The spares that are not being purged.
    pub fn spares(&self) -> Vec<Tenant> {
        self.state.spares().filter(|spare| !spare.phase.is_deleted()).collect()
    }

    /// Lets the leader make one pass, and the agents start and remove spares as it has decided.
    pub fn tend_spares(&mut self) {
        self.time = self.time.after(Millis::from_secs(1));
        self.settle();
        for spare in self.state.spares().collect::<Vec<_>>() {
            let phase = if matches!(spare.phase, Phase::Bound { .. }) { ObservedPhase::Running } else { ObservedPhase::Absent };
            self.observe(spare.spec.name.as_str(), phase);
        }
        self.settle();
        self.check();
    }
}
