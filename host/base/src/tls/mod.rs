//! The TLS certificate of a host, which is reloaded when its files change.

mod expiry;
mod files;
mod peers;
mod service;

use std::{
    sync::{Arc, RwLock},
    time::Duration,
};

use kailash_core::{
    Error, Result,
    exec::{Clock, SystemClock},
    locks::RwLockExt,
};
use kailash_runtime::task;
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
    expiry::CertificateExpiry,
    files::{ModificationTimes, TlsFiles},
};
use crate::{config::Config, finding::Finding};

/// How often the files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(30);

/// How often a warning about an expiry is repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(6 * 60 * 60);

/// The TLS config of a host's listeners. Clones share the certificate.
#[derive(Clone)]
pub struct Tls(Arc<Inner>);

struct Inner {
    files: TlsFiles,
    provider: Arc<CryptoProvider>,
    current: RwLock<LoadedCertificate>,
    /// `None` if peer connections do not use TLS.
    peers: Option<PeerTls>,
}

struct LoadedCertificate {
    key: Arc<CertifiedKey>,
    modified: ModificationTimes,
    expiries: Vec<CertificateExpiry>,
}

impl Tls {
    /// Reads the files that `config` names, if there are any. Blocks.
    ///
    /// # Errors
    /// A file that cannot be read; kind `Invalid`, code `tls.files`, for a file without a certificate or key, or a key
    /// of another certificate; code `tls.certificate` for a certificate that the cluster members would reject.
    pub fn open(config: &Config) -> Result<Option<Self>> {
        let Some(files) = TlsFiles::from_config(config) else { return Ok(None) };
        let provider = Arc::new(aws_lc_rs::default_provider());
        let modified = files.modified();
        let key = files.load_certified_key(&provider)?;
        let peers = files.load_authority()?;
        let peers = peers.map(|authority| PeerTls::new(&config.cluster, &key, authority, &provider));
        let peers = peers.transpose()?;
        let current = RwLock::new(LoadedCertificate { expiries: files.expiries(&key)?, key, modified });
        Ok(Some(Self(Arc::new(Inner { files, provider, current, peers }))))
    }

    /// Returns the TLS config for peer connections, if they use TLS.
    #[must_use]
    pub fn peers(&self) -> Option<PeerTls> {
        self.0.peers.clone()
    }

    /// Returns an acceptor for HTTP/1.1 connections.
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

    /// Returns a warning for each file with a certificate that has expired or expires soon.
    #[doc(hidden)]
    pub fn warnings(&self) -> Vec<Finding> {
        let now = SystemClock::default().now();
        self.expiries().into_iter().filter_map(|expiry| expiry.warning(now)).collect()
    }

    fn expiries(&self) -> Vec<CertificateExpiry> {
        self.0.current.read_locked().expiries.clone()
    }

    /// Reloads the files when they change, until `stop`. Invalid files are ignored, because they may be partly written.
    pub(crate) async fn watch_files(self, stop: CancellationToken) -> Result<()> {
        // Host startup has already logged these warnings.
        let mut warnings = self.warnings();
        let mut warned = tokio::time::Instant::now();
        loop {
            tokio::select! {
                () = tokio::time::sleep(RELOAD_INTERVAL) => {}
                () = stop.cancelled() => return Ok(()),
            }
            let tls = self.clone();
            match task::blocking(move || tls.reload()).await {
                Ok(true) => tracing::info!(target: "kailash::host::tls", "the certificate was renewed"),
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(
                        target: "kailash::host::tls",
                        %error,
                        "cannot reload the certificate; keeping the old one"
                    );
                }
            }
            let current = self.warnings();
            if current != warnings || warned.elapsed() >= WARNING_INTERVAL {
                current.iter().for_each(Finding::log);
                warnings = current;
                warned = tokio::time::Instant::now();
            }
        }
    }

    /// Reloads the files if they have changed, and returns whether they have. Blocks.
    ///
    /// # Errors
    /// As [`Self::open`]. The previous certificate stays in use.
    pub fn reload(&self) -> Result<bool> {
        let Inner { files, provider, current, peers } = &*self.0;
        let modified = files.modified();
        if modified == current.read_locked().modified {
            return Ok(false);
        }
        let key = files.load_certified_key(provider)?;
        if let (Some(peers), Some(authority)) = (peers, files.load_authority()?) {
            peers.reload(&key, authority, provider)?;
        }
        let expiries = files.expiries(&key)?;
        *current.write_locked() = LoadedCertificate { key, modified, expiries };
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
        let current = self.0.current.read_locked();
        Some(Arc::clone(&current.key))
    }
}
