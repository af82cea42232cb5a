//! The HTTP client of a host, with a connection pool that all nodes share.

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use blake3::Hash;
use kailash_core::{Error, Result, Services, locks::MutexExt, node::Context};
use kailash_nodes_kit::{
    blocking::blocking,
    client_certificate::{CertificateFiles, ClientCertificate},
    policy::{NodePolicy, is_loopback},
    tls::{TrustedRoots, optional_config},
};
use reqwest::{Client, ClientBuilder, Url};
use tokio::sync::OnceCell;

use super::policy_client::{self, apply_policy};

/// A handle to the HTTP client of a host. The client is built on the first request, because loading the trusted
/// certificates takes more than 10 ms.
#[derive(Clone, Debug, Default)]
pub struct HttpClient {
    clients: Arc<ClientCache>,
    tls_files: Option<Arc<TlsFiles>>,
    policy: NodePolicy,
}

/// The TLS settings of a node that needs connections of its own.
#[derive(Debug)]
struct TlsFiles {
    /// A file with the certificates to trust instead of those of the platform.
    ca_file: Option<PathBuf>,
    certificate: Option<CertificateFiles>,
}

/// The content of [`TlsFiles`].
#[derive(Default)]
struct TlsMaterial {
    roots: Option<Vec<u8>>,
    certificate: Option<ClientCertificate>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ClientKey {
    roots: Option<Hash>,
    certificate: Option<Hash>,
    upgrades: bool,
}

#[derive(Debug, Default)]
struct ClientCache {
    /// The client for ordinary requests.
    general: OnceCell<Client>,
    /// The clients for nodes with [`TlsFiles`].
    by_tls_files: Mutex<HashMap<ClientKey, Client>>,
    /// The client for protocol upgrades, which require HTTP/1.1.
    upgrading: OnceCell<Client>,
    /// The client for servers on this machine, if no policy applies.
    direct: OnceCell<Client>,
    /// The client for listeners on this machine.
    #[cfg(feature = "gateway")]
    loopback: OnceCell<Client>,
}

/// The maximum number of cached clients for [`TlsFiles`].
const MAX_TLS_CLIENTS: usize = 64;

/// How long an idle connection to a local listener stays in the pool. The gateway closes it after 10 s, which could
/// race with a request.
#[cfg(feature = "gateway")]
const LOOPBACK_IDLE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

impl HttpClient {
    /// Returns the client from `services`, restricted by their node policy.
    #[doc(hidden)]
    pub fn from_services(services: &Services) -> Self {
        Self { policy: NodePolicy::of(services), ..services.get::<Self>().cloned().unwrap_or_default() }
    }

    /// Creates a client with its own connections, restricted by `policy`.
    #[doc(hidden)]
    pub fn with_policy(policy: NodePolicy) -> Self {
        Self { policy, ..Self::default() }
    }

    /// Returns a handle that trusts only the server or CA certificates in `ca_file`, and presents `certificate`.
    pub(super) fn with_tls_files(
        self,
        ca_file: Option<PathBuf>,
        certificate: Option<CertificateFiles>,
    ) -> Self {
        let has_files = ca_file.is_some() || certificate.is_some();
        Self { tls_files: has_files.then(|| Arc::new(TlsFiles { ca_file, certificate })), ..self }
    }

    /// Returns the client for ordinary requests. Builds it on first use.
    #[doc(hidden)]
    pub async fn get(&self, cx: &Context) -> Result<policy_client::PolicyClient> {
        match &self.tls_files {
            None => {
                self.get_or_build(
                    &self.clients.general,
                    |policy| {
                        build_client(
                            apply_policy(Client::builder(), policy)?,
                            TlsMaterial::default(),
                            ALPN_PROTOCOLS,
                        )
                    },
                    cx,
                )
                .await
            }
            Some(files) => self.for_tls_files(files, false, cx).await,
        }
    }

    /// Like [`HttpClient::get`], for callers outside a run. Trusts the certificates of the platform.
    pub(crate) async fn shared(&self) -> Result<policy_client::PolicyClient> {
        self.get_or_build_outside_run(&self.clients.general, apply_policy).await
    }

    /// Like [`HttpClient::shared`], but a request to this machine bypasses the proxy of the environment.
    #[doc(hidden)]
    pub async fn for_url(&self, url: &Url) -> Result<policy_client::PolicyClient> {
        if self.policy.settings().is_some() || !is_loopback(url.host_str().unwrap_or_default()) {
            return self.shared().await;
        }
        self.get_or_build_outside_run(&self.clients.direct, |builder, _| Ok(builder.no_proxy())).await
    }

    async fn get_or_build_outside_run(
        &self,
        cell: &OnceCell<Client>,
        route: fn(ClientBuilder, &NodePolicy) -> Result<ClientBuilder>,
    ) -> Result<policy_client::PolicyClient> {
        let inner = cell.get_or_try_init(|| {
            let policy = self.policy.clone();
            blocking(move || {
                build_client(route(Client::builder(), &policy)?, TlsMaterial::default(), ALPN_PROTOCOLS)
            })
        });
        let inner = inner.await?;
        Ok(policy_client::PolicyClient { inner: inner.clone(), policy: self.policy.clone() })
    }

    /// Returns the client for protocol upgrades. Builds it on first use.
    pub(super) async fn upgrading(&self, cx: &Context) -> Result<policy_client::PolicyClient> {
        if let Some(files) = &self.tls_files {
            return self.for_tls_files(files, true, cx).await;
        }
        let build = |policy: &NodePolicy| {
            build_client(
                apply_policy(Client::builder().http1_only(), policy)?,
                TlsMaterial::default(),
                &ALPN_PROTOCOLS[1..],
            )
        };
        self.get_or_build(&self.clients.upgrading, build, cx).await
    }

    async fn for_tls_files(
        &self,
        files: &Arc<TlsFiles>,
        upgrades: bool,
        cx: &Context,
    ) -> Result<policy_client::PolicyClient> {
        let clients = Arc::clone(&self.clients);
        let files = Arc::clone(files);
        let policy = self.policy.clone();
        cx.blocking(move || {
            Ok(policy_client::PolicyClient {
                inner: clients.for_tls_files(&files, upgrades, &policy)?,
                policy,
            })
        })
        .await
    }

    /// Returns the client in `cell`. The first caller builds it, and the others wait for that.
    async fn get_or_build(
        &self,
        cell: &OnceCell<Client>,
        build: fn(&NodePolicy) -> Result<Client>,
        cx: &Context,
    ) -> Result<policy_client::PolicyClient> {
        let inner = cell.get_or_try_init(|| {
            let policy = self.policy.clone();
            cx.blocking(move || build(&policy))
        });
        let inner = inner.await?;
        Ok(policy_client::PolicyClient { inner: inner.clone(), policy: self.policy.clone() })
    }

    /// Returns the client for listeners on this machine, which bypasses any proxy. Builds it on first use.
    #[cfg(feature = "gateway")]
    pub(crate) async fn loopback(&self, cx: &Context) -> Result<policy_client::PolicyClient> {
        let build = |policy: &NodePolicy| {
            build_client(
                policy_client::without_proxy(Client::builder(), policy)
                    .pool_idle_timeout(LOOPBACK_IDLE_TIMEOUT),
                TlsMaterial::default(),
                ALPN_PROTOCOLS,
            )
        };
        self.get_or_build(&self.clients.loopback, build, cx).await
    }
}

impl ClientCache {
    /// Returns the client for `files`. Reads them on every call, because certificates are renewed. Blocks.
    fn for_tls_files(&self, files: &TlsFiles, upgrades: bool, policy: &NodePolicy) -> Result<Client> {
        let roots = files.ca_file.as_deref().map(|file| {
            policy.check_use(file)?;
            std::fs::read(file).map_err(|error| Error::io(file, error))
        });
        let roots = roots.transpose()?;
        let certificate = files.certificate.as_ref().map(|files| files.read(policy)).transpose()?;
        let key = ClientKey {
            roots: roots.as_deref().map(blake3::hash),
            certificate: certificate.as_ref().map(ClientCertificate::fingerprint),
            upgrades,
        };
        let mut clients = self.by_tls_files.locked();
        if let Some(client) = clients.get(&key) {
            return Ok(client.clone());
        }
        let (builder, protocols) = if upgrades {
            (Client::builder().http1_only(), &ALPN_PROTOCOLS[1..])
        } else {
            (Client::builder(), ALPN_PROTOCOLS)
        };
        let client =
            build_client(apply_policy(builder, policy)?, TlsMaterial { roots, certificate }, protocols);
        let client = client.map_err(|error| match &files.ca_file {
            Some(file) if error.place().is_none() => error.at(file.display().to_string()),
            _ => error,
        })?;
        if clients.len() >= MAX_TLS_CLIENTS {
            clients.clear();
        }
        clients.insert(key, client.clone());
        Ok(client)
    }
}

/// The ALPN names of the HTTP versions, in order of preference.
const ALPN_PROTOCOLS: &[&str] = &["h2", "http/1.1"];

fn build_client(builder: ClientBuilder, tls: TlsMaterial, protocols: &[&str]) -> Result<Client> {
    let trust = tls.roots.as_deref().map_or(TrustedRoots::Platform, TrustedRoots::Only);
    let mut config = optional_config(&trust, protocols, "http.ca_file")?;
    if let Some(certificate) = tls.certificate {
        certificate.add_to(&mut config)?;
    }
    // `send` follows redirects itself, because it must remove the secrets from a request.
    let builder = builder
        .tls_backend_preconfigured(config)
        // Devices write headers that curl and browsers tolerate.
        .http1_allow_spaces_after_header_name_in_responses(true)
        .http1_allow_obsolete_multiline_headers_in_responses(true)
        .http1_max_headers(256)
        .http1_ignore_invalid_headers_in_responses(true)
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("kailash/", env!("CARGO_PKG_VERSION")));
    builder.build().map_err(|error| Error::internal("cannot build the HTTP client").with_source(error))
}
