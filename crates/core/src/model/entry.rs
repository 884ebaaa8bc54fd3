//! The entry of a cluster: where traffic enters, and what the cluster does for hostnames.

use core::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Name;

/// The maximum length of [`EntrySupport::classes`].
pub const MAX_SERVED_CLASSES: usize = 1024;

/// The first version is only the list of addresses. This list, which no release has accepted, announces the second version.
const V2: [&str; 1] = [""];

/// What a cluster does for hostnames. Each variant includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Served {
    Nothing,
    Routes,
    /// The cluster's issuer gives each hostname a certificate.
    Certificates,
}

/// What a cluster can do for hostnames, and what its tenants use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntrySupport {
    pub best: Served,
    /// The most that any tenant of each class gets. The core cannot read this from a class.
    pub classes: Vec<(Name, Served)>,
}

/// Where traffic enters a cluster, according to the cluster's agent. Requires [`super::FeatureLevel::MIGRATION`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterEntry {
    /// IP addresses or hostnames. Empty if no traffic from outside reaches tenants, or if the address is unknown. At most
    /// [`super::routes::MAX_ENTRY_ADDRESSES`].
    pub addresses: Vec<String>,
    /// `None` if the agent does not report it. Requires [`super::FeatureLevel::BOUNDED_STOPS`].
    pub support: Option<EntrySupport>,
}

impl Serialize for ClusterEntry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.support.is_none() && self.addresses != V2 {
            (&self.addresses,).serialize(serializer)
        } else {
            (V2.as_slice(), (&self.addresses, &self.support)).serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for ClusterEntry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(2, Versions)
    }
}

struct Versions;

impl<'de> Visitor<'de> for Versions {
    type Value = ClusterEntry;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the entry of a cluster")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<ClusterEntry, A::Error> {
        let first: Vec<String> = fields.next_element()?.ok_or_else(|| Error::invalid_length(0, &self))?;
        let (addresses, support) =
            if first == V2 { fields.next_element()?.ok_or_else(|| Error::invalid_length(1, &self))? } else { (first, None) };
        Ok(ClusterEntry { addresses, support })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(value: &impl Serialize) -> Vec<u8> {
        postcard::to_slice(value, &mut [0; 64]).expect("encodes").to_vec()
    }

    #[test]
    fn both_versions_are_read_and_the_first_keeps_its_bytes() {
        let support = EntrySupport { best: Served::Certificates, classes: vec![(Name::new("shop").expect("a name"), Served::Routes)] };
        for addresses in [&[][..], &["192.0.2.7"], &V2] {
            for support in [None, Some(support.clone())] {
                let entry = ClusterEntry { addresses: addresses.iter().map(ToString::to_string).collect(), support };
                assert_eq!(bytes(&entry) == bytes(&entry.addresses), entry.support.is_none() && addresses != V2);
                assert_eq!(postcard::from_bytes(&bytes(&(&entry, 7_u8))), Ok((entry, 7_u8)));
            }
        }
    }
}
