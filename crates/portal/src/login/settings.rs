//! Reads and checks the file of `--logins`. The file refers to no other file, so that it fits into one Secret.

use std::collections::{BTreeMap, BTreeSet};

use hyper::Uri;
use roadstead_core::model::token::MAX_OWNERS;
use roadstead_core::model::{Name, Owner};
use roadstead_wire::identity::Role;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde::Deserialize;

use super::jwt::KeySet;
use super::rules::{Mapping, Rule};
use crate::methods::TOKEN_ROLES;

/// The scopes that are requested unless the file names others. Some providers refuse the scope `groups`.
const SCOPES: [&str; 3] = ["openid", "email", "profile"];

/// The checked content of the file.
pub(crate) struct Settings {
    /// The addresses of the replicas for `roadstead login`; empty means those that the portal uses.
    pub(crate) servers: Vec<String>,
    pub(crate) people: Option<(Issuer, Registration)>,
    pub(crate) programs: Vec<Issuer>,
}

/// An issuer of JWTs.
pub(crate) struct Issuer {
    /// The claim `iss`.
    pub(crate) url: String,
    /// The claim `aud`. For people, it is the portal's client id.
    pub(crate) audience: String,
    /// The authorities of the provider's TLS certificate (DER); empty means the system's authorities.
    pub(crate) authorities: Vec<Vec<u8>>,
    /// If the file has the keys, the portal never connects to the provider.
    pub(crate) keys: Option<KeySet>,
    pub(crate) mapping: Mapping,
}

/// The portal as a client of the provider for people.
pub(crate) struct Registration {
    /// The portal's address as browsers write it in `Origin`.
    pub(crate) origin: String,
    pub(crate) secret: Option<String>,
    /// Separated by spaces.
    pub(crate) scopes: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct File {
    url: Option<String>,
    #[serde(default)]
    servers: Vec<String>,
    people: Option<People>,
    #[serde(default)]
    programs: Vec<Program>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct People {
    issuer: String,
    client_id: String,
    client_secret: Option<String>,
    scopes: Option<Vec<String>>,
    ca: Option<String>,
    name_claim: Option<String>,
    rules: Vec<WrittenRule>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Program {
    name: String,
    issuer: String,
    audience: String,
    ca: Option<String>,
    keys: Option<KeySet>,
    name_claim: Option<String>,
    rules: Vec<WrittenRule>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct WrittenRule {
    claims: BTreeMap<String, String>,
    role: String,
    #[serde(default)]
    owners: Vec<String>,
    #[serde(default)]
    all_owners: bool,
}

impl Settings {
    /// An error names the setting. It never repeats a line of the file, which may have the client's secret.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let File { url, servers, people, programs } = serde_saphyr::from_str(text).map_err(|error| error.without_snippet().to_string())?;
        if people.is_none() && programs.is_empty() {
            return Err("it needs `people` or `programs`".to_owned());
        }
        for server in &servers {
            roadstead_client::endpoints::address(server).map_err(|error| format!("`servers`: {error}"))?;
        }
        if BTreeSet::from_iter(programs.iter().map(|program| &program.name)).len() < programs.len() {
            return Err("two entries of `programs` have the same `name`".to_owned());
        }
        Ok(Self {
            servers,
            people: people.map(|people| people.checked(url.as_deref())).transpose()?,
            programs: programs.into_iter().enumerate().map(|(index, program)| program.checked(index)).collect::<Result<_, _>>()?,
        })
    }
}

impl People {
    fn checked(self, url: Option<&str>) -> Result<(Issuer, Registration), String> {
        let url = url.ok_or("`people` needs `url`: the address at which browsers reach the portal")?;
        let origin = origin(url).map_err(|problem| format!("`url`: {problem}"))?;
        secure_url(&self.issuer).map_err(|problem| format!("`people.issuer`: {problem}"))?;
        let mut scopes = self.scopes.unwrap_or_else(|| SCOPES.map(str::to_owned).into());
        if !scopes.iter().any(|scope| scope == SCOPES[0]) {
            scopes.insert(0, SCOPES[0].to_owned());
        }
        let (setting, name_claim) = ("people".to_owned(), self.name_claim.unwrap_or_else(|| "email".to_owned()));
        let (authorities, rules) = (authorities(&setting, self.ca.as_deref())?, rules(&setting, self.rules)?);
        let mapping = Mapping { setting, program: None, name_claim, rules };
        let issuer = Issuer { url: self.issuer, audience: self.client_id, authorities, keys: None, mapping };
        Ok((issuer, Registration { origin, secret: self.client_secret, scopes: scopes.join(" ") }))
    }
}

impl Program {
    fn checked(self, index: usize) -> Result<Issuer, String> {
        let setting = format!("programs[{index}]");
        Name::new(&self.name).map_err(|problem| format!("`{setting}.name`: {problem}"))?;
        if self.keys.is_none() {
            secure_url(&self.issuer).map_err(|problem| format!("`{setting}.issuer`: {problem}"))?;
        }
        let (authorities, rules) = (authorities(&setting, self.ca.as_deref())?, rules(&setting, self.rules)?);
        let mapping = Mapping { setting, program: Some(self.name), name_claim: self.name_claim.unwrap_or_else(|| "sub".to_owned()), rules };
        Ok(Issuer { url: self.issuer, audience: self.audience, authorities, keys: self.keys, mapping })
    }
}

fn rules(setting: &str, written: Vec<WrittenRule>) -> Result<Vec<Rule>, String> {
    if written.is_empty() {
        return Err(format!("`{setting}.rules` needs at least one rule"));
    }
    let check = |(index, rule): (usize, WrittenRule)| rule.checked().map_err(|problem| format!("`{setting}.rules[{index}]`: {problem}"));
    written.into_iter().enumerate().map(check).collect()
}

impl WrittenRule {
    fn checked(self) -> Result<Rule, String> {
        if self.claims.keys().all(|claim| ["iss", "aud"].contains(&claim.as_str())) {
            return Err("`claims` needs a claim other than `iss` and `aud`, or the rule would match everyone at the provider".to_owned());
        }
        if let Some((claim, _)) = self.claims.iter().find(|(_, value)| value.contains('*')) {
            return Err(format!("the value of `{claim}` has a `*`, but rules have no wildcards: match another claim, or add more rules"));
        }
        let Some(role) = TOKEN_ROLES.into_iter().find(|role| role.as_str() == self.role) else {
            return Err(format!("`role` is {:?}; it must be client, viewer or operator. Admins use certificates", self.role));
        };
        if role == Role::Client && self.owners.is_empty() != self.all_owners {
            return Err("a client needs either `owners` or `allOwners: true`".to_owned());
        }
        if role != Role::Client && !self.owners.is_empty() {
            return Err(format!("only a client can be limited to `owners`; the role {role} has access to all tenants"));
        }
        if self.owners.len() > MAX_OWNERS {
            return Err(format!("`owners` may have at most {MAX_OWNERS} entries"));
        }
        let owners = self.owners.iter().map(|owner| Owner::new(owner).map_err(|problem| format!("the owner {owner:?}: {problem}")));
        Ok(Rule { owners: owners.collect::<Result<_, _>>()?, claims: self.claims, role })
    }
}

fn authorities(setting: &str, pem: Option<&str>) -> Result<Vec<Vec<u8>>, String> {
    let Some(pem) = pem else { return Ok(Vec::new()) };
    let all = CertificateDer::pem_slice_iter(pem.as_bytes()).map(|der| der.map(|der| der.to_vec())).collect::<Result<Vec<_>, _>>();
    all.ok()
        .filter(|all| !all.is_empty())
        .ok_or_else(|| format!("`{setting}.ca` must be the text of certificates (PEM), not a file's name"))
}

/// Parses an address to which secrets may be sent: `https`, or `http` on this machine.
pub(crate) fn secure_url(text: &str) -> Result<Uri, String> {
    let is_secure = |url: &Uri| match (url.scheme_str(), url.host()) {
        (Some("https"), Some(host)) => !host.is_empty(),
        (Some("http"), Some(host)) => ["127.0.0.1", "localhost", "[::1]"].contains(&host),
        _ => false,
    };
    text.parse().ok().filter(is_secure).ok_or_else(|| format!("{text:?} is not an address that begins with https://"))
}

/// The address of a portal as browsers write it in `Origin`.
///
/// # Errors
/// The address has a path, or uses plain HTTP to another machine.
pub fn origin(text: &str) -> Result<String, String> {
    let url = secure_url(text)?;
    if url.path() != "/" || url.query().is_some() {
        return Err(format!("{text:?} has a path, but the portal needs a hostname of its own"));
    }
    let (scheme, host) = (url.scheme_str().unwrap_or_default(), url.host().unwrap_or_default().to_ascii_lowercase());
    let port = url.port_u16().filter(|port| *port != if scheme == "https" { 443 } else { 80 });
    Ok(format!("{scheme}://{host}{}", port.map(|port| format!(":{port}")).unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "
url: https://Portal.example.com:443/
people:
  issuer: https://login.example.com
  clientId: 4711
  clientSecret: hidden
  rules:
    - {claims: {groups: anvils, level: 3, staff: true}, role: client, owners: [acme]}
programs:
  - {name: ci, issuer: https://ci.example.com, audience: roadstead, rules: [{claims: {sub: main}, role: viewer}]}
";

    #[test]
    fn omitted_settings_get_their_defaults() {
        let Settings { people, programs, .. } = Settings::parse(FILE).unwrap();
        let (issuer, registration) = people.unwrap();
        assert_eq!([registration.origin, registration.scopes], ["https://portal.example.com", "openid email profile"]);
        assert_eq!([&issuer.audience, &issuer.mapping.name_claim, &programs[0].mapping.name_claim], ["4711", "email", "sub"]);
        assert_eq!(Vec::from_iter(issuer.mapping.rules[0].claims.values()), ["anvils", "3", "true"]);
    }

    #[test]
    fn the_example_of_the_guide_is_valid() {
        let guide = include_str!("../../../../docs/guides/logins.md");
        let blocks = guide.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next());
        let settings = Settings::parse(&String::from_iter(blocks)).unwrap();
        assert!(settings.people.is_some() && settings.programs.len() == 2);
    }

    #[test]
    fn a_mistake_is_refused_with_the_name_of_its_setting() {
        for (right, wrong, part) in [
            (", owners: [acme]", "", "`people.rules[0]`: a client needs either `owners` or `allOwners: true`"),
            ("[acme]", "[]", "a client needs either"),
            ("[acme]", "[acme], allOwners: true", "a client needs either"),
            ("[acme]", "['']", "the owner \"\": must not be empty"),
            ("owners:", "owner:", "unknown field `owner`"),
            ("role: client", "role: operator", "only a client can be limited"),
            ("role: viewer", "role: admin", "`programs[0].rules[0]`: `role` is \"admin\""),
            ("{sub: main}", "{}", "would match everyone"),
            ("{sub: main}", "{aud: roadstead}", "would match everyone"),
            ("{sub: main}", "{sub: 'repo:acme/*'}", "no wildcards"),
            ("https://login", "http://login", "`people.issuer`"),
            (":443/", "/roadstead", "`url`: \"https://Portal.example.com/roadstead\" has a path"),
            ("url: https://Portal.example.com:443/", "", "`people` needs `url`"),
            ("name: ci", "name: ci, ca: ca.crt", "`programs[0].ca` must be the text of certificates"),
            ("name: ci", "name: c/i", "`programs[0].name`"),
            ("clientSecret", "secret", "line 6"),
        ] {
            let error = Settings::parse(&FILE.replace(right, wrong)).err().expect(wrong);
            assert!(error.contains(part) && !error.contains("hidden"), "{error}");
        }
    }
}
