//! Converts the Kubernetes manifests of an application to a class.
//!
//! Each step changes the `draft` and adds a note for every decision that the author should know. At the end, the class is checked as `apply`
//! checks it, so `apply` accepts every imported class as a first version. Notes never contain the values of secrets.
//!
//! Modules in the order of the steps: `input`, `objects` (which objects are kept), `network` with `route_settings` and `services`,
//! `credentials` (passwords outside of Secrets), `secrets` with `secret_texts` and `secret_references`, `volumes`,
//! `workloads`, `expressions`, `document`.

mod draft;
mod input;
mod objects;
mod route_settings;
mod network;
mod services;
mod credentials;
mod secret_texts;
mod secrets;
mod secret_references;
mod volumes;
mod workloads;
mod expressions;
mod document;

use roadstead_core::model::Name;

pub(crate) use credentials::in_plain_text;
pub use document::Imported;
pub(crate) use document::RETAIN;
pub use draft::{Note, Topic};
pub(crate) use draft::{free_name, valid_name};
pub use input::{MAX_INPUT_BYTES, Source};

/// The choices of the class's author.
#[derive(Clone, Debug)]
pub struct Options {
    /// Name of the class. By default, the name of the exposed Service or of the first workload.
    pub name: Option<Name>,
    /// Version of the class.
    pub version: String,
    /// Service and port for the tenants' hostnames. By default, the routes and Services of the input decide.
    pub expose: Option<(String, u16)>,
    /// Number of replicas that a tenant may choose, unless the input has more replicas.
    pub max_replicas: u32,
    /// Whether the class may use the Pod Security level `privileged`.
    pub allow_privileged: bool,
}

/// Converts manifests to a class.
///
/// # Errors
/// The problems that the author must solve in the input, each with its file or object.
pub fn import(sources: &[Source], options: &Options) -> Result<Imported, Vec<String>> {
    let mut draft = draft::Draft::default();
    let objects::Converted { secrets, claims, routes, namespaces } = objects::sort(input::read(sources)?, &mut draft)?;
    let network = network::convert(&routes, options.expose.as_ref(), &mut draft)?;
    let name = options.name.clone().unwrap_or_else(|| {
        let exposed = network.expose.as_ref().map(|(service, _)| service.as_str());
        let workload = draft.objects.iter().find(|object| object.pod().is_some()).or(draft.objects.first());
        draft::valid_name(exposed.or(workload.map(|workload| workload.name.as_str())).unwrap_or_default())
    });
    let mut secrets = credentials::decode(&secrets)?;
    credentials::extract(&mut secrets, &mut draft)?;
    let secrets = secrets::convert(secrets, &name, &network.hostnames, &mut draft);
    let volumes = volumes::convert(&claims, &mut draft)?;
    workloads::adapt(&mut draft);
    workloads::restart_on_change(&mut draft);
    let pod_security = workloads::pod_security(options.allow_privileged, &mut draft)?;
    let values = expressions::insert(&network, &namespaces, options.max_replicas, &mut draft);
    let version = options.version.clone();
    let (operator_volumes, network) = (volumes::of_operators(&mut draft), network.field());
    document::finish(&document::Settings { name, version, values, volumes, operator_volumes, secrets, network, pod_security }, draft)
}
