//! Texts in secrets. A text may contain generated values, which only the tenant's cluster knows, so the agent completes the text.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde::Serialize;

/// The characters that may have a special meaning in a part of a URL: all except the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Escapes a value for use as user, password, path segment or query value of a URL.
pub(crate) fn url_encoded(value: &[u8]) -> String {
    percent_encode(value, RESERVED).to_string()
}

/// A generated value in a text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GeneratedValue {
    /// Name of the secret.
    pub secret: String,
    /// A generated key of the secret.
    pub key: String,
    /// Whether the value is escaped for a URL.
    pub is_url_encoded: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum TextPart {
    Fixed(String),
    Generated(GeneratedValue),
}

/// The value of one key in a secret's `data`. It contains the names of generated values, but not the values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SecretText(pub(crate) Vec<TextPart>);

impl SecretText {
    /// The generated values that the text contains.
    pub fn generated_values(&self) -> impl Iterator<Item = &GeneratedValue> {
        self.0.iter().filter_map(|part| match part {
            TextPart::Generated(value) => Some(value),
            TextPart::Fixed(_) => None,
        })
    }

    /// The complete text; `None` if `read` does not find one of the generated values.
    pub fn complete(&self, read: impl Fn(&GeneratedValue) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
        let mut text = Vec::new();
        for part in &self.0 {
            match part {
                TextPart::Fixed(fixed) => text.extend(fixed.as_bytes()),
                TextPart::Generated(value) if value.is_url_encoded => text.extend(url_encoded(&read(value)?).into_bytes()),
                TextPart::Generated(value) => text.extend(read(value)?),
            }
        }
        Some(text)
    }
}
