//! The commands, in the style of kubectl. This module lists all commands. Each submodule contains a group of commands.
//!
//! What all commands share stands in one place each: [`kinds`] (the table of kinds), [`waiting`] (`--wait` and `--watch`),
//! [`crate::output::flags`] (`-o`), [`help`] (the groups of `--help`), [`suggestions`] (mistyped commands).

pub mod kinds;
pub mod waiting;
pub mod help;
pub mod suggestions;
pub mod get;
pub mod describe;
pub mod events;
pub mod status;
pub mod logs;
pub mod outputs;
pub mod routes;
pub mod capacity;
pub mod apply;
pub mod settling;
mod deletions;
mod warnings;
pub mod wait;
pub mod delete;
pub mod clusters;
pub mod sleep;
pub mod hibernate;
pub mod spares;
pub mod secret;
pub mod backup;
pub mod moves;
pub mod plans;
pub mod place;
pub mod explain;
pub mod simulate;
pub mod top;
mod manifests;
pub mod render;
pub mod adopt;
pub mod class;
pub mod rollout;
pub mod watch;
pub mod admin;
pub mod token;
pub mod portal;
pub mod server;
pub mod agent;
pub mod probe;
pub mod mover;
pub mod forward;
pub mod agent_files;
pub mod install;
pub mod support_bundle;
mod join_all;
pub mod join;
pub mod check;
pub mod export;
pub mod bridge;
pub mod spill;
pub mod dev;
pub mod config;
pub mod login;
pub mod version;
pub mod meta;
pub mod man_pages;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::failure::Failure;
use crate::pki::verbs::Pki;

/// Places single-tenant instances in a fleet of Kubernetes clusters.
#[derive(Debug, Parser)]
#[command(
    name = "roadstead",
    version,
    propagate_version = true,
    max_term_width = 120,
    after_help = "Exit codes: 0 done, 1 refused or failed, 2 wrong usage or a bad document, 3 not found, 4 conflict, 5 unavailable, 6 not \
                  permitted.\nStart with `roadstead dev` or `roadstead demo`."
)]
pub struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List objects, or print them as documents.
    Get(get::Get),
    /// Show an object with everything related to it.
    Describe(describe::Describe),
    /// Show the health of the fleet, and what to do next.
    Status(status::Status),
    /// Print the logs of a tenant's containers.
    Logs(logs::Logs),
    /// Print a tenant's outputs, such as its first password.
    Outputs(outputs::Outputs),
    /// Wait until objects are ready, done or deleted.
    Wait(wait::Wait),
    /// Apply documents: create missing objects, change objects that differ.
    Apply(apply::Apply),
    /// Show what `apply` would change.
    Diff(apply::Diff),
    /// Print the Kubernetes objects of tenants.
    Render(render::Render),
    /// Write classes.
    #[command(subcommand, after_help = "Examples:\n  roadstead class import manifests/ --name shop > shop.yaml")]
    Class(class::ClassVerb),
    /// Change the tenants of a class to another version, in stages.
    Rollout(Box<rollout::Rollout>),
    /// Place one tenant without a file.
    Place(place::Place),
    /// Delete objects. Volumes of a tenant are kept for the retention of its class.
    Delete(delete::Delete),
    /// Bring deleted tenants back.
    Undelete(delete::Undelete),
    /// Stop tenants. They keep their place and their volumes.
    Hibernate(hibernate::Hibernate),
    /// Stop idle tenants until their next request.
    Sleep(sleep::Sleep),
    /// Start hibernated or sleeping tenants.
    Wake(hibernate::Wake),
    /// Give tenants secrets of their own.
    #[command(
        subcommand,
        after_help = "Examples:\n  roadstead secret set acme smtp --from-env-file smtp.env\n  roadstead secret list acme"
    )]
    Secret(secret::SecretVerb),
    /// Back a tenant up now, or manage the keys of backups.
    Backup(Box<backup::Backup>),
    /// Give a tenant the data of a backup.
    Restore(backup::Restore),
    /// Create a copy of a tenant from its backup, without hostnames and egress.
    Clone(backup::CloneTenant),
    /// Move tenants to other clusters, with their volumes.
    Move(moves::Move),
    /// Show and control tenants that move.
    #[command(subcommand, after_help = "Examples:\n  roadstead migration list\n  roadstead migration back acme")]
    Migration(moves::MigrationVerb),
    /// Move all tenants out of a cluster.
    Drain(moves::Drain),
    /// Move tenants out of clusters above their high-water mark.
    Rebalance(moves::Rebalance),
    /// Plan moves, read the plan, and carry it out.
    #[command(subcommand, after_help = plans::EXAMPLES)]
    Plan(plans::PlanVerb),
    /// Accept no new tenants in clusters.
    Cordon(clusters::Cordon),
    /// Accept new tenants in clusters again.
    Uncordon(clusters::Cordon),
    /// Approve waiting removals of tenants.
    AllowRemovals(clusters::AllowRemovals),
    /// Show how full clusters or pools are.
    Top(top::Top),
    /// Show and operate the fleet in a browser.
    Ui(crate::ui::Ui),
    /// Explain why a tenant is where it is, or why it waits.
    Explain(explain::Explain),
    /// Show where tenants would be placed, or replay a history. Changes nothing.
    Simulate(simulate::Simulate),
    /// Show a tenant's history.
    Events(events::Events),
    /// Print every change, in order, also when replicas fail.
    Watch(watch::Watch),
    /// Take over namespaces that already run, without a restart.
    Adopt(adopt::Adopt),
    /// Give adopted tenants the network policies and quota of their class.
    Confine(adopt::afterwards::Confine),
    /// Give adopted tenants back. They keep running.
    #[command(alias = "release")]
    Unadopt(adopt::afterwards::Unadopt),
    /// Remove a cluster that is lost for good.
    Forget(clusters::Forget),
    /// Install or upgrade the placement service in a Kubernetes cluster.
    Install(Box<install::Install>),
    /// Remove the placement service from a Kubernetes cluster. Its data stays.
    Uninstall(install::Uninstall),
    /// Write a file that shows a maintainer the state of the fleet, without secrets.
    SupportBundle(support_bundle::SupportBundle),
    /// Manage the replicas of the placement service.
    #[command(
        subcommand,
        after_help = "Examples:\n  roadstead admin status\n  roadstead admin members list\n  roadstead admin backup -o fleet.backup"
    )]
    Admin(admin::Admin),
    /// Create, list and revoke the tokens with which programs call the portal.
    #[command(subcommand, after_help = "Examples:\n  roadstead token create signup --owner acme\n  roadstead token revoke signup")]
    Token(token::TokenVerb),
    /// Serve the API as HTTP and JSON, the page and logins.
    Portal(Box<portal::Portal>),
    /// Create and run replicas of the placement service.
    #[command(
        subcommand,
        after_help = "Examples:
  roadstead server init --data ./r1 \\
      --client-address r1.example.com:7420 --peer-address r1.example.com:7421
  roadstead server run --data ./r1 \\
      --cert pki/replica-r1.crt --key pki/replica-r1.key --ca pki/ca-bundle.crt"
    )]
    Server(server::ServerVerb),
    /// Run the agent of a Kubernetes cluster.
    Agent(Box<agent::Agent>),
    /// Programs of the pods with which an agent and `check` test a cluster.
    #[command(subcommand, hide = true)]
    Probe(probe::Probe),
    /// Programs of the two pods with which an agent copies the volumes of a tenant.
    #[command(subcommand, hide = true)]
    Mover(mover::Mover),
    /// Program of the pod that forwards requests to the cluster that a tenant has moved to.
    #[command(hide = true)]
    Forward(forward::Forward),
    /// Program of the pod that holds the requests of a tenant while the tenant is stopped.
    #[command(hide = true)]
    Gate(forward::Gate),
    /// Join the connections of clusters between which tenants move.
    Relay(mover::Relay),
    /// Join a Kubernetes cluster: print the manifests of its agent, or apply them.
    Join(Box<join::Join>),
    /// Try what Roadstead needs in a cluster, with a small tenant.
    Check(check::Check),
    /// Create and update tenants from Kubernetes objects, as Flux or Argo CD apply them.
    Bridge(bridge::Bridge),
    /// Export the fleet to other programs.
    #[command(
        subcommand,
        after_help = "Examples:\n  roadstead export cluster-profiles --once --dry-run\n  roadstead export dns --zone tenants.example.com\n  \
                      roadstead export tenants --namespace shops"
    )]
    Export(export::Export),
    /// Rent and return cloud clusters through Cluster API, as the service orders.
    Spill(spill::Spill),
    /// Run a service and a fleet of local clusters on this machine.
    Dev(dev::Dev),
    /// Check with 10,000 tenants that nothing is lost when the leader is killed.
    Demo(crate::demo::Demo),
    /// Web program of the tenant that the demo moves.
    #[command(hide = true)]
    DemoShop(crate::demo::shop::Shop),
    /// Log in at a portal, with your company's account or a program's JWT.
    Login(login::Login),
    /// End a login.
    Logout(login::Logout),
    /// Show your name, role and owners.
    Whoami(login::Whoami),
    /// Show and change contexts: addresses and certificates of placement services.
    #[command(subcommand, after_help = "Examples:\n  roadstead config get-contexts\n  roadstead config use-context production")]
    Config(config::ConfigVerb),
    /// Create, renew and revoke certificates for tests and small installations.
    #[command(subcommand, after_help = "Examples:\n  roadstead pki init --dir pki\n  roadstead pki issue admin alice --dir pki")]
    Pki(Pki),
    /// Print the versions of this program and of the service.
    Version(version::Version),
    /// Print the JSON Schema of a document kind.
    Schema(meta::Schema),
    /// Print a completion script for a shell.
    Completion(meta::Completion),
    /// Write the man pages of all commands, for packages.
    #[command(hide = true)]
    ManPages(man_pages::ManPages),
}

impl Cli {
    /// Runs the command.
    ///
    /// # Errors
    /// The command fails. The failure contains the exit code.
    pub fn run(self) -> Result<(), Failure> {
        match self.verb {
            Verb::Schema(verb) => verb.run(),
            Verb::Completion(verb) => verb.run(command()),
            Verb::Config(verb) => verb.run(),
            Verb::Pki(verb) => verb.run(),
            verb => {
                let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
                runtime.block_on(verb.run())
            }
        }
    }
}

impl Verb {
    async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Get(verb) => verb.run().await,
            Self::Describe(verb) => verb.run().await,
            Self::Status(verb) => verb.run().await,
            Self::Logs(verb) => verb.run().await,
            Self::Outputs(verb) => verb.run().await,
            Self::Wait(verb) => verb.run().await,
            Self::Login(verb) => verb.run().await,
            Self::Logout(verb) => verb.run().await,
            Self::Whoami(verb) => verb.run().await,
            Self::Version(verb) => verb.run().await,
            Self::Apply(verb) => verb.run().await,
            Self::Diff(verb) => verb.run().await,
            Self::Render(verb) => verb.run().await,
            Self::Class(verb) => verb.run().await,
            Self::Rollout(verb) => verb.run().await,
            Self::Place(verb) => verb.run().await,
            Self::Delete(verb) => verb.run().await,
            Self::Undelete(verb) => verb.run().await,
            Self::Hibernate(verb) => verb.run().await,
            Self::Sleep(verb) => verb.run().await,
            Self::Wake(verb) => verb.run().await,
            Self::Backup(verb) => verb.run().await,
            Self::Restore(verb) => verb.run().await,
            Self::Clone(verb) => verb.run().await,
            Self::Secret(verb) => verb.run().await,
            Self::Move(verb) => verb.run().await,
            Self::Migration(verb) => verb.run().await,
            Self::Drain(verb) => verb.run().await,
            Self::Rebalance(verb) => verb.run().await,
            Self::Plan(verb) => verb.run().await,
            Self::Cordon(verb) => verb.run(true).await,
            Self::Uncordon(verb) => verb.run(false).await,
            Self::AllowRemovals(verb) => verb.run().await,
            Self::Top(verb) => verb.run().await,
            Self::Ui(verb) => verb.run().await,
            Self::Explain(verb) => verb.run().await,
            Self::Simulate(verb) => verb.run().await,
            Self::Events(verb) => verb.run().await,
            Self::Watch(verb) => verb.run().await,
            Self::Adopt(verb) => verb.run().await,
            Self::Confine(verb) => verb.run().await,
            Self::Unadopt(verb) => verb.run().await,
            Self::Forget(verb) => verb.run().await,
            Self::Install(verb) => verb.run().await,
            Self::Uninstall(verb) => verb.run().await,
            Self::SupportBundle(verb) => verb.run().await,
            Self::Admin(verb) => verb.run().await,
            Self::Token(verb) => verb.run().await,
            Self::Portal(verb) => verb.run().await,
            Self::Server(verb) => verb.run().await,
            Self::Agent(verb) => verb.run().await,
            Self::Probe(verb) => verb.run().await,
            Self::Mover(verb) => verb.run().await,
            Self::Forward(verb) => verb.run().await,
            Self::Gate(verb) => verb.run().await,
            Self::Relay(verb) => verb.run().await,
            Self::Join(verb) => verb.run().await,
            Self::Check(verb) => verb.run().await,
            Self::Bridge(verb) => verb.run().await,
            Self::Export(verb) => verb.run().await,
            Self::Spill(verb) => verb.run().await,
            Self::Dev(verb) => verb.run().await,
            Self::Demo(verb) => verb.run().await,
            Self::DemoShop(verb) => verb.run().await,
            Self::ManPages(verb) => verb.run(command()),
            Self::Schema(_) | Self::Completion(_) | Self::Config(_) | Self::Pki(_) => {
                Err(Failure::failed("schema, completion, config and pki run without a runtime"))
            }
        }
    }
}

/// The definition of all commands, with the help that lists them in groups.
#[must_use]
pub fn command() -> clap::Command {
    help::grouped(Cli::command())
}

/// Parses the arguments of a command line, the first of which is the program.
///
/// # Errors
/// The usage is wrong, or the help or the version is requested.
pub fn parse(arguments: &[std::ffi::OsString]) -> Result<Cli, clap::Error> {
    let matches = command().try_get_matches_from(arguments).map_err(|error| suggestions::revised(error, &command(), arguments))?;
    Cli::from_arg_matches(&matches)
}

/// Parses the arguments, runs the command, and prints a failure to stderr.
pub fn main() -> ExitCode {
    let cli = parse(&Vec::from_iter(std::env::args_os())).unwrap_or_else(|error| error.exit());
    let failures = [cli.run().err(), crate::output::check_stdout().err()];
    match failures.into_iter().flatten().reduce(crate::failure::joined) {
        None => ExitCode::SUCCESS,
        Some(failure) => {
            if !failure.message.is_empty() {
                crate::output::print_note!("error: {failure}");
            }
            ExitCode::from(failure.exit as u8)
        }
    }
}
