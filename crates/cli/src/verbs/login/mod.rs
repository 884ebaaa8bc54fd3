//! `login`, `logout` and `whoami`. A login is an ordinary context, whose certificate comes from a portal.
//!
//! In reading order: `portal` (requests), `saved` (the files of a login), `ways` (a browser, or a printed code), `commands`.

mod portal;
mod saved;
mod ways;
mod commands;

pub use commands::{Login, Logout, Whoami};
pub(super) use saved::is_logged_in;
