//! The gate: a proxy in front of a tenant, which lets requests wait while the tenant is stopped.
//!
//! A request reaches a backend at most once: it is tried again only if none of its bytes was sent. The gate speaks to a backend in the
//! protocol of the request, HTTP/1.1 or HTTP/2. It knows nothing of placement, agents or Kubernetes.
//!
//! Modules in reading order: `usage` (which requests wake a sleeper), `order` (what an agent asks of a gate in a pod), `ages` and `flight` (requests that have reached a backend),
//! `held` (the requests that wait), `trust` and `entry` (another cluster as the backend), `link` (the same for open ports), `targets`
//! and `upload` (requests as their clients have sent them), `upstream` (connections to a backend), `reach` (whether the network allows
//! them), `gate` (passes and holds), `drain` (before a stop), `body` and `tunnel` (answers, and how the endless ones
//! end), `proxy` (one request), `early` (a cheaper hold), `server`, `splice` and `ports` (connections that are not HTTP), `pod`.
//! The gate that sleepers share: `sites` (its messages), `site` (one tenant), `shared`.

mod usage;
mod order;
mod ages;
mod flight;
mod held;
mod trust;
mod entry;
mod link;
mod targets;
mod upload;
mod upstream;
mod reach;
mod gate;
mod drain;
mod body;
mod tunnel;
mod proxy;
mod early;
mod server;
mod splice;
mod ports;
mod pod;
mod sites;
mod site;
mod shared;
#[cfg(test)]
mod tests;

pub use drain::DRAIN_WITHIN;
pub use entry::{Destination, reaches_gate};
pub use gate::{Gate, Pause, Surroundings};
pub use held::Limits;
pub use order::{Call, Link, OpenPort, Order, PortRules, Probe, Status};
pub use pod::Pod;
pub use server::{forward, serve};
pub use shared::SharedPod;
pub use sites::{Site, SitePort, Traffic, Update, Usage};
pub use targets::escape_targets;
pub use tunnel::copy_websocket_frames;
pub use usage::{Ignored, Sleep};
