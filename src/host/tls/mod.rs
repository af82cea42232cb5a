//! TLS: the certificate by which a host proves who it is, read again when its files change.

mod expiry;
mod files;
mod peers;

use std::{
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use kailash_core::{
    Error, Result,
    exec::{Clock, SystemClock},
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        crypto::{CryptoProvider, aws_lc_rs},
        server::{ClientHello, ResolvesServerCert},
        sign::CertifiedKey,
    },
};
use tokio_util::sync::CancellationToken;

pub use self::peers::PeerTls;
use self::{
    expiry::Expiry,
    files::{Changed, Files},
};
use super::{config::Config, exposure::Finding};

/// How often the files are looked at.
const LOOK: Duration = Duration::from_secs(30);

/// How often a warning about an expiry is repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(6 * 60 * 60);

/// The TLS side of a host's listeners. Cloning shares the certificate.
#[derive(Clone)]
pub struct Tls(Arc<Inner>);

struct Inner {
    files: Files,
    provider: Arc<CryptoProvider>,
    current: RwLock<Current>,
    /// None if peers are spoken to without TLS.
    peers: Option<PeerTls>,
}

struct Current {
    key: Arc<CertifiedKey>,
    changed: Changed,
    expiries: Vec<Expiry>,
}

impl Tls {
    /// Reads the files that `config` names, if there are any. Blocks.
    ///
    /// # Errors
    /// A file that cannot be read; kind `Invalid`: code `tls.files` for one that holds no certificate or key, or a key of
    /// another certificate; `tls.certificate` for a certificate that the members of the host's cluster would refuse.
    pub fn open(config: &Config) -> Result<Option<Self>> {
        let Some(files) = Files::of(config) else { return Ok(None) };
        let provider = Arc::new(aws_lc_rs::default_provider());
        let changed = files.changed();
        let key = files.own(&provider)?;
        let peers = files.authority()?;
        let peers = peers.map(|authority| PeerTls::new(&config.cluster, &key, authority, &provider));
        let peers = peers.transpose()?;
        let current = RwLock::new(Current { expiries: files.expiries(&key)?, key, changed });
        Ok(Some(Self(Arc::new(Inner { files, provider, current, peers }))))
    }

    /// How peers are spoken to, if that is over TLS.
    #[must_use]
    pub fn peers(&self) -> Option<PeerTls> {
        self.0.peers.clone()
    }

    /// What takes connections, for HTTP/1.1.
    ///
    /// # Errors
    /// Never in practice.
    pub fn acceptor(&self) -> Result<TlsAcceptor> {
        let config = ServerConfig::builder_with_provider(Arc::clone(&self.0.provider));
        let config = config.with_safe_default_protocol_versions();
        let config = config.map_err(|error| Error::internal(format!("TLS: {error}")))?;
        let mut config = config.with_no_client_auth().with_cert_resolver(Arc::new(self.clone()));
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(TlsAcceptor::from(Arc::new(config)))
    }

    /// A warning for each file with a certificate that has expired or soon will.
    pub(super) fn warnings(&self) -> Vec<Finding> {
        let now = SystemClock::default().now();
        self.expiries().into_iter().filter_map(|expiry| expiry.warning(now)).collect()
    }

    fn expiries(&self) -> Vec<Expiry> {
        self.0.current.read().unwrap_or_else(PoisonError::into_inner).expiries.clone()
    }

    /// Reads the files again when they change, until `stop`. Files that are wrong change nothing: they may be half written.
    pub(super) async fn follow_files(self, stop: CancellationToken) -> Result<()> {
        // The start of the host has logged them.
        let (mut warnings, mut warned) = (self.warnings(), tokio::time::Instant::now());
        loop {
            tokio::select! {
                () = tokio::time::sleep(LOOK) => {}
                () = stop.cancelled() => return Ok(()),
            }
            let tls = self.clone();
            let read = tokio::task::spawn_blocking(move || tls.read_again()).await;
            match read.unwrap_or_else(|error| Err(Error::internal(error.to_string()))) {
                Ok(true) => tracing::info!("the certificate was renewed"),
                Ok(false) => {}
                Err(error) => tracing::warn!(%error, "the certificate was not renewed, the old one stays"),
            }
            let current = self.warnings();
            if current != warnings || warned.elapsed() >= WARNING_INTERVAL {
                current.iter().for_each(Finding::log);
                (warnings, warned) = (current, tokio::time::Instant::now());
            }
        }
    }

    /// Reads the files if they changed since, and says whether they did. Blocks.
    ///
    /// # Errors
    /// As [`Self::open`]. Everything stays as it was then.
    pub fn read_again(&self) -> Result<bool> {
        let Inner { files, provider, current, peers } = &*self.0;
        let changed = files.changed();
        if changed == current.read().unwrap_or_else(PoisonError::into_inner).changed {
            return Ok(false);
        }
        let key = files.own(provider)?;
        if let (Some(peers), Some(authority)) = (peers, files.authority()?) {
            peers.renew(&key, authority, provider)?;
        }
        let expiries = files.expiries(&key)?;
        *current.write().unwrap_or_else(PoisonError::into_inner) = Current { key, changed, expiries };
        Ok(true)
    }
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Tls").field(&self.0.files).finish()
    }
}

impl ResolvesServerCert for Tls {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let current = self.0.current.read().unwrap_or_else(PoisonError::into_inner);
        Some(Arc::clone(&current.key))
    }
}
