//! A fleet of any size on one machine: real replicas, and real agents whose clusters exist only in memory.
//!
//! Each agent is the product's engine and session, so it renders, decides and reports as in production, over gRPC and mutual TLS. Only
//! what lies behind [`roadstead_agent::interpreter::Interpreter`] is a fake: pods start and stop at once, a volume is a counter of
//! writes, and a backup stores nothing.
//!
//! In reading order: [`witness`] (checks what the clusters do), `namespace` (one tenant's objects), `copy` and `backup` (its data),
//! [`cluster`], [`agent`], [`ledger`] (what was acknowledged), [`fleet`] (starts and fills everything), [`traffic`] (customers and
//! callers), [`flood`] (a caller gone wrong), `partition` and [`faults`] (machines gone wrong).

pub mod witness;
mod namespace;
mod copy;
mod backup;
pub mod cluster;
pub mod agent;
pub mod ledger;
pub mod fleet;
pub mod traffic;
pub mod flood;
mod partition;
pub mod faults;
