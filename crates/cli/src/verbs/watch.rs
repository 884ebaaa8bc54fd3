//! `watch`: prints every change once and in order, even if replicas fail.

use clap::Args;
use roadstead_api::v1;
use roadstead_api::v1::watch_event::Object as Changed;
use roadstead_client::follow::{Follow, WatchUpdate};
use roadstead_documents::document::Kind;
use roadstead_documents::object::Object;

use super::kinds::{Word, kind};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::flags::Output;
use crate::output::{Format, json, objects, out, print_note, status, write_stdout, yaml};

/// Arguments of `roadstead watch`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead watch                              # everything, from now on
  roadstead watch tenants --owner acme-gmbh
  roadstead watch clusters --initial -o yaml   # with the present state

Runs until Ctrl-C. When a replica fails, the watch continues at the next one without a gap or a duplicate.")]
pub struct Watch {
    /// Kinds to watch; all if omitted.
    #[arg(value_parser = Word::Document, hide_possible_values = true)]
    kinds: Vec<String>,
    /// Only tenants of this owner.
    #[arg(long)]
    owner: Option<String>,
    /// Only this cluster, and tenants on it.
    #[arg(long)]
    cluster: Option<String>,
    /// Print the present state before the changes.
    #[arg(long)]
    initial: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: Connection,
}

impl Watch {
    /// Prints changes until the user interrupts the command.
    ///
    /// # Errors
    /// The service refuses the watch, or no longer has the events after its position.
    pub async fn run(self) -> Result<(), Failure> {
        let kinds: Vec<Kind> = self.kinds.iter().map(|text| kind(text)).collect::<Result<_, _>>().map_err(|message: String| {
            Failure::usage(message)
                .hint("`watch` accepts kinds of documents, not names; `roadstead get KIND [NAME] --watch` accepts every kind and names")
        })?;
        self.check_filters(&kinds)?;
        let wire = |kind: &Kind| {
            streamed(*kind)
                .ok_or_else(|| Failure::usage("maintenance windows cannot be watched").hint("use `roadstead get windows --watch`"))
        };
        let request = v1::WatchRequest {
            kinds: kinds.iter().map(|kind| wire(kind).map(i32::from)).collect::<Result<_, _>>()?,
            cluster: self.cluster.clone().unwrap_or_default(),
            owner: self.owner.clone().unwrap_or_default(),
            with_initial_state: self.initial,
            ..v1::WatchRequest::default()
        };
        let mut follow = Follow::new(self.connection.connect()?, request);
        loop {
            match follow.next().await? {
                WatchUpdate::Event(revision, event) => {
                    if !self.show(&revision, *event)? {
                        return Ok(());
                    }
                }
                WatchUpdate::InitialStateRestarted => print_note!("the replica failed: the present state is printed again"),
                WatchUpdate::InitialStateComplete(revision) => {
                    if self.output.format == Format::Table {
                        out(&format!("-- present state as of revision {}; changes follow --\n", status::revision(Some(&revision))));
                    }
                }
            }
        }
    }

    /// Refuses a filter that would hide all changes of a requested kind.
    fn check_filters(&self, kinds: &[Kind]) -> Result<(), Failure> {
        let refused = |filter: &str, kind: &Kind, shows: &str| {
            let kind = kind.plural();
            Err(Failure::usage(format!("{filter} does not apply to {kind}: it selects {shows} only"))
                .hint(format!("watch {kind} in a separate command, without {filter}")))
        };
        let hidden_by_owner = kinds.iter().find(|kind| **kind != Kind::Tenant).filter(|_| self.owner.is_some());
        if let Some(kind) = hidden_by_owner {
            return refused("--owner", kind, "tenants");
        }
        let hidden_by_cluster = kinds.iter().find(|kind| !matches!(kind, Kind::Tenant | Kind::Cluster)).filter(|_| self.cluster.is_some());
        if let Some(kind) = hidden_by_cluster {
            return refused("--cluster", kind, "that cluster and its tenants");
        }
        Ok(())
    }

    /// Prints a change. Returns false if stdout is closed.
    fn show(&self, revision: &v1::Revision, event: v1::WatchEvent) -> Result<bool, Failure> {
        let how = match event.r#type() {
            v1::watch_event::Type::Unspecified => "UNKNOWN",
            v1::watch_event::Type::Initial => "INITIAL",
            v1::watch_event::Type::Added => "ADDED",
            v1::watch_event::Type::Modified => "MODIFIED",
            v1::watch_event::Type::Deleted => "DELETED",
        };
        let ordinal = event.ordinal;
        let Some(object) = object_of(event) else { return Ok(true) };
        let position = format!("{}/{ordinal}", status::revision(Some(revision)));
        Ok(match self.output.format {
            Format::Name => write_stdout(&format!("{}\n", object.identity())),
            Format::Yaml => write_stdout(&format!("--- # {how} {position}\n{}", yaml(&[objects::document(&object, true)])?)),
            Format::Json => {
                let value = serde_json::json!({ "type": how, "revision": position, "object": objects::document(&object, true) });
                write_stdout(&format!("{}\n", serde_json::to_string(&value).unwrap_or(json(&value)?)))
            }
            Format::Table | Format::Wide => {
                let cells = objects::cells(&object, self.output.format == Format::Wide);
                write_stdout(&format!("{position:<12} {how:<8} {:<7} {}\n", object.kind().lower(), cells.join("  ")))
            }
        })
    }
}

/// The kind in a watch of the API; `None` if the service does not stream its changes.
pub(super) fn streamed(kind: Kind) -> Option<v1::WatchKind> {
    match kind {
        Kind::Policy => Some(v1::WatchKind::Policy),
        Kind::Pool => Some(v1::WatchKind::Pool),
        Kind::Class => Some(v1::WatchKind::Class),
        Kind::Cluster => Some(v1::WatchKind::Cluster),
        Kind::Tenant => Some(v1::WatchKind::Tenant),
        Kind::Window | Kind::Store => None,
    }
}

/// The object of an event; `None` for a kind that this version does not know.
pub(super) fn object_of(event: v1::WatchEvent) -> Option<Object> {
    Some(match event.object? {
        Changed::Tenant(tenant) => Object::Tenant(Box::new(tenant)),
        Changed::Cluster(cluster) => Object::Cluster(Box::new(cluster)),
        Changed::Pool(pool) => Object::Pool(pool),
        Changed::Class(class) => Object::Class(Box::new(class)),
        Changed::Policy(policy) => Object::Policy(policy),
    })
}
