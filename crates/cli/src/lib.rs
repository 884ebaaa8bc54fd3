//! The library of the `roadstead` binary: commands and their output.
//!
//! In reading order:
//! - [`failure`] (exit codes and hints), [`output`] (messages and tables), `signals`;
//! - [`config`] (contexts), [`connection`] (flags that select a service), `identity` (the caller), `https` (requests to other
//!   systems), [`input`] (reads documents), [`lookup`] (reads the objects that documents name), [`apply`] (sends documents),
//!   [`pki`] (certificates);
//! - [`trial`] (a complete service with a fleet on this machine), [`demo`] (which checks its own results), [`ui`] (the fleet in a browser);
//! - [`verbs`] (the commands).

pub mod failure;
pub mod output;
mod signals;
pub mod config;
pub mod connection;
mod identity;
mod https;
pub mod input;
pub mod lookup;
pub mod apply;
pub mod pki;
pub mod trial;
pub mod demo;
pub mod ui;
pub mod verbs;
