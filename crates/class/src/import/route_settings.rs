//! Converts the settings of routes to fields of `network.expose`, and adds notes for the settings that a class cannot express.

use serde_json::{Map, Value, json};

use super::draft::{Notes, Object, Topic};
use crate::expose::{MAX_TIMEOUT_S, MIN_BODY_BYTES};
use crate::fields::list;
use crate::units::{bytes, bytes_text, duration};

/// Prefixes of annotations that describe the installation or choose the controller.
const IGNORED: [&str; 3] = ["kubectl.", "meta.helm.sh/", "kubernetes.io/ingress.class"];
/// Annotations that request certificates.
const ISSUERS: [&str; 3] = ["cert-manager.io/cluster-issuer", "cert-manager.io/issuer", "kubernetes.io/tls-acme"];

/// The largest limits of all routes to the exposed Service.
#[derive(Default)]
pub(super) struct RouteSettings {
    https: bool,
    /// `u64::MAX` if there is no limit.
    max_body_bytes: Option<u64>,
    timeout_s: Option<u64>,
}

impl RouteSettings {
    pub(super) fn add(&mut self, route: &Object, notes: &mut Notes) {
        let spec = &route.body["spec"];
        if list(spec, "tls").count() > 0 {
            self.https = true;
            notes.add(Topic::ToDo, route, "tls became `https: true`: join the clusters with --cluster-issuer");
        }
        let annotations = route.body["metadata"]["annotations"].as_object().into_iter().flatten().map(|(key, value)| (key.clone(), value));
        let filters = list(spec, "rules").filter_map(|rule| Some(("filters".to_owned(), rule.get("filters")?)));
        let timeouts = list(spec, "rules").filter_map(|rule| rule["timeouts"].as_object()).flatten();
        let timeouts = timeouts.map(|(field, value)| (format!("timeouts.{field}"), value));
        for (setting, value) in annotations.chain(filters).chain(timeouts) {
            if IGNORED.iter().any(|prefix| setting.starts_with(prefix)) || (self.https && ISSUERS.contains(&setting.as_str())) {
                continue;
            }
            if let Some(field) = self.convert(&setting, &value.as_str().map_or_else(|| value.to_string(), str::to_owned)) {
                notes.add(Topic::Changed, route, format!("{setting} became spec.network.expose.{field}"));
            } else if ["auth", "source-range"].iter().any(|word| setting.contains(word)) {
                notes.add(
                    Topic::ToDo,
                    route,
                    format!("{setting} restricted access and is left out: protect the application in another way"),
                );
            } else if let Some(change) = changes_requests(&setting, value) {
                notes.add(Topic::ToDo, route, format!("{setting} is left out, so {change}: adapt the application, or add a reverse proxy"));
            } else {
                notes.add(Topic::LeftOut, route, format!("{setting}: a class has no such setting, or does not allow its value"));
            }
        }
    }

    /// Returns the name of the class's field, if the setting was converted.
    fn convert(&mut self, setting: &str, value: &str) -> Option<&'static str> {
        match setting.rsplit('/').next()? {
            "proxy-body-size" | "client-max-body-size" => {
                // The units of nginx are binary.
                let unit = if value.ends_with(|c: char| c.is_ascii_digit()) { "" } else { "i" };
                let size = bytes(&json!(value.to_ascii_uppercase() + unit)).map(|size| if size == 0 { u64::MAX } else { size });
                self.max_body_bytes = self.max_body_bytes.max(Some(size.filter(|size| *size >= MIN_BODY_BYTES)?));
                Some("maxBodySize")
            }
            "proxy-read-timeout" | "proxy-send-timeout" | "response-timeout" | "timeouts.request" | "timeouts.backendRequest" => {
                let seconds = value.parse().ok().or_else(|| duration(value).map(|length| length.0.div_ceil(1000)));
                self.timeout_s = self.timeout_s.max(Some(seconds.filter(|seconds| (1..=MAX_TIMEOUT_S).contains(seconds))?));
                Some("timeout")
            }
            _ => None,
        }
    }

    /// The fields of `network.expose`.
    pub(super) fn fields(&self) -> Map<String, Value> {
        let size = |bytes| if bytes == u64::MAX { "unlimited".to_owned() } else { bytes_text(bytes) };
        let fields = [
            ("https", self.https.then_some(json!(true))),
            ("maxBodySize", self.max_body_bytes.map(|bytes| json!(size(bytes)))),
            ("timeout", self.timeout_s.map(|seconds| json!(format!("{seconds}s")))),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }
}

/// What the application receives without this setting; `None` if the requests stay the same.
fn changes_requests(setting: &str, value: &Value) -> Option<&'static str> {
    let value = value.to_string().to_ascii_lowercase();
    match setting.rsplit('/').next()? {
        "backend-protocol" | "ssl-passthrough" | "ssl-services" | "grpc-services"
            if !["\"http\"", "\"false\""].contains(&value.as_str()) =>
        {
            Some("requests arrive as plain HTTP")
        }
        "rewrite-target" | "rewrites" | "app-root" if value != "\"/\"" => Some("requests keep their path"),
        "filters" if value.contains("urlrewrite") => Some("requests keep their path"),
        _ => None,
    }
}
