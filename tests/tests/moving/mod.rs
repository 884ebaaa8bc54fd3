//! Tenants move between local clusters, with real processes and files.

mod world;
mod dev;
mod gate;
mod failover;
mod commands;
mod secrets;
mod instances;
mod sleep;
mod backups;
mod fleet_recovery;
mod agent;
mod fleet;
mod kills;
mod losses;
mod waits;
mod backup_faults;
