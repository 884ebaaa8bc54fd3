//! The flags `--wait` and `--watch`, which mean the same in every command.
//!
//! Both return when the purpose of the command holds, and then print a last line. Both fail as soon as the purpose cannot hold any more.
//! `--wait` also fails after `--timeout`. `--watch` has no time limit, and shows the progress.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};

use crate::connection::Connection;
use crate::failure::{Exit, Failure};

/// The name by which other flags conflict with both flags, or require one of them.
pub const WAIT_FLAGS: &str = "wait_flags";

#[derive(Clone, Copy, Debug, Default, Args)]
#[group(id = WAIT_FLAGS, multiple = false)]
pub struct WaitFlags {
    /// Return when the work is done. Fail if it cannot be done, or takes longer than --timeout.
    #[arg(long)]
    wait: bool,
    /// Like --wait, but show the progress, and have no time limit.
    #[arg(short, long)]
    watch: bool,
}

impl WaitFlags {
    /// Starts the time limit. `None` if the command should not wait.
    #[must_use]
    pub fn begin(self, connection: &Connection) -> Option<Waiting> {
        if self.watch { Some(Waiting::WATCH) } else { self.wait.then(|| Waiting::within(connection.timeout)) }
    }
}

/// A wait that has begun. All steps of a command share its time limit.
#[derive(Clone, Copy, Debug)]
pub struct Waiting {
    deadline: Option<Instant>,
}

impl Waiting {
    pub const WATCH: Self = Self { deadline: None };

    #[must_use]
    pub fn within(limit: Duration) -> Self {
        Self { deadline: Instant::now().checked_add(limit) }
    }

    #[must_use]
    pub fn is_watch(self) -> bool {
        self.deadline.is_none()
    }

    #[must_use]
    pub fn is_over(self) -> bool {
        self.left().is_zero()
    }

    /// A display that shows only its message. `None` unless this is `--watch` on a terminal.
    pub(super) fn progress_bar(self) -> Option<ProgressBar> {
        let style = || ProgressStyle::with_template("{msg}").expect("a valid template");
        (self.is_watch() && std::io::stderr().is_terminal()).then(|| ProgressBar::new_spinner().with_style(style()))
    }

    /// The time until the limit; [`Duration::MAX`] for `--watch`.
    #[must_use]
    pub fn left(self) -> Duration {
        self.deadline.map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// # Errors
    /// The time limit is over. `state` describes how far the work is, and `hint` how to go on.
    pub fn check(self, state: &str, hint: &str) -> Result<(), Failure> {
        if self.is_over() { Err(Failure::new(Exit::Unavailable, format!("the time is up; {state}")).hint(hint)) } else { Ok(()) }
    }
}
