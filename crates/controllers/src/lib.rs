//! Clients of the placement service that act on Kubernetes clusters. They print nothing: notes for people are returned to the caller,
//! or logged.
//!
//! In reading order; a module imports only earlier ones: [`error`], [`objects`], [`kube_api`] (connects to API servers), [`join`] (installs a cluster's
//! agent), [`bridge`] (tenants as Kubernetes objects), [`install`] (installs the service), [`check`] (tries a cluster), [`adopt`] (takes running namespaces over), [`export`] (ClusterProfiles for other
//! programs), [`dns`] (DNS records), [`spill`] (rents clusters, and joins them).

pub mod error;
pub mod objects;
pub mod kube_api;
pub mod join;
pub mod bridge;
pub mod install;
pub mod check;
pub mod adopt;
pub mod export;
pub mod dns;
pub mod spill;
