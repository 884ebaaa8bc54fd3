//! Keys and signatures: an authority, its certificates, and its revocation list.
//!
//! Input and output are PEM texts; [`super::store`] manages the files.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, NameConstraints, RevocationReason, RevokedCertParams, SanType,
    SerialNumber,
};

use super::{Error, REPLICA_DNS_NAME, Role, Subject};

/// Validity of an authority, in days: long enough to plan its replacement.
pub const AUTHORITY_DAYS: u64 = 3650;
/// Default validity of certificates, in days: short, because a renewal needs no restart.
pub const CERTIFICATE_DAYS: u64 = 90;
/// The validity of a certificate begins this long before its creation, so that machines with slow clocks accept the certificate.
const CLOCK_SKEW: Duration = Duration::from_secs(300);
const DAY: Duration = Duration::from_secs(86_400);

/// A certificate and its key, as PEM.
pub struct Pair {
    pub certificate: String,
    /// Private key.
    pub key: String,
    /// Serial number in hexadecimal.
    pub serial: String,
    /// Expiry in seconds since 1970.
    pub not_after: u64,
}

/// A revoked certificate.
#[derive(Clone, Debug)]
pub struct Revoked {
    /// Serial number in hexadecimal.
    pub serial: String,
    /// Time of the revocation in seconds since 1970.
    pub at: u64,
}

/// A certificate authority with its private key.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    may_sign_issuers: bool,
}

/// Seconds since 1970.
#[must_use]
pub fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |elapsed| elapsed.as_secs())
}

macro_rules! at {
    ($seconds:expr) => {
        rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs($seconds)
    };
}

fn new_serial() -> (SerialNumber, String) {
    let mut bytes = *uuid::Uuid::new_v4().as_bytes();
    // RFC 5280 requires a positive number, and encoders drop a leading zero byte.
    bytes[0] = (bytes[0] & 0x7f) | 0x40;
    (SerialNumber::from_slice(&bytes), hex(&bytes))
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len() / 2).filter_map(|i| u8::from_str_radix(text.get(2 * i..2 * i + 2)?, 16).ok()).collect()
}

fn params(name: &str, days: u64) -> (CertificateParams, String, u64) {
    let (serial, serial_text) = new_serial();
    let not_after = now() + days * DAY.as_secs();
    let mut distinguished_name = DistinguishedName::new();
    distinguished_name.push(DnType::OrganizationName, "Roadstead");
    distinguished_name.push(DnType::CommonName, name);
    let mut params = CertificateParams::default();
    params.not_before = at!(now() - CLOCK_SKEW.as_secs());
    params.not_after = at!(not_after);
    params.serial_number = Some(serial);
    params.distinguished_name = distinguished_name;
    params.use_authority_key_identifier_extension = true;
    (params, serial_text, not_after)
}

/// Creates an authority.
///
/// # Errors
/// Errors of the cryptography library.
pub fn new_authority() -> Result<Pair, Error> {
    let key = new_key()?;
    let (mut params, serial, not_after) = params("", AUTHORITY_DAYS);
    // Each authority has its own name, so that the two authorities of a rotation can be distinguished.
    params.distinguished_name.push(DnType::CommonName, format!("Roadstead CA {}", &serial[..8]));
    // This authority may sign one further level of authorities: the issuers of agents' certificates.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
    let certificate = params.self_signed(&key)?.pem();
    Ok(Pair { certificate, key: key.serialize_pem(), serial, not_after })
}

/// Maximum number of levels of authorities below the authority with this certificate (the path length of X.509).
fn levels_below(certificate: &str) -> u32 {
    let pem = x509_parser::pem::parse_x509_pem(certificate.as_bytes());
    let constraints = pem.ok().and_then(|(_, pem)| {
        let certificate = pem.parse_x509().ok()?;
        certificate.basic_constraints().ok().flatten().map(|found| found.value.path_len_constraint.unwrap_or(u32::MAX))
    });
    constraints.unwrap_or(0)
}

impl Authority {
    /// Loads an authority from PEM.
    ///
    /// # Errors
    /// Errors of the cryptography library.
    pub fn load(certificate: &str, key: &str) -> Result<Self, Error> {
        let issuer = Issuer::from_ca_cert_pem(certificate, KeyPair::from_pem(key)?)?;
        Ok(Self { issuer, may_sign_issuers: levels_below(certificate) > 0 })
    }

    /// Signs a certificate for `subject`. The certificate has the private key `key`, or a new key if `key` is `None`.
    ///
    /// # Errors
    /// A bad name, or an error of the cryptography library.
    pub fn issue(&self, subject: &Subject, days: u64, key: Option<&str>) -> Result<Pair, Error> {
        subject.check()?;
        if subject.role == Role::Issuer && !self.may_sign_issuers {
            return Err(Error::Rotation(
                "this authority does not allow issuers below it: `roadstead pki rotate-ca` creates an authority that does",
            ));
        }
        let key = key.map_or_else(new_key, KeyPair::from_pem)?;
        let (mut params, serial, not_after) = params(&subject.to_string(), days);
        for uri in subject.uris() {
            params.subject_alt_names.push(SanType::URI(uri.as_str().try_into()?));
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        match subject.role {
            Role::Replica => {
                params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
                params.subject_alt_names.push(SanType::DnsName(REPLICA_DNS_NAME.try_into()?));
            }
            Role::Issuer => {
                params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
                params.key_usages.push(KeyUsagePurpose::KeyCertSign);
                // An issuer may sign only DNS names below `agents.invalid`, so it cannot create certificates for servers. Replicas accept
                // only agents' certificates from an issuer, or only those of tokens from a portal's issuer.
                let no_server = vec![GeneralSubtree::DnsName("agents.invalid".to_owned())];
                params.name_constraints = Some(NameConstraints { permitted_subtrees: no_server, excluded_subtrees: Vec::new() });
            }
            Role::Admin | Role::Operator | Role::Viewer | Role::Client | Role::Agent => {}
        }
        for host in &subject.hosts {
            params.subject_alt_names.push(match host.parse::<IpAddr>() {
                Ok(address) => SanType::IpAddress(address),
                Err(_) => SanType::DnsName(host.as_str().try_into()?),
            });
        }
        let certificate = params.signed_by(&key, &self.issuer)?.pem();
        Ok(Pair { certificate, key: key.serialize_pem(), serial, not_after })
    }

    /// Creates and signs a revocation list, as PEM. Each new list needs a greater `number`.
    ///
    /// # Errors
    /// Errors of the cryptography library.
    pub fn revocations(&self, revoked: &[Revoked], number: u64) -> Result<String, Error> {
        let revoked_certs = revoked
            .iter()
            .map(|entry| RevokedCertParams {
                serial_number: SerialNumber::from_slice(&unhex(&entry.serial)),
                revocation_time: at!(entry.at),
                reason_code: Some(RevocationReason::Unspecified),
                invalidity_date: None,
            })
            .collect();
        let list = CertificateRevocationListParams {
            this_update: at!(now() - CLOCK_SKEW.as_secs()),
            // The list stays valid for a long time, because no program fetches new lists: operators copy the file when it changes.
            next_update: at!(now() + AUTHORITY_DAYS * DAY.as_secs()),
            crl_number: SerialNumber::from_slice(&number.to_be_bytes()),
            issuing_distribution_point: None,
            revoked_certs,
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(list.signed_by(&self.issuer)?.pem()?)
    }
}

/// With the library's default, P-384, each handshake takes several times as long.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}
