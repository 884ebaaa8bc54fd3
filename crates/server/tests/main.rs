//! Tests of replicas in this process, with real logs and mutual TLS on loopback.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod harness;

mod api;
mod replicas;
