//! What callers may learn about a tenant: its outputs, its logs, its URLs and its open ports.
//!
//! The placement service may store the messages of this module; see the documentation of this crate.

use std::collections::BTreeMap;

use roadstead_core::model::{ClassVersion, Name, Served, TENANT_NAME};
use roadstead_core::reconcile::Part;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::entries::{MAX_ENTRIES, read};
use crate::fields::list;
use crate::finding::Findings;
use crate::open_ports::Target;
use crate::rendered::{Rendered, SecretSource};
use crate::route_rules;
use crate::secrets::Secrets;
use crate::site::LISTENER_SET;
use crate::template::{Local, Template};

/// The longest name of an output, in characters.
const MAX_NAME_CHARS: usize = 63;

/// A generated value that the tenant's owner may read.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Output {
    pub secret: String,
    pub key: String,
}

/// An entry of `network.open`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedPort {
    /// `None` for a port of pods.
    pub service: Option<String>,
    pub port: u16,
    /// `TCP` or `UDP`.
    pub protocol: &'static str,
}

/// Which of a class's hostnames get HTTPS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Https {
    Always,
    WithIssuer,
    Never,
}

/// The settings of a class that decide what callers learn about its tenants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Published {
    pub outputs: BTreeMap<String, Output>,
    /// Whether clients may read logs.
    pub client_logs: bool,
    pub ports: Vec<PublishedPort>,
    /// Whether a local process answers requests.
    pub listens: bool,
    /// `None` if the class exposes no Service.
    https: Option<Https>,
}

impl Published {
    /// Reads the settings for a tenant without parsing the class's manifests. Malformed settings are left out.
    #[must_use]
    pub fn read(version: &ClassVersion, tenant: &Name) -> Self {
        Self::of(&Template::parse(&version.template.replace(TENANT_NAME, tenant.as_str()), &mut Findings::default()))
    }

    pub(crate) fn of(template: &Template) -> Self {
        let ports = template.open.iter().map(|open| {
            let service = if let Target::Service(name) = &open.target { Some(name.clone()) } else { None };
            PublishedPort { service, port: open.port, protocol: open.protocol.name() }
        });
        let https = template.expose.as_ref().map(|expose| match (&expose.certificate, expose.https) {
            (Some(_), _) => Https::Always,
            (None, Some(false)) => Https::Never,
            (None, Some(true) | None) => Https::WithIssuer,
        });
        let listens = template.local.values().any(Local::listens);
        Self { outputs: template.outputs.clone(), client_logs: template.client_logs, ports: ports.collect(), listens, https }
    }

    /// The URLs that these hostnames should have in a cluster that does `served` for them. Ignores the routes in the class's manifests.
    #[must_use]
    pub fn expected_urls(&self, hostnames: &[String], served: Served) -> Vec<String> {
        let Some(https) = self.https.filter(|_| served != Served::Nothing) else { return Vec::new() };
        let is_secure = https == Https::Always || https == Https::WithIssuer && served == Served::Certificates;
        hostnames.iter().filter_map(|hostname| url(hostname, is_secure)).collect()
    }
}

impl Rendered {
    /// The URLs of those hostnames that have a route.
    #[must_use]
    pub fn urls(&self, hostnames: &[String]) -> Vec<String> {
        let routes = || self.part(Part::Routes).map(|manifest| &manifest.body);
        let is_routed = |hostname: &&String| routes().flat_map(route_rules::hostnames).any(|named| named == *hostname);
        let is_secure = |hostname: &str| self.published.https == Some(Https::Always) || routes().any(|it| has_certificate(it, hostname));
        hostnames.iter().filter(is_routed).filter_map(|hostname| url(hostname, is_secure(hostname))).collect()
    }
}

/// `None` for a wildcard.
fn url(hostname: &str, is_secure: bool) -> Option<String> {
    (!hostname.starts_with('*')).then(|| format!("{}://{hostname}", if is_secure { "https" } else { "http" }))
}

fn has_certificate(route: &Value, hostname: &str) -> bool {
    let of_ingress = list(&route["spec"], "tls").flat_map(|tls| list(tls, "hosts"));
    let of_listeners = list(&route["spec"], "listeners").filter(|_| route["kind"] == LISTENER_SET.1).map(|it| &it["hostname"]);
    let parent = hostname.split_once('.').map(|(_, parent)| parent);
    let covers = |name: &str| name == hostname || name.strip_prefix("*.").is_some_and(|rest| Some(rest) == parent);
    of_ingress.chain(of_listeners).filter_map(Value::as_str).any(covers)
}

/// Parses `spec.outputs`. Adds a finding for each malformed entry.
pub(crate) fn parse(field: &str, value: Value, findings: &mut Findings) -> BTreeMap<String, Output> {
    let written: Map<String, Value> = read(field, value, findings).unwrap_or_default();
    if written.len() > MAX_ENTRIES {
        findings.add(field, format!("has {} entries, at most {MAX_ENTRIES} are allowed", written.len()));
    }
    let output = |(name, value): (String, Value)| {
        if !(1..=MAX_NAME_CHARS).contains(&name.len()) || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)) {
            findings.add(field, format!("{name:?} is not a valid name: use 1 to {MAX_NAME_CHARS} letters, digits and any of - _"));
        }
        let output = read(&format!("{field}.{name}"), value, findings)?;
        Some((name, output))
    };
    written.into_iter().take(MAX_ENTRIES).filter_map(output).collect()
}

/// Refuses outputs that name no generated value.
pub(crate) fn check(outputs: &BTreeMap<String, Output>, secrets: &Secrets, findings: &mut Findings) {
    for (name, Output { secret, key }) in outputs {
        let cause = match secrets.get(secret) {
            Some(found) if found.generates(key) => continue,
            Some(found) => match found.source {
                SecretSource::Copy { .. } => format!("the secret {secret} is copied, so other tenants have its values too"),
                SecretSource::Given(_) => format!("the secret {secret} is given, and no call returns given values"),
                SecretSource::Generate { .. } | SecretSource::Texts => format!("the secret {secret} does not generate the key {key}"),
            },
            None => format!("Roadstead writes no secret {secret}"),
        };
        findings.add(format!("spec.outputs.{name}"), format!("{cause}: name a key under `generate` of a secret"));
    }
}

/// Refuses outputs of a secret that was a copy. Tenants keep the copied values when a version begins to generate the secret.
pub(crate) fn check_change(old: &Template, new: &Template, findings: &mut Findings) {
    for (name, Output { secret, .. }) in &new.outputs {
        if old.secrets.get(secret).is_some_and(|before| matches!(before.source, SecretSource::Copy { .. })) {
            let problem = format!("existing tenants keep the copied values of the secret {secret}: generate the value in a new secret");
            findings.add(format!("spec.outputs.{name}"), problem);
        }
    }
}
