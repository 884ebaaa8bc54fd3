//! The agent's certificate, and the time at which it is renewed. It is issued in exchange for a one-time token, and stored in the cluster.
//!
//! The agent generates the private key, and the key never leaves the cluster. Modules in reading order: this module (validity of a
//! certificate), [`store`] (where the certificate is stored), [`exchange`] (requests for a certificate), [`renewer`] (keeps the certificate
//! valid).

pub mod store;
pub mod exchange;
pub mod renewer;

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;

pub use renewer::{CertificateRenewer, RenewerSettings};
pub use store::CredentialStore;

/// The beginning of the URI in an agent's certificate. The cluster's name follows.
const AGENT_OF: &str = "roadstead://agent/";
/// A certificate is renewed after this fraction of its lifetime, plus or minus [`JITTER`]. The remaining time is reserved for retries.
const RENEW_AFTER: f64 = 2.0 / 3.0;
/// The largest random offset of the renewal time, as a fraction of the certificate's lifetime. With this offset, clusters that joined at
/// the same time renew their certificates at different times.
const JITTER: f64 = 0.05;

/// A certificate with its key and authorities, as PEM.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    /// The certificate, followed by its issuer's certificate. Empty until the certificate is issued.
    pub certificate: String,
    /// The private key of the certificate.
    pub key: String,
    /// The certificate authorities with which the agent verifies the replicas' certificates.
    pub authorities: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// The time for which a certificate is valid, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// When the validity begins.
    pub begins: i64,
    /// When the validity ends. At this second, the certificate is already invalid.
    pub ends: i64,
}

impl Validity {
    /// Whether the certificate has expired.
    #[must_use]
    pub fn has_ended(self, now: i64) -> bool {
        self.ends <= now
    }

    /// When to renew the certificate, in seconds since 1970. `chance` is a random number from -1 to 1.
    #[must_use]
    pub fn renew_at(self, chance: f64) -> i64 {
        let life = (self.ends - self.begins).max(0) as f64;
        self.begins + (life * (RENEW_AFTER + JITTER * chance.clamp(-1.0, 1.0))).round() as i64
    }

    /// Returns the end of the validity as text, for people.
    #[must_use]
    pub fn end(self) -> String {
        jiff::Timestamp::from_second(self.ends).map_or_else(|_| self.ends.to_string(), |end| end.to_string())
    }
}

impl Credentials {
    /// The validity of the certificate, if it was issued to this cluster's agent.
    ///
    /// # Errors
    /// The certificate is missing, cannot be read, or was issued to another client.
    pub fn validity(&self, cluster: &str) -> Result<Validity, String> {
        let pem = Pem::iter_from_buffer(self.certificate.as_bytes()).next();
        let pem = pem.ok_or("there is no certificate")?.map_err(|error| format!("the certificate is not PEM: {error}"))?;
        let certificate = pem.parse_x509().map_err(|error| format!("the certificate cannot be read: {error}"))?;
        let names = certificate.subject_alternative_name().ok().flatten();
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let mut named = names.filter_map(|name| match name {
            GeneralName::URI(uri) => Some(*uri),
            _ => None,
        });
        let expected = format!("{AGENT_OF}{cluster}");
        if !named.any(|uri| uri == expected) {
            return Err(format!("the certificate was not issued to {expected}"));
        }
        let valid = certificate.validity();
        Ok(Validity { begins: valid.not_before.timestamp(), ends: valid.not_after.timestamp() })
    }
}

/// Returns the current time in seconds since 1970, for comparisons with the dates in certificates.
#[must_use]
pub fn unix_now_s() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| i64::try_from(since.as_secs()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn issued(uri: &str, days: (i32, i32)) -> Credentials {
        let mut params = rcgen::CertificateParams::default();
        params.subject_alt_names = vec![rcgen::SanType::URI(uri.try_into().unwrap())];
        (params.not_before, params.not_after) = (rcgen::date_time_ymd(days.0, 1, 1), rcgen::date_time_ymd(days.1, 1, 1));
        let key = rcgen::KeyPair::generate().unwrap();
        Credentials { certificate: params.self_signed(&key).unwrap().pem(), key: key.serialize_pem(), authorities: String::new() }
    }

    #[test]
    fn a_certificate_is_renewed_after_about_two_thirds_of_its_life() {
        let validity = Validity { begins: 1000, ends: 4000 };
        assert_eq!(validity.renew_at(0.0), 3000);
        assert_eq!((validity.renew_at(-1.0), validity.renew_at(1.0)), (2850, 3150));
        assert_eq!(validity.renew_at(100.0), 3150, "a certificate is never renewed near its end");
        assert!(!validity.has_ended(3999) && validity.has_ended(4000));
        assert_eq!(Validity { begins: 10, ends: 5 }.renew_at(1.0), 10);
    }

    #[test]
    fn a_certificate_is_valid_for_one_clusters_agent_only() {
        let agent = issued("roadstead://agent/eu-1", (2020, 2021));
        assert!(agent.validity("eu-1").unwrap().has_ended(unix_now_s()));
        assert!(!issued("roadstead://agent/eu-1", (2020, 2200)).validity("eu-1").unwrap().has_ended(unix_now_s()));
        assert!(agent.validity("eu-2").unwrap_err().contains("agent/eu-2"));
        assert!(issued("roadstead://admin/eu-1", (2020, 2200)).validity("eu-1").is_err());
        assert_eq!(Credentials::default().validity("eu-1").unwrap_err(), "there is no certificate");
    }

    #[test]
    fn debug_output_never_contains_the_key() {
        let agent = issued("roadstead://agent/eu-1", (2020, 2021));
        assert!(!format!("{agent:?}").contains("PRIVATE"), "{agent:?}");
    }
}
