//! Loads and checks certificates, and replaces them without a restart when their files change.
//!
//! If new files cannot be used, the previous certificates stay in use. TLS sessions are never resumed, because resumption would skip the check of the
//! client's certificate and so ignore revocations. [`crate::auth`] decides what the holder of a certificate may do.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use roadstead_core::model::join::Digest;
use roadstead_wire::identity::{Caller, IdentityError, Role, is_issuer};
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, UnixTime};
use tokio::sync::watch;
use tracing::{error, info, warn};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate, X509Name};

/// The application protocol (ALPN) that is negotiated in the handshake: HTTP/2.
pub(crate) const ALPN_H2: &[u8] = b"h2";
/// The application protocols of callers that get the answer of [`crate::not_grpc`].
pub(crate) const ALPN_HTTP1: [&[u8]; 2] = [b"http/1.1", b"http/1.0"];
/// The largest certificate, key or revocation file in bytes: 10,000 revoked serials take about 400 KiB.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// The certificate files of a replica, all in PEM format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// This replica's certificate, followed by intermediates.
    pub certificate: PathBuf,
    /// The key of this certificate.
    pub key: PathBuf,
    /// Trusted authorities. While the authority is being replaced, the file contains the old and the new authority.
    pub authorities: PathBuf,
    /// Revocation lists, one for each authority. The file may be missing.
    pub revocations: Option<PathBuf>,
}

/// Why certificates cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("failed to read {path}: {source}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// The content of a file is wrong.
    #[error("{path}: {what}")]
    Content {
        /// The file.
        path: PathBuf,
        /// The problem.
        what: String,
    },
    /// The files do not belong together, or the certificate has the wrong role.
    #[error("the certificates cannot be used: {what}")]
    Unusable {
        /// The problem.
        what: String,
    },
}

/// TLS configurations that were built from one set of certificate files.
#[derive(Debug)]
pub struct Material {
    /// For incoming connections that need a client certificate.
    pub server: Arc<ServerConfig>,
    /// For incoming connections with or without a client certificate. It also negotiates HTTP/1.
    pub server_for_anonymous: Arc<ServerConfig>,
    /// For outgoing connections.
    pub client: Arc<ClientConfig>,
    verifier: Arc<dyn ClientCertVerifier>,
    /// The revoked certificates, as [`id_of`] identifies them.
    revoked: HashSet<Digest>,
    /// When this replica's certificate expires, in seconds since 1970.
    pub not_after_unix_s: i64,
    /// When this replica's certificate becomes valid, in seconds since 1970.
    not_before_unix_s: Option<i64>,
    /// The earlier of two times: when the first intermediate expires, and when the last trusted authority expires.
    pub authority_not_after_unix_s: Option<i64>,
    /// The caller that this replica's certificate names.
    own: Result<Caller, IdentityError>,
    content: blake3::Hash,
}

impl Material {
    /// Loads the files.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        Self::build(files, &Contents::read(files)?)
    }

    fn build(files: &TlsFiles, contents: &Contents) -> Result<Self, TlsError> {
        let provider = provider();
        let chain = certificates(&files.certificate, &contents.certificate)?;
        let key = PrivateKeyDer::from_pem_slice(&contents.key)
            .map_err(|error| TlsError::Content { path: files.key.clone(), what: format!("no usable key: {error:?}") })?;
        let roots = Arc::new(roots(&files.authorities, &contents.authorities)?);
        let crls = revocations(files, contents)?;
        let revoked = crls.iter().flat_map(revoked_by).collect();
        let not_after_unix_s = end_of_own(&files.certificate, &chain)?;
        let not_before_unix_s =
            chain.first().and_then(|leaf| Some(X509Certificate::from_der(leaf).ok()?.1.validity().not_before.timestamp()));
        let last_root = certificates(&files.authorities, &contents.authorities)?.iter().filter_map(end_of).max();
        let authority_not_after_unix_s = chain.iter().skip(1).filter_map(end_of).chain(last_root).min();
        let own = chain.first().ok_or(IdentityError::NoRole).and_then(|leaf| Caller::from_certificate(leaf));
        let unusable = |what: &dyn std::fmt::Display| TlsError::Unusable { what: what.to_string() };

        // This verifier also checks whether the issuer that signed a caller's certificate was revoked.
        let verifier = || {
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
                .with_crls(crls.iter().cloned())
                .allow_unknown_revocation_status()
        };
        let optional_verifier = verifier().allow_unauthenticated().build().map_err(|error| unusable(&error))?;
        let verifier = verifier().build().map_err(|error| unusable(&error))?;
        let versions = |error: rustls::Error| unusable(&error);
        let server = |verifier: &Arc<dyn ClientCertVerifier>, further_protocols: &[&[u8]]| {
            let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .map_err(versions)?
                .with_client_cert_verifier(Arc::clone(verifier))
                .with_single_cert(chain.clone(), key.clone_key())
                .map_err(|error| unusable(&error))?;
            server.alpn_protocols = [ALPN_H2].iter().chain(further_protocols).map(|protocol| protocol.to_vec()).collect();
            server.session_storage = Arc::new(NoServerSessionStorage {});
            server.send_tls13_tickets = 0;
            Ok::<_, TlsError>(Arc::new(server))
        };
        let (server, server_for_anonymous) = (server(&verifier, &[])?, server(&optional_verifier, &ALPN_HTTP1)?);

        let server_verifier = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&provider))
            .with_crls(crls)
            .only_check_end_entity_revocation()
            .allow_unknown_revocation_status()
            .build()
            .map_err(|error| unusable(&error))?;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(versions)?
            .with_webpki_verifier(server_verifier)
            .with_client_auth_cert(chain, key)
            .map_err(|error| unusable(&error))?;
        client.alpn_protocols = vec![ALPN_H2.to_vec()];
        client.resumption = rustls::client::Resumption::disabled();
        Ok(Self {
            server,
            server_for_anonymous,
            client: Arc::new(client),
            verifier,
            revoked,
            not_after_unix_s,
            not_before_unix_s,
            authority_not_after_unix_s,
            own,
            content: contents.hash(),
        })
    }

    /// Checks that this replica's certificate has the role replica: clients and peers refuse all other roles.
    ///
    /// # Errors
    /// [`TlsError::Unusable`] with the actual role.
    pub fn check_replica(&self) -> Result<(), TlsError> {
        let what = match &self.own {
            Ok(caller) if caller.role == Role::Replica => return Ok(()),
            Ok(caller) => {
                format!(
                    "the certificate has the role {}, but a replica needs the role replica (`roadstead pki issue replica NAME`)",
                    caller.role
                )
            }
            Err(error) => error.to_string(),
        };
        Err(TlsError::Unusable { what })
    }

    pub(crate) fn is_revoked(&self, certificate: Digest) -> bool {
        self.revoked.contains(&certificate)
    }

    /// Checks that a caller's certificate chain would be accepted now.
    ///
    /// # Errors
    /// The reason why the chain is refused.
    pub fn check(&self, chain: &[CertificateDer<'_>]) -> Result<(), String> {
        let (leaf, intermediates) = chain.split_first().ok_or("no certificate")?;
        match self.verifier.verify_client_cert(leaf, intermediates, UnixTime::now()) {
            Ok(_) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// The certificates in use, replaced when their files change.
#[derive(Clone, Debug)]
pub struct Tls {
    files: TlsFiles,
    current: watch::Sender<Arc<Material>>,
}

impl Tls {
    /// Loads the files. Refuses an expired certificate of this replica.
    ///
    /// # Errors
    /// A [`TlsError`].
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let material = Material::load(&files)?;
        if material.not_after_unix_s <= unix_now_s() {
            let what = "this certificate has expired: renew it, then start again".to_owned();
            return Err(TlsError::Content { path: files.certificate, what });
        }
        log_if_invalid(&material);
        Ok(Self { files, current: watch::Sender::new(Arc::new(material)) })
    }

    /// The certificates in use.
    #[must_use]
    pub fn current(&self) -> Arc<Material> {
        Arc::clone(&self.current.borrow())
    }

    /// The file of trusted authorities.
    #[must_use]
    pub fn authorities(&self) -> &Path {
        &self.files.authorities
    }

    /// Receives the certificates each time they are replaced.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<Arc<Material>> {
        self.current.subscribe()
    }

    /// Reads the files again. If their content has changed, uses the new certificates and returns true.
    ///
    /// # Errors
    /// [`TlsError`]; the previous certificates stay in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let contents = Contents::read(&self.files)?;
        if contents.hash() == self.current().content {
            return Ok(false);
        }
        let material = Material::build(&self.files, &contents)?;
        log_if_invalid(&material);
        self.current.send_replace(Arc::new(material));
        Ok(true)
    }

    /// Reloads the files at this interval, until the future is dropped.
    pub async fn watch_files(self, interval: Duration) {
        let mut last_error = None;
        loop {
            tokio::time::sleep(interval).await;
            let tls = self.clone();
            let result = tokio::task::spawn_blocking(move || tls.reload()).await;
            let Ok(result) = result else { return };
            match result {
                Ok(true) => info!(certificate = %self.files.certificate.display(), "reloaded the certificates"),
                Ok(false) => {}
                Err(error) => {
                    // An error is logged only once while its cause stays the same. A file that is being written now will be complete at the next
                    // attempt.
                    let text = error.to_string();
                    if last_error.as_ref() != Some(&text) {
                        error!(error = %text, "failed to reload the certificates; the previous certificates stay in use");
                        last_error = Some(text);
                    }
                    continue;
                }
            }
            last_error = None;
        }
    }
}

/// The cryptography provider of all TLS configurations.
#[expect(deprecated, reason = "ring is the only TLS provider: see deny.toml")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Installs the cryptography provider as the default of the process, for libraries that use the default.
#[expect(deprecated, reason = "ring is the only TLS provider: see deny.toml")]
pub fn install_provider() {
    // The call fails only if a default is installed already.
    let _ = rustls::crypto::ring::default_provider().install_default();
}

struct Contents {
    certificate: Vec<u8>,
    key: Vec<u8>,
    authorities: Vec<u8>,
    revocations: Vec<u8>,
}

impl Contents {
    fn read(files: &TlsFiles) -> Result<Self, TlsError> {
        let revocations = match &files.revocations {
            Some(path) if path.exists() => read(path)?,
            Some(_) | None => Vec::new(),
        };
        Ok(Self { certificate: read(&files.certificate)?, key: read(&files.key)?, authorities: read(&files.authorities)?, revocations })
    }

    fn hash(&self) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new();
        for part in [&self.certificate, &self.key, &self.authorities, &self.revocations] {
            hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
        }
        hasher.finalize()
    }
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let failed = |source| TlsError::Read { path: path.to_owned(), source };
    let size = std::fs::metadata(path).map_err(failed)?.len();
    if size > MAX_FILE_BYTES {
        let what = format!("has {size} bytes; the maximum for a certificate file is {MAX_FILE_BYTES}");
        return Err(TlsError::Content { path: path.to_owned(), what });
    }
    std::fs::read(path).map_err(failed)
}

fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let content = |what: String| TlsError::Content { path: path.to_owned(), what };
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let chain = chain.map_err(|error| content(format!("not a PEM file of certificates: {error:?}")))?;
    if chain.is_empty() { Err(content("contains no certificate".to_owned())) } else { Ok(chain) }
}

fn roots(path: &Path, pem: &[u8]) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for authority in certificates(path, pem)? {
        if is_issuer(&authority) {
            // Refuse an issuer as a trusted authority, because it could then sign certificates of every role.
            let what =
                "contains an issuer of agents' certificates, which must not be a trusted authority: remove it from this file".to_owned();
            return Err(TlsError::Content { path: path.to_owned(), what });
        }
        roots.add(authority).map_err(|error| TlsError::Content { path: path.to_owned(), what: format!("not an authority: {error}") })?;
    }
    Ok(roots)
}

fn revocations(files: &TlsFiles, contents: &Contents) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
    let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(&contents.revocations).collect();
    lists.map_err(|error| TlsError::Content {
        path: files.revocations.clone().unwrap_or_default(),
        what: format!("not a PEM file of revocation lists: {error:?}"),
    })
}

fn end_of_own(path: &Path, chain: &[CertificateDer<'_>]) -> Result<i64, TlsError> {
    let leaf = chain.first().expect("`certificates` returns at least one certificate");
    end_of(leaf).ok_or_else(|| TlsError::Content { path: path.to_owned(), what: "the certificate cannot be parsed".to_owned() })
}

/// When a certificate expires, in seconds since 1970; `None` if the certificate cannot be parsed.
pub(crate) fn end_of(certificate: &CertificateDer<'_>) -> Option<i64> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(parsed.validity().not_after.timestamp())
}

/// Identifies a certificate as a revocation list does: by its issuer and serial number. Tokens store the result.
pub(crate) fn id_of(certificate: &CertificateDer<'_>) -> Option<Digest> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(certificate_id(parsed.issuer(), parsed.raw_serial()))
}

fn revoked_by(list: &CertificateRevocationListDer<'_>) -> Vec<Digest> {
    let Ok((_, list)) = CertificateRevocationList::from_der(list) else { return Vec::new() };
    list.iter_revoked_certificates().map(|revoked| certificate_id(list.issuer(), revoked.raw_serial())).collect()
}

fn certificate_id(issuer: &X509Name<'_>, serial: &[u8]) -> Digest {
    Digest(blake3::hash(&[issuer.as_raw(), serial].concat()).into())
}

/// The wall-clock time in seconds since 1970, to compare with the validity of certificates.
pub(crate) fn unix_now_s() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| i64::try_from(since.as_secs()).unwrap_or(i64::MAX))
}

fn log_if_invalid(material: &Material) {
    let left_s = material.not_after_unix_s - unix_now_s();
    if left_s <= 0 {
        error!(left_s, "this replica's certificate has expired: clients and other replicas refuse it until it is renewed");
    } else if let Some(valid_in_s) = material.not_before_unix_s.map(|start| start - unix_now_s()).filter(|seconds| *seconds > 0) {
        warn!(valid_in_s, "this replica's certificate is not valid yet: check the clocks of this machine and of the issuing machine");
    }
}
