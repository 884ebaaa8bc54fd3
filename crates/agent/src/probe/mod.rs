//! Tests whether the cluster's network enforces NetworkPolicies. The API server accepts policies even if nothing enforces them.
//!
//! The test runs two pods in the agent's own namespace, with policies that `roadstead join` creates there. One pod [`listen`]s on three
//! ports, and the other [`dial`]s them. Both policies allow the first port. The listener's policy denies ingress to the second port, and
//! the dialer's policy denies egress to the third port. Modules in reading order: [`ports`], [`judge`] (the result; pure),
//! [`mod@listen`] and [`mod@dial`] (what runs in the pods), [`pods`] (manifests and status), [`run`] (when and how to test).

mod ports;
mod judge;
mod listen;
mod dial;
mod pods;
mod run;

pub use dial::dial;
pub(crate) use listen::bind;
pub use listen::listen;
pub use pods::{DIALER, LABEL, LISTENER};
pub use ports::{NO_EGRESS_PORT, NO_INGRESS_PORT, OPEN_PORT};
pub use run::{PROBE_INTERVAL, Probe, RETRY_INTERVAL};
