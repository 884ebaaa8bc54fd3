//! Pebble as a public authority that issues certificates with ACME, and a name server for hostnames. Both run as processes of this machine
//! and listen on loopback.
//!
//! Pebble checks each HTTP-01 challenge with a request to port 80 of the hostname's address. A hostname has no address until a test sets one.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::json;

use super::machine::run;
use super::parts::{bound, part, start};
use crate::http;
use crate::process::{Process, free_address, until};

/// A running authority with its name server. Dropping this value ends both.
#[derive(Debug)]
pub struct AcmeServer {
    /// The URL that ACME clients begin with.
    pub(super) directory: String,
    /// The certificate of that URL, as PEM.
    pub(super) certificate: String,
    pub(super) name_server: SocketAddr,
    /// The address at which the name server accepts new records.
    records: SocketAddr,
    root_file: PathBuf,
    pebble: Process,
    _names: Process,
}

impl AcmeServer {
    /// Starts both programs with their files in `folder`, and waits until the authority answers.
    ///
    /// # Errors
    /// If a program is missing or does not become ready.
    pub async fn start(folder: &Path) -> Result<Self> {
        let (api, management, name_server, records) = (free_address()?, free_address()?, free_address()?, free_address()?);
        let mut command = without_proxy("pebble-challtestsrv")?;
        command.args(["http01", "https01", "tlsalpn01", "doh", "defaultIPv4", "defaultIPv6"].map(|unused| format!("-{unused}=")));
        command.arg(format!("-dnsserver={name_server}")).arg(format!("-management={records}"));
        let names = start("pebble-challtestsrv", command, folder)?;

        let own = rcgen::generate_simple_self_signed([api.ip().to_string()])?;
        let [certificate_file, key_file, config_file, root_file] =
            ["pebble.crt", "pebble.key", "pebble.json", "pebble-root.crt"].map(|name| folder.join(name).display().to_string());
        let config = json!({"pebble": {
            "listenAddress": api, "managementListenAddress": management, "certificate": certificate_file, "privateKey": key_file,
            "httpPort": 80, "keyAlgorithm": "ecdsa", "retryAfter": {"authz": 1, "order": 1},
        }});
        let certificate = own.cert.pem();
        std::fs::write(&certificate_file, &certificate)?;
        std::fs::write(&key_file, own.signing_key.serialize_pem())?;
        std::fs::write(&config_file, config.to_string())?;
        let mut command = without_proxy("pebble")?;
        command.args(["-config", &config_file, "-dnsserver", &name_server.to_string()]);
        // By default, Pebble randomly delays checks, refuses requests, and skips the challenges of known hostnames.
        command.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0"), ("PEBBLE_AUTHZREUSE", "0")]);
        let pebble = start("pebble", command, folder)?;

        // Pebble creates a new root at each start.
        let root = format!("https://{management}/roots/0");
        let download = ["--silent", "--show-error", "--fail", "--noproxy", "*", "--cacert", &certificate_file, "-o", &root_file, &root];
        until("Pebble answers", || async { run("curl", &download) }).await.with_context(|| pebble.log_tail())?;
        let (directory, root_file) = (format!("https://{api}/dir"), root_file.into());
        Ok(Self { directory, certificate, name_server, records, root_file, pebble, _names: names })
    }

    /// The file with the root of all issued certificates.
    #[must_use]
    pub fn root_file(&self) -> &Path {
        &self.root_file
    }

    /// Gives a hostname its address.
    ///
    /// # Errors
    /// If the name server does not answer.
    pub async fn add_record(&self, hostname: &str, address: Ipv4Addr) -> Result<()> {
        let record = json!({"host": hostname, "addresses": [address]}).to_string();
        until("the name server has the record", || http::send(self.records, "POST", "/add-a", &record)).await.map(drop)
    }

    /// The last lines of the authority's log.
    #[must_use]
    pub fn logs(&self) -> String {
        format!("Pebble:\n{}\n", self.pebble.log_tail())
    }
}

/// A command for a program that sends requests to hostnames of tests. A proxy in the environment would not know these hostnames.
pub(super) fn without_proxy(program: &str) -> Result<Command> {
    let mut command = bound(&part(program).context("the step `cargo xtask test certificates` builds this program")?);
    command.env("NO_PROXY", "*");
    Ok(command)
}
