//! Requests certificates from the placement service: in exchange for a one-time token, or as a renewal.

use std::future::Future;
use std::time::Duration;

use rcgen::{CertificateParams, KeyPair, PublicKeyData};
use roadstead_api::v1;
use roadstead_api::v1::fleet_service_client::FleetServiceClient;
use roadstead_api::v1::join_service_client::JoinServiceClient;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};
use x509_parser::pem::Pem;

use super::{Credentials, unix_now_s};

/// Timeout of a request. It is longer than the time for which a replica waits for a new leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The beginning of the TLS library's error message after a server has refused the handshake.
const ALERT: &str = "received fatal alert: ";
/// Names of the TLS alerts with which a server refuses the client's certificate.
const CERTIFICATE_ALERTS: [&str; 6] =
    ["BadCertificate", "CertificateRevoked", "CertificateExpired", "CertificateUnknown", "UnknownCA", "AccessDenied"];

/// Why no certificate was issued.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failed {
    /// The same request will be refused again.
    #[error("{0}")]
    Refused(String),
    /// A retry may succeed.
    #[error("{0}")]
    Transient(String),
}

/// Generates a private key, as PEM.
///
/// # Errors
/// The cryptography library cannot generate a key.
pub fn new_key() -> Result<String, String> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map(|key| key.serialize_pem()).map_err(|error| error.to_string())
}

/// The cluster that a certificate is issued for.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// UID of the cluster's namespace `kube-system`.
    pub uid: &'a str,
}

/// Exchanges a token for a certificate with this private key. Calls the replicas one after the other until one of them issues the
/// certificate.
///
/// # Errors
/// See [`Failed`].
pub async fn enrol(replicas: &[Endpoint], subject: Subject<'_>, token: &str, key: &str) -> Result<Credentials, Failed> {
    let message = v1::EnrolRequest {
        cluster: subject.cluster.to_owned(),
        token: token.to_owned(),
        uid: subject.uid.to_owned(),
        request: request(key).map_err(Failed::Transient)?.into(),
    };
    let issued = first(replicas, |mut service| {
        let message = message.clone();
        async move { service.enrol(message).await.map(Response::into_inner) }
    });
    verify(subject, key, issued.await?.issued)
}

/// Requests a new certificate with a new private key. The connections to `replicas` use the current certificate.
///
/// # Errors
/// See [`Failed`].
pub async fn renew(replicas: &[Endpoint], subject: Subject<'_>) -> Result<Credentials, Failed> {
    let key = new_key().map_err(Failed::Transient)?;
    let message = v1::RenewRequest { uid: subject.uid.to_owned(), request: request(&key).map_err(Failed::Transient)?.into() };
    let issued = first(replicas, |mut service| {
        let message = message.clone();
        async move { service.renew(message).await.map(Response::into_inner) }
    });
    verify(subject, &key, issued.await?.issued)
}

/// Returns why the replicas refuse the agent's certificate. `None` if a replica accepts the certificate, or if no replica answers.
pub async fn refusal(replicas: &[Endpoint], cluster: &str) -> Option<String> {
    let mut refusal = None;
    for replica in replicas {
        // A cheap request that an agent may send to any replica at any time.
        let request = v1::GetClusterRequest { name: cluster.to_owned(), consistency: v1::Consistency::Stale.into() };
        let mut service = FleetServiceClient::new(replica.connect_lazy());
        match tokio::time::timeout(REQUEST_TIMEOUT, service.get_cluster(request)).await {
            Ok(Err(status)) if refuses_certificate(&status) => refusal = Some(with_causes(&status)),
            Ok(Err(status)) if matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled | Code::DeadlineExceeded) => {}
            Err(_) => {}
            Ok(_) => return None,
        }
    }
    refusal
}

/// Whether a replica refused the client's certificate, and not the request.
fn refuses_certificate(status: &Status) -> bool {
    let text = with_causes(status);
    let alert = text.split_once(ALERT).map(|(_, alert)| alert);
    status.code() == Code::Unauthenticated || alert.is_some_and(|alert| CERTIFICATE_ALERTS.iter().any(|refusal| alert.starts_with(refusal)))
}

fn request(key: &str) -> Result<Vec<u8>, String> {
    let made = || {
        let key = KeyPair::from_pem(key)?;
        // The request contains only the public key. The placement service chooses all other contents of the certificate.
        Ok(CertificateParams::default().serialize_request(&key)?.der().to_vec())
    };
    made().map_err(|error: rcgen::Error| error.to_string())
}

/// Calls one replica after the other. Stops when a replica answers, or refuses the request for a reason that applies to all replicas.
async fn first<T, F, A>(replicas: &[Endpoint], call: F) -> Result<T, Failed>
where
    F: Fn(JoinServiceClient<Channel>) -> A,
    A: Future<Output = Result<T, Status>>,
{
    let mut reasons = Vec::new();
    for replica in replicas {
        let answer = tokio::time::timeout(REQUEST_TIMEOUT, call(JoinServiceClient::new(replica.connect_lazy()))).await;
        let status = match answer {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(status)) => status,
            Err(_) => Status::deadline_exceeded("no answer in time"),
        };
        if matches!(status.code(), Code::InvalidArgument | Code::NotFound | Code::PermissionDenied | Code::Unauthenticated) {
            return Err(Failed::Refused(status.message().to_owned()));
        }
        reasons.push(format!("{}: {}", replica.uri(), with_causes(&status)));
    }
    Err(Failed::Transient(if reasons.is_empty() { "the list of replicas is empty".to_owned() } else { reasons.join("; ") }))
}

/// Returns the message of a status with its causes. For example, a cause can describe a problem with the replica's certificate.
fn with_causes(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        let cause = error.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
        source = error.source();
    }
    text
}

/// Checks that the issued certificate is for this cluster and key, and valid now.
fn verify(subject: Subject<'_>, key: &str, issued: Option<v1::Issued>) -> Result<Credentials, Failed> {
    let wrong = |why: String| Failed::Transient(format!("the issued certificate cannot be used: {why}"));
    let v1::Issued { certificate, authorities } = issued.ok_or_else(|| wrong("it is missing".to_owned()))?;
    let credentials = Credentials { certificate, key: key.to_owned(), authorities };
    let validity = credentials.validity(subject.cluster).map_err(wrong)?;
    if validity.has_ended(unix_now_s()) {
        return Err(wrong(format!("it expired at {}: check the clocks of this machine and of the replica", validity.end())));
    }
    let own = KeyPair::from_pem(key).map_err(|error| wrong(error.to_string()))?;
    let pem = Pem::iter_from_buffer(credentials.certificate.as_bytes()).next().and_then(Result::ok);
    let fits = pem.and_then(|pem| Some(pem.parse_x509().ok()?.public_key().raw == own.subject_public_key_info()));
    if fits == Some(true) { Ok(credentials) } else { Err(wrong("it does not match the agent's private key".to_owned())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_counts_as_refused_only_after_an_alert_about_it_or_an_unauthenticated_status() {
        let alert = |alert: &str| Status::unknown(format!("transport error: {ALERT}{alert}"));
        for refused in [alert("CertificateRevoked"), alert("UnknownCA"), Status::unauthenticated("no role")] {
            assert!(refuses_certificate(&refused), "{refused:?}");
        }
        // These errors are not refusals of the certificate. `CertificateRequired` means that the agent has sent no certificate.
        for other in
            [alert("CertificateRequired"), alert("InternalError"), Status::unavailable("refused"), Status::permission_denied("a copy")]
        {
            assert!(!refuses_certificate(&other), "{other:?}");
        }
    }
}
