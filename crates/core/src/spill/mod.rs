//! Carries out an order: decides the next action in the cloud, and the report for the placement service.
//!
//! [`next()`] needs no memory of earlier steps, so its caller may be killed at any point. The caller must read the orders *before* it looks
//! at the cloud. In the other sequence, a cluster that is created between the two reads would seem to have vanished.
//!
//! [`model`] is a cloud in virtual time, for `roadstead dev` and the simulator.

mod next;
pub mod model;

pub use next::{Action, Contents, Rented, Seen, Step, Trouble, Wanted, next, refusal};
