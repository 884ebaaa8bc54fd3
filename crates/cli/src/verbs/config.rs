//! `config`: shows and changes contexts.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use roadstead_client::Context;

use crate::config;
use crate::config::Config;
use crate::failure::{Exit, Failure};
use crate::output::{Table, out, print_line, yaml};

/// Contexts: addresses and certificate of a placement service.
#[derive(Debug, Subcommand)]
pub enum ConfigVerb {
    /// List the contexts; a star marks the current one.
    #[command(after_help = "Examples:\n  roadstead config get-contexts")]
    #[command(alias = "list")]
    GetContexts,
    /// Select the current context.
    #[command(after_help = "Examples:\n  roadstead config use-context production")]
    UseContext {
        /// Name of the context.
        name: String,
    },
    /// Print the name of the current context.
    #[command(after_help = "Examples:\n  roadstead config current-context")]
    CurrentContext,
    /// Create or change a context. The first context becomes the current one.
    #[command(after_help = "Examples:
  roadstead config set-context production \\
      --server r1.example.com:7420 --server r2.example.com:7420 \\
      --ca pki/ca-bundle.crt \\
      --cert pki/admin-alice.crt --key pki/admin-alice.key")]
    SetContext(SetContext),
    /// Remove a context.
    #[command(after_help = "Examples:\n  roadstead config delete-context trial")]
    DeleteContext {
        /// Name of the context.
        name: String,
    },
    /// Print the config file.
    #[command(after_help = "Examples:\n  roadstead config view")]
    #[command(alias = "show")]
    View,
}

/// Arguments of `roadstead config set-context`.
#[derive(Debug, Args)]
pub struct SetContext {
    /// Name of the context.
    name: String,
    /// Address of a replica; repeatable.
    #[arg(long = "server", value_name = "HOST:PORT")]
    servers: Vec<String>,
    /// Trusted certificate authorities (PEM).
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Certificate (PEM).
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// Private key of the certificate (PEM).
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
}

impl ConfigVerb {
    /// Runs the command.
    ///
    /// # Errors
    /// The config file cannot be read or written, or the context does not exist.
    pub fn run(self) -> Result<(), Failure> {
        let path = config::path()?;
        let mut config = Config::load(&path)?;
        match self {
            Self::GetContexts => {
                let mut table = Table::new(&["CURRENT", "NAME", "SERVERS", "CERTIFICATE"]);
                for (name, context) in &config.contexts {
                    let star = if config.current_context.as_ref() == Some(name) { "*" } else { "" };
                    let certificate = context.cert.display().to_string();
                    table.row(vec![star.to_owned(), name.clone(), context.servers.join(","), certificate]);
                }
                table.print();
                return Ok(());
            }
            Self::CurrentContext => {
                let current = config.current_context.ok_or_else(|| {
                    Failure::new(Exit::NotFound, "no context is selected: `roadstead config use-context NAME` selects one")
                })?;
                out(&(current + "\n"));
                return Ok(());
            }
            Self::View => {
                out(&yaml(&[&config])?);
                return Ok(());
            }
            Self::UseContext { name } => {
                config.context(Some(&name), &path)?;
                print_line!("current context: `{name}`");
                config.current_context = Some(name);
            }
            Self::SetContext(set) => set.apply(&mut config)?,
            Self::DeleteContext { name } => {
                if super::login::is_logged_in(&path, &name, &config.context(Some(&name), &path)?) {
                    let failure = Failure::new(Exit::Conflict, format!("the context `{name}` has a login, which would stay valid"));
                    return Err(failure.hint(format!("end it first: roadstead logout --context {name}")));
                }
                config.contexts.remove(&name);
                config.current_context.take_if(|current| *current == name);
                print_line!("context `{name}` removed");
            }
        }
        config.save(&path)
    }
}

impl SetContext {
    fn apply(self, config: &mut Config) -> Result<(), Failure> {
        let mut context = config.contexts.get(&self.name).cloned().unwrap_or_default();
        if !self.servers.is_empty() {
            let addresses = self.servers.iter().map(|server| roadstead_client::endpoints::address(server).map(str::to_owned));
            context.servers = addresses.collect::<Result<_, _>>()?;
        }
        for (slot, file) in [(&mut context.ca, self.ca), (&mut context.cert, self.cert), (&mut context.key, self.key)] {
            if let Some(file) = file {
                *slot = std::path::absolute(file)?;
            }
        }
        let Context { servers, ca, cert, key } = &context;
        let missing = [("--server", servers.is_empty()), ("--ca", unset(ca)), ("--cert", unset(cert)), ("--key", unset(key))];
        if let Some((flag, _)) = missing.iter().find(|(_, missing)| *missing) {
            return Err(Failure::usage(format!("context `{}` is incomplete: add {flag}", self.name)));
        }
        config.contexts.insert(self.name.clone(), context);
        config.current_context.get_or_insert(self.name.clone());
        print_line!("context `{}` set", self.name);
        Ok(())
    }
}

fn unset(path: &std::path::Path) -> bool {
    path.as_os_str().is_empty()
}
