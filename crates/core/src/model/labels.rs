//! The labels of a tenant. They serve filters, cohorts and usage, and never reach a cluster's objects.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Shape;

/// The maximum number of labels of one tenant.
pub const MAX_TENANT_LABELS: usize = 32;
/// The maximum length of a label's key, in bytes.
const MAX_KEY_LEN: usize = 63;
/// The maximum length of a label's value, in bytes.
const MAX_VALUE_LEN: usize = 128;

/// Labels by key. The default has none, and leaves a tenant's labels unchanged in an update. Every other value requires
/// [`super::FeatureLevel::BACKENDS`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Labels(Option<(Shape, Arc<BTreeMap<String, String>>)>);

impl Labels {
    /// The value with which an update removes all labels. No tenant stores it.
    #[must_use]
    pub fn removal() -> Self {
        Self(Some((Shape::V1, Arc::default())))
    }

    /// Whether an update with this value replaces the labels.
    #[must_use]
    pub fn is_given(&self) -> bool {
        self.0.is_some()
    }

    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.as_ref()?.1.get(key).map(String::as_str)
    }

    #[must_use]
    pub fn to_map(&self) -> BTreeMap<String, String> {
        self.0.as_ref().map(|(_, map)| BTreeMap::clone(map)).unwrap_or_default()
    }

    /// The labels of a tenant that had `stored`, after an update with this value.
    pub(crate) fn applied_to(&self, stored: &Self) -> Self {
        match &self.0 {
            None => stored.clone(),
            Some((_, map)) if map.is_empty() => Self::default(),
            Some(_) => self.clone(),
        }
    }

    /// Checks one label. Its characters need no escapes in filters and lists.
    ///
    /// # Errors
    /// The rule that the key or the value breaks.
    pub fn check(key: &str, value: &str) -> Result<(), String> {
        let has_only = |text: &str, signs: &str| text.chars().all(|it| it.is_ascii_alphanumeric() || signs.contains(it));
        if key.len() > MAX_KEY_LEN || !key.starts_with(|it: char| it.is_ascii_alphanumeric()) || !has_only(key, "-_./") {
            return Err(format!("a key has 1 to {MAX_KEY_LEN} letters, digits and any of - _ . /, and begins with a letter or digit"));
        }
        if value.len() > MAX_VALUE_LEN || !has_only(value, "-_./@:+") {
            return Err(format!("a value has at most {MAX_VALUE_LEN} letters, digits and any of - _ . / @ : +"));
        }
        Ok(())
    }

    /// Reads a label that is written as `key=value`.
    ///
    /// # Errors
    /// The text has another form, or breaks a rule of [`Self::check`].
    pub fn parse_pair(text: &str) -> Result<(String, String), String> {
        let (key, value) = text.split_once('=').ok_or("write the label as KEY=VALUE")?;
        Self::check(key, value).map(|()| (key.to_owned(), value.to_owned()))
    }
}

impl From<BTreeMap<String, String>> for Labels {
    fn from(map: BTreeMap<String, String>) -> Self {
        Self((!map.is_empty()).then(|| (Shape::V1, Arc::new(map))))
    }
}
