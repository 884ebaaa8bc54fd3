//! `token`: creates, lists and revokes the tokens with which programs call the portal.

use clap::{Args, Subcommand};
use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};
use roadstead_documents::quantity::{Span, duration_to_wire};
use roadstead_portal::name_of_person;
use roadstead_wire::identity::{LOGIN_PREFIX, PORTAL_PREFIX, Role};
use serde::Serialize;

use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::output::flags::{Output, Report};
use crate::output::listing::{Found, Row};
use crate::output::{Cells, out, print_note};

/// Subcommands of `roadstead token`.
#[derive(Debug, Subcommand)]
pub enum TokenVerb {
    /// Create a token, and print its secret.
    Create(Create),
    /// List the valid tokens, without their secrets.
    List(List),
    /// Revoke a token, and the tokens that were created with it.
    Revoke(Revoke),
}

impl TokenVerb {
    /// Runs the command.
    ///
    /// # Errors
    /// The flags contradict each other, or the call fails.
    pub async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create(verb) => verb.run().await,
            Self::List(verb) => verb.run().await,
            Self::Revoke(verb) => verb.run().await,
        }
    }
}

/// Arguments of `roadstead token create`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead token create signup --owner acme > signup.token
  roadstead token create billing --role viewer --valid-for 365d
  roadstead token create backend --all-owners -o json

The secret is printed only once: the service stores its digest. A token never has greater rights than its creator.")]
pub struct Create {
    /// Name of the token, a DNS label. Events and the audit log name its caller ROLE:token.NAME.
    name: String,
    /// What the token may do.
    #[arg(long, default_value = "client", value_parser = ["client", "viewer", "operator"])]
    role: String,
    /// Limit a client to the tenants of this owner; repeatable.
    #[arg(long = "owner", value_name = "OWNER")]
    owners: Vec<String>,
    /// Give a client access to the tenants of all owners.
    #[arg(long, conflicts_with = "owners")]
    all_owners: bool,
    /// How long the token is valid: at most a year. If omitted: 90d.
    #[arg(long, value_name = "DURATION", value_parser = Span::parse)]
    valid_for: Option<Span>,
    /// Check whether the command would succeed, but change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    report: Report,
    #[command(flatten)]
    connection: Connection,
}

impl Create {
    async fn run(self) -> Result<(), Failure> {
        let Self { name, role, owners, all_owners, valid_for, dry_run, report, connection } = self;
        if role == "client" && owners.is_empty() && !all_owners {
            return Err(Failure::usage("a client's token needs owners").hint("add --owner OWNER, or --all-owners"));
        }
        // The command generates the secret, so that it also has the secret if only a retry is answered.
        let (secret, valid_for) = (roadstead_wire::token::new_secret(), valid_for.map(duration_to_wire));
        let what = format!("create token/{name}");
        let request = v1::CreateTokenRequest { request_id: request_id(), name, role, owners, all_owners, valid_for, secret, dry_run };
        let client = connection.connect()?;
        let answer = send!(client, &what, token, create_token, request)?;
        let token = answer.token.ok_or_else(|| Failure::failed(format!("{what}: the token was revoked right after its creation")))?;
        let created = Listed { secret: answer.secret, ..token.into() };
        print_note!("token/{} created, valid until {}{}", created.name, created.expires, if dry_run { " (dry run)" } else { "" });
        if !dry_run {
            report.text(&format!("{}\n", created.secret));
        }
        report.document(&created)
    }
}

/// A token as the commands print it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Listed {
    name: String,
    role: String,
    owners: Vec<String>,
    all_owners: bool,
    expires: String,
    creator: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    secret: String,
}

impl From<v1::Token> for Listed {
    fn from(v1::Token { name, role, owners, expire_time, creator, .. }: v1::Token) -> Self {
        let expires = prost_types::Timestamp { nanos: 0, ..expire_time.unwrap_or_default() }.to_string();
        Self { name, role, all_owners: owners.is_empty(), owners, expires, creator, secret: String::new() }
    }
}

impl Row for Listed {
    const HEADINGS: &'static [&'static str] = &["NAME", "ROLE", "OWNERS", "EXPIRES", "CREATOR"];

    fn identity(&self) -> String {
        format!("token/{}", self.name)
    }

    fn cells(&self, _wide: bool) -> Cells {
        let owners = if self.all_owners { "*".to_owned() } else { self.owners.join(",") };
        vec![self.name.clone(), self.role.clone(), owners, self.expires.clone(), self.creator.clone()]
    }
}

/// Arguments of `roadstead token list`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead token list
  roadstead token list -o json

A client sees only the tokens that it has created.")]
pub struct List {
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: Connection,
}

impl List {
    async fn run(self) -> Result<(), Failure> {
        let (client, style) = (self.connection.connect()?, self.output.style());
        let tokens = send!(client, "list tokens", token, list_tokens, v1::ListTokensRequest::default())?.tokens;
        Found::all(tokens.into_iter().map(Listed::from).collect()).listing(style, |tokens| style.rows(tokens, &tokens))?.print()
    }
}

/// Arguments of `roadstead token revoke`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead token revoke signup --dry-run
  roadstead token revoke signup
  roadstead token revoke --login ada@example.com

Portals end the calls and streams of the token within 5 s.")]
pub struct Revoke {
    /// Name of the token: NAME or token/NAME.
    #[arg(required_unless_present = "login")]
    name: Option<String>,
    /// End all logins of this person or program.
    #[arg(long, value_name = "NAME", conflicts_with = "name")]
    login: Option<String>,
    /// Check whether the command would succeed, but change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Revoke {
    async fn run(self) -> Result<(), Failure> {
        let client = self.connection.connect()?;
        let names = match &self.login {
            Some(login) => tokens_of_login(&client, login).await?,
            None => Vec::from_iter(self.name),
        };
        for name in names.iter().map(|name| name.strip_prefix("token/").unwrap_or(name)) {
            let request = v1::RevokeTokenRequest { request_id: request_id(), name: name.to_owned(), dry_run: self.dry_run };
            send!(client, &format!("revoke token/{name}"), token, revoke_token, request)?;
            out(&format!("token/{name} revoked{}\n", if self.dry_run { " (dry run)" } else { "" }));
        }
        Ok(())
    }
}

/// `login` is the name as the provider has it, or as Roadstead shows it.
async fn tokens_of_login(client: &Client, login: &str) -> Result<Vec<String>, Failure> {
    let login = login.split_once(&format!(":{LOGIN_PREFIX}")).map_or(login, |(_role, name)| name);
    let creators = [login, &name_of_person(login)].map(|name| format!("{}:{PORTAL_PREFIX}{LOGIN_PREFIX}{name}", Role::Operator));
    let mut tokens = send!(client, "list tokens", token, list_tokens, v1::ListTokensRequest::default())?.tokens;
    tokens.retain(|token| creators.iter().any(|creator| creator.eq_ignore_ascii_case(&token.creator)));
    if tokens.is_empty() {
        return Err(
            Failure::new(Exit::NotFound, format!("{login} has no login")).hint("`roadstead token list` shows an operator all logins")
        );
    }
    Ok(tokens.into_iter().map(|token| token.name).collect())
}
