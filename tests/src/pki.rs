//! Issues certificates that `roadstead pki` does not issue: expired and short-lived certificates.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair, KeyUsagePurpose, SanType};

use crate::client::Credentials;
use crate::group::{Group, SERVER_NAME};

/// Time between the beginning and the end of a certificate's validity.
const VALID_FOR: Duration = Duration::from_secs(3_600);

/// Issues a certificate with a group's authority, valid until `end`. Returns the certificate and its key in PEM.
///
/// # Errors
/// If the authority cannot be read or the certificate cannot be signed.
pub fn issue(group: &Group, role: &str, name: &str, end: SystemTime) -> Result<(String, String)> {
    let pki = group.folder().join("pki");
    let read = |name: &str| std::fs::read_to_string(pki.join(name)).with_context(|| format!("failed to read {name}"));
    let authority = KeyPair::from_pem(&read("ca.key")?).context("the authority's key cannot be read")?;
    let issuer = Issuer::from_ca_cert_pem(&read("ca.crt")?, authority).context("the authority cannot be read")?;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).context("failed to make a key")?;
    let seconds = end.duration_since(UNIX_EPOCH).context("the certificate ends before 1970")?;
    let mut params = CertificateParams::default();
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + seconds;
    params.not_before = rcgen::date_time_ymd(1970, 1, 1) + (seconds - VALID_FOR);
    params.distinguished_name.push(DnType::CommonName, name);
    let uri = format!("roadstead://{role}/{name}");
    params.subject_alt_names = vec![
        SanType::URI(uri.as_str().try_into().context("a name is not ASCII")?),
        SanType::DnsName(SERVER_NAME.try_into().context("a name is not ASCII")?),
    ];
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let certificate = params.signed_by(&key, &issuer).context("failed to sign a certificate")?.pem();
    Ok((certificate, key.serialize_pem()))
}

/// Like [`issue`], as credentials for connections.
///
/// # Errors
/// The same errors as for [`issue`].
pub fn credentials(group: &Group, role: &str, name: &str, end: SystemTime) -> Result<Credentials> {
    let (certificate, key) = issue(group, role, name, end)?;
    Ok(Credentials { certificate, key, ..group.credentials("admin-test")? })
}
