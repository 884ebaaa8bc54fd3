//! The arguments and the steps of `login`, `logout` and `whoami`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::http::Uri;
use clap::Args;
use rcgen::KeyPair;
use roadstead_client::Client;
use roadstead_portal::login_messages::{LOGOUT_PATH, Proof};
use serde::de::IgnoredAny;

use super::portal::Portal;
use super::saved::{Folder, Record};
use super::ways::{Attempt, browser};
use crate::config::{self, Config};
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::identity::Identity;
use crate::output::flags::Report;
use crate::output::{print_line, print_note};

/// How long a person may take to log in.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// How long `whoami` waits for the service.
const PATIENCE: Duration = Duration::from_secs(5);

/// Arguments of `roadstead login`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead login https://roadstead.example.com
  roadstead login          # again, at the portal of the current context
  roadstead login --code   # print a code, and open no browser
  roadstead login https://roadstead.example.com --jwt-file job.jwt

The command writes a context and selects it. A person stays logged in for 12 hours, and a program for one hour. On a machine without a
screen, the command prints a code. The variable BROWSER names another program that opens the address.")]
pub struct Login {
    /// Address of the portal; that of the context's last login if omitted.
    #[arg(value_parser = portal_url)]
    portal: Option<String>,
    /// Context to write; the portal's hostname if omitted.
    #[arg(long, env = "ROADSTEAD_CONTEXT")]
    context: Option<String>,
    /// Print a code to enter on any device, and open no browser.
    #[arg(long)]
    code: bool,
    /// Log in as a program, with the JWT in this file; - is the standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "code")]
    jwt_file: Option<PathBuf>,
    /// Authorities of the portal's TLS certificate (PEM); those of the system if omitted.
    #[arg(long, value_name = "FILE")]
    portal_ca: Option<PathBuf>,
}

fn portal_url(text: &str) -> Result<String, String> {
    roadstead_portal::origin(&if text.contains("://") { text.to_owned() } else { format!("https://{text}") })
}

impl Login {
    /// # Errors
    /// The portal or the provider refuses the login, or the context has a certificate that is no login.
    pub async fn run(self) -> Result<(), Failure> {
        let path = config::path()?;
        let config = Config::load(&path)?;
        let without_portal = || Failure::usage("no portal is known").hint("name it: roadstead login https://roadstead.example.com");
        let host = self.portal.as_ref().and_then(|url| Some(url.parse::<Uri>().ok()?.host()?.to_owned()));
        let name = self.context.clone().or(host).or(config.current_context).ok_or_else(without_portal)?;
        let folder = Folder::of(&path, &name)?;
        let earlier = folder.record();
        let known = earlier.as_ref().map(|record| &record.portal);
        let url = self.portal.clone().or_else(|| known.map(|portal| portal.url.clone())).ok_or_else(without_portal)?;
        if config.contexts.get(&name).is_some_and(|context| !folder.serves(context)) {
            let failure = Failure::new(Exit::Conflict, format!("the context `{name}` has a certificate that is no login"));
            return Err(failure.hint("add --context with another name"));
        }
        // A job must not wait for a person.
        if earlier.as_ref().is_some_and(|record| record.is_program) && self.portal.is_none() && self.jwt_file.is_none() {
            let failure = Failure::usage(format!("the context `{name}` belongs to a program"));
            return Err(failure.hint("add --jwt-file with a new JWT").hint(format!("to log in as a person: roadstead login {url}")));
        }
        let ca = self.portal_ca.as_ref().map(std::path::absolute).transpose()?;
        let portal = Portal { ca: ca.or_else(|| known.filter(|portal| portal.url == url)?.ca.clone()), url };

        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(crate::pki::Error::from)?;
        let attempt = Attempt { portal: &portal, public_key: key.public_key_pem() };
        let logging_in = async {
            match (&self.jwt_file, browser().filter(|_| !self.code)) {
                (Some(file), _) => attempt.complete(Proof::Jwt(read_jwt(file)?)).await.map_err(Failure::from),
                (None, Some(program)) => attempt.in_browser(&program).await,
                (None, None) => attempt.with_printed_code().await,
            }
        };
        let late = |_| Failure::failed(format!("the login was not completed within {} minutes", LOGIN_TIMEOUT.as_secs() / 60));
        let granted = tokio::time::timeout(LOGIN_TIMEOUT, logging_in).await.map_err(late)??;
        let context = folder.save(portal, granted, &key.serialize_pem(), self.jwt_file.is_some())?;
        let identity = Identity::of(&context)?;
        // Another command may have changed the file while this command waited.
        let mut config = Config::load(&path)?;
        config.contexts.insert(name.clone(), context);
        config.current_context = Some(name.clone());
        config.save(&path)?;
        print_line!("logged in as {} ({}) until {}; current context: `{name}`", identity.name, rights(&identity), identity.expires);
        if let Some(Record { portal, secret: Some(secret), .. }) = earlier
            && let Err(failure) = end(&portal, &secret).await
        {
            print_note!("note: the previous login of this context stays valid until it expires: {}", failure.message);
        }
        Ok(())
    }
}

fn read_jwt(file: &Path) -> Result<String, Failure> {
    let text = if file == Path::new("-") { std::io::read_to_string(std::io::stdin()) } else { std::fs::read_to_string(file) };
    Ok(text.map_err(|error| Failure::usage(format!("cannot read --jwt-file {}: {error}", file.display())))?.trim().to_owned())
}

async fn end(portal: &Portal, secret: &str) -> Result<(), Failure> {
    portal.post::<IgnoredAny>(LOGOUT_PATH, Some(secret), &()).await?;
    Ok(())
}

fn rights(Identity { role, owners, .. }: &Identity) -> String {
    if owners.is_empty() { (*role).to_owned() } else { format!("{role} for {}", owners.join(", ")) }
}

/// Arguments of `roadstead logout`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead logout
  roadstead logout --context roadstead.example.com

The service then refuses the login's certificate, and also any copy of it. The context stays for the next `roadstead login`.")]
pub struct Logout {
    /// Context of the config file; the current one if omitted.
    #[arg(long, env = "ROADSTEAD_CONTEXT")]
    context: Option<String>,
}

impl Logout {
    /// # Errors
    /// The context is no login, or the portal cannot end the login. The files are deleted even then.
    pub async fn run(self) -> Result<(), Failure> {
        let path = config::path()?;
        let config = Config::load(&path)?;
        let context = config.context(self.context.as_deref(), &path)?;
        let name = self.context.or(config.current_context).unwrap_or_default();
        let saved = Folder::of(&path, &name).ok().and_then(|folder| Some((folder.record()?, folder)));
        let Some((Record { portal, secret, .. }, folder)) = saved.filter(|(_, folder)| folder.serves(&context)) else {
            let failure = Failure::usage(format!("the context `{name}` has a certificate that is no login"));
            return Err(failure.hint("`roadstead config delete-context` removes a context, and `roadstead pki revoke` ends a certificate"));
        };
        let Some(secret) = secret else {
            print_line!("context `{name}` is logged out already");
            return Ok(());
        };
        let token = Identity::of(&context).ok().and_then(|identity| identity.login).unwrap_or_else(|| "NAME".to_owned());
        let ended = end(&portal, &secret).await;
        folder.forget(portal)?;
        ended.map_err(|failure| {
            Failure::new(failure.exit, format!("the login's files are deleted, but a copy of them would still work: {}", failure.message))
                .hint(format!("an operator can end the login: roadstead token revoke {token}"))
        })?;
        print_line!("logged out of context `{name}`");
        Ok(())
    }
}

/// Arguments of `roadstead whoami`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead whoami
  roadstead whoami -o json | jq -r .expires

Exit codes: 0 if the service accepts the certificate; 6 if it has expired, or its login has ended;
5 if no replica answers, which is also the case for a revoked certificate.")]
pub struct Whoami {
    #[command(flatten)]
    output: Report,
    #[command(flatten)]
    connection: Connection,
}

impl Whoami {
    /// # Errors
    /// The certificate cannot be read, or the service does not confirm it.
    pub async fn run(self) -> Result<(), Failure> {
        let context = self.connection.resolve()?;
        let identity = Identity::of(&context)?;
        let client = Client::new(&context, self.connection.timeout.min(PATIENCE))?;
        client.tenants("", true, 1).await.map_err(|error| unconfirmed(&identity, error.into()))?;
        let Identity { name, caller, expires, servers, .. } = &identity;
        let (role, servers) = (rights(&identity), servers.join(", "));
        self.output.text(&format!("Name     {name}\nRole     {role}\nCaller   {caller}\nExpires  {expires}\nService  {servers}\n"));
        self.output.document(&identity)
    }
}

/// Replicas refuse a revoked certificate in the TLS handshake, so the failure has the same kind as that of an outage.
fn unconfirmed(identity: &Identity, failure: Failure) -> Failure {
    if failure.exit == Exit::Permission {
        return failure;
    }
    let message = format!("the service has not confirmed the certificate of {}: {}", identity.caller, failure.message);
    Failure { message, ..failure }.hint(if identity.login.is_some() {
        "if the replicas run, the portal's issuer may be revoked or replaced: `roadstead login` logs in again"
    } else {
        "if the replicas run, the certificate may be revoked: `roadstead pki issue` issues another"
    })
}
