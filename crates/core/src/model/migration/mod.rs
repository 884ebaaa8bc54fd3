//! The records of a tenant that moves from one cluster to another with its volumes. [`crate::rules::migration`] has the rules.
//!
//! A migration is a sequence of stages. In each stage both clusters have a role ([`Moving::places`]). The tenant serves from its source until
//! [`Step::Activate`], and from its target afterwards. Before that entry, only [`Step::RollBack`] starts the source again. After that entry, a
//! migration in the other direction ([`Step::Return`]) starts the source, and first copies the new data back. Only an operator can switch
//! without a last copy: [`Control::ConfirmStopped`] and [`Control::Revert`]. Requires [`crate::model::FeatureLevel::MIGRATION`].

mod options;
mod queue;
mod stage;
mod record;
mod progress;
mod findings;
mod abort;
mod old_copy;
mod starts;
mod stops;

pub use abort::AbortCause;
pub use findings::{Findings, FindingsReport, MAX_DIFFERENCES, ObservedFindings, Outlook, bounded_differences};
pub use old_copy::{OldCopy, OldCopyEvent, OldCopyState};
pub use options::{GateState, MAX_LEFT_CLAIMS, MAX_OBSTACLES, MoveCheck, MoveOptions, StopLimits};
pub use progress::{CopyProgress, ObservedProgress, ProgressReport};
pub use queue::{MAX_QUEUED_MOVES, QueuedMove, RequestedMove, Turn};
pub use record::{Control, CopyReport, MAX_ADDRESS_BYTES, Migration, MoverState, MoverSupport, ObservedMover, Round, SoakEnd};
pub use stage::{After, Deletion, IllegalStep, Moving, Side, Stage, Step};
pub use stops::Prediction;

pub(crate) use abort::OBSTACLE_LASTS;
pub(crate) use findings::{KnownFindings, StoredFindings};
pub(crate) use starts::{FailedStarts, Restarts};
pub(crate) use stops::{MeasuredStop, Stops};
