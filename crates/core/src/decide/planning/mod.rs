//! Makes plans with [`crate::planner`], on an operator's order or by the leader's own choice. This runs on a frozen state, outside of the
//! replica's thread.

mod make;
mod home;
mod automatic;

pub use automatic::Automatic;
pub use make::{ClassObstacle, Order, Wish, make, make_at, name_for};
