//! JSON Schemas of the documents, generated from their types, for editors and other checks.

use serde_json::{Value, json};

use crate::backup::StoreSpec;
use crate::class::ClassSpec;
use crate::cluster::ClusterSpec;
use crate::document::{API_VERSION, Envelope, Kind};
use crate::policy::PolicySpec;
use crate::pool::PoolSpec;
use crate::tenant::TenantSpec;
use crate::window::WindowSpec;

/// The JSON Schema of a kind.
#[must_use]
pub fn of(kind: Kind) -> Value {
    let schema = match kind {
        Kind::Policy => schemars::schema_for!(Envelope<PolicySpec>),
        Kind::Pool => schemars::schema_for!(Envelope<PoolSpec>),
        Kind::Store => schemars::schema_for!(Envelope<StoreSpec>),
        Kind::Class => schemars::schema_for!(Envelope<ClassSpec>),
        Kind::Cluster => schemars::schema_for!(Envelope<ClusterSpec>),
        Kind::Window => schemars::schema_for!(Envelope<WindowSpec>),
        Kind::Tenant => schemars::schema_for!(Envelope<TenantSpec>),
    };
    let mut schema = schema.to_value();
    if let Some(fields) = schema.pointer_mut("/$defs/Metadata/properties").and_then(Value::as_object_mut).filter(|_| kind != Kind::Tenant) {
        fields.retain(|field, _| field != "labels");
    }
    schema["title"] = json!(kind.name());
    schema["$id"] = json!(format!("https://roadstead.dev/schema/v1/{}.json", kind.lower()));
    schema["properties"]["kind"]["const"] = json!(kind.name());
    schema["properties"]["apiVersion"]["const"] = json!(API_VERSION);
    schema
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_a_schema_without_additional_properties() {
        for kind in Kind::ALL {
            let schema = of(kind);
            assert_eq!(schema["additionalProperties"], json!(false), "{kind}");
            assert_eq!(schema["properties"]["kind"]["const"], json!(kind.name()));
            assert!(schema["properties"]["spec"].is_object(), "{kind}");
        }
    }
}
