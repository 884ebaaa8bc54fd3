//! Prints Kubernetes objects in the forms that kubectl accepts.

use serde::Serialize;

use crate::failure::Failure;
use crate::output::{ManifestFormat, json, out, yaml};

pub(super) fn print(objects: &[impl Serialize], format: ManifestFormat) -> Result<(), Failure> {
    out(&match format {
        ManifestFormat::Yaml => yaml(objects)?,
        ManifestFormat::Json => json(&serde_json::json!({"apiVersion": "v1", "kind": "List", "items": objects}))?,
    });
    Ok(())
}
