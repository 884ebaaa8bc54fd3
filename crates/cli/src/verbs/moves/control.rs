//! `migration`: lists and controls tenants that move.

use clap::{Args, Subcommand};
use roadstead_api::v1::MigrationStage as Stage;
use roadstead_api::v1::control_migration_request::Action;
use roadstead_documents::document::Kind;

use super::changes::{change, possible_loss};
use super::display::Display;
use super::document::{MigrationDocument, sentence};
use super::ends::{until_finished, until_rolled_back};
use super::follow::{Goal, follow_named, until_moved};
use super::read;
use crate::connection::Connection;
use crate::failure::{BatchResult, Failure};
use crate::output::flags::{Output, Report};
use crate::output::listing::Style;
use crate::output::{out, print_note};
use crate::verbs::kinds::{connect_for_tenants, one_of_kind};
use crate::verbs::waiting::WaitFlags;

/// Commands for tenants that move.
#[derive(Debug, Subcommand)]
pub enum MigrationVerb {
    /// List tenants that move, like `roadstead get migrations`.
    #[command(after_help = "Examples:\n  roadstead migration list\n  roadstead migration list -o json")]
    List {
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Show how far migrations are, and what they wait for, like `roadstead describe migration`.
    #[command(aliases = ["show", "describe"])]
    #[command(after_help = "Examples:
  roadstead migration status acme
  roadstead migration status acme --watch   # until it runs in its target")]
    Status {
        #[command(flatten)]
        waiting: WaitFlags,
        #[command(flatten)]
        tenants: Tenants,
    },
    /// Switch as soon as one round of copying is complete, however long the last copy is predicted to take.
    #[command(after_help = "Examples:
  roadstead migration switch acme
  roadstead migration switch acme --wait   # until it runs in its target")]
    Switch {
        /// Switch even if the tenant may not start again, or one of its volumes is being deleted. Data of this volume that was not copied yet is lost.
        #[arg(long)]
        i_know: bool,
        #[command(flatten)]
        waiting: WaitFlags,
        #[command(flatten)]
        tenants: Tenants,
    },
    /// Go on copying, but do not stop the tenants until their migrations are resumed.
    #[command(after_help = "Examples:\n  roadstead migration pause acme")]
    Pause(Tenants),
    /// End a pause.
    #[command(after_help = "Examples:\n  roadstead migration resume acme\n  roadstead migration resume acme --wait   # like `move --wait`")]
    Resume {
        #[command(flatten)]
        waiting: WaitFlags,
        #[command(flatten)]
        tenants: Tenants,
    },
    /// End migrations before the switch, or take them out of the queue. The tenants stay where they are.
    #[command(after_help = "Examples:
  roadstead migration abort acme globex
  roadstead migration abort acme --wait   # until it is undone, and acme runs")]
    Abort {
        /// Abort even if this deletes the only copy of a volume that the source has lost.
        #[arg(long)]
        i_know: bool,
        #[command(flatten)]
        waiting: WaitFlags,
        #[command(flatten)]
        tenants: Tenants,
    },
    /// Return tenants to their old clusters after the switch, with everything written since.
    #[command(after_help = "Examples:\n  roadstead migration back acme\n  roadstead migration back acme --wait   # until it runs there")]
    Back {
        /// Return even if the tenant may not start again, has just returned, or one of its volumes is being deleted. Data of this volume that was not copied yet is lost.
        #[arg(long)]
        i_know: bool,
        #[command(flatten)]
        waiting: WaitFlags,
        #[command(flatten)]
        tenants: Tenants,
    },
    /// Start a tenant that has lost a volume in its new cluster with its old volumes. Everything written since the switch is lost.
    #[command(override_usage = "roadstead migration revert [OPTIONS] [tenant] <NAME>")]
    #[command(after_help = "Examples:\n  roadstead migration revert acme --i-know --wait   # until it runs again")]
    Revert {
        /// Confirm that everything that the tenant wrote since the switch is lost, in all its volumes.
        #[arg(long)]
        i_know: bool,
        #[command(flatten)]
        waiting: WaitFlags,
        #[command(flatten)]
        tenant: Tenant,
    },
    /// End the soak time and the forwarding now, and delete the old volumes, also those of earlier moves. The tenants cannot return.
    #[command(after_help = "Examples:
  roadstead migration finish acme globex
  roadstead migration finish acme --wait   # until the volumes are deleted")]
    Finish {
        /// Finish even if the tenant is not ready, or has lost data that the old volumes may have.
        #[arg(long)]
        i_know: bool,
        #[command(flatten)]
        waiting: WaitFlags,
        #[command(flatten)]
        tenants: Tenants,
    },
    /// Confirm that a tenant does not run in its old cluster, which is silent or has lost a volume.
    #[command(override_usage = "roadstead migration confirm-stopped [OPTIONS] [tenant] <NAME>")]
    #[command(after_help = "Examples:\n  roadstead migration confirm-stopped acme --i-know")]
    ConfirmStopped {
        /// Confirm that the tenant does not run there. What it wrote after the last complete round of copying is lost.
        /// Without this flag, the command only shows what may be lost.
        #[arg(long)]
        i_know: bool,
        #[command(flatten)]
        waiting: WaitFlags,
        #[command(flatten)]
        tenant: Tenant,
    },
}

/// The tenants that a command concerns.
#[derive(Debug, Args)]
pub struct Tenants {
    /// Tenants: NAME..., tenant NAME... or tenant/NAME...
    #[arg(required = true, value_name = "NAME", value_parser = tenant_word)]
    names: Vec<String>,
    #[command(flatten)]
    output: Report,
    #[command(flatten)]
    connection: Connection,
}

/// The tenant of a command that gives up data. Each tenant needs its own confirmation.
#[derive(Debug, Args)]
pub struct Tenant {
    /// Tenant: NAME, tenant NAME or tenant/NAME.
    #[arg(required = true, num_args = 1..=2, value_name = "NAME", value_parser = tenant_word)]
    name: Vec<String>,
    #[command(flatten)]
    output: Report,
    #[command(flatten)]
    connection: Connection,
}

/// Accepts `migration/NAME`, as `get migrations -o name` prints it, for the tenant.
fn tenant_word(word: &str) -> Result<String, std::convert::Infallible> {
    Ok(word.strip_prefix("migration/").map_or_else(|| word.to_owned(), |name| format!("tenant/{name}")))
}

impl MigrationVerb {
    /// Runs the command.
    ///
    /// # Errors
    /// The server's refusals, or the failure of a wait.
    pub async fn run(self) -> Result<(), Failure> {
        match self {
            Self::List { output, connection } => read::list(&connection.connect()?, &[], "", false, output.style()).await?.print(),
            Self::Status { waiting, tenants } => tenants.status(waiting).await,
            Self::Switch { i_know, waiting, tenants } => tenants.control(Action::Switch, i_know, waiting).await,
            Self::Pause(tenants) => tenants.control(Action::Pause, false, WaitFlags::default()).await,
            Self::Resume { waiting, tenants } => tenants.control(Action::Resume, false, waiting).await,
            Self::Abort { i_know, waiting, tenants } => tenants.control(Action::Abort, i_know, waiting).await,
            Self::Back { i_know, waiting, tenants } => tenants.control(Action::Back, i_know, waiting).await,
            Self::Revert { i_know, waiting, tenant } => tenant.checked()?.control(Action::Revert, i_know, waiting).await,
            Self::Finish { i_know, waiting, tenants } => tenants.control(Action::Finish, i_know, waiting).await,
            Self::ConfirmStopped { i_know, waiting, tenant } => tenant.checked()?.confirm_stopped(i_know, waiting).await,
        }
    }
}

impl Tenant {
    fn checked(self) -> Result<Tenants, Failure> {
        Ok(Tenants { names: vec![one_of_kind(Kind::Tenant, &self.name)?], output: self.output, connection: self.connection })
    }
}

impl Tenants {
    async fn status(&self, waiting: WaitFlags) -> Result<(), Failure> {
        let (client, names) = connect_for_tenants(&self.connection, &self.names).await?;
        if let Some(waiting) = waiting.begin(&self.connection) {
            return follow_named(&client, &names, Goal::Moved, self.output, waiting).await;
        }
        if !self.output.format.is_for_people() {
            return read::list(&client, &names, "", false, Style { format: self.output.format, headings: true }).await?.print();
        }
        for name in &names {
            out(&read::described(&client, name).await?);
        }
        Ok(())
    }

    /// Changes the migrations of all tenants, and waits for those whose change was accepted.
    async fn control(&self, action: Action, i_know: bool, waiting: WaitFlags) -> Result<(), Failure> {
        let (client, names) = connect_for_tenants(&self.connection, &self.names).await?;
        let waiting = waiting.begin(&self.connection);
        let mut display = Display::new(waiting, self.output);
        let (mut accepted, mut moving, mut all) = (Vec::new(), Vec::new(), BatchResult::default());
        for name in names {
            let changed = change(&client, &name, action, i_know, waiting.is_some() || !accepted.is_empty()).await;
            all.add(changed.map(|(migration, line)| {
                display.print(&line);
                migration.iter().for_each(|migration| display.skip_stage(migration));
                moving.extend(migration);
                accepted.push(name);
            }))?;
        }
        let waited = match (waiting, action) {
            (None, _) => Ok(()),
            (Some(waiting), Action::Abort) => until_rolled_back(&client, &accepted, self.output, waiting).await,
            (Some(waiting), Action::Finish) => until_finished(&client, &accepted, self.output, waiting).await,
            (Some(waiting), _) => {
                let moved;
                (moving, moved) = until_moved(&client, moving, Goal::Moved, &mut display, waiting).await;
                moved
            }
        };
        self.output.document(&Vec::from_iter(moving.iter().map(MigrationDocument::from)))?;
        all.finish().and(waited)
    }

    async fn confirm_stopped(&self, i_know: bool, waiting: WaitFlags) -> Result<(), Failure> {
        let name = &self.names[0];
        let migration = read::read(&self.connection.connect()?, name).await?;
        let awaits_source = matches!(migration.stage(), Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy);
        if !awaits_source && !i_know {
            return Err(Failure::failed(format!("tenant/{name} {}; there is no stop to confirm", sentence(&migration))));
        }
        match self.output.format.is_for_people() {
            true => out(&possible_loss(&migration)),
            false => print_note!("{}", possible_loss(&migration).trim_end()),
        }
        if !i_know {
            let hint = format!("make sure that the tenant does not run in {}, then add --i-know", migration.source);
            return Err(Failure::usage("nothing was changed").hint(hint));
        }
        self.control(Action::ConfirmStopped, false, waiting).await
    }
}
