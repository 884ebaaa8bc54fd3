//! Takes running namespaces over, and gives them back. Both need an administrator's kubeconfig: an agent can write only in namespaces
//! that have a tenant's label, and cannot add this label.
//!
//! In reading order: `cluster` (reads and writes), `managers` (who owns fields), `journal` (what the earlier owner needs), `prove`,
//! `take_over`, `release`.

mod cluster;
mod managers;
mod journal;
mod prove;
mod take_over;
mod release;

pub use self::cluster::Cluster;
pub use self::take_over::{Candidate, Taken};
