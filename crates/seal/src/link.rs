//! Derives the key with which the gates of a tenant in two clusters authenticate each other. The key is never sent, and the placement
//! service cannot compute it. Agents of different releases must derive the same key.

use roadstead_core::model::TenantId;
use roadstead_core::model::secret::PublicKey;

use crate::{ClusterKey, KEY_BYTES};

impl ClusterKey {
    /// The key for the connections that this cluster forwards to `peer` if it `is_sender`, or else for those from `peer`. `None` if the
    /// peer's key is invalid.
    #[must_use]
    pub fn link_key(&self, peer: PublicKey, tenant: TenantId, is_sender: bool) -> Option<[u8; KEY_BYTES]> {
        let shared = self.shared_with(peer)?;
        let (sender, receiver) = if is_sender { (self.public, peer) } else { (peer, self.public) };
        Some(blake3::derive_key("roadstead gate link 1", &[&shared[..], &sender.0, &receiver.0, &tenant.0.to_be_bytes()].concat()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_clusters_share_a_key_for_each_tenant_and_direction() {
        let [one, other, third] = [(); 3].map(|()| ClusterKey::generate());
        let key = one.link_key(other.public(), TenantId(1), true);
        assert!(key.is_some());
        assert_eq!(other.link_key(one.public(), TenantId(1), false), key);
        assert_ne!(other.link_key(one.public(), TenantId(1), true), key);
        assert_ne!(other.link_key(one.public(), TenantId(2), false), key);
        assert_ne!(third.link_key(one.public(), TenantId(1), false), key);
        assert_eq!(one.link_key(PublicKey([0; KEY_BYTES]), TenantId(1), true), None);
    }
}
