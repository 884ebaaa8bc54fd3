//! Plans a tenant's secrets. The plans contain no generated or copied values.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::certificates::secret_of;
use super::{RenderError, RenderedObject, Renderer, setting};
use crate::expression::Engine;
use crate::fields::list;
use crate::rendered::{SecretPlan, SecretSource};
use crate::secret_text::{SecretText, TextPart};
use crate::secrets::Secret;

impl Renderer<'_> {
    pub(super) fn secrets(&self, engine: &Engine, context: &minijinja::Value) -> Result<Vec<SecretPlan>, RenderError> {
        let plan = |secret: &Secret| {
            let fields = match secret.source {
                // A copy gets its type from the original. A type that is set here could conflict with the original's type.
                SecretSource::Copy { .. } => json!({}),
                SecretSource::Generate { .. } | SecretSource::Texts | SecretSource::Given(_) => json!({"type": secret.of_type}),
            };
            let texts = secret.texts.iter().map(|(key, text)| {
                evaluated(engine, context, &format!("secret {}: data.{key}", secret.name), text).map(|text| (key.clone(), text))
            });
            Ok(SecretPlan {
                manifest: self.own("v1", "Secret", secret.name.as_str(), fields),
                source: secret.source.clone(),
                texts: texts.collect::<Result<_, _>>()?,
                restart_on_change: secret.restart_on_change,
            })
        };
        self.class.template.secrets.written.iter().map(plan).collect()
    }

    /// See [`crate::Rendered::moving_secrets`]. A Certificate for one of the tenant's hostnames needs no `moves`: its clients are outside of
    /// the cluster, and the target's issuer may be unable to issue it before traffic arrives.
    pub(super) fn moving_secrets(&self, objects: &[RenderedObject]) -> BTreeSet<String> {
        let is_hostname = |name: &Value| self.tenant.hostnames.iter().any(|hostname| name == hostname);
        let for_hostnames = objects.iter().filter(|object| list(&object.body["spec"], "dnsNames").any(is_hostname));
        let certificates = for_hostnames.filter_map(|object| secret_of(&object.body)).map(str::to_owned);
        let moves_anyway = self.certificate_secrets();
        certificates.chain(self.class.template.secrets.moving.iter().cloned()).filter(|name| !moves_anyway.contains(name)).collect()
    }
}

/// Evaluates the expressions of a text. `at` names the text in messages.
fn evaluated(engine: &Engine, context: &minijinja::Value, at: &str, text: &SecretText) -> Result<SecretText, RenderError> {
    const FIELD: &str = "spec.secrets";
    let part = |part: &TextPart| match part {
        TextPart::Generated(_) => Ok(part.clone()),
        TextPart::Fixed(written) => match setting(engine, context, FIELD, at, written)? {
            Value::Null => Ok(TextPart::Fixed(String::new())),
            Value::String(text) => Ok(TextPart::Fixed(text)),
            value @ (Value::Bool(_) | Value::Number(_)) => Ok(TextPart::Fixed(value.to_string())),
            Value::Array(_) | Value::Object(_) => Err(RenderError::Setting {
                field: FIELD,
                problem: format!("{at}: {written} gives a list or a map: use the filter `tojson`"),
            }),
        },
    };
    text.0.iter().map(part).collect::<Result<_, _>>().map(SecretText)
}
