//! `secret`: gives tenants secrets of their own, and backup stores their credentials. Values come from files or standard input, never from arguments, and are never printed.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Read};
use std::path::Path;

use clap::{Args, Subcommand};
use roadstead_api::v1;
use roadstead_api::v1::secret::{State, Use};
use roadstead_client::calls::consistency;
use roadstead_client::{Client, request_id, send};
use roadstead_controllers::join::needs::parsed;
use roadstead_core::model::secret::{MAX_SECRET_BYTES, SecretValues};
use serde::Serialize;

use super::settling::{should_stop, until_settled_as_is};
use super::waiting::{WAIT_FLAGS, WaitFlags};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::flags::Output;
use crate::output::listing::{Found, Listing, Row, Style};
use crate::output::{Cells, dash_or, out, print_note};

/// The file name that stands for standard input.
const STDIN: &str = "-";

/// Subcommands of `roadstead secret`.
#[derive(Debug, Subcommand)]
pub enum SecretVerb {
    /// Create or replace a secret of a tenant, or the credentials of a backup store.
    Set(Set),
    /// List a tenant's secrets and the secrets that its class asks for, without values.
    List(List),
    /// Delete a secret of a tenant, also from its cluster.
    #[command(alias = "remove")]
    Delete(Delete),
}

impl SecretVerb {
    /// Runs the command.
    ///
    /// # Errors
    /// A file cannot be read, or the call fails.
    pub async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Set(verb) => verb.run().await,
            Self::List(verb) => verb.run().await,
            Self::Delete(verb) => verb.run().await,
        }
    }
}

/// The arguments of a command that changes one secret.
#[derive(Debug, Args)]
struct Target {
    /// Name of the tenant; or store/NAME for the credentials of a backup store.
    tenant: String,
    /// Name of the secret, as in `secrets` of the tenant's class. Omit it for a store.
    #[arg(default_value = "", hide_default_value = true)]
    name: String,
    /// Check whether the command would succeed, but change nothing.
    #[arg(long, conflicts_with = WAIT_FLAGS)]
    dry_run: bool,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    connection: Connection,
}

impl Target {
    fn what(&self) -> String {
        match self.store() {
            Some(_) => format!("credentials of {}", self.tenant),
            None => format!("secret/{} of tenant/{}", self.name, self.tenant),
        }
    }

    fn store(&self) -> Option<&str> {
        self.tenant.strip_prefix("store/")
    }

    /// Gives a store credentials, or removes them.
    async fn put_credentials(&self, store: &str, values: Option<&SecretValues>) -> Result<(), Failure> {
        if !self.name.is_empty() || self.waiting.begin(&self.connection).is_some() {
            let failure = Failure::usage("the credentials of a store take neither a name nor --wait");
            return Err(failure.hint("`roadstead get stores` shows which clusters do not have them yet"));
        }
        let (request_id, name, remove, dry_run) = (request_id(), store.to_owned(), values.is_none(), self.dry_run);
        let request = v1::PutStoreCredentialsRequest { request_id, name, values: values.map(wire).unwrap_or_default(), remove, dry_run };
        let client = self.connection.connect()?;
        send!(client, &format!("change the {}", self.what()), backup, put_store_credentials, request)?;
        self.print(&values.map_or("deleted".to_owned(), |values| format!("set with the keys {}", values.keys().join(", "))));
        Ok(())
    }

    fn print(&self, done: &str) {
        out(&format!("{} {done}{}\n", self.what(), if self.dry_run { " (dry run)" } else { "" }));
    }

    /// Refuses `--wait` if pods may run that the change would not restart, because nothing shows when they have it.
    async fn connect(&self) -> Result<Client, Failure> {
        if self.name.is_empty() {
            return Err(Failure::usage("the name of the secret is missing").hint("write it after the name of the tenant"));
        }
        let client = self.connection.connect()?;
        if self.waiting.begin(&self.connection).is_none() {
            return Ok(client);
        }
        let tenant = client.tenant(&self.tenant, false).await?;
        let spec = tenant.spec.clone().unwrap_or_default();
        let class = client.class(&spec.class, &spec.version, false).await?;
        let restarts =
            || Some(parsed(&class).ok()?.for_tenant(&roadstead_core::model::Name::new(&self.tenant).ok()?).ok()?.restarts_for(&self.name));
        if should_stop(&tenant) || restarts() == Some(true) {
            return Ok(client);
        }
        Err(Failure::usage(format!("a change of {} restarts no pod, so no wait can show that the pods have it", self.what()))
            .hint("leave out --wait, or give the secret `onChange: restart` in the class; nothing was changed"))
    }

    /// With `--wait`, waits until the cluster has carried out the change, and the tenant runs without trouble. Fails if the
    /// secret was changed again. `set_in` is the revision in which the command has set the secret; `None` if it has deleted the secret.
    async fn wait(&self, client: &Client, set_in: Option<v1::Revision>) -> Result<(), Failure> {
        let Some(waiting) = self.waiting.begin(&self.connection) else { return Ok(()) };
        let names = [self.tenant.clone()];
        super::sleep::try_changes(client, &names, &names.clone().into(), waiting).await?;
        until_settled_as_is(client, &names, &names.clone().into(), waiting).await?;
        let stored = secrets(client, &self.tenant, false).await?.into_iter().find(|secret| secret.name == self.name);
        // A secret has the time of the log entry that set it.
        let is_unchanged = match (set_in, stored.and_then(|secret| secret.set_time)) {
            (Some(_), Some(time)) => {
                let events = super::events::since(client, &self.tenant, set_in).await?;
                let setting = events.iter().find(|event| event.kind == "secret-set" && event.time == Some(time));
                setting.is_none_or(|event| event.revision == set_in)
            }
            (set_in, time) => set_in.is_none() && time.is_none(),
        };
        if is_unchanged {
            return Ok(());
        }
        Err(Failure::failed(format!("{} was changed again during the wait", self.what()))
            .hint(format!("`roadstead events {}` shows by which caller", self.tenant)))
    }
}

/// Arguments of `roadstead secret set`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead secret set acme tls --from-file tls.crt --from-file tls.key
  printf %s \"$TOKEN\" | roadstead secret set acme api --from-file token=-
  roadstead secret set acme smtp --from-env-file smtp.env --wait
  roadstead secret set store/vault --from-env-file bucket.env

The service encrypts the values for the agent of the tenant's cluster, so the tenant must be placed.
The credentials of a store reach all clusters that have joined with --moves, also later ones.
No command reads them again. A file is taken as it is, also with a line break at its end.
--wait needs `onChange: restart` in the class, unless the tenant is stopped.")]
pub struct Set {
    #[command(flatten)]
    target: Target,
    /// One value from a file; `-` is standard input. Without KEY, the key is the file's name.
    #[arg(long, value_name = "[KEY=]FILE", required_unless_present = "from_env_file")]
    from_file: Vec<String>,
    /// Values from the lines KEY=VALUE of a file; `-` is standard input. Quotes are part of a value.
    #[arg(long, value_name = "FILE")]
    from_env_file: Vec<String>,
    /// Give a store these credentials even if its bucket refuses them from this machine.
    #[arg(long)]
    i_know: bool,
}

impl Set {
    /// Wrong credentials would replace working ones in every cluster.
    async fn try_credentials(&self, store: &str, values: &SecretValues) -> Result<(), Failure> {
        // The service explains what is wrong with other values.
        if self.i_know || roadstead_wire::setup::check_credentials(values).is_err() {
            return Ok(());
        }
        let location = self.target.connection.connect()?.store(store, false).await?.spec.unwrap_or_default().location;
        match super::backup::bucket::refuses(&location, values).await {
            Some(false) => {}
            None => print_note!("warning: the credentials are untested, because this machine gets no answer from {location}"),
            Some(true) => {
                let failure = Failure::failed(format!("{location} refuses these credentials; nothing was changed"));
                return Err(failure.hint("correct the credentials. If the bucket accepts them only from your clusters, add --i-know"));
            }
        }
        Ok(())
    }

    async fn run(self) -> Result<(), Failure> {
        let (values, target) = (self.values()?, &self.target);
        if let Some(store) = target.store() {
            self.try_credentials(store, &values).await?;
            return target.put_credentials(store, Some(&values)).await;
        }
        let request = v1::PutSecretRequest {
            request_id: request_id(),
            tenant: target.tenant.clone(),
            name: target.name.clone(),
            values: wire(&values),
            dry_run: target.dry_run,
        };
        let client = target.connect().await?;
        let answer = send!(client, &format!("set {}", target.what()), secret, put_secret, request)?;
        let secret = answer.secret.unwrap_or_default();
        target.print(&format!("set with the keys {}", secret.keys.join(", ")));
        for (key, _) in values.expose().iter().filter(|(_, value)| is_one_ended_line(value)) {
            print_note!("note: the value of `{key}` ends with a line break, which is kept; `printf %s` writes none");
        }
        if secret.class_use() == Use::None {
            let (tenant, name) = (&target.tenant, &target.name);
            print_note!("warning: the class of tenant/{tenant} does not ask for `{name}`, so the cluster gets no such Secret yet");
        }
        target.wait(&client, answer.revision).await
    }

    fn values(&self) -> Result<SecretValues, Failure> {
        let files: Vec<(&str, &str)> = self.from_file.iter().map(|source| key_and_file(source)).collect::<Result<_, _>>()?;
        let sources = files.iter().map(|(_, file)| *file).chain(self.from_env_file.iter().map(String::as_str));
        if sources.filter(|file| *file == STDIN).count() > 1 {
            return Err(Failure::usage("standard input can be read only once").hint("give several values with --from-env-file -"));
        }
        let mut pairs = Vec::new();
        for (key, file) in files {
            pairs.push((key.to_owned(), read(&format!("the file for `{key}`"), file)?));
        }
        for file in &self.from_env_file {
            pairs.extend(env_file(file)?);
        }
        let count = pairs.len();
        let values: BTreeMap<String, Vec<u8>> = pairs.into_iter().collect();
        if values.len() < count {
            return Err(Failure::usage("a key is given twice").hint("give each key once"));
        }
        SecretValues::new(values).map_err(|problem| Failure::usage(format!("the secret {problem}")))
    }
}

fn wire<B: From<Vec<u8>>>(values: &SecretValues) -> BTreeMap<String, B> {
    values.expose().iter().map(|(key, value)| (key.clone(), value.clone().into())).collect()
}

/// Parses `[KEY=]FILE`.
fn key_and_file(source: &str) -> Result<(&str, &str), Failure> {
    let named_as_file = || Path::new(source).file_name()?.to_str().filter(|_| source != STDIN).map(|key| (key, source));
    source.split_once('=').or_else(named_as_file).ok_or_else(|| Failure::usage("--from-file needs a key").hint("write --from-file KEY=-"))
}

/// Reads a file or standard input. Messages name it as `what`: a caller may have written a value where the file's name belongs.
fn read(what: &str, file: &str) -> Result<Vec<u8>, Failure> {
    let unreadable = |error: std::io::Error| Failure::usage(format!("{what} cannot be read: {error}"));
    if file == STDIN && std::io::stdin().is_terminal() {
        return Err(Failure::usage("standard input is a terminal, which would show the value").hint("use a pipe or a file"));
    }
    let source: Box<dyn Read> =
        if file == STDIN { Box::new(std::io::stdin()) } else { Box::new(std::fs::File::open(file).map_err(unreadable)?) };
    let mut bytes = Vec::new();
    source.take(MAX_SECRET_BYTES as u64 + 1).read_to_end(&mut bytes).map_err(unreadable)?;
    match bytes.len() {
        0 if file == STDIN => Err(Failure::usage("standard input is empty").hint("check the command that writes the value")),
        0..=MAX_SECRET_BYTES => Ok(bytes),
        _ => Err(Failure::usage(format!("{what} has more than {} KiB, which is the limit of a secret", MAX_SECRET_BYTES >> 10))),
    }
}

/// Reads the lines `KEY=VALUE` of a file, and warns of values that a shell would read differently.
pub(super) fn env_file(file: &str) -> Result<Vec<(String, Vec<u8>)>, Failure> {
    let pairs = env_pairs(&read(file, file)?).map_err(|problem| Failure::usage(format!("{file}: {problem}")))?;
    for (key, value) in &pairs {
        if let Some(what) = shell_syntax(value).filter(|_| roadstead_core::model::secret::is_key(key)) {
            print_note!(
                "warning: {file}: the value of `{key}` keeps its {what}; if that is not meant, change the file and repeat the command"
            );
        }
    }
    Ok(pairs)
}

/// Parses lines `KEY=VALUE`. Skips empty lines and comments.
fn env_pairs(bytes: &[u8]) -> Result<Vec<(String, Vec<u8>)>, String> {
    let text = std::str::from_utf8(bytes).map_err(|_| "is not UTF-8: give binary values with --from-file".to_owned())?;
    let lines = text
        .trim_start_matches('\u{feff}')
        .lines()
        .map(str::trim_start)
        .zip(1..)
        .filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    let mut pairs: Vec<(String, Vec<u8>)> = Vec::new();
    for (line, number) in lines {
        let (key, value) = line.split_once('=').ok_or_else(|| format!("line {number} has no `=`: write KEY=VALUE"))?;
        // Keys are not secret, so the end of a value must never become a key.
        if matches!(value, "" | "=") && pairs.last().is_some_and(|(_, before)| is_wrapped_base64(before)) {
            return Err(format!("line {number} seems to continue the value before it: join both lines, or use --from-file"));
        }
        pairs.push((key.strip_prefix("export ").unwrap_or(key).to_owned(), value.as_bytes().to_vec()));
    }
    Ok(pairs)
}

/// What a shell would remove from a value. It is kept, as kubectl does, because a password may contain any character.
fn shell_syntax(value: &[u8]) -> Option<&'static str> {
    let has_comment = value.windows(2).any(|pair| pair[0].is_ascii_whitespace() && pair[1] == b'#');
    let found = [("quotes", matches!(value, [b'"' | b'\'', ..])), ("comment", has_comment), ("outer spaces", value.trim_ascii() != value)];
    found.into_iter().find_map(|(what, is_found)| is_found.then_some(what))
}

/// Whether a value is a full line of Base64, at the width at which `openssl` or `base64` break their lines.
fn is_wrapped_base64(value: &[u8]) -> bool {
    matches!(value.len(), 64 | 76) && value.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/'))
}

/// Whether a value is one line with a line break, as `echo` writes it. Such a break is rarely intended.
fn is_one_ended_line(value: &[u8]) -> bool {
    value.strip_suffix(b"\n").is_some_and(|line| !line.contains(&b'\n'))
}

/// Arguments of `roadstead secret list`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  roadstead secret list acme\n  roadstead secret list acme -o json")]
pub struct List {
    /// Name of the tenant.
    tenant: String,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: Connection,
}

/// A secret as `list` prints it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Listed {
    name: String,
    state: &'static str,
    class_use: &'static str,
    keys: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    set_at: Option<String>,
}

impl Row for Listed {
    const HEADINGS: &'static [&'static str] = &["NAME", "STATE", "USE", "KEYS", "SET"];

    fn identity(&self) -> String {
        format!("secret/{}", self.name)
    }

    fn cells(&self, _wide: bool) -> Cells {
        [&self.name, self.state, self.class_use, &self.keys.join(","), dash_or(self.set_at.as_deref().unwrap_or_default())]
            .map(str::to_owned)
            .into()
    }
}

impl List {
    async fn run(self) -> Result<(), Failure> {
        list(&self.connection.connect()?, &[self.tenant], false, self.output.style()).await?.print()
    }
}

/// The secrets of a tenant. `tenants` must have one name.
pub(super) async fn list(client: &Client, tenants: &[String], stale: bool, style: Style) -> Result<Listing, Failure> {
    let [tenant] = tenants else { return Err(Failure::usage("name one tenant, as in `roadstead get secrets acme`")) };
    let found = secrets(client, tenant, stale).await?;
    Found::all(found.into_iter().map(listed).collect()).listing(style, |secrets| style.rows(secrets, &secrets))
}

async fn secrets(client: &Client, tenant: &str, stale: bool) -> Result<Vec<v1::Secret>, Failure> {
    let request = v1::ListSecretsRequest { tenant: tenant.to_owned(), consistency: consistency(stale) };
    Ok(send!(client, &format!("list the secrets of tenant/{tenant}"), secret, list_secrets, request)?.secrets)
}

fn listed(secret: v1::Secret) -> Listed {
    let state = match secret.state() {
        State::Unspecified => "Unknown",
        State::Set => "Set",
        State::Missing => "Missing",
        State::Incomplete => "Incomplete",
        State::Unreadable => "Unreadable",
    };
    let class_use = match secret.class_use() {
        Use::Unspecified => "Unknown",
        Use::Required => "Required",
        Use::Optional => "Optional",
        Use::None => "Unused",
    };
    let set_at = secret.set_time.map(|time| prost_types::Timestamp { nanos: 0, ..time }.to_string());
    Listed { name: secret.name, state, class_use, keys: secret.keys, set_at }
}

/// Arguments of `roadstead secret delete`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead secret delete acme smtp --dry-run
  roadstead secret delete acme smtp
  roadstead secret delete store/vault

Running pods keep the values that they have read.")]
pub struct Delete {
    #[command(flatten)]
    target: Target,
}

impl Delete {
    async fn run(self) -> Result<(), Failure> {
        if let Some(store) = self.target.store() {
            return self.target.put_credentials(store, None).await;
        }
        let Target { tenant, name, dry_run, .. } = &self.target;
        let request = v1::DeleteSecretRequest { request_id: request_id(), tenant: tenant.clone(), name: name.clone(), dry_run: *dry_run };
        let client = self.target.connect().await?;
        let answer = send!(client, &format!("delete {}", self.target.what()), secret, delete_secret, request)?;
        self.target.print("deleted");
        if answer.class_use() == Use::Required {
            print_note!("warning: the class of tenant/{tenant} requires `{name}`: without it, the tenant is blocked and cannot start pods");
        }
        self.target.wait(&client, None).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_comments_and_spaces_of_an_env_file_are_noticed() {
        let pairs = env_pairs("\u{feff}export A=\"two words\"\nB=me  # asked\nC=host \nD=a#b'c\n".as_bytes()).expect("the file is valid");
        let found: Vec<_> = pairs.iter().map(|(key, value)| (key.as_str(), shell_syntax(value))).collect();
        assert_eq!(found, [("A", Some("quotes")), ("B", Some("comment")), ("C", Some("outer spaces")), ("D", None)]);
    }

    #[test]
    fn the_end_of_a_wrapped_value_does_not_become_a_key() {
        let wrapped = format!("KEY={}\nsecretEnd==\n", "a".repeat(64));
        assert!(env_pairs(wrapped.as_bytes()).is_err_and(|why| why.contains("line 2") && !why.contains("secretEnd")));
        assert_eq!(env_pairs(b"A=1\r\nEMPTY=\r\n"), Ok(vec![("A".to_owned(), b"1".to_vec()), ("EMPTY".to_owned(), Vec::new())]));
    }
}
