//! Shares one session, and what is known about a server, among its nodes. A small PLC allows only a few sessions.

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, Weak},
};

use kailash_core::{
    Error, Result,
    locks::MutexExt,
    node::{BuildContext, Context},
};
use kailash_nodes_kit::{policy::MachineAddress, secret::SecretRef};
use kailash_nodes_site::connection::machine_key;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    config::{Security, Server},
    read_history::ReadHistory,
    session::ServerSession,
};

/// What two nodes must agree on to use the same session.
#[derive(Debug, PartialEq, Eq, Hash)]
struct SessionKey {
    machine: MachineAddress,
    path: String,
    security: Security,
    allows_basic256: bool,
    certificates: Option<PathBuf>,
    login: Option<(String, SecretRef)>,
}

impl SessionKey {
    fn of(server: &Server) -> Self {
        Self {
            machine: machine_key(&server.address.machine()),
            path: server.address.path.clone(),
            security: server.security,
            allows_basic256: server.allows_basic256,
            certificates: server.certificates.clone(),
            login: server.login.clone(),
        }
    }
}

/// The service through which nodes share sessions.
#[derive(Default)]
pub(crate) struct OpcUaSessions(Mutex<HashMap<SessionKey, Weak<SharedServer>>>);

impl OpcUaSessions {
    pub(crate) const NAME: &str = "OpcUaSessions";
}

#[derive(Default)]
struct SharedServer {
    slot: tokio::sync::Mutex<SessionSlot>,
    history: Mutex<ReadHistory>,
}

#[derive(Default)]
struct SessionSlot {
    /// It closes when no node holds it.
    session: Weak<ServerSession>,
    /// Cancelled when the last session has ended.
    ended: Option<CancellationToken>,
    /// When and why the last attempt to open one has failed.
    failure: Option<(Instant, Error)>,
}

/// The way of one node to its server.
#[derive(Clone)]
pub(crate) struct ServerLink {
    pub(crate) server: Arc<Server>,
    shared: Arc<SharedServer>,
}

impl ServerLink {
    /// Connects to nothing yet.
    pub(crate) fn new(server: Server, cx: &BuildContext<'_>) -> Result<Self> {
        let key = SessionKey::of(&server);
        let mut servers = cx.services.require::<OpcUaSessions>(OpcUaSessions::NAME)?.0.locked();
        servers.retain(|_, shared| shared.strong_count() > 0);

        let shared = servers.get(&key).and_then(Weak::upgrade).unwrap_or_default();
        servers.insert(key, Arc::downgrade(&shared));
        Ok(Self { server: Arc::new(server), shared })
    }

    /// Returns the open session, or opens one.
    pub(crate) async fn session(&self, cx: &Context) -> Result<Arc<ServerSession>> {
        let asked_at = Instant::now();
        let mut slot = self.shared.slot.lock().await;
        if let Some(session) = slot.session.upgrade().filter(|session| session.is_open()) {
            return Ok(session);
        }

        // Nodes that have waited for the same attempt share its failure, instead of each waiting for a timeout.
        if let Some((_, error)) = slot.failure.as_ref().filter(|(failed_at, _)| *failed_at > asked_at) {
            return Err(error.clone());
        }

        // The server may have room for the next session only after the last.
        if let Some(ended) = &slot.ended {
            ended.cancelled().await;
        }
        match ServerSession::open(&self.server, cx).await.map(Arc::new) {
            Ok(session) => {
                let ended = Some(session.ended.clone());
                *slot = SessionSlot { session: Arc::downgrade(&session), ended, failure: None };
                Ok(session)
            }
            Err(error) => {
                slot.failure = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, ReadHistory> {
        self.shared.history.locked()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kailash_nodes_kit::policy::NodePolicy;

    use super::*;
    use crate::config::ServerAddress;

    fn key(address: &str) -> SessionKey {
        SessionKey::of(&Server {
            address: ServerAddress::parse(address).unwrap(),
            security: Security::None,
            allows_basic256: false,
            certificates: None,
            login: None,
            timeout: Duration::ZERO,
            policy: NodePolicy::default(),
        })
    }

    #[test]
    fn case_matters_in_the_path_but_not_in_the_host() {
        assert_eq!(key("PLC.example/ua"), key("plc.example/ua"));
        assert_ne!(key("plc.example/UA"), key("plc.example/ua"));
    }
}
