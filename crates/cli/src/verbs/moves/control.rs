//! `migration`: lists and controls tenants that move.

use std::time::Instant;

use clap::{Args, Subcommand};
use roadstead_api::v1::control_migration_request::Action;
use roadstead_api::v1::{self, MigrationStage as Stage};
use roadstead_client::{Client, request_id, send};
use roadstead_documents::document::Kind;
use roadstead_documents::tenant::timestamp_from_wire;

use super::document::sentence;
use super::follow::{Display, until_moved};
use super::read;
use super::troubles::hold_up;
use super::ways::{are_all_handed_over, is_any_handed_over};
use crate::connection::Connection;
use crate::failure::{BatchResult, Failure};
use crate::output::{Format, out, print_note};
use crate::verbs::kinds::{connect_for_tenants, one_of_kind};

/// Commands for tenants that move.
#[derive(Debug, Subcommand)]
pub enum MigrationVerb {
    /// List tenants that move, like `roadstead get migrations`.
    #[command(after_help = "Examples:\n  roadstead migration list\n  roadstead migration list -o json")]
    List(List),
    /// Show how far a migration is, and what it waits for, like `roadstead describe migration`.
    #[command(after_help = "Examples:\n  roadstead migration show acme")]
    Show(Target),
    /// Switch as soon as one round of copying is complete, however long the last copy is predicted to take.
    #[command(after_help = "Examples:\n  roadstead migration switch acme")]
    Switch(Switch),
    /// Go on copying, but do not stop the tenant until the migration is resumed.
    #[command(after_help = "Examples:\n  roadstead migration pause acme")]
    Pause(Target),
    /// End a pause.
    #[command(after_help = "Examples:\n  roadstead migration resume acme")]
    Resume(Target),
    /// End a migration before the switch, or take it out of the queue. The tenant stays where it is.
    #[command(after_help = "Examples:\n  roadstead migration abort acme")]
    Abort(Abort),
    /// Return a tenant to its old cluster after the switch, with everything written since.
    #[command(after_help = "Examples:\n  roadstead migration back acme\n  roadstead migration back acme --wait")]
    Back(Back),
    /// Start a tenant that has lost a volume in its new cluster with its old volumes. Everything written since the switch is lost.
    #[command(after_help = "Examples:\n  roadstead migration revert acme --i-know")]
    Revert(Revert),
    /// End the soak time now and delete the old volumes, also those of earlier moves. The tenant cannot return.
    #[command(after_help = "Examples:\n  roadstead migration finish acme\n  roadstead migration finish acme globex")]
    Finish(Finish),
    /// Confirm that a tenant does not run in its old cluster, which is silent or has lost a volume.
    #[command(after_help = "Examples:\n  roadstead migration confirm-stopped acme --i-know")]
    ConfirmStopped(ConfirmStopped),
}

/// The tenant that a command concerns.
#[derive(Debug, Args)]
pub struct Target {
    /// Tenant: NAME, tenant NAME or tenant/NAME.
    #[arg(required = true, num_args = 1..=2, value_name = "NAME")]
    name: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `roadstead migration finish`.
#[derive(Debug, Args)]
pub struct Finish {
    /// Tenants: NAME..., tenant NAME... or tenant/NAME...
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    connection: Connection,
    /// Finish even if the old volumes may still have data that the tenant has lost.
    #[arg(long)]
    i_know: bool,
}

/// Arguments of `roadstead migration switch`.
#[derive(Debug, Args)]
pub struct Switch {
    #[command(flatten)]
    target: Target,
    /// Switch even if the tenant may not start again, or one of its volumes is being deleted. Data of this volume that was not copied yet is lost.
    #[arg(long)]
    i_know: bool,
}

/// Arguments of `roadstead migration abort`.
#[derive(Debug, Args)]
pub struct Abort {
    #[command(flatten)]
    target: Target,
    /// Abort even if this deletes the only copy of a volume that the source has lost.
    #[arg(long)]
    i_know: bool,
}

/// Arguments of `roadstead migration back`.
#[derive(Debug, Args)]
pub struct Back {
    #[command(flatten)]
    switch: Switch,
    /// Wait until the tenant runs in its old cluster, and print each stage.
    #[arg(long)]
    wait: bool,
}

/// Arguments of `roadstead migration revert`.
#[derive(Debug, Args)]
pub struct Revert {
    #[command(flatten)]
    target: Target,
    /// Confirm that everything that the tenant wrote since the switch is lost, in all its volumes.
    #[arg(long)]
    i_know: bool,
}

/// Arguments of `roadstead migration confirm-stopped`.
#[derive(Debug, Args)]
pub struct ConfirmStopped {
    #[command(flatten)]
    target: Target,
    /// Confirm that the tenant does not run there. What it wrote after the last complete round of copying is lost.
    /// Without this flag, the command only shows what may be lost.
    #[arg(long)]
    i_know: bool,
}

/// Arguments of `roadstead migration list`.
#[derive(Debug, Args)]
pub struct List {
    /// Output format.
    #[arg(short, long, default_value = "table")]
    output: Format,
    #[command(flatten)]
    connection: Connection,
}

impl MigrationVerb {
    /// Runs the command.
    ///
    /// # Errors
    /// The server's refusal.
    pub async fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(verb) => read::get(&verb.connection.connect()?, &[], "", false, verb.output, true).await,
            Self::Show(target) => {
                let name = one_of_kind(Kind::Tenant, &target.name)?;
                read::describe_all(&target.connection.connect()?, &[name]).await
            }
            Self::Switch(verb) => verb.target.control(Action::Switch, verb.i_know).await,
            Self::Pause(target) => target.control(Action::Pause, false).await,
            Self::Resume(target) => target.control(Action::Resume, false).await,
            Self::Abort(verb) => verb.target.control(Action::Abort, verb.i_know).await,
            Self::Back(verb) => verb.run().await,
            Self::Revert(verb) => verb.target.control(Action::Revert, verb.i_know).await,
            Self::Finish(verb) => verb.run().await,
            Self::ConfirmStopped(verb) => verb.run().await,
        }
    }
}

impl Back {
    async fn run(&self) -> Result<(), Failure> {
        let Switch { target, i_know } = &self.switch;
        let name = one_of_kind(Kind::Tenant, &target.name)?;
        let (client, deadline) = (target.connection.connect()?, Instant::now() + target.connection.timeout);
        // A second return would send the tenant to the cluster that it has just left. So a repeated command only reports the first return.
        let begun = match read::read(&client, &name).await {
            Ok(found) if found.reverses_return && !i_know => {
                let hint = format!("`roadstead events {name}` shows why; to try the return again, add --i-know");
                return Err(
                    Failure::failed(format!("tenant/{name} did not become ready in {}, and {}", found.source, sentence(&found))).hint(hint)
                );
            }
            Ok(found) if found.reverse && !i_know => {
                out(&format!("tenant/{name} was sent back already, and {}; --i-know reverses this return\n", sentence(&found)));
                if found.in_trouble && found.stage() == Stage::Soak {
                    let hint = format!("`roadstead describe migration {name}` shows the trouble; to move the tenant again, add --i-know");
                    return Err(Failure::failed(format!("nothing was changed, and tenant/{name} is in trouble")).hint(hint));
                }
                Some(found)
            }
            _ if !self.wait => return control(&client, name, Action::Back, *i_know).await,
            _ => request_control(&client, &name, Action::Back, *i_know).await?,
        };
        if !self.wait {
            return Ok(());
        }
        until_moved(&client, Vec::from_iter(begun), &mut Display::new(false, false), Some(deadline)).await.1
    }
}

impl ConfirmStopped {
    async fn run(&self) -> Result<(), Failure> {
        let name = one_of_kind(Kind::Tenant, &self.target.name)?;
        let migration = read::read(&self.target.connection.connect()?, &name).await?;
        let awaits_source = matches!(migration.stage(), Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy);
        if !awaits_source && !self.i_know {
            return Err(Failure::failed(format!("tenant/{name} {}; there is no stop to confirm", sentence(&migration))));
        }
        out(&possible_loss(&migration));
        if !self.i_know {
            let hint = format!("make sure that the tenant does not run in {}, then add --i-know", migration.source);
            return Err(Failure::usage("nothing was changed").hint(hint));
        }
        self.target.control(Action::ConfirmStopped, false).await
    }
}

/// What a tenant loses if it starts in its target without another round.
fn possible_loss(migration: &v1::Migration) -> String {
    let v1::Migration { tenant, source, target, .. } = migration;
    let loss = match migration.copied_until.as_ref().map(timestamp_from_wire) {
        None => format!("{target} has no complete copy of tenant/{tenant}\n"),
        Some(_) if are_all_handed_over(&migration.volumes) => format!("{target} gets the disks of tenant/{tenant} with all their data\n"),
        Some(_) if migration.verified_round.as_ref().is_some_and(|round| round.last) => {
            format!("{target} has all data of tenant/{tenant}\n")
        }
        Some(time) => format!(
            "tenant/{tenant} may lose everything that it wrote in {source} since about {time}\n\
             {target} has files that were copied while the tenant ran, so a database may need a repair\n"
        ),
    };
    if !is_any_handed_over(&migration.volumes) {
        return loss;
    }
    format!("{loss}detach the handed-over disks from the nodes of {source}; a disk that both clusters write to is destroyed\n")
}

impl Finish {
    async fn run(&self) -> Result<(), Failure> {
        let (client, names) = connect_for_tenants(&self.connection, &self.names).await?;
        let mut all = BatchResult::default();
        for name in names {
            all.add(control(&client, name, Action::Finish, self.i_know).await)?;
        }
        all.finish()
    }
}

/// Changes a tenant's migration. Returns the migration afterwards; `None` if it has ended.
async fn request_control(client: &Client, name: &str, action: Action, i_know: bool) -> Result<Option<v1::Migration>, Failure> {
    let request = v1::ControlMigrationRequest { request_id: request_id(), name: name.to_owned(), action: action.into(), i_know };
    let answer = send!(client, &format!("change the migration of tenant/{name}"), migration, control_migration, request)?;
    for warning in &answer.warnings {
        print_note!("warning: tenant/{name}: {warning}");
    }
    Ok(answer.migration)
}

impl Target {
    async fn control(&self, action: Action, i_know: bool) -> Result<(), Failure> {
        let name = one_of_kind(Kind::Tenant, &self.name)?;
        control(&self.connection.connect()?, name, action, i_know).await
    }
}

async fn control(client: &Client, name: String, action: Action, i_know: bool) -> Result<(), Failure> {
    out(&match request_control(client, &name, action, i_know).await? {
        Some(migration) if action == Action::Finish && migration.old_copies.iter().any(|copy| copy.cluster != migration.source) => {
            let clusters: Vec<&str> = migration.old_copies.iter().map(|copy| copy.cluster.as_str()).collect();
            format!("tenant/{name}: the soak time has ended for the old copies in {}\n", clusters.join(", "))
        }
        None if action == Action::Finish => format!("tenant/{name}: the soak time has ended; the other clusters delete its old copies\n"),
        Some(migration) if action == Action::Finish && are_all_handed_over(&migration.volumes) => {
            format!("tenant/{name}: the soak time has ended; {} deletes its namespace, and leaves the disks alone\n", migration.source)
        }
        Some(migration) if action == Action::Finish => {
            let v1::Migration { source, target, .. } = migration;
            format!("tenant/{name}: the soak time has ended; {source} deletes the old volumes once {target} has reported no loss\n")
        }
        Some(migration) if matches!(action, Action::Switch | Action::Pause | Action::Resume) => {
            format!("tenant/{name}{}\n", effect(action, &migration))
        }
        Some(migration) => format!("tenant/{name} {}\n", sentence(&migration)),
        None => format!("tenant/{name} does not move\n"),
    });
    Ok(())
}

/// What follows from a switch, a pause or its end. Callers put the tenant's name before this text.
fn effect(action: Action, migration: &v1::Migration) -> String {
    let (resume, target) = (format!("`roadstead migration resume {}`", migration.tenant), &migration.target);
    let trouble = if migration.in_trouble { format!("; it is held up at present: {}", hold_up(migration)) } else { String::new() };
    match (action == Action::Switch, migration.paused) {
        (true, true) => format!(": the switch is requested, but the migration is paused; it switches to {target} after {resume}"),
        (true, false) => format!(" switches to {target} as soon as a round is verified{trouble}"),
        (false, true) => format!(": the migration is paused; copying goes on, and the tenant is not stopped until {resume}"),
        (false, false) => format!(": the migration is resumed{trouble}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answers_to_pause_and_switch_name_a_pause() {
        let paused = v1::Migration { tenant: "shop".to_owned(), paused: true, ..v1::Migration::default() };
        for action in [Action::Pause, Action::Switch] {
            assert!(effect(action, &paused).contains("`roadstead migration resume shop`"));
            assert!(!effect(action, &v1::Migration::default()).contains("paused"));
        }
    }

    #[test]
    fn the_possible_loss_begins_with_the_latest_verified_round() {
        let copied_until = Some(prost_types::Timestamp { seconds: 60, nanos: 0 });
        let mut migration = v1::Migration { copied_until, ..v1::Migration::default() };
        assert!(possible_loss(&migration).contains("since about 1970-01-01T00:01:00"));
        migration.verified_round = Some(v1::CopyRound { last: true, ..v1::CopyRound::default() });
        assert!(possible_loss(&migration).contains("has all data"));
    }
}
