//! Keeps the tenants of the placement service equal to the Kubernetes objects of the kind `Tenant` in one management cluster.
//!
//! The bridge is an ordinary client, and stores nothing itself. It deletes a tenant only for an object that confirms its own deletion, and
//! never because an object is missing.
//!
//! In reading order: [`owners`] (what a namespace may declare), [`definition`] (the CustomResourceDefinition), `status` (conditions),
//! [`object`] (reads and prints objects), `hostnames`, `decide` (the next step for one object), `calls` (carries steps out), `watches`,
//! `queues`, `known` (what the watches have reported), [`mod@run`] (the loop). Only `calls`, `watches` and [`mod@run`] do I/O.

pub mod owners;
pub mod definition;
mod status;
pub mod object;
mod hostnames;
mod decide;
mod calls;
mod watches;
mod queues;
mod known;
pub mod run;
