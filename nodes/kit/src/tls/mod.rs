//! TLS client settings: trusts the platform's certificates, and self-signed device certificates.

mod verifiers;

use std::{path::Path, sync::Arc};

use kailash_core::{Error, Result};
use tokio_rustls::rustls::{
    self, ClientConfig,
    client::danger::ServerCertVerifier,
    crypto::{CryptoProvider, aws_lc_rs},
};

use self::verifiers::{LazyPlatformVerifier, platform_verifier, verifier_from_pem};

/// The certificates that a client trusts.
pub enum TrustedRoots<'p> {
    /// The platform's trust store, or the files that `SSL_CERT_FILE` and `SSL_CERT_DIR` name.
    Platform,
    /// Only the certificates in this PEM data.
    Only(&'p [u8]),
}

/// Builds the TLS config of an HTTP client with the same trust as nodes: the certificates in `ca_file`, or else the
/// platform's. `protocols` are the ALPN names of the HTTP versions. Reads files.
///
/// # Errors
/// An I/O error if the file cannot be read; kind `Invalid`, code `tls.ca_file`, if it has no usable certificate.
pub fn http_config(ca_file: Option<&Path>, protocols: &[&str]) -> Result<ClientConfig> {
    const CODE: &str = "tls.ca_file";
    let Some(file) = ca_file else { return optional_config(&TrustedRoots::Platform, protocols, CODE) };
    let pem = std::fs::read(file).map_err(|error| Error::io(file, error))?;
    client_config(&TrustedRoots::Only(&pem), protocols, CODE)
        .map_err(|error| error.at(file.display().to_string()))
}

/// Like [`client_config`], for clients that also connect without TLS. The first TLS connection reads the platform's
/// certificates, so on a platform without any, only TLS connections fail.
pub fn optional_config(
    trust: &TrustedRoots<'_>,
    protocols: &[&str],
    code: &'static str,
) -> Result<ClientConfig> {
    let provider = provider();
    let verifier: Arc<dyn ServerCertVerifier> = match trust {
        TrustedRoots::Platform => Arc::new(LazyPlatformVerifier::new(&provider)),
        TrustedRoots::Only(pem) => Arc::new(verifier_from_pem(pem, &provider, code)?),
    };
    with_verifier(provider, verifier, protocols)
}

/// Builds a TLS client config. `protocols` are the ALPN protocol names. Reads files.
///
/// # Errors
/// Kind `Invalid`, code `code`, for a file without a usable certificate; kind `Unavailable`, code `tls.platform`, for a
/// platform without trusted certificates.
pub fn client_config(
    trust: &TrustedRoots<'_>,
    protocols: &[&str],
    code: &'static str,
) -> Result<ClientConfig> {
    let provider = provider();
    let verifier = match trust {
        TrustedRoots::Platform => platform_verifier(&provider)?,
        TrustedRoots::Only(pem) => verifier_from_pem(pem, &provider, code)?,
    };
    with_verifier(provider, Arc::new(verifier), protocols)
}

fn provider() -> Arc<CryptoProvider> {
    CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(aws_lc_rs::default_provider()))
}

fn with_verifier(
    provider: Arc<CryptoProvider>,
    verifier: Arc<dyn ServerCertVerifier>,
    protocols: &[&str],
) -> Result<ClientConfig> {
    let internal = |error: rustls::Error| Error::internal(format!("cannot configure TLS: {error}"));
    let config = ClientConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions().map_err(internal)?;
    let config = config.dangerous().with_custom_certificate_verifier(verifier);
    let mut config = config.with_no_client_auth();
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(config)
}
