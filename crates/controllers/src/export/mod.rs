//! Writes a ClusterProfile (`multicluster.x-k8s.io`) to a management cluster for each cluster of the fleet. Reads the profiles of other
//! managers to find clusters that could join.
//!
//! The export is a command and no part of the agent: one process exports all clusters, and the management cluster need not have an agent.
//!
//! In reading order: [`profile`] (the profile of a cluster), [`plan`] (which profiles to write and delete), [`candidates`] (clusters
//! that could join), [`mod@write`] (calls to the management cluster). Only [`mod@write`] does I/O.

pub mod profile;
pub mod plan;
pub mod candidates;
pub mod write;
