//! The caller of a request, as the certificate of its connection names it.

use std::net::SocketAddr;
use std::sync::Arc;

use roadstead_core::model::join::Digest;
use roadstead_wire::identity::{Caller, IdentityError};

/// The identity of a connection's client. Every request has this value in its extensions.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    /// The caller, or the reason why the certificate names no caller.
    pub caller: Result<Arc<Caller>, IdentityError>,
    /// The address of the client.
    pub remote: SocketAddr,
    /// When the certificate expires, in seconds since 1970.
    pub not_after_unix_s: i64,
    /// Identifies the certificate in lists of revoked certificates. No list names a certificate that a portal signs for its own calls, so
    /// the portal's issuer stands for such a certificate.
    pub certificate: Option<Digest>,
}

/// The caller of a request.
///
/// # Errors
/// `UNAUTHENTICATED` if the certificate names no caller.
pub fn caller<T>(request: &tonic::Request<T>) -> Result<Arc<Caller>, tonic::Status> {
    match request.extensions().get::<ConnectionInfo>() {
        Some(ConnectionInfo { caller: Ok(caller), .. }) => Ok(Arc::clone(caller)),
        Some(ConnectionInfo { caller: Err(error), .. }) => Err(tonic::Status::unauthenticated(error.to_string())),
        None => Err(tonic::Status::unauthenticated("this connection has no client certificate")),
    }
}
