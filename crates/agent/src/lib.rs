//! The agent: runs the tenants that the placement service assigns to its cluster, and reports the cluster's state.
//!
//! [`roadstead_core::reconcile`] makes every decision, and [`roadstead_class`] renders the tenants' objects. This crate observes the
//! cluster and carries out actions. Modules in reading order:
//! - `desired` and `failed`: a tenant's desired state, and why a request has failed;
//! - `folders`, [`whole_file`] and [`proxy`]: deletes folders, writes files, and reaches other servers;
//! - [`backup`]: backups and restores with restic;
//! - [`copier`]: one side of a copy, for tenants that move to another cluster;
//! - [`mod@interpreter`]: the trait that each kind of cluster implements;
//! - [`mover_pod`]: the program that copies volumes in a Kubernetes cluster;
//! - `diff`: the answer to `roadstead diff`;
//! - [`instance`]: the answers about a tenant's addresses, outputs and logs;
//! - `given_secrets`: the rules for secrets that callers give to tenants;
//! - `personalised`: which commands have personalised a tenant;
//! - [`engine`]: the main loop;
//! - [`local`]: a cluster of folders and processes, for `roadstead dev`;
//! - `backoff` and `watch_stream`: watches of Kubernetes objects that restart after each failure;
//! - [`mod@kube`]: a Kubernetes cluster;
//! - [`mod@inventory`]: the capacity of a cluster;
//! - [`entry`]: the address at which traffic enters a cluster;
//! - [`mod@probe`]: tests whether the cluster's network enforces NetworkPolicies;
//! - [`trial`]: what the pods of `roadstead check` try;
//! - [`identity`]: the agent's certificate;
//! - [`session`]: the connection to the placement service;
//! - [`lease`]: leader election among the agent's replicas;
//! - [`run`](run()): runs interpreter, engine and session together.

mod desired;
mod failed;
mod folders;
pub mod whole_file;
pub mod proxy;
pub mod backup;
pub mod copier;
pub mod interpreter;
pub mod mover_pod;
mod diff;
pub mod instance;
mod long_requests;
mod notices;
mod schedule;
mod given_secrets;
mod personalised;
pub mod engine;
pub mod local;
mod backoff;
pub mod watch_stream;
pub mod kube;
pub mod inventory;
pub mod entry;
pub mod probe;
pub mod trial;
pub mod identity;
pub mod session;
pub mod lease;
mod run;

pub use run::run;
