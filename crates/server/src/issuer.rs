//! Issues certificates to agents, signed with a certificate of the role issuer.
//!
//! Every issued certificate is a client certificate with the role agent. The signing request cannot change that, and [`crate::tls`] and
//! [`crate::identity`] refuse all other certificates that an issuer has signed. [`crate::services::join`] decides which agent gets a certificate.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose,
    PublicKeyData, SanType, SerialNumber,
};
use roadstead_core::model::Name;
use roadstead_wire::identity::{Caller, Role, SCHEME};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateSigningRequestDer};

use crate::tls::{Tls, end_of, unix_now_s};

/// The default validity of an agent's certificate. Agents renew their certificates after two thirds of this time. The validity is short, so that a
/// stolen certificate soon expires.
pub const AGENT_LIFE: Duration = Duration::from_secs(30 * 24 * 3600);
/// The validity of a certificate begins this long before the certificate is issued, because clocks of replicas and agents may be slow. For a short
/// validity, 1/[`SKEW_PART`] of the validity is used instead.
const CLOCK_SKEW: Duration = Duration::from_secs(300);
/// See [`CLOCK_SKEW`].
const SKEW_PART: u32 = 10;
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

/// An issued certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issued {
    /// The certificate, followed by the issuer's certificate (PEM).
    pub chain: String,
    /// When the certificate expires, in seconds since 1970.
    pub not_after_unix_s: i64,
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
        let (own, own_key) = (read(certificate)?, read(key_file)?);
        let (own_der, own_end) = self.check_own(&own)?;
        let signing = KeyPair::from_pem(&own_key).map_err(|error| unusable(key_file, error))?;
        if !belongs_to(&signing, &own_der) {
            return Err(unusable(key_file, "it is not the key of the certificate"));
        }
        let signing = rcgen::Issuer::from_ca_cert_der(&own_der, signing).map_err(|error| unusable(certificate, error))?;
        let (params, not_after_unix_s) = params(cluster, *life, own_end).map_err(|error| unusable(certificate, error))?;
        let signed = params.signed_by(key, &signing).map_err(|error| unusable(key_file, error))?;
        // Check the new certificate like the certificate of a caller: authorities, constraints and revocations.
        let accepted = self.tls.current().check(&[signed.der().clone(), own_der]);
        accepted.map_err(|why| unusable(certificate, format!("this replica does not accept certificates that it signs: {why}")))?;
        Ok(Issued { chain: format!("{}{own}", signed.pem()), not_after_unix_s })
    }

    /// Checks the issuer's certificate, and returns it with its expiry.
    fn check_own(&self, pem: &str) -> Result<(CertificateDer<'static>, i64), IssueError> {
        let path = &self.files.certificate;
        let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|error| unusable(path, format!("{error:?}")))?;
        match Caller::from_certificate(&der) {
            Ok(caller) if caller.role == Role::Issuer => {}
            Ok(caller) => {
                return Err(unusable(path, format!("it is the certificate of {}; the role issuer is needed", caller.principal)));
            }
            Err(error) => return Err(unusable(path, error)),
        }
        let end = end_of(&der).ok_or_else(|| unusable(path, "it cannot be parsed"))?;
        if end <= unix_now_s() {
            return Err(unusable(path, "it has expired: renew it (`roadstead pki renew`)"));
        }
        Ok((der, end))
    }
}

fn unusable(path: &Path, what: impl ToString) -> IssueError {
    IssueError::Issuer { path: path.to_owned(), what: what.to_string() }
}

/// Whether a key belongs to a certificate.
fn belongs_to(key: &KeyPair, certificate: &CertificateDer<'_>) -> bool {
    let parsed = x509_parser::parse_x509_certificate(certificate);
    parsed.is_ok_and(|(_, parsed)| parsed.public_key().raw == key.subject_public_key_info())
}

/// The content of an agent's certificate without the key, and the time at which the certificate expires.
fn params(cluster: &Name, life: Duration, latest_unix_s: i64) -> Result<(CertificateParams, i64), rcgen::Error> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let start = now.saturating_sub(CLOCK_SKEW.min(life / SKEW_PART)).as_secs();
    let latest = u64::try_from(latest_unix_s).unwrap_or_default();
    let end = now.saturating_add(life).as_secs().min(latest);
    let at = |seconds: u64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
    let mut serial: [u8; 16] = rand::random();
    // The first byte becomes a value from 0x40 to 0x7f: a serial number must be positive (RFC 5280), and the encoding would drop a leading zero byte.
    serial[0] = (serial[0] & 0x7f) | 0x40;

    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Roadstead");
    params.distinguished_name.push(DnType::CommonName, format!("{}:{cluster}", Role::Agent));
    params.subject_alt_names = vec![SanType::URI(format!("{SCHEME}{}/{cluster}", Role::Agent).try_into()?)];
    params.not_before = at(start);
    params.not_after = at(end);
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    Ok((params, i64::try_from(end).unwrap_or(i64::MAX)))
}
