//! TLS between the members of a cluster: both sides show a certificate that the cluster's authority has signed, and each
//! checks the other's. The name that must stand in a member's is the host of the address at which it was reached.

use std::{
    io,
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use kailash_core::{Error, Result};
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

use crate::host::config::ClusterSection;

/// How long a peer may take until TLS is agreed on: by then a member has given up itself.
const GREETING: Duration = Duration::from_secs(2);

/// What peers speak within TLS.
const HTTP_2: &[u8] = b"h2";

/// How a host speaks TLS with its peers. Clones are the same.
#[derive(Clone)]
pub struct PeerTls(Arc<Shared>);

struct Shared {
    /// What peers call this host, if they reach it.
    name: Option<ServerName<'static>>,
    sides: RwLock<Sides>,
}

/// The two sides of a connection, for certificates as they are now.
#[derive(Clone)]
struct Sides {
    listening: TlsAcceptor,
    dialling: TlsConnector,
}

impl PeerTls {
    /// With the host's own certificate in `key`.
    ///
    /// # Errors
    /// Kind `Invalid`: code `tls.certificate` for a certificate that peers would refuse; `cluster.address` for an address of
    /// this host that names none.
    pub(super) fn new(
        section: &ClusterSection,
        key: &Arc<CertifiedKey>,
        authority: RootCertStore,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self> {
        let address = section.advertise.clone().or_else(|| section.listen.map(|address| address.to_string()));
        let name = address.as_deref().map(name_in).transpose();
        let name = name.map_err(|error| error.at("cluster.advertise"))?;
        let sides = RwLock::new(Sides::new(name.as_ref(), key, authority, provider)?);
        Ok(Self(Arc::new(Shared { name, sides })))
    }

    /// Lets new connections be made with another certificate, or another authority.
    ///
    /// # Errors
    /// As [`Self::new`]; then all stays as it was.
    pub(super) fn renew(
        &self,
        key: &Arc<CertifiedKey>,
        authority: RootCertStore,
        provider: &Arc<CryptoProvider>,
    ) -> Result<()> {
        let sides = Sides::new(self.0.name.as_ref(), key, authority, provider)?;
        *self.0.sides.write().unwrap_or_else(PoisonError::into_inner) = sides;
        Ok(())
    }

    /// Agrees on TLS with a peer that has connected.
    ///
    /// # Errors
    /// A peer that speaks no TLS, has no certificate of the authority, or takes too long.
    pub async fn accept(&self, wire: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        tokio::time::timeout(GREETING, self.sides().listening.accept(wire)).await?
    }

    /// Makes connections to peers.
    #[must_use]
    pub fn dial(&self) -> Dial {
        let (tls, plain) = (self.clone(), plain_dial());
        Arc::new(move |address| {
            let (dialling, wire) = (tls.sides().dialling, plain(address.clone()));
            Box::pin(async move {
                let name = name_in(&address).map_err(io::Error::other)?;
                let mut wire = BufReader::new(dialling.connect(name, wire.await?).await?);
                // Whether the peer takes the certificate shows when it speaks, and over HTTP/2 it speaks first.
                wire.fill_buf().await?;
                Ok(Box::new(wire) as Box<dyn PeerTransport>)
            })
        })
    }

    fn sides(&self) -> Sides {
        self.0.sides.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Sides {
    fn new(
        name: Option<&ServerName<'_>>,
        key: &Arc<CertifiedKey>,
        authority: RootCertStore,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self> {
        let authority = Arc::new(authority);
        let clients =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&authority), Arc::clone(provider));
        let clients = clients.build().map_err(defect)?;
        let servers = WebPkiServerVerifier::builder_with_provider(authority, Arc::clone(provider));
        let servers = servers.build().map_err(defect)?;
        check(key, name, &*clients, &*servers).map_err(refused)?;

        let shown = Arc::new(SingleCertAndKey::from(Arc::clone(key)));
        let listening = ServerConfig::builder_with_provider(Arc::clone(provider));
        let listening = listening.with_protocol_versions(&[&TLS13]).map_err(defect)?;
        let mut listening =
            listening.with_client_cert_verifier(clients).with_cert_resolver(Arc::clone(&shown) as _);
        listening.alpn_protocols = vec![HTTP_2.to_vec()];
        // Who went on with an earlier session would show no certificate.
        listening.send_tls13_tickets = 0;
        let dialling = ClientConfig::builder_with_provider(Arc::clone(provider));
        let dialling = dialling.with_protocol_versions(&[&TLS13]).map_err(defect)?;
        let mut dialling = dialling.with_webpki_verifier(servers).with_client_cert_resolver(shown);
        dialling.alpn_protocols = vec![HTTP_2.to_vec()];
        Ok(Self { listening: Arc::new(listening).into(), dialling: Arc::new(dialling).into() })
    }
}

/// Checks the host's own certificate as peers will, from both sides of a connection.
fn check(
    key: &CertifiedKey,
    name: Option<&ServerName<'_>>,
    clients: &dyn ClientCertVerifier,
    servers: &dyn ServerCertVerifier,
) -> std::result::Result<(), rustls::Error> {
    let (own, chain) = key.cert.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
    let now = UnixTime::now();
    clients.verify_client_cert(own, chain, now)?;
    match name {
        Some(name) => servers.verify_server_cert(own, chain, name, &[], now).map(drop),
        None => Ok(()),
    }
}

/// What a certificate must call whoever is at `address`, which is `host:port`.
fn name_in(address: &str) -> Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(host.to_owned()).map_err(|_| {
        Error::invalid("cluster.address", format!("`{address}` names no host"))
            .with_hint("an address is `host:port`, with a name or an IP address")
    })
}

/// Why peers would refuse the host's own certificate, and what helps.
fn refused(error: rustls::Error) -> Error {
    use CertificateError::{
        Expired, ExpiredContext, InvalidPurpose, InvalidPurposeContext, NotValidForName,
        NotValidForNameContext, NotValidYet, NotValidYetContext,
    };
    let rustls::Error::InvalidCertificate(why) = error else { return defect(error) };
    let hint = match why {
        Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. } => {
            "renew it; or is the clock of this host wrong?"
        }
        NotValidForName | NotValidForNameContext { .. } => {
            "it must name the host in `cluster.advertise`, or else in `cluster.listen`: peers reach this host there"
        }
        InvalidPurpose | InvalidPurposeContext { .. } => {
            "a member's certificate is for servers and for clients"
        }
        _ => "`cluster.tls.authority` must have signed it",
    };
    Error::invalid("tls.certificate", format!("peers would refuse this host's certificate: {why}"))
        .at("identity.tls.certificates")
        .with_hint(hint)
}

fn defect(error: impl std::fmt::Display) -> Error {
    Error::internal(format!("TLS: {error}"))
}
