//! Reads the caller from the certificate of a context.

use roadstead_client::Context;
use roadstead_wire::identity::{Caller, LOGIN_PREFIX};
use serde::Serialize;
use x509_parser::pem::Pem;

use crate::failure::{Exit, Failure};

/// The holder of a certificate, and its placement service.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Identity {
    pub(crate) name: String,
    pub(crate) role: &'static str,
    /// The name in events and in the audit log.
    pub(crate) caller: String,
    /// Empty means all owners.
    pub(crate) owners: Vec<String>,
    pub(crate) expires: jiff::Timestamp,
    /// The name of the login's token; `None` for other certificates.
    pub(crate) login: Option<String>,
    pub(crate) servers: Vec<String>,
}

impl Identity {
    pub(crate) fn of(context: &Context) -> Result<Self, Failure> {
        let unusable = |why: &dyn std::fmt::Display| {
            Failure::new(Exit::Permission, format!("cannot use the certificate {}: {why}", context.cert.display()))
                .hint("`roadstead login` logs in; `roadstead pki issue operator NAME` issues a certificate")
        };
        let file = std::fs::read(&context.cert).map_err(|error| unusable(&error))?;
        let pem = Pem::iter_from_buffer(&file).flatten().next().ok_or_else(|| unusable(&"the file is not in the format PEM"))?;
        let caller = Caller::from_certificate(&pem.contents).map_err(|error| unusable(&error))?;
        let end = pem.parse_x509().map_err(|error| unusable(&error))?.validity().not_after.timestamp();
        Ok(Self {
            name: caller.name.strip_prefix(LOGIN_PREFIX).unwrap_or(&caller.name).to_owned(),
            role: caller.role.as_str(),
            caller: caller.principal.to_string(),
            owners: caller.owners.iter().map(ToString::to_string).collect(),
            expires: jiff::Timestamp::from_second(end).unwrap_or(jiff::Timestamp::MAX),
            login: caller.login.as_ref().map(ToString::to_string),
            servers: context.servers.clone(),
        })
    }
}
