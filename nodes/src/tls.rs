//! Which certificates of servers are trusted: those that the platform trusts, and also one that a device made for itself.
//!
//! `openssl req -x509` marks the certificate that it makes as one of an authority. webpki refuses such a certificate from a
//! server, also where the user has added it to the trusted ones. Here the server may show exactly a trusted certificate.
//! Its name, its time and the proof that the server has its key are checked as for any other.

use std::{
    collections::HashSet,
    path::Path,
    sync::{Arc, OnceLock},
};

use blake3::Hash;
use kailash_core::{Error, ErrorKind, Result, Retry};
use rustls_platform_verifier::Verifier;
use tokio_rustls::rustls::{
    self, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{
        CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature,
    },
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
};
use x509_cert::{Certificate, der::Decode, ext::pkix::BasicConstraints};

/// What a client trusts.
pub(crate) enum Trust<'p> {
    /// What the platform trusts, or the files that `SSL_CERT_FILE` and `SSL_CERT_DIR` name.
    Platform,
    /// The certificates of a file in PEM, and no others.
    Only(&'p [u8]),
}

/// The TLS settings of an HTTP client that trusts what nodes trust: the certificates in `ca_file`, or else those of the
/// platform. `protocols` are the versions of HTTP as ALPN names them. Reads files.
///
/// # Errors
/// A file that cannot be read; kind `Invalid`, code `tls.ca_file`, for one without a usable certificate.
pub fn http_config(ca_file: Option<&Path>, protocols: &[&str]) -> Result<ClientConfig> {
    const CODE: &str = "tls.ca_file";
    let Some(file) = ca_file else { return optional_config(&Trust::Platform, protocols, CODE) };
    let pem = std::fs::read(file).map_err(|error| Error::io(file, error))?;
    client_config(&Trust::Only(&pem), protocols, CODE).map_err(|error| error.at(file.display().to_string()))
}

/// Like [`client_config`], for clients that also connect without TLS. On a platform without trusted certificates only their
/// TLS connections fail.
pub(crate) fn optional_config(
    trust: &Trust<'_>,
    protocols: &[&str],
    code: &'static str,
) -> Result<ClientConfig> {
    match client_config(trust, protocols, code) {
        Err(error) if error.code() == NO_PLATFORM => {
            let provider = provider();
            let refusal = format!("{}; {}", error.message(), error.hint().unwrap_or_default());
            let verifier =
                NoAuthority(provider.signature_verification_algorithms, rustls::Error::General(refusal));
            with_verifier(provider, Arc::new(verifier), protocols)
        }
        config => config,
    }
}

/// The code of the error for a platform without trusted certificates.
const NO_PLATFORM: &str = "tls.platform";

/// How clients speak TLS; `protocols` are those within it, as ALPN names them. Reads files.
///
/// # Errors
/// Kind `Invalid`, code `code`, for a file without a usable certificate; kind `Unavailable`, code `tls.platform`, for a platform
/// that trusts nobody.
pub(crate) fn client_config(
    trust: &Trust<'_>,
    protocols: &[&str],
    code: &'static str,
) -> Result<ClientConfig> {
    let provider = provider();
    let verifier = match trust {
        Trust::Platform => {
            let verifier = Verifier::new(Arc::clone(&provider)).map_err(|error| {
                let message = "the certificates that this machine trusts cannot be read";
                Error::new(ErrorKind::Unavailable, NO_PLATFORM, message)
                    .with_retry(Retry::Never)
                    .with_hint("install `ca-certificates`, or name a file in SSL_CERT_FILE")
                    .with_source(error)
            })?;
            DeviceVerifier { authorities: Arc::new(verifier), trusted: OnceLock::new() }
        }
        Trust::Only(pem) => of_file(pem, &provider, code)?,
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
    let failed = |error: rustls::Error| Error::internal(format!("no TLS: {error}"));
    let config = ClientConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions().map_err(failed)?;
    let config = config.dangerous().with_custom_certificate_verifier(verifier);
    let mut config = config.with_no_client_auth();
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(config)
}

fn of_file(pem: &[u8], provider: &Arc<CryptoProvider>, code: &'static str) -> Result<DeviceVerifier> {
    let wrong = |message: String| {
        Error::invalid(code, message).with_hint("`ca_file` is a file with certificates in PEM")
    };
    let certificates = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    let certificates = certificates.map_err(|error| wrong(error.to_string()))?;
    if certificates.is_empty() {
        return Err(wrong("the file holds no certificate".to_owned()));
    }
    let mut roots = RootCertStore::empty();
    for certificate in certificates.iter().filter(|certificate| is_authority(certificate)) {
        roots.add(certificate.clone()).map_err(|error| wrong(error.to_string()))?;
    }
    let authorities: Arc<dyn ServerCertVerifier> = if roots.is_empty() {
        Arc::new(NoAuthority(
            provider.signature_verification_algorithms,
            CertificateError::UnknownIssuer.into(),
        ))
    } else {
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider));
        verifier.build().map_err(|error| wrong(error.to_string()))?
    };
    Ok(DeviceVerifier { authorities, trusted: hashes(&certificates).into() })
}

/// Whether `certificate` may sign others. webpki takes every root for an authority, whatever it says of itself.
fn is_authority(certificate: &CertificateDer<'_>) -> bool {
    let parsed = Certificate::from_der(certificate);
    let constraints = parsed.map(|parsed| parsed.tbs_certificate().get_extension::<BasicConstraints>());
    matches!(constraints, Ok(Ok(Some((_, BasicConstraints { ca: true, .. })))))
}

/// Trusts no authority, and refuses with its error: for files with certificates of devices alone, and platforms without any.
#[derive(Debug)]
struct NoAuthority(WebPkiSupportedAlgorithms, rustls::Error);

impl ServerCertVerifier for NoAuthority {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Err(self.1.clone())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

fn hashes(certificates: &[CertificateDer<'_>]) -> HashSet<Hash> {
    certificates.iter().map(|certificate| blake3::hash(certificate)).collect()
}

/// Accepts certificates that trusted authorities have signed, and trusted ones that servers show themselves.
#[derive(Debug)]
struct DeviceVerifier {
    authorities: Arc<dyn ServerCertVerifier>,
    /// The hashes of all trusted certificates; those of the platform are read when the first server shows one that it made
    /// itself.
    trusted: OnceLock<HashSet<Hash>>,
}

impl DeviceVerifier {
    /// Whether `certificate` is itself a trusted one, is valid `now`, and names the server.
    fn accepts(&self, certificate: &CertificateDer<'_>, name: &ServerName<'_>, now: UnixTime) -> bool {
        let Ok(parsed) = Certificate::from_der(certificate) else { return false };
        let content = parsed.tbs_certificate();
        if content.issuer() != content.subject() {
            return false;
        }
        let trusted = self.trusted.get_or_init(|| hashes(&rustls_native_certs::load_native_certs().certs));
        let [begin, end] = [content.validity().not_before, content.validity().not_after]
            .map(|time| time.to_unix_duration().as_secs());
        trusted.contains(&blake3::hash(certificate))
            && (begin..=end).contains(&now.as_secs())
            && ParsedCertificate::try_from(certificate)
                .is_ok_and(|parsed| verify_server_name(&parsed, name).is_ok())
    }
}

impl ServerCertVerifier for DeviceVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.accepts(certificate, name, now) {
            return Ok(ServerCertVerified::assertion());
        }
        self.authorities.verify_server_cert(certificate, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.authorities.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.authorities.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testing::certificate;

    #[test]
    fn a_trusted_certificate_counts_for_its_names_and_its_time_alone() {
        let folder = tempfile::tempdir().unwrap();
        certificate(folder.path(), "device");
        let pem = std::fs::read(folder.path().join("device.pem")).unwrap();
        let verifier = of_file(&pem, &Arc::new(aws_lc_rs::default_provider()), "test.ca_file").unwrap();
        let certificate = CertificateDer::from_pem_slice(&pem).unwrap();
        let check = |name: &'static str, days: u64| {
            let now = UnixTime::now().as_secs() + days * 86_400;
            let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
            let name = ServerName::try_from(name).unwrap();
            verifier.verify_server_cert(&certificate, &[], &name, &[], now).is_ok()
        };
        assert!(check("127.0.0.1", 0) && check("127.0.0.1", 2));
        assert!(!check("127.0.0.1", 4), "it has expired");
        assert!(!check("127.0.0.2", 0) && !check("device", 0), "it is for another name");
    }

    #[test]
    fn the_certificate_of_a_device_vouches_for_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let openssl = |arguments: &str| {
            let mut openssl = std::process::Command::new("openssl");
            let run = openssl.args(arguments.split_whitespace()).current_dir(folder.path()).output().unwrap();
            assert!(run.status.success(), "{}", String::from_utf8_lossy(&run.stderr));
        };
        let key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 3 -subj /CN=device";
        let name = "-addext subjectAltName=IP:127.0.0.1";
        for (signer, may_sign) in [("device", false), ("authority", true)] {
            let ca = if may_sign { "TRUE" } else { "FALSE" };
            openssl(&format!(
                "req -x509 {key} {name} -addext basicConstraints=critical,CA:{ca} -keyout {signer}.key -out {signer}.pem"
            ));
            std::fs::write(
                folder.path().join("names"),
                "subjectAltName=IP:127.0.0.1\nbasicConstraints=CA:FALSE\n",
            )
            .unwrap();
            openssl(&format!("req -new {key} -keyout other.key -out other.csr").replace("-days 3 ", ""));
            openssl(&format!(
                "x509 -req -in other.csr -CA {signer}.pem -CAkey {signer}.key -set_serial 7 -days 2 -extfile names -out {signer}-other.pem"
            ));
            let read = |file: &str| std::fs::read(folder.path().join(file)).unwrap();
            let provider = Arc::new(aws_lc_rs::default_provider());
            let verifier = of_file(&read(&format!("{signer}.pem")), &provider, "test.ca_file").unwrap();
            let accepts = |file: &str| {
                let certificate = CertificateDer::from_pem_slice(&read(file)).unwrap();
                let name = ServerName::try_from("127.0.0.1").unwrap();
                verifier.verify_server_cert(&certificate, &[], &name, &[], UnixTime::now()).is_ok()
            };
            assert!(accepts(&format!("{signer}.pem")), "{signer}");
            assert_eq!(accepts(&format!("{signer}-other.pem")), may_sign, "{signer}");
        }
    }
}
