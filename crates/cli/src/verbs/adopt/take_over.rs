//! `adopt --file`: stores the classes, and takes the tenants' namespaces over.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use roadstead_class::Class;
use roadstead_client::Client;
use roadstead_controllers::adopt::{Candidate, Taken};
use roadstead_documents::class::ClassSpec;
use roadstead_documents::document::{Kind, Spec};
use roadstead_documents::files::Loaded;
use roadstead_documents::tenant::{ClassRef, TenantSpec};
use serde_json::json;

use super::Adopt;
use crate::apply::{ApplyOptions, apply_all};
use crate::failure::{Failure, joined};
use crate::output::print_note;
use crate::verbs::render::parsed;
use crate::verbs::settling::until_settled;

/// Namespaces that are taken over at the same time. The API server must go on serving their applications' controllers.
const AT_ONCE: usize = 8;

/// The name and the spec of each tenant, by its namespace.
type Tenants<'a> = BTreeMap<&'a str, (&'a str, &'a TenantSpec)>;

impl Adopt {
    pub(super) async fn take_over(&self, client: &Client, loaded: Vec<Loaded>) -> Result<(), Failure> {
        let (written, others): (Vec<_>, Vec<_>) = loaded.into_iter().partition(|item| item.document.spec.kind() == Kind::Class);
        let (tenants, cluster) = (self.selected(&others)?, self.kube.connect(client, Some(&self.cluster)).await?);
        let classes = classes_of(client, &tenants, &written).await?;
        let mut without_rights = None;
        for class in classes.values() {
            match cluster.check_rights(class).await {
                Err(error) if self.dry_run => without_rights = Some(Failure::from(error)),
                checked => checked?,
            }
        }
        self.store(client, &written).await?;
        print_note!("reading the namespaces of cluster/{}", self.cluster);
        let found = cluster.read("", |name| tenants.contains_key(name)).await?;
        let found: BTreeMap<_, _> = found.iter().map(|it| (it.name(), it)).collect();
        let candidates = tenants.iter().map(|(namespace, &(name, spec))| Candidate {
            name,
            spec,
            class: &classes[spec.class.as_str()],
            found: found.get(namespace).copied(),
            shard: self.shard,
        });
        let one = async |candidate: Candidate<'_>| (candidate.name.to_owned(), Box::pin(cluster.take_over(&candidate, self.dry_run)).await);
        let (mut running, mut results, mut taken) = (stream::iter(candidates).map(&one).buffered(AT_ONCE), Vec::new(), Vec::new());
        while let Some((name, result)) = running.next().await {
            let (word, why) = match &result {
                Ok(Taken::Now) if self.dry_run => ("adoptable", "nothing would restart"),
                Ok(Taken::Now) => ("adopted", "nothing has restarted"),
                Ok(Taken::Before) => ("unchanged", "it is adopted already"),
                Err(error) => ("failed", error.message.as_str()),
            };
            results.push(json!({"name": name, "result": word, "why": why}));
            self.output.text(&format!("[{}/{}] tenant/{name} {word}: {why}\n", results.len(), tenants.len()));
            taken.extend(result.ok().map(|_| name));
        }
        let failed = tenants.len() - taken.len();
        self.output.document(&json!({"cluster": self.cluster, "dryRun": self.dry_run, "failed": failed, "tenants": results}))?;
        let refused = (failed > 0).then(|| {
            let failure = Failure::failed(format!("{failed} of {} namespaces cannot be adopted", tenants.len()));
            failure.hint("correct them or their documents, or survey them again; then repeat the command")
        });
        let unready = match self.waiting.begin(&self.connection).filter(|_| !self.dry_run && !taken.is_empty()) {
            Some(waiting) => until_settled(client, &taken, &BTreeSet::new(), waiting).await.err(),
            None => None,
        };
        refused.into_iter().chain(without_rights).chain(unready).reduce(joined).map_or(Ok(()), Err)
    }

    fn selected<'a>(&self, documents: &'a [Loaded]) -> Result<Tenants<'a>, Failure> {
        let mut tenants = Tenants::new();
        for item in documents {
            let wrong = |problem: &str| Failure::usage(format!("{}: {problem}", item.document.identity())).at(&item.place());
            let Spec::Tenant(spec) = &item.document.spec else {
                return Err(wrong("only classes and tenants can be adopted; apply other documents first"));
            };
            let namespace = spec.namespace.as_ref().ok_or_else(|| wrong("has no spec.namespace, unlike other tenants"))?;
            if let Some((other, _)) = tenants.insert(&namespace.0, (&item.document.name, spec)) {
                return Err(wrong(&format!("has the same namespace as tenant/{other}")));
            }
        }
        if let Some(unknown) =
            self.names.iter().find(|wanted| tenants.iter().all(|(namespace, (name, _))| wanted != namespace && wanted != name))
        {
            return Err(Failure::usage(format!("the documents have no tenant and no namespace {unknown:?}")));
        }
        tenants
            .retain(|namespace, (name, _)| self.names.is_empty() || self.names.iter().any(|wanted| wanted == namespace || wanted == name));
        Ok(tenants)
    }

    /// The proof uses the files and the agent uses the service, so a class that the service refuses ends the command.
    async fn store(&self, client: &Client, classes: &[Loaded]) -> Result<(), Failure> {
        let mut failures = Vec::new();
        apply_all(client, classes, ApplyOptions { dry_run: self.dry_run, ..ApplyOptions::default() }, |done| match done.result {
            Ok((difference, _)) => {
                self.output.text(&format!("{} {}{}\n", done.identity, difference.word(), if self.dry_run { " (dry run)" } else { "" }))
            }
            Err(failure) => failures.push(failure),
        })
        .await?;
        failures.into_iter().reduce(joined).map_or(Ok(()), Err)
    }
}

/// The tenants' class versions, from the files or else from the service.
async fn classes_of<'a>(client: &Client, tenants: &Tenants<'a>, written: &[Loaded]) -> Result<BTreeMap<&'a str, Class>, Failure> {
    let mut classes = BTreeMap::new();
    for named in tenants.values().map(|(_, spec)| spec.class.as_str()).collect::<BTreeSet<_>>() {
        let ClassRef { name, version } = named.parse().map_err(Failure::usage)?;
        let is_named =
            |item: &&Loaded| item.document.name == name && matches!(&item.document.spec, Spec::Class(spec) if spec.version == version);
        let class = if let Some(Spec::Class(spec)) = written.iter().find(is_named).map(|item| &item.document.spec) {
            parsed(spec, &name)?
        } else {
            parsed(&ClassSpec::from(&client.class(&name, &version, false).await?), &name)?
        };
        classes.insert(named, class);
    }
    Ok(classes)
}
