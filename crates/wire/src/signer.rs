//! Signs client certificates with the key of an issuer: a replica does so for agents, and a portal for its callers.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose, PublicKeyData, SanType, SerialNumber,
};

use crate::identity::{Caller, Role, is_portal_issuer};

/// The validity of a certificate begins this long before the certificate is issued, because other machines' clocks may be slow. For a short
/// validity, 1/[`SKEW_PART`] of the validity is used instead.
const CLOCK_SKEW: Duration = Duration::from_secs(300);
/// See [`CLOCK_SKEW`].
const SKEW_PART: u32 = 10;

/// Why an issuer cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Unusable {
    /// The problem of the issuer's certificate.
    #[error("{0}")]
    Certificate(String),
    /// The problem of the issuer's key.
    #[error("{0}")]
    Key(String),
}

/// A signed certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issued {
    /// The certificate, followed by the issuer's certificate (PEM).
    pub chain: String,
    /// When the certificate expires, in seconds since 1970.
    pub not_after_unix_s: i64,
}

/// A certificate of the role issuer that has not expired, with its key.
pub struct Signer {
    /// The name of the issuer.
    pub name: String,
    /// Whether this is the issuer of a portal.
    pub is_portal: bool,
    /// When the issuer's certificate expires, in seconds since 1970.
    pub not_after_unix_s: i64,
    pem: String,
    issuer: rcgen::Issuer<'static, KeyPair>,
}

impl Signer {
    /// Checks an issuer's certificate and key (PEM).
    ///
    /// # Errors
    /// [`Unusable`].
    pub fn new(pem: String, key: &str) -> Result<Self, Unusable> {
        let (_, block) = x509_parser::pem::parse_x509_pem(pem.as_bytes()).map_err(bad_certificate)?;
        let own = Caller::from_certificate(&block.contents).map_err(bad_certificate)?;
        if own.role != Role::Issuer {
            return Err(bad_certificate(format!("it is the certificate of {}; the role issuer is needed", own.principal)));
        }
        let parsed = block.parse_x509().map_err(bad_certificate)?;
        let not_after_unix_s = parsed.validity().not_after.timestamp();
        if not_after_unix_s <= jiff::Timestamp::now().as_second() {
            return Err(bad_certificate("it has expired: renew it (`roadstead pki renew`)"));
        }
        let key = KeyPair::from_pem(key).map_err(|error| Unusable::Key(error.to_string()))?;
        if parsed.public_key().raw != key.subject_public_key_info() {
            return Err(Unusable::Key("it is not the key of the certificate".to_owned()));
        }
        let issuer = rcgen::Issuer::from_ca_cert_der(&block.contents.as_slice().into(), key).map_err(bad_certificate)?;
        Ok(Self { name: own.name, is_portal: is_portal_issuer(&block.contents), not_after_unix_s, pem, issuer })
    }

    /// Signs a certificate for a caller and its key. The certificate is valid for `life`, but never outlives the issuer's certificate.
    ///
    /// # Errors
    /// [`Unusable`].
    pub fn sign(&self, caller: &Caller, key: &impl PublicKeyData, life: Duration) -> Result<Issued, Unusable> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let start = now.saturating_sub(CLOCK_SKEW.min(life / SKEW_PART)).as_secs();
        let end = now.saturating_add(life).as_secs().min(u64::try_from(self.not_after_unix_s).unwrap_or_default());
        let at = |seconds: u64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
        let mut serial = uuid::Uuid::new_v4().into_bytes();
        // The first byte becomes a value from 0x40 to 0x7f: a serial number must be positive (RFC 5280), and the encoding would drop a
        // leading zero byte.
        serial[0] = (serial[0] & 0x7f) | 0x40;

        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "Roadstead");
        params.distinguished_name.push(DnType::CommonName, caller.principal.as_str());
        for uri in caller.uris() {
            params.subject_alt_names.push(SanType::URI(uri.try_into().map_err(bad_certificate)?));
        }
        params.not_before = at(start);
        params.not_after = at(end);
        params.serial_number = Some(SerialNumber::from_slice(&serial));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let signed = params.signed_by(key, &self.issuer).map_err(|error| Unusable::Key(error.to_string()))?;
        Ok(Issued { chain: format!("{}{}", signed.pem(), self.pem), not_after_unix_s: i64::try_from(end).unwrap_or(i64::MAX) })
    }
}

fn bad_certificate(what: impl ToString) -> Unusable {
    Unusable::Certificate(what.to_string())
}
