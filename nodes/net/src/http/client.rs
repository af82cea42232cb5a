//! The HTTP client of a host, with a connection pool that all nodes share.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, OnceLock},
};

use blake3::Hash;
use kailash_core::{Error, Result, Services, locks::MutexExt, node::Context};
use kailash_nodes_kit::{
    blocking::blocking,
    policy::{NodePolicy, is_loopback},
    tls::{TrustedRoots, optional_config},
};
use reqwest::{Client, ClientBuilder, Url};

use super::policy_client::{self, apply_policy};

/// A handle to the HTTP client of a host. The client is built on the first request, because loading the trusted
/// certificates takes more than 10 ms.
#[derive(Clone, Debug, Default)]
pub struct HttpClient {
    clients: Arc<ClientCache>,
    /// A file with the certificates to trust instead of those of the platform.
    ca_file: Option<Arc<Path>>,
    policy: NodePolicy,
}

#[derive(Debug, Default)]
struct ClientCache {
    /// The client for ordinary requests.
    general: OnceLock<Client>,
    /// The clients for nodes with a `ca_file`, keyed by the hash of the file and by whether the client is for upgrades.
    by_ca_file: Mutex<HashMap<(Hash, bool), Client>>,
    /// The client for protocol upgrades, which require HTTP/1.1.
    upgrading: OnceLock<Client>,
    /// The client for servers on this machine, if no policy applies.
    direct: OnceLock<Client>,
    /// The client for listeners on this machine.
    #[cfg(feature = "gateway")]
    loopback: OnceLock<Client>,
}

/// The maximum number of cached clients for CA files.
const MAX_CA_FILE_CLIENTS: usize = 64;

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

    /// Returns a handle that trusts only the server or CA certificates in `ca_file`.
    pub(super) fn with_ca_file(self, ca_file: Option<PathBuf>) -> Self {
        Self { ca_file: ca_file.map(Into::into), ..self }
    }

    /// Returns the client for ordinary requests. Builds it on first use.
    #[doc(hidden)]
    pub async fn get(&self, cx: &Context) -> Result<policy_client::PolicyClient> {
        match &self.ca_file {
            None => {
                self.get_or_build(
                    &self.clients.general,
                    |policy| {
                        build_client(
                            apply_policy(Client::builder(), policy)?,
                            &TrustedRoots::Platform,
                            ALPN_PROTOCOLS,
                        )
                    },
                    cx,
                )
                .await
            }
            Some(file) => self.for_ca_file(file, false, cx).await,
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
        cell: &OnceLock<Client>,
        route: fn(ClientBuilder, &NodePolicy) -> Result<ClientBuilder>,
    ) -> Result<policy_client::PolicyClient> {
        let inner = match cell.get() {
            Some(client) => client,
            None => {
                let policy = self.policy.clone();
                let built = blocking(move || {
                    build_client(route(Client::builder(), &policy)?, &TrustedRoots::Platform, ALPN_PROTOCOLS)
                });
                let built = built.await?;
                cell.get_or_init(|| built)
            }
        };
        Ok(policy_client::PolicyClient { inner: inner.clone(), policy: self.policy.clone() })
    }

    /// Returns the client for protocol upgrades. Builds it on first use.
    pub(super) async fn upgrading(&self, cx: &Context) -> Result<policy_client::PolicyClient> {
        if let Some(file) = &self.ca_file {
            return self.for_ca_file(file, true, cx).await;
        }
        let build = |policy: &NodePolicy| {
            build_client(
                apply_policy(Client::builder().http1_only(), policy)?,
                &TrustedRoots::Platform,
                &ALPN_PROTOCOLS[1..],
            )
        };
        self.get_or_build(&self.clients.upgrading, build, cx).await
    }

    async fn for_ca_file(
        &self,
        file: &Arc<Path>,
        upgrades: bool,
        cx: &Context,
    ) -> Result<policy_client::PolicyClient> {
        let clients = Arc::clone(&self.clients);
        let file = Arc::clone(file);
        let policy = self.policy.clone();
        cx.blocking(move || {
            Ok(policy_client::PolicyClient { inner: clients.for_ca_file(&file, upgrades, &policy)?, policy })
        })
        .await
    }

    /// Returns the client in `cell`. Builds it on first use.
    async fn get_or_build(
        &self,
        cell: &OnceLock<Client>,
        build: fn(&NodePolicy) -> Result<Client>,
        cx: &Context,
    ) -> Result<policy_client::PolicyClient> {
        let inner = match cell.get() {
            Some(client) => client,
            None => {
                let policy = self.policy.clone();
                let built = cx.blocking(move || build(&policy)).await?;
                cell.get_or_init(|| built)
            }
        };
        Ok(policy_client::PolicyClient { inner: inner.clone(), policy: self.policy.clone() })
    }

    /// Returns the client for listeners on this machine, which bypasses any proxy. Builds it on first use.
    #[cfg(feature = "gateway")]
    pub(crate) async fn loopback(&self, cx: &Context) -> Result<policy_client::PolicyClient> {
        let build = |policy: &NodePolicy| {
            build_client(
                policy_client::without_proxy(Client::builder(), policy)
                    .pool_idle_timeout(LOOPBACK_IDLE_TIMEOUT),
                &TrustedRoots::Platform,
                ALPN_PROTOCOLS,
            )
        };
        self.get_or_build(&self.clients.loopback, build, cx).await
    }
}

impl ClientCache {
    /// Returns the client that trusts the certificates in `file`. Reads the file on every call, because certificates
    /// are renewed. Blocks.
    fn for_ca_file(&self, file: &Path, upgrades: bool, policy: &NodePolicy) -> Result<Client> {
        policy.check_read(file)?;
        let pem = std::fs::read(file).map_err(|error| Error::io(file, error))?;
        let key = (blake3::hash(&pem), upgrades);
        let mut clients = self.by_ca_file.locked();
        if let Some(client) = clients.get(&key) {
            return Ok(client.clone());
        }
        let (builder, protocols) = if upgrades {
            (Client::builder().http1_only(), &ALPN_PROTOCOLS[1..])
        } else {
            (Client::builder(), ALPN_PROTOCOLS)
        };
        let client = build_client(apply_policy(builder, policy)?, &TrustedRoots::Only(&pem), protocols);
        let client = client.map_err(|error| error.at(file.display().to_string()))?;
        if clients.len() >= MAX_CA_FILE_CLIENTS {
            clients.clear();
        }
        clients.insert(key, client.clone());
        Ok(client)
    }
}

/// The ALPN names of the HTTP versions, in order of preference.
const ALPN_PROTOCOLS: &[&str] = &["h2", "http/1.1"];

fn build_client(builder: ClientBuilder, trust: &TrustedRoots<'_>, protocols: &[&str]) -> Result<Client> {
    // `send` follows redirects itself, because it must remove the secrets from a request.
    let builder = builder
        .tls_backend_preconfigured(optional_config(trust, protocols, "http.ca_file")?)
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("kailash/", env!("CARGO_PKG_VERSION")));
    builder.build().map_err(|error| Error::internal("cannot build the HTTP client").with_source(error))
}
