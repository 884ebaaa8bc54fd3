//! `rollout`: changes the tenants of a class to another version, in stages.
//!
//! Modules in reading order: this module (arguments and calls), `document` (output), `read`, `history`, `follow` (`--wait`,
//! `--watch`), `write` (`--write`).

pub mod document;
pub mod read;
mod history;
pub mod follow;
mod write;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use roadstead_api::v1;
use roadstead_api::v1::control_rollout_request::Action;
use roadstead_api::v1::rollout::State;
use roadstead_client::{Client, request_id, send};
use roadstead_core::model::rollout::{Cohort, FailureLimit};
use roadstead_documents::tenant::ClassRef;
use roadstead_wire::rollout::{wire_cohort, wire_failure_limit};

use self::document::headline;
use crate::connection::{Connection, parse_span};
use crate::failure::{Exit, Failure, joined};
use crate::output::flags::Output;
use crate::output::{Format, print_line, print_note};
use crate::verbs::suggestions::suggest;
use crate::verbs::waiting::{WAIT_FLAGS, WaitFlags, Waiting};

/// Arguments of `roadstead rollout`.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Examples:
  roadstead rollout shop@3.3.0 --dry-run     # cohorts, and skipped tenants
  roadstead rollout shop@3.3.0 --watch       # 5%, then 25%, then all
  roadstead rollout shop@3.3.0 --cohort owner:acme,label:tier=canary,100%
  roadstead rollout shop@3.3.0 --cohort tenant-label:plan=trial,100%
  roadstead rollout shop@3.3.0 --cohort 50%  # the rest keeps its version
  roadstead rollout status shop
  roadstead rollout undo shop --watch
  roadstead rollout --write tenants/         # updates the documents

A cohort begins when the agents have reported the previous tenants as ready with the new version.
If you interrupt --watch, the roll-out goes on. With --wait or --watch, the exit code is 1 if it
stops or is aborted, or if tenants have failed or were skipped. The same command again finds the
roll-out as it is, and exits with 1 if it has stopped, or was aborted or undone."
)]
pub struct Rollout {
    #[command(subcommand)]
    verb: Option<RolloutVerb>,
    /// The class and the version that its tenants should get.
    #[arg(value_name = "CLASS@VERSION", required_unless_present = "write", value_parser = class_version)]
    class: Option<ClassRef>,
    /// Further words, which are always an error. Without this argument, the parser would complain about `shop` in `rollout stauts shop`.
    #[arg(hide = true)]
    surplus: Vec<String>,
    /// The stages, in order: a share of all tenants of the class, owner:NAME, tenant-label:KEY=VALUE, or label:KEY=VALUE for a label of the
    /// tenants' clusters. If omitted: 5%,25%,100%.
    #[arg(long, value_delimiter = ',', requires = "class")]
    cohort: Vec<Cohort>,
    /// Change the tenants of only one shard at a time.
    #[arg(long, requires = "class")]
    shard_by_shard: bool,
    /// Stop when more tenants fail: a share of the cohorts that have begun, or a number. If omitted: 2%.
    #[arg(long, value_name = "LIMIT", requires = "class")]
    max_failing: Option<FailureLimit>,
    /// A changed tenant fails if it is not ready within this time. If omitted: 10m.
    #[arg(long, value_name = "TIME", value_parser = parse_span, requires = "class")]
    ready_within: Option<Duration>,
    /// The observation time: how long the tenants of a cohort must stay ready before the roll-out goes on.
    #[arg(long, alias = "soak", value_name = "TIME", value_parser = parse_span, requires = "class")]
    observe: Option<Duration>,
    /// Begin although an earlier roll-out of this version has stopped, or was aborted or undone.
    #[arg(long, requires = "class")]
    retry: bool,
    /// Back each tenant up before its change, for `undo --restore`. A tenant without that backup is skipped.
    #[arg(long, requires = "class")]
    backup: bool,
    #[command(flatten)]
    begin: BeginFlags,
}

#[derive(Debug, Subcommand)]
enum RolloutVerb {
    /// Show the latest roll-out of a class.
    #[command(after_help = "Examples:\n  roadstead rollout status shop\n  roadstead rollout status shop --watch")]
    #[command(aliases = ["show", "describe"])]
    Status(StatusArgs),
    /// List the latest roll-out of every class.
    #[command(after_help = "Examples:\n  roadstead rollout list\n  roadstead rollout list -o json")]
    List(CommonFlags),
    /// List the versions of a class, oldest first, with their numbers of tenants and the latest roll-out.
    #[command(after_help = "Examples:\n  roadstead rollout history shop")]
    History(ClassArgs),
    /// Change no further tenant until the roll-out is resumed.
    #[command(after_help = "Examples:\n  roadstead rollout pause shop")]
    Pause(ClassArgs),
    /// Continue a roll-out that is paused or has stopped. After a stop, failures are accepted, and the next cohort begins
    /// even if no tenant of this cohort is ready.
    #[command(after_help = "Examples:\n  roadstead rollout resume shop --watch")]
    Resume(StatusArgs),
    /// End a roll-out. Every tenant keeps the version that it has now.
    #[command(after_help = "Examples:\n  roadstead rollout abort shop")]
    Abort(ClassArgs),
    /// End the latest roll-out, and return tenants from its version to their previous versions.
    #[command(after_help = "Examples:\n  roadstead rollout undo shop --dry-run\n  roadstead rollout undo shop --write tenants/")]
    Undo(UndoArgs),
}

#[derive(Debug, Args)]
struct CommonFlags {
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: Connection,
}

/// Flags of the commands that begin a roll-out.
#[derive(Debug, Args)]
struct BeginFlags {
    /// Show what would happen, but change nothing.
    #[arg(long, conflicts_with = WAIT_FLAGS)]
    dry_run: bool,
    #[command(flatten)]
    waiting: WaitFlags,
    /// Write the versions that roll-outs gave tenants into their documents in these files or folders. With a class, this implies --watch,
    /// and the files are written afterwards.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    write: Vec<PathBuf>,
    #[command(flatten)]
    common: CommonFlags,
}

#[derive(Debug, Args)]
struct ClassArgs {
    /// Name of the class.
    #[arg(value_name = "CLASS", value_parser = class_name)]
    class: String,
    #[command(flatten)]
    common: CommonFlags,
}

#[derive(Debug, Args)]
struct StatusArgs {
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    of: ClassArgs,
}

#[derive(Debug, Args)]
struct UndoArgs {
    /// Name of the class.
    #[arg(value_name = "CLASS", value_parser = class_name)]
    class: String,
    /// Also return the data, to the backups of `rollout --backup`. Later writes stay for a week as `Replaced` backups.
    #[arg(long)]
    restore: bool,
    #[command(flatten)]
    begin: BeginFlags,
}

/// Reads `CLASS@VERSION`. A word without a version is probably a mistyped subcommand.
fn class_version(text: &str) -> Result<ClassRef, String> {
    if text.contains('@') {
        return text.parse();
    }
    let command = RolloutVerb::augment_subcommands(clap::Command::new("rollout"));
    let verbs: Vec<&str> = command.get_subcommands().map(clap::Command::get_name).collect();
    Err(match suggest(&command, text) {
        Some(verb) => format!("there is no such subcommand; did you mean `roadstead rollout {verb}`?"),
        None => format!("write a class with its version, as in shop@3.2.0, or one of the subcommands {}", verbs.join(", ")),
    })
}

fn class_name(text: &str) -> Result<String, String> {
    match text.split_once('@') {
        Some((name, _)) => Err(format!("a class has one roll-out at a time, so name only the class: {name}")),
        None => Ok(text.trim_start_matches("rollout/").trim_start_matches("class/").to_owned()),
    }
}

impl Rollout {
    /// Runs the command.
    ///
    /// # Errors
    /// The service refuses the request, a file cannot be updated, or a roll-out that is watched does not change all its tenants.
    pub async fn run(mut self) -> Result<(), Failure> {
        if let Some(word) = self.surplus.first() {
            return Err(Failure::usage(format!("unexpected argument {word:?}"))
                .hint("a roll-out has one class, and a subcommand comes first, as in `roadstead rollout status shop`"));
        }
        match (self.verb.take(), self.class.take()) {
            (Some(verb), _) => verb.run().await,
            (None, Some(class)) => self.start(class).await,
            (None, None) => {
                write::write(&self.begin.connect()?, &self.begin.write, self.begin.dry_run, self.begin.common.output.format).await
            }
        }
    }

    async fn start(self, class: ClassRef) -> Result<(), Failure> {
        let client = self.begin.connect()?;
        let wire = |time: Option<Duration>| time.and_then(|time| prost_types::Duration::try_from(time).ok());
        let options = v1::RolloutOptions {
            cohorts: self.cohort.iter().map(wire_cohort).collect(),
            shard_by_shard: self.shard_by_shard,
            backup: self.backup,
            max_failing: self.max_failing.map(wire_failure_limit),
            ready_within: wire(self.ready_within),
            soak: wire(self.observe),
        };
        let (what, nothing) = (format!("roll out {class}"), format!("the cohorts select no tenant that lacks {class}"));
        let request = v1::StartRolloutRequest {
            request_id: request_id(),
            class: class.name.clone(),
            version: class.version.clone(),
            options: Some(options),
            dry_run: self.begin.dry_run,
            retry: self.retry,
        };
        match send!(client, &what, rollout, start_rollout, request).map_err(Failure::from) {
            Ok(answer) => {
                if !answer.warning.is_empty() {
                    print_note!("warning: {}", answer.warning);
                }
                // A repeated command relies on the tenants' status.
                let is_repeated = answer.rollout.as_ref().is_none_or(|rollout| rollout.state() == State::Done);
                if let Some(waiting) = self.begin.waiting.begin(&self.begin.common.connection).filter(|_| is_repeated) {
                    follow::members(&client, &class.name, Some(&class.version), waiting).await?;
                }
                self.begin.go_on(&client, answer.rollout, &nothing).await
            }
            Err(failure) => {
                // Show the roll-out that the command has run into, with its failed tenants.
                let latest = if failure.exit == Exit::Failed { read::read(&client, &class.name).await.ok() } else { None };
                if let Some(latest) = latest.filter(|latest| latest.version == class.version) {
                    self.begin.common.show(&client, latest, None).await?;
                }
                Err(failure)
            }
        }
    }
}

impl RolloutVerb {
    async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Status(StatusArgs { waiting, of }) => {
                let (client, waiting) = (of.common.connection.connect()?, waiting.begin(&of.common.connection));
                match waiting {
                    Some(waiting) => follow::until_holds(&client, &of.class, of.common.output.format, waiting).await,
                    None => read::print(&read::read(&client, &of.class).await?, of.common.output.format),
                }
            }
            Self::List(common) => read::list(&common.connection.connect()?, &[], false, common.output.style()).await?.print(),
            Self::History(of) => history::print(&of.common.connection.connect()?, &of.class, of.common.output.style()).await,
            Self::Pause(of) => control(&of, Action::Pause, None).await,
            Self::Resume(StatusArgs { waiting, of }) => control(&of, Action::Resume, waiting.begin(&of.common.connection)).await,
            Self::Abort(of) => control(&of, Action::Abort, None).await,
            Self::Undo(UndoArgs { class, restore, begin }) => {
                let client = begin.connect()?;
                let request = v1::UndoRolloutRequest { request_id: request_id(), class: class.clone(), dry_run: begin.dry_run, restore };
                let begun = send!(client, &format!("undo rollout/{class}"), rollout, undo_rollout, request)?.rollout;
                begin.go_on(&client, begun, &format!("no tenant of class {class} has to return")).await
            }
        }
    }
}

impl CommonFlags {
    /// Prints a roll-out. With `waiting`, follows it first, and fails unless it changes all its tenants.
    async fn show(&self, client: &Client, rollout: v1::Rollout, waiting: Option<Waiting>) -> Result<(), Failure> {
        match waiting {
            Some(waiting) => follow::until_done(client, rollout, self.output.format, waiting).await,
            None => read::print(&rollout, self.output.format),
        }
    }
}

impl BeginFlags {
    /// Checks the files before anything is changed, and connects.
    fn connect(&self) -> Result<Client, Failure> {
        if self.write.iter().any(|path| path.as_os_str() == "-") {
            return Err(Failure::usage("--write cannot update stdin; name files or folders"));
        }
        if !self.write.is_empty() {
            write::load(&self.write)?;
        }
        self.common.connection.connect()
    }

    /// Shows or follows a roll-out that has begun, and then updates the files. `nothing` says why no roll-out was needed.
    async fn go_on(&self, client: &Client, begun: Option<v1::Rollout>, nothing: &str) -> Result<(), Failure> {
        let writes = !self.write.is_empty() && !self.dry_run;
        let waiting = self.waiting.begin(&self.common.connection).or(writes.then_some(Waiting::WATCH));
        let shown = if let Some(rollout) = begun {
            // A repeated command may find its roll-out paused, or done with failures. A pipeline that does not watch must not take that for a
            // start.
            let has_failures = rollout.state() == State::Done && rollout.counts.unwrap_or_default().failed > 0;
            let found = ((rollout.state() == State::Paused || has_failures) && waiting.is_none()).then(|| follow::verdict(&rollout));
            self.common.show(client, rollout, waiting).await.and(found.unwrap_or(Ok(())))
        } else if !self.common.output.format.is_for_people() {
            print_note!("nothing to do: {nothing}");
            if self.common.output.format != Format::Name {
                print_line!("null");
            }
            Ok(())
        } else {
            print_line!("nothing to do: {nothing}");
            Ok(())
        };
        // The documents are also updated after a failure, because some tenants have the new version then.
        let written = if writes { write::write_after_rollout(client, &self.write).await } else { Ok(()) };
        shown.err().into_iter().chain(written.err()).reduce(joined).map_or(Ok(()), Err)
    }
}

async fn control(of: &ClassArgs, action: Action, waiting: Option<Waiting>) -> Result<(), Failure> {
    let client = of.common.connection.connect()?;
    let request = v1::ControlRolloutRequest { request_id: request_id(), class: of.class.clone(), action: action.into() };
    let rollout = send!(client, &format!("change rollout/{}", of.class), rollout, control_rollout, request)?.rollout.unwrap_or_default();
    // Failures during a pause stop the roll-out when it is resumed.
    let stopped = (action == Action::Resume && rollout.state() == State::Stopped).then(|| follow::verdict(&rollout));
    if waiting.is_some() || !of.common.output.format.is_for_people() || stopped.is_some() {
        return of.common.show(&client, rollout, waiting).await.and(stopped.unwrap_or(Ok(())));
    }
    print_line!("{}", headline(&rollout));
    Ok(())
}
