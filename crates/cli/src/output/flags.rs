//! The flag `-o`: [`Output`] for commands that print objects, [`Report`] for commands that print sentences.

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use serde::Serialize;

use super::listing::Style;
use super::{Format, json, out, yaml};
use crate::failure::Failure;

impl Format {
    /// Whether this is a table or a text, which no program should parse.
    #[must_use]
    pub fn is_for_people(self) -> bool {
        matches!(self, Self::Table | Self::Wide)
    }

    /// `document` as JSON or YAML; in every other format, the result of `text`.
    ///
    /// # Errors
    /// Serializer errors.
    pub fn render(self, document: &impl Serialize, text: impl FnOnce() -> String) -> Result<String, Failure> {
        match self {
            Self::Json => json(document),
            Self::Yaml => yaml(&[document]),
            Self::Table | Self::Wide | Self::Name => Ok(text()),
        }
    }
}

/// `-o table|wide|json|yaml|name`.
#[derive(Clone, Copy, Debug, Args)]
pub struct Output {
    /// Output format.
    #[arg(short = 'o', long = "output", value_name = "OUTPUT", default_value = "table")]
    pub format: Format,
}

impl Output {
    /// The format, with headings.
    #[must_use]
    pub fn style(self) -> Style {
        Style { format: self.format, headings: true }
    }
}

/// `-o text|json|yaml`. A command prints its sentences as it goes, and its document at the end; the format decides which of them appear.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Report {
    /// Output format.
    #[arg(short = 'o', long = "output", value_name = "OUTPUT", default_value = "text", value_parser = report_format())]
    pub format: Format,
}

fn report_format() -> impl TypedValueParser<Value = Format> {
    let words = [PossibleValue::new("text").aliases(["table", "name"]), PossibleValue::new("json"), PossibleValue::new("yaml")];
    PossibleValuesParser::new(words).map(|word| match word.as_str() {
        "json" => Format::Json,
        "yaml" => Format::Yaml,
        _ => Format::Table,
    })
}

impl Report {
    /// Prints sentences, unless a document is requested.
    pub fn text(self, text: &str) {
        if self.format.is_for_people() {
            out(text);
        }
    }

    /// Prints a document, if one is requested.
    ///
    /// # Errors
    /// Serializer errors.
    pub fn document(self, document: &impl Serialize) -> Result<(), Failure> {
        out(&self.format.render(document, String::new)?);
        Ok(())
    }
}
