//! Chooses the Service for the tenants' hostnames.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::draft::{Draft, Object, Topic};
use super::route_settings::RouteSettings;
use super::services::Backend;
use crate::fields::{list, text};
use crate::services::is_public;

/// Ports on which applications usually serve HTTP.
const HTTP_PORTS: [u16; 4] = [80, 8080, 8000, 3000];

/// How requests reach a tenant.
pub(super) struct Network {
    pub(super) expose: Option<Backend>,
    /// The hostnames that lead to the exposed Service in the input.
    pub(super) hostnames: BTreeSet<String>,
    settings: RouteSettings,
    /// The entries of `network.open`.
    open: Vec<Value>,
}

impl Network {
    /// The entries of the field `network` of the class.
    pub(super) fn field(&self) -> Map<String, Value> {
        let mut network = Map::new();
        if let Some((service, port)) = &self.expose {
            let mut expose = Value::Object(self.settings.fields());
            (expose["service"], expose["port"]) = (json!(service), json!(port));
            network.insert("expose".to_owned(), expose);
        }
        if !self.open.is_empty() {
            network.insert("open".to_owned(), json!(self.open));
        }
        network
    }
}

/// A rule of an Ingress or HTTPRoute.
struct Rule<'a> {
    route: &'a Object,
    hostnames: Vec<&'a str>,
    path: &'a str,
    service: &'a str,
    /// The port's number or name.
    port: &'a Value,
}

/// Converts the routes. `chosen` is the author's choice.
pub(super) fn convert(routes: &[Object], chosen: Option<&Backend>, draft: &mut Draft) -> Result<Network, Vec<String>> {
    if let Some((service, port)) = chosen.filter(|(service, port)| backend(draft, service, &Value::from(*port)).is_none()) {
        return Err(vec![format!("--expose {service}:{port}: the input has no such Service and port; choose one of [{}]", choices(draft))]);
    }
    let mut rules: Vec<Rule<'_>> = routes.iter().flat_map(rules_of).collect();
    rules.sort_by_key(|rule| rule.path.len());
    let routed = chosen.cloned().or_else(|| rules.iter().find_map(|rule| backend(draft, rule.service, rule.port)));
    let expose = routed.or_else(|| guess(draft));
    let mut hostnames = BTreeSet::new();
    let (mut has_root, mut settings, mut routed) = (false, RouteSettings::default(), Vec::from_iter(expose.clone()));
    for Rule { route, hostnames: names, path, service, port } in rules {
        let found = backend(draft, service, port);
        routed.extend(found.clone());
        if found.is_some() && found == expose {
            settings.add(route, &mut draft.notes);
            hostnames.extend(names.into_iter().filter(|name| name.contains('.') && !name.contains('*')).map(str::to_owned));
            has_root |= path == "/";
            if !has_root {
                draft.notes.add(
                    Topic::ToDo,
                    route,
                    format!("routed only {path}, but the class exposes all paths: check that they may be public"),
                );
            }
            draft.notes.add(Topic::Changed, route, "became spec.network.expose; each tenant has its own hostnames");
        } else {
            let (topic, why) = match found {
                Some(_) => {
                    (Topic::ToDo, "is left out, because a class exposes one port of one Service: add a reverse proxy if clients need it")
                }
                None => (Topic::LeftOut, "the input has no such Service and port"),
            };
            draft.notes.add(topic, route, format!("{}{path} to {service}:{port}: {why}", names.join(",")));
        }
    }
    let open = super::services::convert(&routed, expose.as_ref(), draft);
    draft.notes.add(
        Topic::ToDo,
        "spec.network.egress",
        "pods reach only their own tenant and DNS: add mail servers and other destinations",
    );
    Ok(Network { expose, hostnames, settings, open })
}

fn rules_of<'a>(route: &'a Object) -> Vec<Rule<'a>> {
    let spec = &route.body["spec"];
    let mut rules = Vec::new();
    let mut add = |hostnames, path: &'a Value, backend: &'a Value| {
        let first = |pointers: &[&str]| pointers.iter().find_map(|pointer| backend.pointer(pointer)).unwrap_or(&Value::Null);
        let service = text(first(&["/service/name", "/serviceName", "/name"]), "");
        let port = first(&["/service/port/number", "/service/port/name", "/servicePort", "/port"]);
        let path = path.as_str().filter(|path| !matches!(*path, "" | "/*")).unwrap_or("/");
        rules.push(Rule { route, hostnames, path, service, port });
    };
    for rule in list(spec, "rules") {
        let hostnames = || list(spec, "hostnames").chain([&rule["host"]]).filter_map(Value::as_str).collect::<Vec<_>>();
        list(&rule["http"], "paths").for_each(|path| add(hostnames(), &path["path"], &path["backend"]));
        list(rule, "backendRefs").for_each(|backend| add(hostnames(), &rule["matches"][0]["path"]["value"], backend));
    }
    if let Some(backend) = spec.get("defaultBackend").or(spec.get("backend")) {
        add(Vec::new(), &Value::Null, backend);
    }
    rules
}

/// All TCP ports of Services that select pods, each with its name and number.
fn ports(draft: &Draft) -> impl Iterator<Item = (&Object, &str, u16)> {
    draft.of_kind("Service").filter(|service| service.body["spec"]["selector"].is_object()).flat_map(|service| {
        let tcp = list(&service.body["spec"], "ports").filter(|port| matches!(text(port, "/protocol"), "" | "TCP"));
        tcp.filter_map(move |port| Some((service, text(port, "/name"), u16::try_from(port["port"].as_u64()?).ok()?)))
    })
}

/// The values that `--expose` accepts.
fn choices(draft: &Draft) -> String {
    ports(draft).map(|(service, _, port)| format!("{}:{port}", service.name)).collect::<Vec<_>>().join(", ")
}

fn backend(draft: &Draft, service: &str, port: &Value) -> Option<Backend> {
    let found = ports(draft).find(|(other, name, number)| other.name == service && (*port == *name || *port == *number));
    found.map(|(_, _, number)| (service.to_owned(), number))
}

/// Chooses an HTTP port for an input without routes. Never publishes a Service that was internal.
fn guess(draft: &mut Draft) -> Option<Backend> {
    let found = ports(draft)
        .find(|(service, name, port)| is_public(&service.body) && (matches!(*name, "http" | "web") || HTTP_PORTS.contains(port)));
    let found = found.map(|(service, _, port)| (service.name.clone(), port));
    if found.is_none() {
        let known = choices(draft);
        let text = format!(
            "the input has no route and no public HTTP port, so hostnames get no route: import again with --expose and one of [{known}]"
        );
        draft.notes.add(Topic::ToDo, "spec.network.expose", text);
    }
    found
}
