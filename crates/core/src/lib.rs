//! All decisions of Roadstead, as pure functions.
//!
//! This crate uses no clock, no random numbers, no files and no sockets. The time is an argument ([`time::Timestamp`], taken from the
//! replicated log), and callers describe their wishes in a [`request::Request`]. Modules in reading order:
//!
//! 1. Terms: [`id`], [`time`], [`window`], [`resources`], [`constraint`], [`cluster`], [`pool`], [`class`], [`tenant`], [`policy`], and [`occupancy`] (the
//!    places of a tenant).
//! 2. Decisions: [`ledger`] (limits and what counts against them), [`schedule`] (the choice of a cluster, and the reasons), [`decide`] (turns
//!    requests into commands), [`migration`] (moving a tenant between clusters), [`drain`], [`group`] (tenants that move
//!    together), [`shared_storage`] (moves without a copy),
//!    [`rollout`] (changing the tenants of a class to another version).
//!    [`headroom`] (room for a failure) and [`planner`] (which tenants should move) build on them.
//! 3. State: [`request`], [`observed`], [`notice`], [`static_volumes`], [`join`], [`secret`] and [`approval`] (what operators and agents send),
//!    [`command`], [`state`], [`apply`], [`history`], [`spec_change`], [`codec`].
//! 4. Agents: [`intent`] (what should exist in a cluster), [`reconcile`] (what an agent does next), [`spill`] (what happens next to a rented cluster).
//! 5. Traffic: [`routes`] (which cluster serves a hostname), [`hostnames`] (which owner may use it).
//! 6. Rented clusters: [`capacity`] (orders, the bill, and the history for the forecast).
//! 7. Plans: [`plan`] (stored plans and their progress), [`maintenance`] (when tenants may move).
//! 8. [`sabotage`]: deliberate faults that the simulator must find.

mod text;
pub mod id;
pub mod time;
pub mod window;
pub mod maintenance;
pub mod resources;
pub mod constraint;
pub mod cluster;
pub mod pool;
pub mod capacity;
pub mod class;
pub mod tenant;
pub mod policy;
pub mod occupancy;
pub mod migration;
pub mod drain;
pub mod group;
pub mod rollout;
pub mod shared_storage;
pub mod plan;

pub mod ledger;
pub mod schedule;
pub mod headroom;
pub mod planner;

pub mod observed;
pub mod notice;
pub mod static_volumes;
pub mod orphans;
pub mod join;
pub mod approval;
pub mod secret;
pub mod request;
pub mod decide;
mod level;
pub mod command;
pub mod state;
pub mod apply;
pub mod history;
pub mod spec_change;
mod digest;
pub mod codec;

pub mod intent;
pub mod routes;
pub mod hostnames;
pub mod reconcile;
pub mod spill;

pub mod sabotage;
