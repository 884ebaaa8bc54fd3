//! `get` and `describe`: read objects.

use clap::Args;
use roadstead_api::v1;
use roadstead_client::{Client, Services};
use roadstead_controllers::export::candidates::candidates;
use roadstead_documents::document::Kind;
use roadstead_documents::object::Object;

use super::kinds::{ReadableWord, Target, named, targets};
use super::{capacity, moves, plans, routes};
use crate::connection::{Connection, Management};
use crate::failure::{Exit, Failure, LISTS_CLASSES, joined};
use crate::lookup;
use crate::output::candidates::{HEADINGS, MORE_HEADINGS};
use crate::output::objects::{self, render};
use crate::output::{Format, Table, colour, dash_or, json, next_steps, out, print_note, status, yaml};

/// Words that `get` accepts instead of a kind. They list clusters of other managers.
const CANDIDATES: [&str; 2] = ["candidate", "candidates"];
/// Values of the PHASE column.
const PHASES: [&str; 9] = ["pending", "placed", "running", "stopping", "hibernated", "archived", "releasing", "retained", "purging"];

/// Arguments of `roadstead get`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead get clusters
  roadstead get tenants --owner acme-gmbh --phase pending
  roadstead get tenants --phase hibernated
  roadstead get tenants --in-trouble -o wide      # with the causes
  roadstead get tenant acme -o yaml > acme.yaml   # `apply -f` accepts it
  roadstead get class/shop@3.2.0 policy/default -o yaml
  roadstead get tenants -o name \\
      --filter 'cluster = \"eu-1\" AND name : \"shop*\"'
  roadstead get migrations --cluster eu-1         # tenants that move
  roadstead get headroom                          # room if a cluster is lost
  roadstead get headroom region
  roadstead get routes                            # clusters of hostnames
  roadstead get forecast                          # expected arrivals and growth
  roadstead get orders                            # rented clusters
  roadstead get spend -o json                     # what they cost
  roadstead get candidates --kube-context hub     # clusters that could join

FULLEST is the largest used share among a cluster's tenant cap and its resources. In documents it is
status.dominantSharePpm, in millionths.

Candidates are clusters that have not joined and that other cluster managers list in a management cluster, as
ClusterProfiles (multicluster.x-k8s.io).")]
pub struct Get {
    /// Kind (tenants, clusters, pools, classes, windows, policy, migrations, plans) and names, or KIND/NAME; or headroom, forecast, orders,
    /// spend, routes or candidates.
    #[arg(required = true, value_name = "KIND [NAME]", value_parser = ReadableWord, hide_possible_values = true)]
    what: Vec<String>,
    /// Output format.
    #[arg(short, long, default_value = "table")]
    output: Format,
    /// Only tenants of this owner.
    #[arg(long)]
    owner: Option<String>,
    /// Only tenants on this cluster, or migrations from and to it.
    #[arg(long)]
    cluster: Option<String>,
    /// Only tenants of this class.
    #[arg(long)]
    class: Option<String>,
    /// Only tenants whose PHASE begins with this word.
    #[arg(long, ignore_case = true, value_parser = PHASES)]
    phase: Option<String>,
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
    #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
    limit: usize,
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

impl Get {
    /// Prints the selected objects.
    ///
    /// # Errors
    /// A kind is unknown, an object does not exist, or a call fails.
    pub async fn run(self) -> Result<(), Failure> {
        if let [what] = &self.what[..]
            && CANDIDATES.contains(&what.to_ascii_lowercase().as_str())
        {
            return self.candidates().await;
        }
        if self.management.kubeconfig.is_some() || self.management.kube_context.is_some() {
            return Err(Failure::usage("--kubeconfig and --kube-context are for `roadstead get candidates`")
                .hint("--context names a context of this program"));
        }
        if let Some(names) = moves::read::asked_for(&self.what) {
            if let Some(given) = self.filters().find(|(filter, given)| *given && *filter != "--cluster") {
                return Err(Failure::usage(format!("{} does not apply to migrations", given.0))
                    .hint("--cluster selects migrations from and to a cluster"));
            }
            let cluster = self.cluster.as_deref().unwrap_or_default();
            return moves::read::get(&self.connection.connect()?, &names, cluster, self.stale, self.output, !self.no_headers).await;
        }
        if let Some(topic) = capacity::asked_for(&self.what) {
            if let Some((given, _)) = self.filters().find(|(_, given)| *given) {
                return Err(Failure::usage(format!("{given} does not apply to `roadstead get {}`: it has no filters", self.what[0])));
            }
            return capacity::get(&self.connection.connect()?, topic, self.stale, self.output, !self.no_headers).await;
        }
        if let Some(survive) = plans::headroom::asked_for(&self.what)? {
            self.refuse_filters("headroom")?;
            return plans::headroom::get(&self.connection.connect()?, survive, self.stale, self.output, !self.no_headers).await;
        }
        if let Some(names) = plans::asked_for(&self.what) {
            self.refuse_filters("plans")?;
            return plans::get(&self.connection.connect()?, &names, self.stale, self.output, !self.no_headers).await;
        }
        if routes::asked_for(&self.what) {
            let client = self.connection.connect()?;
            return routes::get(&client, &self.tenant_filter(), self.stale, self.output, !self.no_headers).await;
        }
        let targets = targets(&self.what)?;
        self.check_filters(&targets)?;
        let client = self.connection.connect()?;
        let (mut objects, mut missing) = (Vec::new(), Vec::new());
        for target in &targets {
            match self.one(&client, target).await {
                Ok(found) => objects.extend(found),
                Err(failure) if failure.exit == Exit::NotFound => missing.push(failure),
                Err(failure) => return Err(failure),
            }
        }
        let text = render(&objects, self.output, !self.no_headers, colour())?;
        if text.is_empty() && missing.is_empty() && matches!(self.output, Format::Table | Format::Wide) {
            print_note!("none");
        }
        // Objects that exist are shown even if others are missing.
        if !objects.is_empty() || missing.is_empty() {
            out(&text);
        }
        missing.into_iter().reduce(joined).map_or(Ok(()), Err)
    }

    /// Lists clusters that could join.
    async fn candidates(&self) -> Result<(), Failure> {
        if let Some(given) = self.filters().find(|(_, given)| *given) {
            return Err(Failure::usage(format!("{} does not apply to candidates: they have no filters", given.0)));
        }
        let client = self.connection.connect()?;
        let profiles = roadstead_controllers::export::write::profiles(&self.management.connect().await?, None).await?;
        let found = candidates(&profiles, &client.clusters(self.stale).await?);
        if found.is_empty() && matches!(self.output, Format::Table | Format::Wide) {
            print_note!("none");
            return Ok(());
        }
        out(&match self.output {
            Format::Json => json(&found)?,
            Format::Yaml => yaml(&found)?,
            Format::Name => found.iter().map(|candidate| format!("candidate/{}\n", candidate.name)).collect(),
            Format::Table | Format::Wide => {
                let wide = self.output == Format::Wide;
                let headings: Vec<_> = HEADINGS.into_iter().chain(MORE_HEADINGS.into_iter().filter(|_| wide)).collect();
                let mut table = Table::new(&headings).without_headings(self.no_headers);
                found.iter().for_each(|candidate| table.row(crate::output::candidates::cells(candidate, wide)));
                table.render(colour())
            }
        });
        if let Some(first) = found.first() {
            let name = &first.name;
            print_note!(
                "next: `roadstead apply -f {name}.yaml` (kind: Cluster, metadata: {{name: {name}}}, its provider, region and pool), then\n\
                 next: `roadstead join {name} --from-service --apply --kube-context {name}`"
            );
        }
        Ok(())
    }

    /// Flags that filter lists of tenants, and whether each is set.
    fn filters(&self) -> impl Iterator<Item = (&'static str, bool)> {
        [
            ("--owner", self.owner.is_some()),
            ("--cluster", self.cluster.is_some()),
            ("--class", self.class.is_some()),
            ("--phase", self.phase.is_some()),
            ("--misplaced", self.misplaced),
            ("--in-trouble", self.in_trouble),
            ("--filter", self.filter.is_some()),
            ("--limit", self.limit != usize::MAX),
        ]
        .into_iter()
    }

    /// Refuses every filter, for a listing that has none.
    fn refuse_filters(&self, listing: &str) -> Result<(), Failure> {
        let given = self.filters().find(|(_, given)| *given);
        given.map_or(Ok(()), |(filter, _)| Err(Failure::usage(format!("{filter} does not apply to {listing}"))))
    }

    /// Refuses a filter that would have no effect.
    fn check_filters(&self, targets: &[Target]) -> Result<(), Failure> {
        let Some((given, _)) = self.filters().find(|(_, given)| *given) else { return Ok(()) };
        let all = self.filters().map(|(name, _)| name).collect::<Vec<_>>().join(", ");
        if let Some(other) = targets.iter().find(|target| target.kind != Kind::Tenant) {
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

    async fn one(&self, client: &Client, target: &Target) -> Result<Vec<Object>, Failure> {
        match (&target.name, target.kind) {
            (Some(name), Kind::Class) if !name.contains('@') => {
                let found = self.classes(client, Some(name)).await?;
                if found.is_empty() {
                    Err(Failure::new(Exit::NotFound, format!("class `{name}` does not exist")).hint(LISTS_CLASSES))
                } else {
                    Ok(found)
                }
            }
            (Some(name), kind) => Ok(vec![lookup::object(&client, kind, name, self.stale).await?]),
            (None, _) => self.all(client, target).await,
        }
    }

    async fn all(&self, client: &Client, target: &Target) -> Result<Vec<Object>, Failure> {
        Ok(match target.kind {
            Kind::Policy => vec![Object::Policy(client.policy(self.stale).await?)],
            Kind::Window => client.windows(self.stale).await?.into_iter().map(Object::Window).collect(),
            Kind::Pool => client.pools(self.stale).await?.into_iter().map(Object::Pool).collect(),
            Kind::Class => self.classes(client, None).await?,
            Kind::Cluster => client.clusters(self.stale).await?.into_iter().map(|cluster| Object::Cluster(Box::new(cluster))).collect(),
            Kind::Tenant => {
                // The service can filter only by phase. The states `Stopping`, `Hibernated` and `Archived` are computed here.
                let filter = self.tenant_filter();
                let tenants = match &self.phase {
                    None => client.tenants(&filter, self.stale, self.limit).await?,
                    Some(phase) => {
                        let is_wanted = |tenant: &v1::Tenant| status::shown_phase(tenant).eq_ignore_ascii_case(phase);
                        client.tenants_wanted(&filter, self.stale, self.limit, is_wanted).await?
                    }
                };
                tenants.into_iter().map(|tenant| Object::Tenant(Box::new(tenant))).collect()
            }
        })
    }

    /// The versions of one class or of all classes. Reads their templates only for YAML and JSON.
    async fn classes(&self, client: &Client, name: Option<&str>) -> Result<Vec<Object>, Failure> {
        let mut found = Vec::new();
        for class in client.classes(self.stale).await? {
            if name.is_some_and(|name| name != class.name) {
                continue;
            }
            let whole = match self.output {
                Format::Yaml | Format::Json => client.class(&class.name, &class.version, self.stale).await?,
                Format::Table | Format::Wide | Format::Name => class,
            };
            found.push(Object::Class(Box::new(whole)));
        }
        Ok(found)
    }

    fn tenant_filter(&self) -> String {
        let quoted = |name: &str, value: &Option<String>| value.as_ref().map(|value| format!("{name} = \"{}\"", value.replace('"', "")));
        let mut terms: Vec<String> = [quoted("owner", &self.owner), quoted("cluster", &self.cluster)].into_iter().flatten().collect();
        match self.class.as_deref().map(|class| class.split_once('@').unwrap_or((class, ""))) {
            Some((name, "")) => terms.extend(quoted("class", &Some(name.to_owned()))),
            Some((name, version)) => {
                terms.extend(quoted("class", &Some(name.to_owned())));
                terms.extend(quoted("version", &Some(version.to_owned())));
            }
            None => {}
        }
        let phase = self.phase.as_ref().map(|phase| phase.to_ascii_uppercase());
        match phase.as_deref() {
            None | Some("STOPPING") => {}
            Some("HIBERNATED" | "ARCHIVED") => terms.push("phase = PLACED".to_owned()),
            Some(phase) => terms.push(format!("phase = {phase}")),
        }
        terms.extend(self.misplaced.then(|| "misplaced = true".to_owned()));
        terms.extend(self.in_trouble.then(|| "trouble = true".to_owned()));
        terms.extend(self.filter.clone());
        terms.join(" AND ")
    }
}

/// Arguments of `roadstead describe`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  roadstead describe tenant acme\n  roadstead describe cluster/eu-1\n  roadstead describe migration acme"
)]
pub struct Describe {
    /// Kind and name, or KIND/NAME.
    #[arg(required = true, value_name = "KIND NAME", value_parser = ReadableWord, hide_possible_values = true)]
    what: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

impl Describe {
    /// Prints objects, their next steps and related information. If the certificate may not read the related information, prints a note.
    ///
    /// # Errors
    /// A call fails.
    pub async fn run(self) -> Result<(), Failure> {
        if let Some(names) = moves::read::asked_for(&self.what) {
            return moves::read::describe_all(&self.connection.connect()?, &names).await;
        }
        if let Some(names) = plans::asked_for(&self.what).filter(|names| !names.is_empty()) {
            let client = self.connection.connect()?;
            for name in names {
                out(&plans::show(&client.plan(&name).await?));
            }
            return Ok(());
        }
        let named = named(&self.what)?;
        let client = self.connection.connect()?;
        for (kind, name) in named {
            let object = lookup::object(&client, kind, &name, false).await?;
            out(&yaml(&[objects::document(&object, true)])?);
            out(&next_steps::after(&object));
            let (what, more) = match &object {
                Object::Tenant(tenant) => ("history", events_of(&client, &tenant.name).await),
                Object::Cluster(cluster) => ("tenants by class", tenants_of(&client, &cluster.name).await),
                Object::Policy(_) | Object::Pool(_) | Object::Window(_) | Object::Class(_) => continue,
            };
            match more {
                Ok(text) => out(&text),
                // The certificate may read the object, but not the related information.
                Err(failure) if failure.exit == Exit::Permission => {
                    print_note!("note: no permission to read the {what}: {}", failure.message)
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }
}

/// A tenant's history as a table.
///
/// # Errors
/// The call fails.
pub async fn events_of(client: &Client, name: &str) -> Result<String, Failure> {
    let request = v1::ListTenantEventsRequest { name: name.to_owned() };
    let answer = client
        .call(&format!("events of tenant/{name}"), |services: Services| {
            let request = request.clone();
            async move { services.placement().list_tenant_events(request).await }
        })
        .await?;
    let mut table = crate::output::Table::new(&["TIME", "EVENT", "BY", "REVISION", "MESSAGE"]);
    for event in answer.events {
        let time = event.time.as_ref().map(roadstead_documents::tenant::timestamp_from_wire).unwrap_or_default();
        let revision = status::revision(event.revision.as_ref());
        table.row(vec![time, event.kind, dash_or(&event.principal).to_owned(), revision, dash_or(&event.message).to_owned()]);
    }
    let older = if answer.truncated { "older events are not kept\n" } else { "" };
    Ok(format!("\n{}{older}", table.render(colour())))
}

/// Number of tenants of each class in a cluster.
async fn tenants_of(client: &Client, cluster: &str) -> Result<String, Failure> {
    let tenants = client.tenants(&format!("cluster = \"{cluster}\""), false, usize::MAX).await?;
    let mut counts = std::collections::BTreeMap::<String, usize>::new();
    for spec in tenants.iter().filter_map(|tenant| tenant.spec.as_ref()) {
        *counts.entry(format!("{}@{}", spec.class, spec.version)).or_default() += 1;
    }
    let mut table = crate::output::Table::new(&["CLASS", "TENANTS"]);
    for (class, count) in counts {
        table.row(vec![class, count.to_string()]);
    }
    Ok(format!("\n{}", table.render(colour())))
}
