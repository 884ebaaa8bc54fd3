//! The flags of `get` that select tenants.

use clap::Args;
use roadstead_core::model::Labels;
use roadstead_documents::document::Kind;

use crate::failure::Failure;
use crate::verbs::kinds::{Readable, Target};

/// Values of the PHASE column.
const PHASES: [&str; 10] =
    ["pending", "placed", "running", "asleep", "stopping", "hibernated", "archived", "releasing", "retained", "purging"];

#[derive(Debug, Default, Args)]
pub(super) struct Filters {
    /// Only tenants of this owner.
    #[arg(long)]
    pub(super) owner: Option<String>,
    /// Only tenants on this cluster, or migrations from and to it.
    #[arg(long)]
    pub(super) cluster: Option<String>,
    /// Only tenants of this class.
    #[arg(long)]
    class: Option<String>,
    /// Only tenants with this label; repeatable.
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = Labels::parse_pair)]
    pub(super) labels: Vec<(String, String)>,
    /// Only tenants with this hostname.
    #[arg(long)]
    hostname: Option<String>,
    /// Only tenants whose PHASE begins with this word.
    #[arg(long, ignore_case = true, value_parser = PHASES)]
    pub(super) phase: Option<String>,
    /// Only tenants whose constraints no longer hold in their cluster.
    #[arg(long)]
    misplaced: bool,
    /// Only tenants that have a trouble. For one kind, use --filter 'trouble = Blocked'.
    #[arg(long)]
    in_trouble: bool,
    /// Filter expression of the API, as in 'cluster = "eu-1"'.
    #[arg(long)]
    filter: Option<String>,
    /// Maximum number of tenants.
    #[arg(long)]
    pub(super) limit: Option<usize>,
}

impl Filters {
    /// The flags that are set.
    pub(super) fn given(&self) -> impl Iterator<Item = &'static str> {
        self.flags().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag)
    }

    /// All flags, and whether each is set.
    fn flags(&self) -> impl Iterator<Item = (&'static str, bool)> {
        [
            ("--owner", self.owner.is_some()),
            ("--cluster", self.cluster.is_some()),
            ("--class", self.class.is_some()),
            ("--label", !self.labels.is_empty()),
            ("--hostname", self.hostname.is_some()),
            ("--phase", self.phase.is_some()),
            ("--misplaced", self.misplaced),
            ("--in-trouble", self.in_trouble),
            ("--filter", self.filter.is_some()),
            ("--limit", self.limit.is_some()),
        ]
        .into_iter()
    }

    /// Refuses a filter that would have no effect on a group of targets.
    pub(super) fn check(&self, targets: &[Target]) -> Result<(), Failure> {
        let kind = targets[0].kind;
        let applies = |flag: &str| matches!((kind, flag), (Readable::Migration, "--cluster") | (Readable::Usage, "--owner" | "--label"));
        let Some(given) = self.given().find(|flag| !applies(flag)) else { return Ok(()) };
        match kind {
            Readable::Route => Ok(()),
            Readable::Document(_) => self.check_documents(given, targets),
            Readable::Migration => {
                Err(Failure::usage(format!("{given} does not apply to migrations"))
                    .hint("--cluster selects migrations from and to a cluster"))
            }
            Readable::Usage => Err(Failure::usage(format!("{given} does not apply to usage")).hint("use --owner, --label or --month")),
            _ => Err(Failure::usage(format!("{given} does not apply to `roadstead get {}`: it has no filters", kind.plural()))),
        }
    }

    fn check_documents(&self, given: &str, targets: &[Target]) -> Result<(), Failure> {
        let all = self.flags().map(|(name, _)| name).collect::<Vec<_>>().join(", ");
        if let Some(other) = targets.iter().find(|target| target.kind != Readable::Document(Kind::Tenant)) {
            let kind = other.kind.plural();
            return Err(Failure::usage(format!("{given} does not apply to {kind}"))
                .hint(format!("{all} filter `roadstead get tenants`; {kind} can be named: `roadstead get {kind} NAME`")));
        }
        if targets.iter().any(|target| target.name.is_some()) {
            return Err(Failure::usage(format!("{given} filters a list and cannot be combined with names"))
                .hint(format!("leave out the names, or {given}")));
        }
        Ok(())
    }

    /// The filters as an expression of the API.
    pub(super) fn expression(&self) -> String {
        let (class, version) = self.class.as_deref().map(|class| class.split_once('@').unwrap_or((class, ""))).unzip();
        let version = version.filter(|version| !version.is_empty());
        let fields = [("owner", self.owner.as_deref()), ("cluster", self.cluster.as_deref()), ("class", class), ("version", version)];
        let quoted = |(name, value): (&str, Option<&str>)| value.map(|value| format!("{name} = \"{}\"", value.replace('"', "")));
        let mut terms: Vec<String> = fields.into_iter().filter_map(quoted).collect();
        terms.extend(quoted(("hostname", self.hostname.as_deref())));
        terms.extend(self.labels.iter().map(|(key, value)| format!("label.{key} = \"{value}\"")));
        let phase = self.phase.as_ref().map(|phase| phase.to_ascii_uppercase());
        match phase.as_deref() {
            None | Some("STOPPING") => {}
            Some("HIBERNATED" | "ARCHIVED") => terms.push("phase = PLACED".to_owned()),
            Some("ASLEEP") => terms.push("asleep = true".to_owned()),
            Some(phase) => terms.push(format!("phase = {phase}")),
        }
        terms.extend(self.misplaced.then(|| "misplaced = true".to_owned()));
        terms.extend(self.in_trouble.then(|| "trouble = true".to_owned()));
        terms.extend(self.filter.clone());
        terms.join(" AND ")
    }
}
