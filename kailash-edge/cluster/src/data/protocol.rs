//! The requests between the data services of hosts, and the port that carries them. Names are on the wire.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{Error, ErrorKind, MAX_DEPTH, Result, Text, artifact::ArtifactHash, locks::MutexExt};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::sync::watch;

use super::{AccessOptions, Collection, KeyRange};
use crate::orchestration::{ClusterView, Failure};

/// The most idle links to one host.
const MAX_IDLE_LINKS: usize = 16;

/// The other hosts of a cluster, as the data service needs them.
#[async_trait]
pub trait DataPeers: Send + Sync {
    /// Opens an authenticated link to `host`, which passes each request to its [service](super::DataService::serve).
    ///
    /// # Errors
    /// The host is unreachable.
    async fn connect(&self, host: &str) -> Result<Box<dyn DataLink>>;

    /// Returns the hosts with their profiles, as far as this one knows them.
    fn view(&self) -> Arc<ClusterView>;
}

/// A connection that carries one request at a time. It is dropped after an error or a cancelled call.
#[async_trait]
pub trait DataLink: Send {
    /// Sends a request, and returns the reply.
    ///
    /// # Errors
    /// The connection has broken.
    async fn call(&mut self, request: Bytes) -> Result<Bytes>;
}

#[derive(Serialize, Deserialize)]
pub(super) struct DataRequest {
    pub(super) collection: Text,
    pub(super) generation: u64,
    pub(super) query: DataQuery,
}

/// Each query is safe to repeat. The reply is a `Result<T, Failure>`.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum DataQuery {
    /// Returns the encoded batch for an encoded pull. With `waits`, not before there is a change or the interval ends.
    Pull { pull: Bytes, waits: bool },
    /// Returns the next bytes of a large value.
    Artifact { hash: ArtifactHash, offset: u64 },
    /// Returns when the host has fetched all changes of the caller.
    CatchUp,
    /// Returns a `ReadOutcome`.
    Read { key: Text, options: AccessOptions },
    /// Returns a page of entries.
    List { range: KeyRange, options: AccessOptions },
    /// Returns a page of conflicts.
    Conflicts { range: KeyRange },
}

pub(super) fn encode(message: &impl Serialize) -> Result<Bytes> {
    rmp_serde::to_vec_named(message).map(Bytes::from).map_err(|error| Error::internal(error.to_string()))
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    reader.set_max_depth(2 * MAX_DEPTH);
    T::deserialize(&mut reader).map_err(|error| {
        Error::invalid("data.protocol", format!("cannot read a message of another host: {error}"))
            .with_hint("the hosts may run different releases")
    })
}

/// Sends queries over links that it keeps open.
pub(super) struct PeerClient {
    pub(super) peers: Arc<dyn DataPeers>,
    /// Whether the generations in the catalog are known to be those of the peers' cluster.
    pub(super) is_enrolled: watch::Sender<bool>,
    idle: Mutex<BTreeMap<Text, Vec<Box<dyn DataLink>>>>,
}

impl PeerClient {
    pub(super) fn new(peers: Arc<dyn DataPeers>) -> Self {
        Self { peers, is_enrolled: watch::Sender::new(false), idle: Mutex::default() }
    }

    pub(super) async fn wait_for_enrolment(&self) {
        // This cannot fail, because `self` owns the sender.
        drop(self.is_enrolled.subscribe().wait_for(|is_enrolled| *is_enrolled).await);
    }

    pub(super) async fn query<T: DeserializeOwned>(
        &self,
        host: &Text,
        collection: &Collection,
        query: DataQuery,
        limit: Duration,
    ) -> Result<T> {
        let request =
            DataRequest { collection: collection.name.clone(), generation: collection.generation, query };
        let reply = match tokio::time::timeout(limit, self.call(host, encode(&request)?)).await {
            Ok(reply) => reply.map_err(|error| unreachable(host, error.message()))?,
            Err(_) => {
                self.idle.locked().remove(host);
                return Err(unreachable(host, &format!("no reply within {} ms", limit.as_millis())));
            }
        };
        Ok(decode::<Result<T, Failure>>(&reply)??)
    }

    async fn call(&self, host: &Text, request: Bytes) -> Result<Bytes> {
        self.wait_for_enrolment().await;
        let idle = self.idle.locked().get_mut(host).and_then(Vec::pop);
        if let Some(link) = idle {
            if let Ok(reply) = self.call_on(host, link, request.clone()).await {
                return Ok(reply);
            }
            // The host may have restarted, or closed its idle links.
            self.idle.locked().remove(host);
        }
        self.call_on(host, self.peers.connect(host).await?, request).await
    }

    async fn call_on(&self, host: &Text, mut link: Box<dyn DataLink>, request: Bytes) -> Result<Bytes> {
        let reply = link.call(request).await?;
        let mut idle = self.idle.locked();
        let links = idle.entry(host.clone()).or_default();
        if links.len() < MAX_IDLE_LINKS {
            links.push(link);
        }
        Ok(reply)
    }
}

pub(super) fn unreachable(host: &str, reason: &str) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "data.unreachable",
        format!("the replica on `{host}` is unreachable: {reason}"),
    )
}
