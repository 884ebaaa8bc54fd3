//! `get`: lists objects of every kind.
//!
//! Modules in reading order: this module (arguments, and which module reads which kind), `filters`, `documents`, `candidates`, `usage`,
//! `changes` (`--watch`).

mod filters;
mod documents;
mod candidates;
mod usage;
mod changes;

use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};
use roadstead_client::Client;

use self::filters::Filters;
use super::kinds::{Readable, Target, Word, targets};
use super::{backup, capacity, moves, plans, rollout, routes, secret, spares};
use crate::connection::{Connection, Management};
use crate::failure::{BatchResult, Failure};
use crate::output::listing::{Listing, Style};
use crate::output::{Format, out};

/// Arguments of `roadstead get`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead get clusters
  roadstead get tenants --owner acme-gmbh --phase pending
  roadstead get tenants --phase hibernated
  roadstead get tenants --phase asleep
  roadstead get tenants --label plan=pro
  roadstead get tenants --hostname shop.acme.example
  roadstead get spares                            # ready for new tenants
  roadstead get tenants --in-trouble -o wide      # with the causes
  roadstead get tenant acme -o yaml > acme.yaml   # `apply -f` accepts it
  roadstead get class/shop@3.2.0 policy/default -o yaml
  roadstead get tenants -o name \\
      --filter 'cluster = \"eu-1\" AND name : \"shop*\"'
  roadstead get migrations --cluster eu-1         # tenants that move
  roadstead get plans,rollouts
  roadstead get migrations -w                     # and every change
  roadstead get headroom                          # room if a cluster is lost
  roadstead get headroom region
  roadstead get routes                            # clusters of hostnames
  roadstead get forecast                          # expected arrivals and growth
  roadstead get orders                            # rented clusters
  roadstead get spend -o json                     # what they cost
  roadstead get usage --month 2027-01 -o csv      # hours of each tenant
  roadstead get candidates --kube-context hub     # clusters that could join

FULLEST is the largest used share among a cluster's tenant cap and its resources. In documents it is
status.dominantSharePpm, in millionths.

Candidates are clusters that have not joined and that other cluster managers list in a management cluster, as
ClusterProfiles (multicluster.x-k8s.io).")]
pub struct Get {
    /// Kind and names, or KIND/NAME. Kinds: tenants, clusters, pools, classes, windows, policy, migrations, drains, plans, rollouts, orders,
    /// routes, stores, secrets and backups (of one tenant), spares, candidates, headroom, forecast, spend, usage.
    #[arg(required = true, value_name = "KIND [NAME]", value_parser = Word::Readable, hide_possible_values = true)]
    what: Vec<String>,
    /// Output format.
    #[arg(short, long, default_value = "table")]
    output: Shown,
    /// After the list, print every object that changes, until Ctrl-C.
    #[arg(short, long)]
    watch: bool,
    #[command(flatten)]
    filters: Filters,
    /// The month of `get usage`, as in 2027-01. If omitted: the present month.
    #[arg(long)]
    month: Option<String>,
    /// Read from any replica, also without a leader. The answer may be out of date.
    #[arg(long)]
    stale: bool,
    /// Print no headings.
    #[arg(long)]
    no_headers: bool,
    #[command(flatten)]
    management: Management,
    #[command(flatten)]
    connection: Connection,
}

/// The formats of all commands, and the format that only usage has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shown {
    As(Format),
    Csv,
}

impl ValueEnum for Shown {
    fn value_variants<'a>() -> &'a [Self] {
        &[
            Self::As(Format::Table),
            Self::As(Format::Wide),
            Self::As(Format::Json),
            Self::As(Format::Yaml),
            Self::As(Format::Name),
            Self::Csv,
        ]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        match self {
            Self::As(format) => format.to_possible_value(),
            Self::Csv => Some(PossibleValue::new("csv").help("For spreadsheets; only for usage")),
        }
    }
}

impl Get {
    /// Prints the selected objects.
    ///
    /// # Errors
    /// A kind is unknown, an object does not exist, or a call fails.
    pub async fn run(self) -> Result<(), Failure> {
        let format = if let Shown::As(format) = self.output { format } else { Format::Table };
        let (style, is_csv) = (Style { format, headings: !self.no_headers }, self.output == Shown::Csv);
        let query = Query { style, is_csv, filters: self.filters, month: self.month, stale: self.stale, management: self.management };
        let targets = targets(&self.what)?;
        let is_usage = |target: &Target| target.kind == Readable::Usage;
        if (is_csv || query.month.is_some()) && !targets.iter().all(is_usage) {
            return Err(Failure::usage("-o csv and --month are for `roadstead get usage`"));
        }
        if (self.watch || self.stale) && targets.iter().any(is_usage) {
            return Err(Failure::usage("--watch and --stale do not apply to `roadstead get usage`"));
        }
        match &query.groups(&targets)?[..] {
            [group] if self.watch => query.watch(&self.connection.connect()?, group).await,
            _ if self.watch => Err(Failure::usage("these kinds cannot be watched together").hint("watch each kind in a separate command")),
            groups => query.print(&self.connection.connect()?, groups).await,
        }
    }
}

/// How objects are read and printed.
pub(super) struct Query {
    style: Style,
    is_csv: bool,
    filters: Filters,
    month: Option<String>,
    stale: bool,
    management: Management,
}

impl Query {
    /// A query without filters.
    pub(super) fn of(format: Format, management: &Management) -> Self {
        Self {
            style: Style { format, headings: true },
            is_csv: false,
            filters: Filters::default(),
            month: None,
            stale: false,
            management: management.clone(),
        }
    }

    /// Splits targets into the groups that are listed together: documents, or objects of one other kind. Refuses flags that do not apply.
    pub(super) fn groups<'a>(&self, targets: &'a [Target]) -> Result<Vec<&'a [Target]>, Failure> {
        let names_cluster = self.management.kubeconfig.is_some() || self.management.kube_context.is_some();
        if names_cluster && !targets.iter().any(|target| target.kind == Readable::Candidate) {
            return Err(Failure::usage("--kubeconfig and --kube-context are for `roadstead get candidates`")
                .hint("--context names a context of this program"));
        }
        let is_document = |target: &Target| matches!(target.kind, Readable::Document(_));
        let groups: Vec<_> = targets.chunk_by(|a, b| a.kind == b.kind || is_document(a) && is_document(b)).collect();
        if groups.len() > 1 && self.style.format == Format::Json {
            return Err(Failure::usage("these kinds do not fit into one JSON document").hint("use -o yaml, or a command for each kind"));
        }
        groups.iter().try_for_each(|group| self.filters.check(group))?;
        Ok(groups)
    }

    pub(super) async fn print(&self, client: &Client, groups: &[&[Target]]) -> Result<(), Failure> {
        let (mut all, mut has_printed) = (BatchResult::default(), false);
        for group in groups {
            let mut listing = self.list(client, group).await?;
            if groups.len() > 1 {
                listing.notes.iter_mut().for_each(|note| *note = format!("{}: {note}", group[0].kind.plural()));
            }
            if !listing.text.is_empty() && std::mem::replace(&mut has_printed, true) {
                out(match self.style.format {
                    Format::Yaml => "---\n",
                    Format::Table | Format::Wide => "\n",
                    Format::Json | Format::Name => "",
                });
            }
            all.add(listing.print())?;
        }
        all.finish()
    }

    async fn list(&self, client: &Client, group: &[Target]) -> Result<Listing, Failure> {
        let names: Vec<String> = group.iter().filter_map(|target| target.name.clone()).collect();
        let Self { style, stale, .. } = *self;
        match group[0].kind {
            Readable::Document(_) => self.documents(client, group).await,
            Readable::Migration => {
                moves::read::list(client, &names, self.filters.cluster.as_deref().unwrap_or_default(), stale, style).await
            }
            Readable::Drain => moves::drains::list(client, &names, stale, style).await,
            Readable::Plan => plans::list(client, &names, stale, style).await,
            Readable::Rollout => rollout::read::list(client, &names, stale, style).await,
            Readable::Order => capacity::orders::list(client, &names, stale, style).await,
            Readable::Route => routes::list(client, &names, &self.filters.expression(), stale, style).await,
            Readable::Secret => secret::list(client, &names, stale, style).await,
            Readable::Backup => backup::list(client, &names, style).await,
            Readable::Spare => spares::list(client, &names, stale, style).await,
            Readable::Candidate => self.candidates(client, &names).await,
            Readable::Headroom => plans::headroom::list(client, &names, stale, style).await,
            kind @ (Readable::Forecast | Readable::Spend) if !names.is_empty() => {
                Err(Failure::usage(format!("`roadstead get {}` accepts no names", kind.plural())))
            }
            Readable::Forecast => capacity::forecast(client, stale, style).await,
            Readable::Spend => capacity::spend(client, stale, style).await,
            Readable::Usage => self.usage(client, &names).await,
        }
    }
}
