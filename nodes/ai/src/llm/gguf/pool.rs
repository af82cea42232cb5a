//! The running servers of a host, within a limit on their number.

use std::{
    num::NonZeroU8,
    sync::{Arc, Mutex},
};

use kailash_core::{Error, Result, locks::MutexExt};
use kailash_nodes_kit::blocking::blocking;
use tokio::sync::{Mutex as AsyncMutex, Semaphore};

use super::process::{ServerProcess, ServerSpec};

/// One model that generates, and one that embeds.
const DEFAULT_LIMIT: u8 = 2;

/// A server that leaves the pool ends once its requests have their answers.
pub(in crate::llm) struct ServerPool {
    limit: usize,
    /// The most recently used is last.
    servers: Mutex<Vec<Arc<ServerProcess>>>,
    /// One for each process, so that a model is loaded only after its predecessor has freed the memory.
    permits: Arc<Semaphore>,
    /// Starts take turns, so that a busy model cannot keep another one out.
    turn: AsyncMutex<()>,
}

impl Default for ServerPool {
    fn default() -> Self {
        Self::new(None)
    }
}

impl ServerPool {
    pub(in crate::llm) fn new(limit: Option<NonZeroU8>) -> Self {
        let limit = usize::from(limit.map_or(DEFAULT_LIMIT, NonZeroU8::get));
        Self {
            limit,
            servers: Mutex::default(),
            permits: Arc::new(Semaphore::new(limit)),
            turn: AsyncMutex::default(),
        }
    }

    /// Returns the server of `spec`, and starts it unless it runs.
    pub(super) async fn get(&self, spec: ServerSpec) -> Result<Arc<ServerProcess>> {
        if let Some(server) = self.find(&spec) {
            return Ok(server);
        }
        let _turn = self.turn.lock().await;
        if let Some(server) = self.find(&spec) {
            return Ok(server);
        }
        self.make_room();
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        let permit = permit.map_err(|error| Error::internal(error.to_string()))?;
        let server = Arc::new(blocking(move || ServerProcess::start(spec, permit)).await?);
        self.servers.locked().push(Arc::clone(&server));
        Ok(server)
    }

    fn find(&self, spec: &ServerSpec) -> Option<Arc<ServerProcess>> {
        let mut servers = self.servers.locked();
        servers.retain(|server| server.is_usable());
        let position = servers.iter().position(|server| server.spec == *spec)?;
        servers[position..].rotate_left(1);
        servers.last().cloned()
    }

    fn make_room(&self) {
        let mut servers = self.servers.locked();
        if servers.len() >= self.limit {
            let idle = servers.iter().position(|server| Arc::strong_count(server) == 1);
            servers.remove(idle.unwrap_or(0));
        }
    }

    pub(super) fn remove_if(&self, matches: impl Fn(&ServerSpec) -> bool) {
        self.servers.locked().retain(|server| !matches(&server.spec));
    }

    pub(in crate::llm) fn clear(&self) {
        self.servers.locked().clear();
    }
}
