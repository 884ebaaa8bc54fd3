//! Issues certificates to agents, signed with a certificate of the role issuer.
//!
//! Every issued certificate is a client certificate with the role agent. The signing request cannot change that, and [`crate::tls`] and
//! [`crate::identity`] refuse all other certificates that an issuer has signed. [`crate::services::join`] decides which agent gets a certificate.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{CertificateSigningRequestParams, KeyPair, PublicKeyData};
use roadstead_core::model::Name;
use roadstead_wire::identity::{Caller, Role};
pub use roadstead_wire::signer::Issued;
use roadstead_wire::signer::{Signer, Unusable};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateSigningRequestDer};

use crate::tls::{Tls, end_of};

/// The default validity of an agent's certificate. Agents renew their certificates after two thirds of this time. The validity is short, so that a
/// stolen certificate soon expires.
pub const AGENT_LIFE: Duration = Duration::from_secs(30 * 24 * 3600);
/// The largest signing request in bytes: a request with an RSA 4096 key has 1 KiB.
pub const MAX_REQUEST_BYTES: usize = 8 << 10;

/// The files that the issuer needs, and the validity of the certificates that it issues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuerFiles {
    /// A certificate of the role issuer (PEM).
    pub certificate: PathBuf,
    /// The key of this certificate (PEM).
    pub key: PathBuf,
    /// The validity of agents' certificates. These certificates never outlive the issuer's certificate.
    pub life: Duration,
}

/// Why a certificate was not issued.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// The signing request is invalid.
    #[error("is not a valid certificate signing request (PKCS#10, DER): {what}")]
    Request {
        /// The problem.
        what: String,
    },
    /// The issuer cannot be used.
    #[error("the issuer {path} cannot be used: {what}")]
    Issuer {
        /// The file with the issuer's certificate or key.
        path: PathBuf,
        /// The problem.
        what: String,
    },
}

/// A checked signing request. Only the key in the request is used.
#[derive(Debug)]
pub struct SigningRequest(CertificateSigningRequestParams);

impl SigningRequest {
    /// Parses a signing request, and checks that it is signed with its own key.
    ///
    /// # Errors
    /// [`IssueError::Request`].
    pub fn parse(der: &[u8]) -> Result<Self, IssueError> {
        let refused = |what: String| IssueError::Request { what };
        if der.len() > MAX_REQUEST_BYTES {
            return Err(refused(format!("it has {} bytes; the maximum is {MAX_REQUEST_BYTES}", der.len())));
        }
        let request = CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(der));
        request.map(Self).map_err(|error| refused(error.to_string()))
    }

    /// The digest of the public key.
    #[must_use]
    pub fn key_digest(&self) -> [u8; 32] {
        *blake3::hash(&self.0.public_key.subject_public_key_info()).as_bytes()
    }
}

/// Issues certificates. The issuer's files are read for each certificate, so that renewed files are used at once.
#[derive(Clone, Debug)]
pub struct Issuer {
    files: IssuerFiles,
    tls: Tls,
}

impl Issuer {
    /// Loads the files, and checks them by issuing a test certificate.
    ///
    /// # Errors
    /// [`IssueError::Issuer`].
    pub fn load(files: IssuerFiles, tls: Tls) -> Result<Self, IssueError> {
        let issuer = Self { files, tls };
        let probe = KeyPair::generate().map_err(|error| unusable(&issuer.files.key, error))?;
        let name = Name::new("probe").map_err(|error| unusable(&issuer.files.certificate, error))?;
        issuer.sign(&name, &probe)?;
        Ok(issuer)
    }

    /// When the issuer's certificate expires, in seconds since 1970; `None` if its file cannot be read.
    pub(crate) fn not_after_unix_s(&self) -> Option<i64> {
        end_of(&CertificateDer::from_pem_slice(&std::fs::read(&self.files.certificate).ok()?).ok()?)
    }

    /// The authorities that an agent needs to verify replicas (PEM).
    ///
    /// # Errors
    /// [`IssueError::Issuer`] if the file cannot be read.
    pub fn authorities(&self) -> Result<String, IssueError> {
        let path = self.tls.authorities();
        std::fs::read_to_string(path).map_err(|error| unusable(path, error))
    }

    /// Issues a certificate for the agent of a cluster, with the key of the signing request.
    ///
    /// # Errors
    /// [`IssueError::Issuer`].
    pub fn issue(&self, cluster: &Name, request: &SigningRequest) -> Result<Issued, IssueError> {
        self.sign(cluster, &request.0.public_key)
    }

    fn sign(&self, cluster: &Name, key: &impl PublicKeyData) -> Result<Issued, IssueError> {
        let IssuerFiles { certificate, key: key_file, life } = &self.files;
        let read = |path: &Path| std::fs::read_to_string(path).map_err(|error| unusable(path, error));
        let located = |error| match error {
            Unusable::Certificate(what) => unusable(certificate, what),
            Unusable::Key(what) => unusable(key_file, what),
        };
        let signer = Signer::new(read(certificate)?, &read(key_file)?).map_err(located)?;
        if signer.is_portal {
            return Err(unusable(certificate, "it is the issuer of a portal, which may not sign agents' certificates"));
        }
        let agent = Caller::new(Role::Agent, cluster.as_str(), Vec::new()).map_err(|error| unusable(certificate, error))?;
        let issued = signer.sign(&agent, key, *life).map_err(located)?;
        // Check the new certificate like the certificate of a caller: authorities, constraints and revocations.
        let chain: Vec<_> = CertificateDer::pem_slice_iter(issued.chain.as_bytes()).flatten().collect();
        let accepted = self.tls.current().check(&chain);
        accepted.map_err(|why| unusable(certificate, format!("this replica does not accept certificates that it signs: {why}")))?;
        Ok(issued)
    }
}

fn unusable(path: &Path, what: impl ToString) -> IssueError {
    IssueError::Issuer { path: path.to_owned(), what: what.to_string() }
}
