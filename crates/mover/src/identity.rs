//! Creates certificates for one copy, and configures TLS so that only the certificate of the other side is accepted.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{ClientConfig, DigitallySignedStruct, DistinguishedName, ServerConfig, SignatureScheme};
use serde::{Deserialize, Serialize};

use crate::{CopyKey, Error};

/// BLAKE3 hash of a certificate in DER form. It is written as 64 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 32]);

impl Fingerprint {
    fn of(certificate: &CertificateDer<'_>) -> Self {
        Self(blake3::hash(certificate).into())
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fingerprint({self})")
    }
}

impl FromStr for Fingerprint {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        blake3::Hash::from_hex(text)
            .map(|hash| Self(hash.into()))
            .map_err(|_| Error::Identity(format!("{text:?} is no fingerprint: 64 hexadecimal digits expected")))
    }
}

/// A self-signed certificate and its private key, created for one side of one copy. The private key never leaves this side.
#[derive(Clone)]
pub struct Identity {
    certificate: CertificateDer<'static>,
    key: Arc<PrivateKeyDer<'static>>,
    pem: String,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity({})", self.fingerprint())
    }
}

impl Identity {
    /// Makes a new certificate and key.
    pub fn new(key: &CopyKey) -> Result<Self, Error> {
        let made = || -> Result<String, rcgen::Error> {
            // With the library's default, P-384, each handshake takes several times as long.
            let signing = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
            let certificate = rcgen::CertificateParams::new(vec![key.server_name()])?.self_signed(&signing)?;
            Ok(certificate.pem() + &signing.serialize_pem())
        };
        Self::from_pem(&made().map_err(|error| Error::Identity(error.to_string()))?)
    }

    /// Fingerprint of the certificate, for the other side's [`Settings::peer`](crate::Settings::peer).
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.certificate)
    }

    /// Certificate and private key as PEM. The text must be kept secret.
    pub fn to_pem(&self) -> &str {
        &self.pem
    }

    /// Reads the certificate and private key from the output of [`to_pem`](Self::to_pem).
    pub fn from_pem(pem: &str) -> Result<Self, Error> {
        let unusable = |error: rustls::pki_types::pem::Error| Error::Identity(error.to_string());
        Ok(Self {
            certificate: CertificateDer::from_pem_slice(pem.as_bytes()).map_err(unusable)?,
            key: Arc::new(PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(unusable)?),
            pem: pem.to_owned(),
        })
    }

    /// TLS configuration for the side that opens connections.
    pub(crate) fn client(&self, peer: Fingerprint) -> Result<ClientConfig, Error> {
        let pinned = Pinned::new(peer);
        ClientConfig::builder_with_provider(pinned.provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .and_then(|builder| {
                let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(pinned));
                builder.with_client_auth_cert(vec![self.certificate.clone()], self.key.clone_key())
            })
            .map_err(|error| Error::Identity(error.to_string()))
    }

    /// TLS configuration for the side that accepts connections.
    pub(crate) fn server(&self, peer: Fingerprint) -> Result<ServerConfig, Error> {
        let pinned = Pinned::new(peer);
        ServerConfig::builder_with_provider(pinned.provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .and_then(|builder| {
                let builder = builder.with_client_cert_verifier(Arc::new(pinned));
                builder.with_single_cert(vec![self.certificate.clone()], self.key.clone_key())
            })
            // Sessions are never resumed, so no session tickets are needed. Without tickets, incoming data is always a message from the
            // other side.
            .map(|mut config| {
                config.send_tls13_tickets = 0;
                config
            })
            .map_err(|error| Error::Identity(error.to_string()))
    }
}

/// Accepts only the certificate with this fingerprint, and ignores the names and dates in the certificate. The fingerprint can be trusted,
/// because it comes from the placement service.
#[derive(Debug)]
struct Pinned {
    peer: Fingerprint,
    provider: Arc<CryptoProvider>,
}

impl Pinned {
    #[expect(deprecated, reason = "ring is the only TLS provider: see deny.toml")]
    fn new(peer: Fingerprint) -> Self {
        Self { peer, provider: Arc::new(ring::default_provider()) }
    }

    fn check(&self, certificate: &CertificateDer<'_>) -> Result<(), rustls::Error> {
        if Fingerprint::of(certificate) == self.peer {
            Ok(())
        } else {
            Err(rustls::CertificateError::ApplicationVerificationFailure.into())
        }
    }

    fn signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }
}

/// Error for TLS 1.2 signatures. This error never occurs, because only TLS 1.3 is configured.
fn no_tls12() -> rustls::Error {
    rustls::Error::General("TLS 1.2 is not supported".to_owned())
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.check(certificate).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(no_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Pinned {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.check(certificate).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(no_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
