//! The certificate that the portal shows to its callers. Changed files are used without a restart.

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;
use tracing::{info, warn};

use crate::config::{Error, KeyFiles, read};

pub(crate) struct Tls {
    files: KeyFiles,
    /// The certificate and the key as they were last read, also if they could not be used.
    contents: [String; 2],
    pub(crate) acceptor: TlsAcceptor,
}

impl Tls {
    pub(crate) fn load(files: KeyFiles) -> Result<Self, Error> {
        let contents = [read(&files.certificate)?, read(&files.key)?];
        Ok(Self { acceptor: acceptor(&files, &contents)?, files, contents })
    }

    /// Uses the files if they have changed. If they cannot be used, the previous certificate stays in use.
    pub(crate) fn reload(&mut self) {
        let contents = [&self.files.certificate, &self.files.key].map(|path| read(path).unwrap_or_default());
        if contents == self.contents {
            return;
        }
        match acceptor(&self.files, &contents) {
            Ok(acceptor) => {
                self.acceptor = acceptor;
                info!(certificate = %self.files.certificate.display(), "reloaded the certificate");
            }
            Err(error) => warn!(%error, "failed to reload the certificate; the previous certificate stays in use"),
        }
        self.contents = contents;
    }
}

#[expect(deprecated, reason = "ring is the only TLS provider: see deny.toml")]
fn acceptor(files: &KeyFiles, [certificate, key]: &[String; 2]) -> Result<TlsAcceptor, Error> {
    let chain =
        CertificateDer::pem_slice_iter(certificate.as_bytes()).collect::<Result<Vec<_>, _>>().ok().filter(|chain| !chain.is_empty());
    let chain = chain.ok_or_else(|| Error::file(&files.certificate, "it is not a PEM file of certificates"))?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| Error::file(&files.key, "it is not a PEM file with a key"))?;
    let builder =
        ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider())).with_safe_default_protocol_versions();
    let config = builder.and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key));
    Ok(Arc::new(config.map_err(|error| Error::file(&files.key, error))?).into())
}
