//! Tests of `roadstead spill` with a real placement service, and a real API server that has Cluster API's own definitions. No controller of
//! Cluster API and no cloud takes part: the tests write the status of each Cluster and its kubeconfig, as the controllers would.
//!
//! Modules in reading order: `management` (the management cluster), `fleet` (the service and `roadstead spill`), `reading` (templates,
//! status and kubeconfigs, without servers), `writing` (Clusters that the API server accepts), `failures`, `life` (with whole clusters).

pub(crate) mod management;
mod fleet;
mod reading;
mod writing;
mod failures;
mod life;
