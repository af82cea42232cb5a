//! [`PeerLink`]: the rounds between this host's replica and one other.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{Result, Text, artifact::ArtifactHash};
use kailash_sync::{Batch, Pull, Round, Transport};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout_at};

use super::{
    Collection,
    large_values::ContentGuard,
    local_replica::LocalReplica,
    protocol::{DataQuery, PeerClient, unreachable},
};

/// How long one batch may take. On a link that is too slow for the large batches of a backlog, the next round continues
/// with small ones.
const BATCH_TIMEOUT: Duration = Duration::from_secs(15);

/// The longest time for which a peer holds a pull without changes.
pub(super) const MAX_POLL_TIME: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(super) struct PeerLink {
    client: Arc<PeerClient>,
    replica: Arc<LocalReplica>,
    pub(super) collection: Arc<Collection>,
    pub(super) peer: Text,
}

impl PeerLink {
    pub(super) fn new(
        client: &Arc<PeerClient>,
        replica: &Arc<LocalReplica>,
        collection: &Arc<Collection>,
        peer: &Text,
    ) -> Self {
        let client = Arc::clone(client);
        let replica = Arc::clone(replica);
        let collection = Arc::clone(collection);
        Self { client, replica, collection, peer: peer.clone() }
    }

    /// Fetches all changes of the peer. With `waits`, the peer replies at its next change or after the sync interval.
    pub(super) async fn pull(&self, waits: bool) -> Result<Round> {
        let mut transport = LinkTransport { link: self, waits, content: None };
        let round = self.replica.store.pull_from(&self.peer, &mut transport).await;
        self.replica.note_round(&self.collection.name, &self.peer, &round);
        round
    }

    /// Fetches all changes of the peer before `deadline`.
    pub(super) async fn pull_until(&self, deadline: Instant) -> Result<Round> {
        let round = timeout_at(deadline, self.pull(false)).await;
        round.unwrap_or_else(|_| Err(unreachable(&self.peer, "the round did not finish in time")))
    }

    /// Makes the peer fetch all changes of this replica before `deadline`.
    pub(super) async fn push_until(&self, deadline: Instant) -> Result<()> {
        self.query(DataQuery::CatchUp, deadline.saturating_duration_since(Instant::now())).await
    }

    /// Returns the bytes of a large value that follow `offset`.
    pub(super) async fn piece(&self, hash: ArtifactHash, offset: u64) -> Result<Bytes> {
        self.query(DataQuery::Artifact { hash, offset }, BATCH_TIMEOUT).await
    }

    async fn query<T: DeserializeOwned>(&self, query: DataQuery, limit: Duration) -> Result<T> {
        self.client.query(&self.peer, &self.collection, query, limit).await
    }
}

struct LinkTransport<'l> {
    link: &'l PeerLink,
    waits: bool,
    /// Held from the first large value to the end of the round.
    content: Option<ContentGuard>,
}

#[async_trait]
impl Transport for LinkTransport<'_> {
    async fn exchange(&mut self, pull: &Pull) -> Result<Batch> {
        let link = self.link;
        let waits = std::mem::take(&mut self.waits);
        let poll_time =
            if waits { link.collection.spec.sync_interval().min(MAX_POLL_TIME) } else { Duration::ZERO };
        let query = DataQuery::Pull { pull: pull.encode()?, waits };
        let batch = Batch::decode(link.query::<Bytes>(query, poll_time + BATCH_TIMEOUT).await?)?;
        if let Some(values) = &link.replica.large_values {
            let blobs: Vec<_> = batch.references().collect();
            values.note_awaited(&link.peer, &blobs);
            for blob in blobs {
                if self.content.is_none() {
                    self.content = Some(values.guard().await);
                }
                if !values.fetch(&blob, link).await? {
                    tracing::warn!(
                        target: "kailash_edge::data", collection = %link.collection.name, peer = %link.peer, hash = %blob.hash,
                        "a peer has no intact copy of a large value"
                    );
                }
            }
        }
        Ok(batch)
    }
}
