//! Mutual TLS between the members of a cluster.
//!
//! Each side presents a certificate that the cluster's authority has signed, and verifies the other's. A member's
//! certificate must name the host part of the address at which peers reach it.
//!
//! A host checks its own certificate with its peers' verifiers, so that a bad one fails the start instead of
//! an election.

use std::{
    io,
    sync::{Arc, RwLock},
    time::Duration,
};

use kailash_core::{Error, Result, locks::RwLockExt};
use kailash_edge::coordination::net::{Dial, PeerTransport, plain_dial};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::TcpStream,
};
use tokio_rustls::{
    TlsAcceptor, TlsConnector,
    rustls::{
        self, CertificateError, ClientConfig, RootCertStore, ServerConfig,
        client::{WebPkiServerVerifier, danger::ServerCertVerifier},
        crypto::CryptoProvider,
        pki_types::{ServerName, UnixTime},
        server::{WebPkiClientVerifier, danger::ClientCertVerifier},
        sign::{CertifiedKey, SingleCertAndKey},
        version::TLS13,
    },
    server::TlsStream,
};

use crate::config::ClusterSection;

/// The timeout for a TLS handshake. A connecting member has timed out by then too.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The ALPN protocol of peer connections.
const HTTP_2: &[u8] = b"h2";

/// The ALPN protocol of streams between hosts.
const STREAM: &[u8] = b"kailash-stream";

/// The TLS config of a host for peer connections. Clones share it.
#[derive(Clone)]
pub struct PeerTls(Arc<Inner>);

struct Inner {
    /// The name under which peers reach this host, if it has an address.
    name: Option<ServerName<'static>>,
    endpoints: RwLock<TlsEndpoints>,
}

/// The server and the client side, built from the current certificates.
#[derive(Clone)]
struct TlsEndpoints {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
    stream_connector: TlsConnector,
}

impl PeerTls {
    /// Builds the config with the host's certificate in `key`.
    ///
    /// # Errors
    /// Kind `Invalid`: code `tls.certificate` for a certificate that peers would reject; `cluster.address` if this
    /// host's address has no valid host part.
    pub(super) fn new(
        section: &ClusterSection,
        key: &Arc<CertifiedKey>,
        authority: RootCertStore,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self> {
        let address = section.advertise.clone().or_else(|| section.listen.map(|address| address.to_string()));
        let name = address.as_deref().map(server_name).transpose();
        let name = name.map_err(|error| error.at("cluster.advertise"))?;
        let endpoints = RwLock::new(TlsEndpoints::new(name.as_ref(), key, authority, provider)?);
        Ok(Self(Arc::new(Inner { name, endpoints })))
    }

    /// Uses a new certificate or authority for future connections.
    ///
    /// # Errors
    /// As [`Self::new`]. The previous config stays in use.
    pub(super) fn reload(
        &self,
        key: &Arc<CertifiedKey>,
        authority: RootCertStore,
        provider: &Arc<CryptoProvider>,
    ) -> Result<()> {
        let endpoints = TlsEndpoints::new(self.0.name.as_ref(), key, authority, provider)?;
        *self.0.endpoints.write_locked() = endpoints;
        Ok(())
    }

    /// Performs the TLS handshake with a peer that has connected.
    ///
    /// # Errors
    /// The peer does not use TLS, has no certificate from the authority, or times out.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        tokio::time::timeout(HANDSHAKE_TIMEOUT, self.endpoints().acceptor.accept(stream)).await?
    }

    /// Returns the function that connects to peers.
    #[must_use]
    pub fn dial(&self) -> Dial {
        let tls = self.clone();
        let plain = plain_dial();
        Arc::new(move |address| {
            let connector = tls.endpoints().connector;
            let stream = plain(address.clone());
            Box::pin(async move {
                let name = server_name(&address).map_err(io::Error::other)?;
                let mut stream = BufReader::new(connector.connect(name, stream.await?).await?);
                // A rejected client certificate shows only at the first read, and in HTTP/2 the server sends first.
                stream.fill_buf().await?;
                Ok(Box::new(stream) as Box<dyn PeerTransport>)
            })
        })
    }

    /// Returns the function that opens streams to peers.
    #[doc(hidden)]
    pub fn stream_dial(&self) -> Dial {
        let tls = self.clone();
        let plain = plain_dial();
        Arc::new(move |address| {
            let connector = tls.endpoints().stream_connector;
            let stream = plain(address.clone());
            Box::pin(async move {
                let name = server_name(&address).map_err(io::Error::other)?;
                Ok(Box::new(connector.connect(name, stream.await?).await?) as Box<dyn PeerTransport>)
            })
        })
    }

    /// Returns whether the peer has opened `connection` as a stream.
    #[doc(hidden)]
    pub fn is_stream(connection: &TlsStream<TcpStream>) -> bool {
        connection.get_ref().1.alpn_protocol() == Some(STREAM)
    }

    fn endpoints(&self) -> TlsEndpoints {
        self.0.endpoints.read_locked().clone()
    }
}

impl TlsEndpoints {
    fn new(
        name: Option<&ServerName<'_>>,
        key: &Arc<CertifiedKey>,
        authority: RootCertStore,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self> {
        let authority = Arc::new(authority);
        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&authority), Arc::clone(provider));
        let client_verifier = client_verifier.build().map_err(internal_error)?;
        let server_verifier = WebPkiServerVerifier::builder_with_provider(authority, Arc::clone(provider));
        let server_verifier = server_verifier.build().map_err(internal_error)?;
        verify_own_certificate(key, name, &*client_verifier, &*server_verifier).map_err(certificate_error)?;

        let resolver = Arc::new(SingleCertAndKey::from(Arc::clone(key)));
        let server_config = ServerConfig::builder_with_provider(Arc::clone(provider));
        let server_config = server_config.with_protocol_versions(&[&TLS13]).map_err(internal_error)?;
        let mut server_config = server_config
            .with_client_cert_verifier(client_verifier)
            .with_cert_resolver(Arc::clone(&resolver) as _);
        server_config.alpn_protocols = vec![HTTP_2.to_vec(), STREAM.to_vec()];
        // A client that resumed a session would present no certificate.
        server_config.send_tls13_tickets = 0;
        let client_config = ClientConfig::builder_with_provider(Arc::clone(provider));
        let client_config = client_config.with_protocol_versions(&[&TLS13]).map_err(internal_error)?;
        let mut client_config =
            client_config.with_webpki_verifier(server_verifier).with_client_cert_resolver(resolver);
        let [connector, stream_connector] = [HTTP_2, STREAM].map(|protocol| {
            client_config.alpn_protocols = vec![protocol.to_vec()];
            Arc::new(client_config.clone()).into()
        });
        Ok(Self { acceptor: Arc::new(server_config).into(), connector, stream_connector })
    }
}

/// Verifies the host's certificate as peers will, both as a client and as a server.
fn verify_own_certificate(
    key: &CertifiedKey,
    name: Option<&ServerName<'_>>,
    client_verifier: &dyn ClientCertVerifier,
    server_verifier: &dyn ServerCertVerifier,
) -> std::result::Result<(), rustls::Error> {
    let (certificate, chain) = key.cert.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
    let now = UnixTime::now();
    client_verifier.verify_client_cert(certificate, chain, now)?;
    match name {
        Some(name) => server_verifier.verify_server_cert(certificate, chain, name, &[], now).map(drop),
        None => Ok(()),
    }
}

/// Returns the name that the certificate of the peer at `address` (`host:port`) must contain.
fn server_name(address: &str) -> Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(host.to_owned()).map_err(|_| {
        Error::invalid("cluster.address", format!("`{address}` names no host"))
            .with_hint("an address is `host:port`, with a name or an IP address")
    })
}

/// Builds the error, with a hint, for a host certificate that peers would reject.
fn certificate_error(error: rustls::Error) -> Error {
    use CertificateError::{
        Expired, ExpiredContext, InvalidPurpose, InvalidPurposeContext, NotValidForName,
        NotValidForNameContext, NotValidYet, NotValidYetContext,
    };
    let rustls::Error::InvalidCertificate(reason) = error else { return internal_error(error) };
    let hint = match reason {
        Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. } => {
            "renew it, or correct the clock of this host"
        }
        NotValidForName | NotValidForNameContext { .. } => {
            "it must name the host in `cluster.advertise`, or else in `cluster.listen`: peers reach this host there"
        }
        InvalidPurpose | InvalidPurposeContext { .. } => {
            "a member's certificate must allow both server and client authentication"
        }
        _ => "`cluster.tls.authority` must have signed it",
    };
    Error::invalid("tls.certificate", format!("peers would reject this host's certificate: {reason}"))
        .at("identity.tls.certificates")
        .with_hint(hint)
}

fn internal_error(error: impl std::fmt::Display) -> Error {
    Error::internal(format!("TLS: {error}"))
}
