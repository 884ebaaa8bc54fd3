//! Writes a `DNSEndpoint` for each hostname of the fleet, and for each tenant's stable name. One external-dns publishes these objects.
//!
//! In reading order: [`plan`] (which objects to write and delete; no I/O), [`writer`] (follows the routes, and calls the API server).

pub mod plan;
pub mod writer;
