//! What a gate must know to hold and forward a tenant's open ports.

use roadstead_class::{GATE, GatedPort};
use roadstead_core::model::intent;
use roadstead_gate::{Link, OpenPort, PortRules};
use roadstead_seal::ClusterKey;

use super::wish::plan_of;
use crate::kube::actions::TenantWork;
use crate::kube::record::{core_object, renders_secret};

impl TenantWork<'_> {
    /// Whether the gate has got rules for open ports.
    pub(super) fn has_port_rules(&self) -> bool {
        self.live(&core_object("Secret", GATE)).is_some() && self.rendered().is_ok_and(|rendered| !renders_secret(rendered, GATE))
    }

    /// `None` if the gate needs no rules, and until the agent has its `key`. Only a gate that `is_entered` by clients must tell the tenant's
    /// own pods from them.
    pub(super) fn port_rules(&self, key: Option<&ClusterKey>, is_entered: bool) -> Option<PortRules> {
        let Some(plan) = plan_of(self.desired).filter(|plan| !plan.open_ports.is_empty()) else {
            // The gate may stay for its sessions after an update has closed the ports.
            return self.has_port_rules().then(PortRules::default);
        };
        let (key, intent) = (key?, &self.desired.intent);
        let link =
            |link: &intent::Link, is_sender| Some(Link { relay: link.relay.clone(), key: key.link_key(link.peer, intent.id, is_sender)? });
        let open = |GatedPort { name, port, clients }: &GatedPort| OpenPort {
            name: name.clone(),
            port: *port,
            clients: clients.iter().filter_map(|block| block.parse().ok()).collect(),
        };
        Some(PortRules {
            open: plan.open_ports.iter().map(open).collect(),
            to: intent.links.to.as_ref().and_then(|to| link(to, true)),
            from: intent.links.from.iter().filter_map(|from| link(from, false)).collect(),
            own: if is_entered { self.own_addresses() } else { Vec::new() },
        })
    }
}
