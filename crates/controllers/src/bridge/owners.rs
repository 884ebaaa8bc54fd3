//! The owners whose tenants a namespace may declare.

use std::fmt;
use std::str::FromStr;

use roadstead_core::model::Owner;
use roadstead_documents::quantity::OwnerName;
use roadstead_documents::tenant::{TenantSpec, checked_name};
use serde::{Deserialize, Serialize};

/// Stands for all owners.
const ALL: &str = "*";

/// A namespace with its owners, written as `NAMESPACE=OWNER,OWNER`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NamespaceOwners {
    pub namespace: String,
    /// Empty if the namespace may declare no tenant.
    pub owners: Vec<String>,
}

impl FromStr for NamespaceOwners {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (namespace, owners) = text.split_once('=').ok_or("write NAMESPACE=OWNER,OWNER, or NAMESPACE=* for all owners")?;
        let owner = |text: &str| match Owner::new(text) {
            Err(error) if text != ALL => Err(format!("the owner `{text}` {error}")),
            Ok(_) | Err(_) => Ok(text.to_owned()),
        };
        Ok(Self { namespace: checked_name(namespace)?.0, owners: owners.split_terminator(',').map(owner).collect::<Result<_, _>>()? })
    }
}

impl fmt::Display for NamespaceOwners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.namespace, self.owners.join(","))
    }
}

impl NamespaceOwners {
    /// All owners that `given` names for a namespace.
    pub(super) fn of(namespace: &str, given: &[Self]) -> Self {
        let owners = given.iter().filter(|it| it.namespace == namespace).flat_map(|it| it.owners.clone());
        Self { namespace: namespace.to_owned(), owners: owners.collect() }
    }

    pub(super) fn allows_all(&self) -> bool {
        self.owners.iter().any(|owner| owner == ALL)
    }

    pub(super) fn allows(&self, owner: &str) -> bool {
        self.allows_all() || self.owners.iter().any(|allowed| allowed == owner)
    }

    /// Refuses the tenants of other owners, and affinity rules that could restrict them. The service cannot check this, because the bridge
    /// calls it with one certificate for all namespaces.
    pub(super) fn check(&self, spec: &TenantSpec) -> Result<(), String> {
        let (namespace, rules) = (&self.namespace, &spec.constraints);
        let preferred = rules.preferences.iter().flat_map(|it| it.together.iter().chain(&it.apart));
        let terms = Vec::from_iter(rules.together.iter().chain(&rules.apart).chain(preferred));
        let mut named = std::iter::once(&spec.owner).chain(terms.iter().filter_map(|term| term.owner.as_ref()));
        if let Some(OwnerName(owner)) = named.find(|owner| !self.allows(&owner.0)) {
            return Err(format!(
                "the namespace {namespace} is not bound to the owner {owner}: the bridge's settings need {namespace}={owner}"
            ));
        }
        if !self.allows_all() && terms.iter().any(|term| term.tenant.is_some()) {
            return Err("`together` and `apart` may name a tenant only in a namespace for all owners: name an owner instead".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_namespace_reaches_only_its_owners() {
        let given = ["team=acme", "team=globex,initech", "shops=*", "closed="].map(|text| text.parse().unwrap());
        let allows = |namespace, owner, constraints| {
            let spec = serde_json::from_value(json!({"owner": owner, "class": "shop", "constraints": constraints})).unwrap();
            NamespaceOwners::of(namespace, &given).check(&spec).is_ok()
        };
        assert!(allows("team", "acme", json!({})) && allows("team", "initech", json!({})) && allows("shops", "other", json!({})));
        assert!(!allows("team", "other", json!({})) && !allows("closed", "acme", json!({})) && !allows("unknown", "acme", json!({})));
        let apart = |field: &str, name| json!({"apart": [{field: name, "topologyKey": "cluster"}]});
        assert!(allows("team", "acme", apart("owner", "globex")) && allows("shops", "acme", apart("tenant", "db")));
        assert!(!allows("team", "acme", apart("owner", "other")) && !allows("team", "acme", apart("tenant", "db")));
        assert!(!allows("team", "acme", json!({"preferences": [{"weight": 1, "together": {"owner": "other", "topologyKey": "cluster"}}]})));
    }

    #[test]
    fn a_binding_needs_a_namespace_and_valid_owners() {
        for text in ["team", "=acme", "Team=acme", "team=acme,,globex", "team=ac me", "team=acme*"] {
            assert!(text.parse::<NamespaceOwners>().is_err(), "{text}");
        }
        assert_eq!("team=acme,globex".parse::<NamespaceOwners>().unwrap().to_string(), "team=acme,globex");
    }
}
