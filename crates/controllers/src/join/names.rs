//! Names and labels of an agent's objects.

use serde_json::{Value, json};

/// The image that `cargo xtask dist` builds.
pub const IMAGE: &str = concat!("roadstead:", env!("CARGO_PKG_VERSION"));
/// Namespace of the agent.
pub const NAMESPACE: &str = "roadstead-system";
/// Name of the agent's service account and of most of its objects.
pub const AGENT: &str = "roadstead-agent";
/// Field manager of the agent in the API server.
pub const MANAGER: &str = "roadstead";
/// Annotation that explains to people why an object exists.
pub const REASON_ANNOTATION: &str = "roadstead.dev/why";
/// Secret in which the agent stores its certificate.
pub const IDENTITY_SECRET: &str = "roadstead-agent-identity";
/// Secret with the agent's token.
pub const TOKEN_SECRET: &str = "roadstead-agent-join";
/// Name of the container.
pub(super) const CONTAINER: &str = "agent";
/// Volume with a certificate that the agent does not renew itself.
pub(super) const PKI_VOLUME: &str = "pki";

/// API version and kind, as in `apps/v1` and `Deployment`.
pub type Kind = (String, String);

/// Labels of all objects of the agent.
#[must_use]
pub fn labels() -> Value {
    json!({"app.kubernetes.io/name": AGENT, "app.kubernetes.io/part-of": "roadstead"})
}
