//! Shared parts of end-to-end tests and benchmarks: real processes, certificates, clients, load.
//!
//! In reading order: [`process`] (one child process and its log), [`client`] (gRPC connections), [`raw`] (connections below gRPC),
//! [`group`] (a placement service of several replicas), [`pki`] (expired and short-lived certificates), [`cli`] (commands of an operator),
//! [`fleet`] (clusters, and requests that fill them), [`agent`] (reports of a cluster), [`tenants`] (placements and their
//! acknowledgements), [`disk`] (a small disk), [`etcd`] (for comparison in some benchmarks), [`load`] (a closed loop of clients and its
//! measurements), [`sync`] (counts a process's syncs), [`http`] (probes), [`folder`] (a data folder of any size), [`testbed`] (real
//! Kubernetes), [`joined`] (real clusters that have joined), [`shops`] (such clusters with a web program), [`played`] (a large fleet
//! whose clusters exist only in memory).

pub mod process;
pub mod client;
pub mod raw;
pub mod group;
pub mod pki;
pub mod cli;
pub mod fleet;
pub mod agent;
pub mod tenants;
pub mod disk;
pub mod etcd;
pub mod load;
pub mod sync;
pub mod folder;
pub mod http;
pub mod testbed;
pub mod joined;
pub mod shops;
pub mod bridged;
pub mod played;
