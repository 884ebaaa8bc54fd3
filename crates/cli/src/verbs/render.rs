//! `render`: prints the Kubernetes objects of tenants.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use roadstead_api::v1;
use roadstead_class::{Class, RenderError, Site, TrafficEntry, render};
use roadstead_documents::class::ClassSpec;
use roadstead_documents::document::Spec;
use roadstead_documents::files::{BadInput, Loaded};
use roadstead_documents::tenant::ClassRef;

use super::apply::Input;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::input::load;
use crate::output::{ManifestFormat, print_note};

/// Maximum number of classes in a message.
const MAX_NAMED: usize = 5;

/// Arguments of `roadstead render`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead render -f acme.yaml                     # uses the service
  roadstead render -f acme.yaml --class shop.yaml   # needs no service
  roadstead render -f acme.yaml --ingress nginx --storage fast=gp3
  roadstead render -f acme.yaml -o json | kubectl diff -f -

Uid, shard and epoch are zeros: the service sets them at placement. Secrets are shown without their
data, which is generated or copied in the cluster. A kind of storage without --storage is taken as the
name of a StorageClass.")]
pub struct Render {
    #[command(flatten)]
    input: Input,
    /// File or folder with classes; repeatable. Other classes are read from the service.
    #[arg(long = "class", value_name = "FILE")]
    classes: Vec<PathBuf>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: ManifestFormat,
    /// Name of the cluster, for expressions in the class.
    #[arg(long, default_value = "example")]
    cluster: String,
    /// Region of the cluster, for expressions in the class.
    #[arg(long, default_value = "example")]
    region: String,
    /// StorageClass for a kind of storage; repeatable.
    #[arg(long, value_name = "KIND=STORAGECLASS", value_parser = pair)]
    storage: Vec<(String, String)>,
    /// Create an Ingress of this class for hostnames. The Ingress controller must run in the namespace with the name of the class.
    #[arg(long, value_name = "CLASS", conflicts_with = "gateway")]
    ingress: Option<String>,
    /// Create an HTTPRoute to this Gateway for hostnames.
    #[arg(long, value_name = "NAMESPACE/NAME", value_parser = slashed)]
    gateway: Option<(String, String)>,
    /// ClusterIssuer of cert-manager that issues a certificate for each hostname.
    #[arg(long, value_name = "NAME")]
    cluster_issuer: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

fn pair(text: &str) -> Result<(String, String), String> {
    let parts = text.split_once('=').filter(|(_, class)| !class.is_empty());
    parts.map(|(kind, class)| (kind.to_owned(), class.to_owned())).ok_or_else(|| "write KIND=STORAGECLASS, as in fast=gp3".to_owned())
}

fn slashed(text: &str) -> Result<(String, String), String> {
    let parts = text.split_once('/').filter(|(namespace, name)| !namespace.is_empty() && !name.is_empty());
    parts
        .map(|(namespace, name)| (namespace.to_owned(), name.to_owned()))
        .ok_or_else(|| "write NAMESPACE/NAME, as in gateways/public".to_owned())
}

impl Render {
    /// Prints the objects of the tenants in the input.
    ///
    /// # Errors
    /// A document is not valid, a class does not exist, or a class cannot be rendered.
    pub async fn run(self) -> Result<(), Failure> {
        let mut loaded = self.input.load()?;
        if !self.classes.is_empty() {
            loaded.extend(load(&self.classes)?);
        }
        let mut classes = BTreeMap::new();
        for item in &loaded {
            if let Spec::Class(spec) = &item.document.spec {
                item.refusals.iter().for_each(|problem| print_note!("warning: `apply` refuses this class as a new version: {problem}"));
                let class = parsed(spec, &item.document.name)?;
                for (level, found) in [("note", roadstead_class::notes(&class)), ("warning", roadstead_class::warnings(&class))] {
                    found.into_iter().for_each(|finding| print_note!("{level}: {}", item.problem(&finding.field, finding.problem)));
                }
                classes.insert(ClassRef { name: item.document.name.clone(), version: spec.version.clone() }, class);
            }
        }
        let mut objects = Vec::new();
        for item in &loaded {
            let Spec::Tenant(spec) = &item.document.spec else { continue };
            let wanted: ClassRef = spec.class.parse().map_err(Failure::usage)?;
            if !classes.contains_key(&wanted) {
                let found =
                    self.read_from_service(&wanted).await.map_err(|failure| self.with_classes_of_files(failure, &wanted, &loaded))?;
                classes.insert(wanted.clone(), parsed(&ClassSpec::from(&found), &found.name)?);
            }
            let problem = |field: &str, message: String| BadInput(vec![item.problem(field, message)]);
            let class = classes.get(&wanted).ok_or_else(|| problem("spec.class", format!("class `{wanted}` does not exist")))?;
            let tenant = spec.intent(class, &item.document.name).map_err(|(field, message)| problem(field, message))?;
            let rendered = render(class, &tenant, &self.site(class));
            let rendered = rendered.map_err(|error| match error {
                RenderError::Values { field, problem: why } => problem(&field, why),
                other => problem("spec.class", other.to_string()),
            })?;
            if let Some(problem) = crate::apply::hostnames::unreachable(item, class).filter(|_| !spec.hostnames.is_empty()) {
                print_note!("warning: {problem}");
            } else if !spec.hostnames.is_empty() && self.ingress.is_none() && self.gateway.is_none() && rendered.warnings.is_empty() {
                let name = &item.document.name;
                print_note!("note: no route is created for the hostnames of {name}: add --ingress CLASS or --gateway NAMESPACE/NAME");
            }
            for warning in &rendered.warnings {
                print_note!("warning: {}", item.problem("spec.class", warning.clone()));
            }
            objects.extend(rendered.manifests().map(|manifest| manifest.body.clone()));
        }
        if objects.is_empty() {
            return Err(Failure::usage("the input has no document of kind Tenant")
                .hint("add a tenant with `-f`: a class is rendered for a tenant")
                .hint("`roadstead apply -f FILE --dry-run` checks a class with its defaults and examples"));
        }
        super::manifests::print(&objects, self.output)
    }

    async fn read_from_service(&self, class: &ClassRef) -> Result<v1::Class, Failure> {
        Ok(self.connection.connect()?.class(&class.name, &class.version, false).await?)
    }

    /// The failure if neither the files nor the service have a class. The message lists the classes in the files.
    fn with_classes_of_files(&self, failure: Failure, wanted: &ClassRef, loaded: &[Loaded]) -> Failure {
        if self.classes.is_empty() {
            return failure.hint(format!("to render without the service, name the file that has {wanted}: --class FILE"));
        }
        let class = |item: &Loaded| match &item.document.spec {
            Spec::Class(class) => Some(format!("{} has {}@{}", item.file, item.document.name, class.version)),
            Spec::Policy(_) | Spec::Pool(_) | Spec::Window(_) | Spec::Store(_) | Spec::Cluster(_) | Spec::Tenant(_) => None,
        };
        let has: Vec<String> = loaded.iter().filter_map(class).take(MAX_NAMED).collect();
        let message = format!("no file has {wanted} ({}), and reading it from the service failed: {}", has.join(", "), failure.message);
        Failure { message, ..failure }
    }

    fn site(&self, class: &Class) -> Site {
        let mut storage: BTreeMap<String, String> = class
            .volumes
            .iter()
            .filter(|volume| !volume.storage.is_empty())
            .map(|volume| (volume.storage.clone(), volume.storage.clone()))
            .collect();
        storage.extend(self.storage.iter().cloned());
        let entry = match (&self.ingress, &self.gateway) {
            (Some(class), _) => TrafficEntry::Ingress { class: class.clone(), from_namespace: class.clone() },
            (None, Some((namespace, name))) => TrafficEntry::Gateway { name: name.clone(), namespace: namespace.clone() },
            (None, None) => TrafficEntry::None,
        };
        Site {
            cluster: self.cluster.clone(),
            region: self.region.clone(),
            storage,
            entry,
            issuer: self.cluster_issuer.clone(),
            ..Site::default()
        }
    }
}

pub(super) fn parsed(spec: &ClassSpec, name: &str) -> Result<Class, Failure> {
    let class = || format!("class {name}@{}", spec.version);
    match spec.parsed(name) {
        Ok(Some(class)) => Ok(class),
        Ok(None) => Err(Failure::failed(format!("{}: the name of the class or of a volume is not valid", class()))),
        Err(found) => {
            let found: Vec<String> = found.iter().map(ToString::to_string).collect();
            Err(Failure::failed(format!("{}: {}", class(), found.join("; "))))
        }
    }
}
