//! The Prometheus metrics of a portal. No label contains a tenant or a token.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct StatusLabel {
    pub(crate) status: u16,
}

#[derive(Default)]
pub(crate) struct Metrics {
    pub(crate) calls: Family<StatusLabel, Counter>,
    pub(crate) connections: Gauge,
}

impl Metrics {
    /// All metrics in the text format. `issuer_expiry_unix_s` is 0 if the issuer cannot be used.
    pub(crate) fn encode(&self, is_in_touch: bool, issuer_expiry_unix_s: i64) -> String {
        let mut registry = Registry::with_prefix("roadstead_portal");
        let gauge = |value: i64| {
            let gauge: Gauge = Gauge::default();
            gauge.set(value);
            gauge
        };
        registry.register("calls", "Answered calls, by HTTP status", self.calls.clone());
        registry.register("connections", "Open connections", self.connections.clone());
        registry.register("in_touch", "1 if the portal knows which tokens are valid", gauge(is_in_touch.into()));
        registry.register("issuer_expiry_timestamp_seconds", "When the portal's issuer expires", gauge(issuer_expiry_unix_s));
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).expect("writing to a string cannot fail");
        text
    }
}
