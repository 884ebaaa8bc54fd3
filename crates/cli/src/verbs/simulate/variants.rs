//! `--vary`: the same fleet with other settings in the pools that rent.

use std::path::Path;

use roadstead_documents::document::{API_VERSION, Spec};
use roadstead_documents::files::Loaded;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::input::load_text;

/// The most combinations of settings. More lines could not be told apart in a plot.
const MAX_VARIANTS: usize = 24;

/// A field below `spec.cloud`, and its values.
#[derive(Clone, Debug)]
pub(super) struct Vary(String, Vec<String>);

impl Vary {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (field, values) = text.split_once('=').unwrap_or((text, ""));
        let values: Vec<String> = values.split(',').map(|value| value.trim().to_owned()).collect();
        if values.iter().any(String::is_empty) {
            return Err("write a field of `cloud` with its values, as in waiting.percent=0.5,1,5".to_owned());
        }
        Ok(Self(field.trim().trim_start_matches("spec.").trim_start_matches("cloud.").to_owned(), values))
    }
}

#[derive(Clone)]
pub(super) struct Variant {
    /// Each varied field with its value.
    pub(super) settings: Vec<(String, String)>,
    /// The fleet, and then each later change.
    pub(super) documents: Vec<Vec<Loaded>>,
}

/// One variant for each combination of values.
pub(super) fn all(documents: Vec<Vec<Loaded>>, varied: &[Vary]) -> Result<Vec<Variant>, Failure> {
    if varied.iter().map(|vary| vary.1.len()).fold(1, usize::saturating_mul) > MAX_VARIANTS {
        return Err(Failure::usage(format!("--vary allows at most {MAX_VARIANTS} combinations")));
    }
    varied.iter().try_fold(vec![Variant { settings: Vec::new(), documents }], |variants, Vary(field, values)| {
        let with = |variant: &Variant, value| {
            variant.clone().with(field, value).map_err(|why| Failure::usage(format!("--vary {field}={value}: {why}")))
        };
        variants.iter().flat_map(|variant| values.iter().map(move |value| with(variant, value.as_str()))).collect()
    })
}

impl Variant {
    fn with(mut self, field: &str, value: &str) -> Result<Self, String> {
        let subject = |field: &str| if field.starts_with("waiting") { "waiting".to_owned() } else { field.to_owned() };
        let clashes = |other: &str| {
            other == field || matches!([&*subject(other), &*subject(field)], ["waiting", "probability"] | ["probability", "waiting"])
        };
        if let Some((other, _)) = self.settings.iter().find(|(other, _)| clashes(other)) {
            return Err(format!("it would replace --vary {other}"));
        }
        let mut pools = 0;
        for item in self.documents.iter_mut().flatten() {
            let Spec::Pool(pool) = &mut item.document.spec else { continue };
            let Some(cloud) = &mut pool.cloud else { continue };
            // A goal would replace the probability.
            cloud.waiting.take_if(|_| field == "probability");
            let mut document = json!({"apiVersion": API_VERSION, "kind": "Pool", "metadata": {"name": item.document.name}, "spec": pool});
            let slot =
                field.split('.').try_fold(&mut document["spec"]["cloud"], |at, key| (at.is_object() || at.is_null()).then(|| &mut at[key]));
            *slot.ok_or("`cloud` has no such field")? = serde_json::from_str(value).unwrap_or_else(|_| Value::from(value));
            let changed = load_text(&item.file, Path::new("."), document.to_string().as_bytes());
            item.document = changed.map_err(|mut bad| bad.0.swap_remove(0).message)?.swap_remove(0).document;
            pools += 1;
        }
        self.settings.push((field.to_owned(), value.to_owned()));
        if pools == 0 { Err("no pool has a `cloud`".to_owned()) } else { Ok(self) }
    }
}
