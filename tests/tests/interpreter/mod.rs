//! Tests of the agent's Kubernetes interpreter with real API servers.
//!
//! In reading order: [`faults`] (injected faults), [`world`] (a control plane, an interpreter, and tenants whose manifests the tests
//! write), [`rendered`] (tenants whose manifests the product renders from a class), [`agent`] (an agent without a placement service), then
//! the tests.

mod faults;
pub(crate) mod world;
mod rendered;
mod agent;

mod lifecycle;
mod stopping;
mod pruning;
mod given_secrets;
mod move_obstacles;
mod outside;
mod successors;
mod shared_disks;
mod lost_state;
mod classes;
mod admission;
mod api_server_faults;
mod restored_etcd;
mod restored_service;
mod way_back;
