//! Connects to a server for a login of our own, and encrypts the connection under the same conditions as the driver.
//!
//! The driver's own sockets are in `sqlx-core`, which may change in any release.

use std::{io, sync::Arc};

use bytes::BytesMut;
use kailash_nodes_kit::policy::database::postgres;
use postgres_protocol::message::frontend;
use sqlx::{
    Error, Result,
    postgres::{PgConnectOptions, PgSslMode},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpStream, UnixStream},
};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        self, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
        client::{
            danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
            verify_server_cert_signed_by_trust_anchor, verify_server_name,
        },
        crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature},
        pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
        server::ParsedCertificate,
    },
};
use url::Url;

pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// Returns a socket that is ready for the startup message.
pub(super) async fn connect(options: &PgConnectOptions) -> Result<Box<dyn Socket>> {
    // A URL has brackets around an IPv6 address.
    let host = options.get_host().trim_matches(['[', ']']);
    let mut socket: Box<dyn Socket> = match postgres::socket(options) {
        Some(path) => Box::new(UnixStream::connect(path).await?),
        None => Box::new(TcpStream::connect((host, options.get_port())).await?),
    };

    let mode = options.get_ssl_mode();
    if matches!(mode, PgSslMode::Disable | PgSslMode::Allow) {
        return Ok(socket);
    }

    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    socket.write_all(&request).await?;
    match (socket.read_u8().await?, mode) {
        (b'S', _) => {}
        (b'N', PgSslMode::Prefer) => return Ok(socket),
        _ => return Err(Error::Tls("the server does not offer TLS".into())),
    }

    let name = ServerName::try_from(host.to_owned()).map_err(tls_error)?;
    let connector = TlsConnector::from(Arc::new(client_config(options).await?));
    Ok(Box::new(connector.connect(name, socket).await?))
}

async fn client_config(options: &PgConnectOptions) -> Result<ClientConfig> {
    let url = postgres::settings_url(options);
    let trust = match options.get_ssl_mode() {
        PgSslMode::Prefer | PgSslMode::Require => ServerTrust::Any,
        PgSslMode::VerifyCa => ServerTrust::Signed(trusted_roots(&url).await?),
        _ => ServerTrust::SignedForName(trusted_roots(&url).await?),
    };

    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = ModeVerifier { trust, algorithms: provider.signature_verification_algorithms };
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.map_err(tls_error)?.dangerous().with_custom_certificate_verifier(Arc::new(verifier));

    // The driver's login reports a certificate without its key.
    let (Some(chain), Some(key)) = (read_pem(&url, "sslcert").await?, read_pem(&url, "sslkey").await?) else {
        return Ok(config.with_no_client_auth());
    };
    let key = PrivateKeyDer::from_pem_slice(&key).map_err(tls_error)?;
    config.with_client_auth_cert(certificates(&chain)?, key).map_err(tls_error)
}

/// Returns the public authorities, and those in `sslrootcert`.
async fn trusted_roots(url: &Url) -> Result<RootCertStore> {
    let mut roots = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
    if let Some(pem) = read_pem(url, "sslrootcert").await? {
        for certificate in certificates(&pem)? {
            roots.add(certificate).map_err(tls_error)?;
        }
    }
    Ok(roots)
}

/// Returns the PEM data of the setting `name`, which holds either that data or the path of a file.
async fn read_pem(url: &Url, name: &str) -> io::Result<Option<Vec<u8>>> {
    let Some((_, text)) = url.query_pairs().find(|(key, _)| key == name) else {
        return Ok(None);
    };

    match text.strip_prefix("file: ") {
        Some(path) => tokio::fs::read(path).await.map(Some),
        None => Ok(Some(text.as_bytes().to_vec())),
    }
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
    CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(tls_error)
}

fn tls_error(cause: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Tls(Box::new(cause))
}

/// The certificates that an `sslmode` accepts from a server.
#[derive(Debug)]
enum ServerTrust {
    Any,
    Signed(RootCertStore),
    SignedForName(RootCertStore),
}

/// Checks as much of a server's certificate as the `sslmode` asks for. The server must always own its key.
#[derive(Debug)]
struct ModeVerifier {
    trust: ServerTrust,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ModeVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let (ServerTrust::Signed(roots) | ServerTrust::SignedForName(roots)) = &self.trust else {
            return Ok(ServerCertVerified::assertion());
        };

        let certificate = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(
            &certificate,
            roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        if matches!(self.trust, ServerTrust::SignedForName(_)) {
            verify_server_name(&certificate, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
