//! The HTTP client of a host: connections are kept and shared by all nodes.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, OnceLock, PoisonError},
};

use blake3::Hash;
use kailash_core::{Error, Result, Services, node::Context};
use reqwest::{Client, ClientBuilder};

use super::confined::{self, confine};
use crate::{
    policy::NodePolicy,
    tls::{Trust, optional_config},
};

/// A handle to a host's HTTP client, which is made when the first request is sent: reading the trusted certificates
/// takes more than 10 ms.
#[derive(Clone, Debug, Default)]
pub struct HttpClient {
    clients: Arc<Clients>,
    /// The certificates that are trusted in place of those of the platform.
    ca_file: Option<Arc<Path>>,
    policy: NodePolicy,
}

#[derive(Debug, Default)]
struct Clients {
    /// For requests.
    any: OnceLock<Client>,
    /// For servers with certificates of certain files: by the content of the file, and whether connections turn into something
    /// else.
    of_files: Mutex<HashMap<(Hash, bool), Client>>,
    /// For connections that turn into something else, which only HTTP/1.1 allows.
    upgrading: OnceLock<Client>,
    /// For listeners of this machine.
    #[cfg(feature = "gateway")]
    loopback: OnceLock<Client>,
}

/// How many clients for certain files are kept.
const MAX_OF_FILES: usize = 64;

/// How long an idle connection to a listener of this machine is kept: less than the 10 s after which the gateway closes it,
/// perhaps just when a request is on its way.
#[cfg(feature = "gateway")]
const KEPT: std::time::Duration = std::time::Duration::from_secs(5);

impl HttpClient {
    /// The client among `services`, under their node policy.
    pub(crate) fn of(services: &Services) -> Self {
        Self { policy: NodePolicy::of(services), ..services.get::<Self>().cloned().unwrap_or_default() }
    }

    /// A handle for requests to servers whose certificate, or that of its authority, is in `ca_file`.
    pub(super) fn with_ca_file(self, ca_file: Option<PathBuf>) -> Self {
        Self { ca_file: ca_file.map(Into::into), ..self }
    }

    /// The client for requests, made now if this is its first use.
    pub(crate) async fn get(&self, cx: &Context) -> Result<confined::Client> {
        match &self.ca_file {
            None => {
                self.shared(
                    &self.clients.any,
                    |policy| make(confine(Client::builder(), policy)?, &Trust::Platform, BOTH),
                    cx,
                )
                .await
            }
            Some(file) => self.of_file(file, false, cx).await,
        }
    }

    /// The client for connections that turn into something else, made now if this is its first use.
    pub(super) async fn upgrading(&self, cx: &Context) -> Result<confined::Client> {
        if let Some(file) = &self.ca_file {
            return self.of_file(file, true, cx).await;
        }
        let make = |policy: &NodePolicy| {
            make(confine(Client::builder().http1_only(), policy)?, &Trust::Platform, &BOTH[1..])
        };
        self.shared(&self.clients.upgrading, make, cx).await
    }

    async fn of_file(&self, file: &Arc<Path>, upgrades: bool, cx: &Context) -> Result<confined::Client> {
        let (clients, file) = (Arc::clone(&self.clients), Arc::clone(file));
        let policy = self.policy.clone();
        cx.blocking(move || {
            Ok(confined::Client { inner: clients.of_file(&file, upgrades, &policy)?, policy })
        })
        .await
    }

    /// The client in `place`, made now if this is its first use.
    async fn shared(
        &self,
        place: &OnceLock<Client>,
        make: fn(&NodePolicy) -> Result<Client>,
        cx: &Context,
    ) -> Result<confined::Client> {
        let inner = match place.get() {
            Some(client) => client,
            None => {
                let policy = self.policy.clone();
                let made = cx.blocking(move || make(&policy)).await?;
                place.get_or_init(|| made)
            }
        };
        Ok(confined::Client { inner: inner.clone(), policy: self.policy.clone() })
    }

    /// The client for listeners of this machine, to which no proxy leads, made now if this is its first use.
    #[cfg(feature = "gateway")]
    pub(crate) async fn loopback(&self, cx: &Context) -> Result<confined::Client> {
        let make = |policy: &NodePolicy| {
            make(confined::direct(Client::builder(), policy).pool_idle_timeout(KEPT), &Trust::Platform, BOTH)
        };
        self.shared(&self.clients.loopback, make, cx).await
    }
}

impl Clients {
    /// The client for servers with certificates of `file`. The file is read each time: certificates are renewed. Blocks.
    fn of_file(&self, file: &Path, upgrades: bool, policy: &NodePolicy) -> Result<Client> {
        policy.check_read(file)?;
        let pem = std::fs::read(file).map_err(|error| Error::io(file, error))?;
        let key = (blake3::hash(&pem), upgrades);
        let mut clients = self.of_files.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(client) = clients.get(&key) {
            return Ok(client.clone());
        }
        let (builder, protocols) =
            if upgrades { (Client::builder().http1_only(), &BOTH[1..]) } else { (Client::builder(), BOTH) };
        let client = make(confine(builder, policy)?, &Trust::Only(&pem), protocols);
        let client = client.map_err(|error| error.at(file.display().to_string()))?;
        if clients.len() >= MAX_OF_FILES {
            clients.clear();
        }
        clients.insert(key, client.clone());
        Ok(client)
    }
}

/// The versions of HTTP as TLS names them, the best first.
const BOTH: &[&str] = &["h2", "http/1.1"];

fn make(builder: ClientBuilder, trust: &Trust<'_>, protocols: &[&str]) -> Result<Client> {
    // Redirects are followed by `send`, which knows what of a request is secret.
    let builder = builder
        .tls_backend_preconfigured(optional_config(trust, protocols, "http.ca_file")?)
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("kailash/", env!("CARGO_PKG_VERSION")));
    builder.build().map_err(|error| Error::internal("the HTTP client cannot be made").with_source(error))
}
