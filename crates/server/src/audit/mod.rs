//! The audit log: a line of JSON before and after each change and sensitive read that this replica receives, and one for each refusal.
//!
//! In reading order: `file` (writes the lines), `fields` (what a line shows of a message), `calls` (which calls get lines).

mod file;
mod fields;
mod calls;

pub use calls::is_recorded;
pub(crate) use calls::record;
pub use file::AuditLog;
