//! Tests of the whole product, with real processes. `xtask/src/checks.rs` lists the modules that need Kubernetes.

mod agent_certificates;
mod agent_pods;
mod backup_restore;
mod backups;
mod adoption;
mod check;
mod cluster_profiles;
mod clusters_up;
mod compatibility;
mod deploy;
mod group;
mod harm;
mod hostile;
mod installed;
mod interpreter;
mod inventory;
mod join;
mod moving;
mod network_policies;
mod platforms;
mod real_clusters;
mod sleep;
mod spillover;
mod stop_commands;
mod testbed;
mod whole_clusters;
