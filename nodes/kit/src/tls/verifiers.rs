//! Decides whether a client trusts the certificate of a server.
//!
//! `openssl req -x509` marks its certificate as a CA certificate. webpki rejects such a certificate from a server, even
//! if the user has added it to the trusted set. This module lets a server present exactly one of the trusted
//! certificates. The name, the validity period and the proof of key possession are checked as usual.

use std::{
    collections::HashSet,
    ffi::OsStr,
    sync::{Arc, OnceLock},
};

use blake3::Hash;
use kailash_core::{Error, ErrorKind, Result, Retry};
use rustls_platform_verifier::Verifier;
use tokio_rustls::rustls::{
    self, CertificateError, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
};
use x509_cert::{Certificate, der::Decode, ext::pkix::BasicConstraints};

pub(super) fn platform_verifier(provider: &Arc<CryptoProvider>) -> Result<DeviceVerifier> {
    let verifier = Verifier::new(Arc::clone(provider))
        .map_err(|error| platform_error(std::env::var_os("SSL_CERT_FILE").as_deref()).with_source(error))?;
    Ok(DeviceVerifier { authorities: Arc::new(verifier), trusted: OnceLock::new() })
}

/// Returns the error for a platform without certificates. `file` is the value of `SSL_CERT_FILE`.
fn platform_error(file: Option<&OsStr>) -> Error {
    let mut message = "cannot read the trusted certificates of this machine".to_owned();
    let mut hint = "install `ca-certificates`, or set SSL_CERT_FILE to a certificate file";
    if let Some(file) = file {
        message +=
            &format!(": SSL_CERT_FILE is `{}`, which is no readable file of certificates", file.display());
        hint = "correct or unset SSL_CERT_FILE";
    }
    Error::new(ErrorKind::Unavailable, "tls.platform", message).with_retry(Retry::Never).with_hint(hint)
}

pub(super) fn verifier_from_pem(
    pem: &[u8],
    provider: &Arc<CryptoProvider>,
    code: &'static str,
) -> Result<DeviceVerifier> {
    let invalid = |message: String| {
        Error::invalid(code, message).with_hint("`ca_file` must be a file of PEM certificates")
    };
    let certificates = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    let certificates = certificates.map_err(|error| invalid(error.to_string()))?;
    if certificates.is_empty() {
        return Err(invalid("the file contains no certificate".to_owned()));
    }
    let mut roots = RootCertStore::empty();
    for certificate in certificates.iter().filter(|certificate| is_authority(certificate)) {
        roots.add(certificate.clone()).map_err(|error| invalid(error.to_string()))?;
    }
    let authorities: Arc<dyn ServerCertVerifier> = if roots.is_empty() {
        Arc::new(RejectAllVerifier(
            provider.signature_verification_algorithms,
            CertificateError::UnknownIssuer.into(),
        ))
    } else {
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider));
        verifier.build().map_err(|error| invalid(error.to_string()))?
    };
    Ok(DeviceVerifier { authorities, trusted: hashes(&certificates).into() })
}

/// Returns whether `certificate` may sign others. webpki treats every root as a CA, regardless of its basic
/// constraints.
fn is_authority(certificate: &CertificateDer<'_>) -> bool {
    let parsed = Certificate::from_der(certificate);
    let constraints = parsed.map(|parsed| parsed.tbs_certificate().get_extension::<BasicConstraints>());
    matches!(constraints, Ok(Ok(Some((_, BasicConstraints { ca: true, .. })))))
}

/// Rejects every certificate with a fixed error. Used for files with only device certificates.
#[derive(Debug)]
struct RejectAllVerifier(WebPkiSupportedAlgorithms, rustls::Error);

impl ServerCertVerifier for RejectAllVerifier {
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

/// Reads the platform's certificates when the first server presents one. Parsing them would slow every start, and most
/// clients of a host never use TLS.
#[derive(Debug)]
pub(super) struct LazyPlatformVerifier {
    provider: Arc<CryptoProvider>,
    loaded: OnceLock<DeviceVerifier>,
}

impl LazyPlatformVerifier {
    pub(super) fn new(provider: &Arc<CryptoProvider>) -> Self {
        Self { provider: Arc::clone(provider), loaded: OnceLock::new() }
    }

    /// A failure is not kept, so that a running host finds certificates that are installed later.
    fn load(&self) -> Result<&DeviceVerifier> {
        if let Some(verifier) = self.loaded.get() {
            return Ok(verifier);
        }
        let verifier = platform_verifier(&self.provider)?;
        Ok(self.loaded.get_or_init(|| verifier))
    }
}

impl ServerCertVerifier for LazyPlatformVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match self.load() {
            Ok(verifier) => verifier.verify_server_cert(certificate, intermediates, name, ocsp, now),
            Err(error) => {
                let reason = format!("{}; {}", error.message(), error.hint().unwrap_or_default());
                Err(rustls::Error::General(reason))
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

fn hashes(certificates: &[CertificateDer<'_>]) -> HashSet<Hash> {
    certificates.iter().map(|certificate| blake3::hash(certificate)).collect()
}

/// Accepts certificates signed by a trusted CA, and self-signed certificates that are themselves trusted.
#[derive(Debug)]
pub(super) struct DeviceVerifier {
    authorities: Arc<dyn ServerCertVerifier>,
    /// Hashes of all trusted certificates. The platform's are loaded when a server first presents a self-signed
    /// certificate.
    trusted: OnceLock<HashSet<Hash>>,
}

impl DeviceVerifier {
    /// Checks that `certificate` is valid at `now` and names the server. Returns `None` unless it is itself trusted.
    fn check_trusted(
        &self,
        certificate: &CertificateDer<'_>,
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Option<Result<(), rustls::Error>> {
        let parsed = Certificate::from_der(certificate).ok()?;
        let content = parsed.tbs_certificate();
        if content.issuer() != content.subject() {
            return None;
        }
        let trusted = self.trusted.get_or_init(|| hashes(&rustls_native_certs::load_native_certs().certs));
        if !trusted.contains(&blake3::hash(certificate)) {
            return None;
        }

        let validity = content.validity();
        if now.as_secs() < validity.not_before.to_unix_duration().as_secs() {
            return Some(Err(CertificateError::NotValidYet.into()));
        }
        if now.as_secs() > validity.not_after.to_unix_duration().as_secs() {
            return Some(Err(CertificateError::Expired.into()));
        }
        Some(ParsedCertificate::try_from(certificate).and_then(|parsed| verify_server_name(&parsed, name)))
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
        // The authorities would refuse a trusted certificate for being self-signed, which hides its real fault.
        if let Some(outcome) = self.check_trusted(certificate, name, now) {
            return outcome.map(|()| ServerCertVerified::assertion());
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
    use super::*;

    #[test]
    fn platform_without_certificates_names_the_file_of_the_variable() {
        let error = platform_error(Some(OsStr::new("/absent.pem")));
        assert!(error.message().contains("SSL_CERT_FILE is `/absent.pem`"), "{error}");
    }
}

#[cfg(test)]
mod needs_openssl {
    use std::time::Duration;

    use kailash_test_support::certificates::{certificate, openssl};
    use tokio_rustls::rustls::crypto::aws_lc_rs;

    use super::*;

    #[test]
    fn trusted_certificate_is_checked_for_name_and_validity() {
        let folder = tempfile::tempdir().unwrap();
        certificate(folder.path(), "device");
        let pem = std::fs::read(folder.path().join("device.pem")).unwrap();
        let verifier =
            verifier_from_pem(&pem, &Arc::new(aws_lc_rs::default_provider()), "test.ca_file").unwrap();
        let certificate = CertificateDer::from_pem_slice(&pem).unwrap();
        let check = |name: &'static str, days: u64| {
            let now = UnixTime::now().as_secs() + days * 86_400;
            let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
            let name = ServerName::try_from(name).unwrap();
            verifier.verify_server_cert(&certificate, &[], &name, &[], now).is_ok()
        };
        assert!(check("127.0.0.1", 0) && check("127.0.0.1", 2));
        assert!(!check("127.0.0.1", 4), "the certificate has expired");
        assert!(!check("127.0.0.2", 0) && !check("device", 0), "the certificate is for another name");
    }

    #[test]
    fn device_certificate_cannot_sign_other_certificates() {
        let folder = tempfile::tempdir().unwrap();
        let openssl = |arguments: &str| openssl(folder.path(), arguments);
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
            let verifier =
                verifier_from_pem(&read(&format!("{signer}.pem")), &provider, "test.ca_file").unwrap();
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
