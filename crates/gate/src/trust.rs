//! Decides which certificates the other cluster's entry may present: the tenant's own certificate, or a certificate for the hostname from
//! the tenant's authority or from a public authority.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// The TLS settings for a tenant whose certificates are in `folder`.
#[expect(deprecated, reason = "ring is the only TLS provider: see deny.toml")]
pub(crate) fn client_config(folder: PathBuf) -> Result<ClientConfig, Error> {
    let provider = Arc::new(ring::default_provider());
    let mut public = RootCertStore::empty();
    public.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let trust = Arc::new(Trust { folder, public, algorithms: provider.signature_verification_algorithms });
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(builder.dangerous().with_custom_certificate_verifier(trust).with_no_client_auth())
}

#[derive(Debug)]
struct Trust {
    folder: PathBuf,
    public: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// Returns the certificates in each file whose name ends with `end`. Reads the files for each connection, because the kubelet replaces
    /// them when a certificate is renewed.
    fn read(&self, end: &str) -> Vec<Vec<CertificateDer<'static>>> {
        let files = std::fs::read_dir(&self.folder).into_iter().flatten().map_while(Result::ok);
        let files = files.filter(|file| file.file_name().to_string_lossy().ends_with(end));
        files.map(|file| CertificateDer::pem_file_iter(file.path()).into_iter().flatten().map_while(Result::ok).collect()).collect()
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        verify_server_name(&parsed, name)?;
        if self.read("tls.crt").iter().all(|chain| chain.first() != Some(certificate)) {
            let mut roots = self.public.clone();
            roots.add_parsable_certificates(self.read("ca.crt").concat());
            verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, self.algorithms.all)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
