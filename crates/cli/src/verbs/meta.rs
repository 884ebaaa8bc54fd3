//! `schema` and `completion`: print the JSON Schema of documents, and completion scripts for shells.

use clap::builder::TypedValueParser;
use clap::{Args, Command};
use clap_complete::Shell;
use roadstead_documents::document::Kind;
use roadstead_documents::schema;

use super::kinds::{Word, kind};
use crate::failure::Failure;
use crate::output::{json, out};

/// Arguments of `roadstead schema`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  roadstead schema tenant > tenant.schema.json")]
pub struct Schema {
    /// Kind of document, in singular, plural or short.
    #[arg(value_parser = Word::Document.try_map(|word| kind(&word)))]
    kind: Kind,
}

impl Schema {
    /// Prints the schema.
    ///
    /// # Errors
    /// Never.
    pub fn run(&self) -> Result<(), Failure> {
        out(&json(&schema::of(self.kind))?);
        Ok(())
    }
}

/// Arguments of `roadstead completion`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  source <(roadstead completion bash)\n  roadstead completion zsh > ~/.zfunc/_roadstead")]
pub struct Completion {
    /// Shell.
    shell: Shell,
}

impl Completion {
    /// Prints the script for the commands of `root`.
    ///
    /// # Errors
    /// Never.
    pub fn run(&self, mut root: Command) -> Result<(), Failure> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut root, "roadstead", &mut script);
        out(&String::from_utf8_lossy(&script));
        Ok(())
    }
}
