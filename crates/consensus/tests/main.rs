//! Tests of groups of replicas, with a disk and a network in memory.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod test_group;

mod group;
mod invalid_messages;
mod placement;
mod schedules;
mod transcripts;
