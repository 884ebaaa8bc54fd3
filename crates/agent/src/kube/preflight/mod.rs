//! Finds out whether this cluster could start a workload's pods, before the pods that serve the tenant are ended for them.
//!
//! The checks name only certain failures. What the agent may not ask, or cannot know, such as free room on a node, counts as no problem.

pub(crate) mod admission;
pub(crate) mod nodes;
pub(crate) mod rights;
pub(crate) mod storage;
