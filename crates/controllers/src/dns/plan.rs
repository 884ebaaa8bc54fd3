//! Compares the routes of the fleet with the existing `DNSEndpoint` objects.
//!
//! Each object records the history of the service in which its name had a route. A restored or replaced service has another history, and
//! may not know tenants that still run. So only an object of the present history is ever deleted, and an object of another history
//! is replaced neither for another tenant, nor by an older route. Another zone counts as another history, so that a mistyped zone deletes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use roadstead_api::v1;
use serde_json::{Value, json};

use crate::objects::text;

/// The label that selects the objects of the export, with its value.
pub(super) const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "roadstead-dns");
const HISTORY: &str = "roadstead.dev/history";
const TENANT: &str = "roadstead.dev/tenant";
const EPOCH: &str = "roadstead.dev/epoch";
/// Leaves room for the digest in an object's name.
const MAX_READABLE_CHARS: usize = 40;

/// The records of one DNS name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Records {
    /// The list `spec.endpoints`, as JSON text.
    endpoints: String,
    history: String,
    /// Those of the route.
    tenant: String,
    epoch: Epoch,
}

/// An incarnation of the service, and an index of its log.
type Epoch = (u64, u64);

/// Routes by hostname and tenant. Two tenants of one owner may list the same hostname.
pub(super) type Routes = BTreeMap<(String, String), v1::Route>;

fn epoch_of(route: &v1::Route) -> Epoch {
    route.epoch.map(|epoch| (epoch.incarnation.into(), epoch.index)).unwrap_or_default()
}

impl Records {
    /// The DNS name and the records of an existing object. `None` if the export has not given the object its name.
    pub(super) fn read(object: &Value) -> Option<(String, Self)> {
        let (endpoints, metadata) = (&object["spec"]["endpoints"], &object["metadata"]);
        let dns_name = endpoints[0]["dnsName"].as_str().filter(|dns_name| metadata["name"] == object_name(dns_name))?;
        let [history, tenant, epoch] = [HISTORY, TENANT, EPOCH].map(|key| text(&metadata["annotations"][key]).to_owned());
        let epoch = epoch.split_once('.').and_then(|(incarnation, index)| incarnation.parse().ok().zip(index.parse().ok()));
        Some((dns_name.to_owned(), Self { endpoints: endpoints.to_string(), history, tenant, epoch: epoch.unwrap_or_default() }))
    }

    pub(super) fn manifest(&self, dns_name: &str) -> Value {
        let annotations = json!({HISTORY: self.history, TENANT: self.tenant, EPOCH: format!("{}.{}", self.epoch.0, self.epoch.1)});
        json!({
            "apiVersion": "externaldns.k8s.io/v1alpha1", "kind": "DNSEndpoint",
            "metadata": {"name": object_name(dns_name), "labels": {(MANAGED_BY.0): MANAGED_BY.1}, "annotations": annotations},
            "spec": {"endpoints": serde_json::from_str::<Value>(&self.endpoints).unwrap_or_default()},
        })
    }
}

/// The name of the object for a DNS name. The digest keeps two names apart whose readable parts are equal.
#[must_use]
pub fn object_name(dns_name: &str) -> String {
    let readable: String = dns_name.replace('*', "any").replace('.', "-").chars().take(MAX_READABLE_CHARS).collect();
    format!("{readable}-{}", &blake3::hash(dns_name.as_bytes()).to_hex()[..20])
}

/// One of [`Plan::changes`], for people.
#[must_use]
pub fn change_line(dns_name: &str, records: Option<&Records>) -> String {
    format!("dnsendpoint/{} {}: {dns_name}", object_name(dns_name), records.map_or("deleted", |_| "written"))
}

/// The settings of the export.
#[derive(Clone, Debug)]
pub struct Zone {
    /// The domain of the stable names, in lower case and without a trailing dot.
    pub name: String,
    pub ttl_s: u64,
}

/// Why a DNS name is left as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Left {
    /// The hostname is in the zone, and is not its tenant's stable name. It could be that of another owner's tenant.
    Reserved,
    /// The tenant's cluster has reported no address.
    NoAddress,
    /// The name had a route that the restored or replaced service does not know.
    OfOtherHistory,
}

/// The differences between routes and objects, by DNS name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// `None` deletes the object.
    pub changes: Vec<(String, Option<Records>)>,
    pub left: BTreeSet<(Left, String)>,
}

impl Zone {
    /// `routes` must be all routes of this service and incarnation.
    pub(super) fn plan(&self, routes: &Routes, existing: &BTreeMap<String, Records>, (service, incarnation): &(String, u64)) -> Plan {
        let history = format!("{service}.{incarnation} {}", self.name);
        let (mut plan, mut wanted, suffix) = (Plan::default(), BTreeMap::new(), format!(".{}", self.name));
        for ((hostname, _), route) in routes {
            let stable = format!("{}{suffix}", route.tenant);
            if *hostname != stable && (hostname.ends_with(&suffix) || *hostname == self.name) {
                plan.left.insert((Left::Reserved, hostname.clone()));
            } else if wanted.get(hostname).is_none_or(|other: &&v1::Route| epoch_of(other) <= epoch_of(route)) {
                wanted.insert(hostname.clone(), route);
            }
            wanted.insert(stable, route);
        }
        for (name, records) in existing.iter().filter(|(name, _)| !wanted.contains_key(*name)) {
            if records.history == history {
                plan.changes.push((name.clone(), None));
            } else {
                plan.left.insert((Left::OfOtherHistory, name.clone()));
            }
        }
        for (name, route) in wanted {
            let (endpoints, epoch) = (self.endpoints(&name, &route.addresses).to_string(), epoch_of(route));
            let records = Records { endpoints, history: history.clone(), tenant: route.tenant.clone(), epoch };
            let is_unknown = |it: &Records| it.tenant != route.tenant || (epoch.0 < *incarnation && it.epoch > epoch);
            if existing.get(&name).is_some_and(|it| it.history != history && is_unknown(it)) {
                plan.left.insert((Left::OfOtherHistory, name));
            } else if route.addresses.is_empty() {
                plan.left.insert((Left::NoAddress, name));
            } else if existing.get(&name) != Some(&records) {
                plan.changes.push((name, Some(records)));
            }
        }
        plan
    }

    /// A name with a CNAME record may have no other record, so IP addresses win over hostnames.
    fn endpoints(&self, name: &str, addresses: &[String]) -> Value {
        let mut by_type = BTreeMap::<_, Vec<_>>::new();
        for address in addresses {
            if let Ok(ip) = address.parse::<IpAddr>() {
                by_type.entry(if ip.is_ipv4() { "A" } else { "AAAA" }).or_default().push(address);
            }
        }
        if by_type.is_empty() {
            by_type.extend(addresses.first().map(|first| ("CNAME", vec![first])));
        }
        let endpoint = |(kind, targets)| json!({"dnsName": name, "recordTTL": self.ttl_s, "recordType": kind, "targets": targets});
        by_type.into_iter().map(endpoint).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(routes: &[(&str, &str, &str)], existing: &BTreeMap<String, Records>, incarnation: u64) -> Plan {
        let route = |&(hostname, tenant, addresses): &(&str, &str, &str)| {
            let addresses = addresses.split_terminator(',').map(str::to_owned).collect();
            let epoch = (tenant == "newest").then_some(v1::Revision { incarnation: 1, index: 9 });
            ((hostname.to_owned(), tenant.to_owned()), v1::Route { tenant: tenant.to_owned(), addresses, epoch, ..Default::default() })
        };
        Zone { name: "fleet.example".to_owned(), ttl_s: 60 }.plan(
            &routes.iter().map(route).collect(),
            existing,
            &("service".to_owned(), incarnation),
        )
    }

    fn written(routes: &[(&str, &str, &str)]) -> BTreeMap<String, Records> {
        let changes = plan(routes, &BTreeMap::new(), 1).changes;
        changes.into_iter().map(|(name, records)| Records::read(&records.unwrap().manifest(&name)).unwrap()).collect()
    }

    #[test]
    fn a_name_has_addresses_or_one_alias() {
        for (addresses, expected) in
            [("a.example,b.example", "CNAME a.example"), ("a.example,192.0.2.1,2001:db8::1", "A 192.0.2.1,AAAA 2001:db8::1")]
        {
            let objects = written(&[("shop.example", "shop", addresses)]);
            assert_eq!(Vec::from_iter(objects.keys()), ["shop.example", "shop.fleet.example"]);
            let endpoints: Vec<Value> = serde_json::from_str(&objects["shop.fleet.example"].endpoints).unwrap();
            let found = endpoints.iter().map(|it| format!("{} {}", text(&it["recordType"]), text(&it["targets"][0])));
            assert_eq!(Vec::from_iter(found).join(","), expected);
            assert_eq!(plan(&[("shop.example", "shop", addresses)], &objects, 1), Plan::default());
        }
    }

    #[test]
    fn a_shared_hostname_leads_to_the_newest_tenant_and_each_tenant_keeps_its_stable_name() {
        let objects = written(&["a", "newest", "z"].map(|tenant| ("shop.example", tenant, "192.0.2.1")));
        let found = Vec::from_iter(objects.iter().map(|(name, records)| format!("{name} {}", records.tenant)));
        assert_eq!(found, ["a.fleet.example a", "newest.fleet.example newest", "shop.example newest", "z.fleet.example z"]);
    }

    #[test]
    fn records_go_only_with_a_route_of_the_same_history() {
        let existing = written(&[("shop.example", "shop", "192.0.2.1")]);
        assert_eq!(plan(&[], &existing, 1).changes, ["shop.example", "shop.fleet.example"].map(|name| (name.to_owned(), None)));
        for kept in [plan(&[], &existing, 2), plan(&[("shop.example", "shop", "")], &existing, 1)] {
            assert_eq!((kept.changes.len(), kept.left.len()), (0, 2));
        }
    }

    #[test]
    fn a_route_from_a_backup_replaces_no_record_of_another_tenant_or_a_later_epoch() {
        let changed = |route, existing: &_| Vec::from_iter(plan(&[route], existing, 2).changes.into_iter().map(|(name, _)| name));
        let mut existing = written(&[("shop.example", "new", "192.0.2.1")]);
        assert_eq!(changed(("shop.example", "old", "192.0.2.2"), &existing), ["old.fleet.example"]);
        assert_eq!(changed(("shop.example", "new", "192.0.2.2"), &existing), ["new.fleet.example", "shop.example"]);
        existing.values_mut().for_each(|records| records.epoch = (1, 7));
        assert_eq!(changed(("shop.example", "new", "192.0.2.2"), &existing), [""; 0]);
    }

    #[test]
    fn no_hostname_takes_the_stable_name_of_another_tenant() {
        let routes = [
            ("shop.fleet.example", "thief", "192.0.2.9"),
            ("*.fleet.example", "thief", "192.0.2.9"),
            ("own.fleet.example", "own", "192.0.2.1"),
        ];
        assert_eq!(Vec::from_iter(written(&routes).into_keys()), ["own.fleet.example", "thief.fleet.example"]);
        assert_ne!(object_name("*.a.example"), object_name("any.a.example"));
    }
}
