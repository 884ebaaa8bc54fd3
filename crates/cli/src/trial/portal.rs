//! The portal of `dev`, and its token for all owners.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use roadstead_api::v1;
use roadstead_client::{Client, ErrorKind, request_id, send};
use roadstead_portal::{Config, KeyFiles, Portal, Transport};
use roadstead_wire::token::new_secret;

use super::{CERTIFICATE_DAYS, Trial, listen_again};
use crate::failure::Failure;
use crate::pki::store::Files;
use crate::pki::{Role, Subject};
use crate::verbs::portal::{allows, start};

/// The files with the port and the token's secret, in the folder of a [`Trial`].
const PORT_FILE: &str = "portal-port";
const SECRET_FILE: &str = "token";
/// The name of the token.
const TOKEN: &str = "dev";
/// How long the creation of the token may delay the start. After a restore, the service refuses changes until all clusters have reported.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(10);

/// A portal on loopback, without TLS. It stops when it is dropped.
pub struct LocalPortal {
    pub address: SocketAddr,
    pub portal: Portal,
}

impl LocalPortal {
    /// Starts a portal for the replicas of a trial. `rate` is in calls per second of each token.
    ///
    /// # Errors
    /// The folder cannot be written, or an early release has created its authority, which then cannot sign issuers.
    pub async fn start(trial: &mut Trial, rate: NonZeroU32) -> Result<Self, Failure> {
        let Files { certificate, key, ca_bundle, .. } = trial.pki.ensure(&Subject::portal("portal"), CERTIFICATE_DAYS)?;
        let listener = listen_again(&trial.folder.join(PORT_FILE)).await?;
        let (address, issuer) = (listener.local_addr()?, KeyFiles { certificate, key });
        let servers = trial.plans.iter().map(|plan| plan.info.client_address.clone()).collect();
        let (transport, authorities) = (Transport::Loopback, ca_bundle);
        let config = Config { listener, metrics: None, transport, servers, authorities, issuer, rate, allows, logins: None };
        Ok(Self { address, portal: start(config)? })
    }

    /// The secret of a client's token for all owners. It stays the same from start to start, until the token expires or is revoked.
    ///
    /// # Errors
    /// The service refuses the token, or the folder cannot be written.
    pub async fn secret(&self, trial: &Trial, client: &Client) -> Result<String, Failure> {
        let file = trial.folder.join(SECRET_FILE);
        if let Ok(kept) = std::fs::read_to_string(&file)
            && self.portal.accepts(kept.trim()).await
        {
            return Ok(kept.trim().to_owned());
        }
        let late = |_| Failure::failed(format!("the service has not created token/{TOKEN} in time"));
        let secret = tokio::time::timeout(TOKEN_TIMEOUT, replace_token(client)).await.map_err(late)??;
        roadstead_agent::whole_file::replace(&file, format!("{secret}\n").as_bytes(), 0o600)
            .map_err(|error| Failure::failed(format!("cannot write {}: {error}", file.display())))?;
        Ok(secret)
    }
}

async fn replace_token(client: &Client) -> Result<String, Failure> {
    let (name, secret) = (TOKEN.to_owned(), new_secret());
    let revoke = v1::RevokeTokenRequest { request_id: request_id(), name: name.clone(), dry_run: false };
    if let Err(error) = send!(client, "revoke the old token", token, revoke_token, revoke)
        && error.kind() != ErrorKind::NotFound
    {
        return Err(error.into());
    }
    let role = Role::Client.to_string();
    let create =
        v1::CreateTokenRequest { request_id: request_id(), name, role, all_owners: true, secret: secret.clone(), ..Default::default() };
    send!(client, "create a token", token, create_token, create)?;
    Ok(secret)
}
