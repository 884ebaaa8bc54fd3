//! One-time tokens, which agents exchange for their first certificate.

use std::time::Duration;

use roadstead_api::v1;
use roadstead_wire::identity::token_digest;

use crate::error::Error;

/// Prefix of tokens. It shows that a text in a log or a file is a token.
const PREFIX: &str = "roadstead-join-";

/// A new token.
#[must_use]
pub fn random() -> String {
    let secret: [u8; 32] = rand::random();
    format!("{PREFIX}{}", secret.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
}

/// The request that makes a token valid for a cluster. It contains only the token's digest. An empty `uid` allows any UID.
///
/// # Errors
/// `life` is too long for the API.
pub fn request(cluster: &str, token: &str, uid: &str, life: Duration) -> Result<v1::PutTokenRequest, Error> {
    let life = prost_types::Duration::try_from(life).map_err(|error| Error::invalid(format!("--ttl: {error}")))?;
    let token_digest = token_digest(token).to_vec().into();
    Ok(v1::PutTokenRequest { cluster: cluster.to_owned(), token_digest, uid: uid.to_owned(), life: Some(life) })
}
