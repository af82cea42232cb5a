//! Answers the requests of other hosts. Nothing leaves for a host that may not see it.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Text};
use kailash_sync::Pull;
use serde::Serialize;
use tokio::time::timeout;

use super::{
    Collection,
    link::MAX_POLL_TIME,
    local_replica::LocalReplica,
    protocol::{DataQuery, DataRequest, decode, encode},
    reads::{MAX_TIMEOUT, ReplicaAccess, deadline},
    site::{LocalCollection, Site},
};
use crate::{directory::HostProfile, orchestration::Failure};

/// How long a request waits for this host to learn that it has a replica. The caller may have read the record first.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(2);

fn success(reply: impl Serialize) -> Result<Bytes> {
    encode(&Ok::<_, Failure>(reply))
}

impl Site {
    pub(super) async fn serve(&self, peer: &Text, request: &[u8]) -> Result<Bytes> {
        self.answer(peer, request).await.or_else(|error| encode(&Err::<(), _>(Failure::from(&error))))
    }

    async fn answer(&self, peer: &Text, request: &[u8]) -> Result<Bytes> {
        let DataRequest { collection, generation, query } = decode(request)?;
        let (local, replica) = self.wait_for_replica(&collection, generation).await?;
        // A host that hands over its replica is barred already. The reply to that request has no entries.
        if !(matches!(query, DataQuery::CatchUp) && local.collection.leaving.contains(peer)) {
            self.check_peer(&local.collection, peer)?;
        }
        // A host that gives up its replica only hands it out.
        if !matches!(query, DataQuery::Pull { .. } | DataQuery::Artifact { .. }) {
            local.access.clone()?;
        }
        let access = ReplicaAccess { site: self, local: &local, replica: &replica };
        // The rules may change while a request waits.
        let check_again = || self.check_peer(&self.require(&collection)?.collection, peer);
        match query {
            DataQuery::Pull { pull, waits } => {
                let pull = Pull::decode(pull)?;
                if waits {
                    let poll_time = local.collection.spec.sync_interval().min(MAX_POLL_TIME);
                    drop(timeout(poll_time, replica.store.wait_for_news(peer, &pull)).await);
                    check_again()?;
                }
                success(replica.store.reply(peer, &pull)?)
            }
            DataQuery::Artifact { hash, offset } => match &replica.large_values {
                Some(values) => success(values.piece(hash, offset).await?),
                None => Err(Error::invalid("data.protocol", format!("`{collection}` has no large values"))),
            },
            DataQuery::CatchUp => {
                success(self.link(&local, &replica, peer)?.pull_until(deadline(MAX_TIMEOUT)).await.map(drop)?)
            }
            DataQuery::Read { key, options } => {
                let outcome = access.read(&key, &options).await?;
                check_again().and_then(|()| success(outcome))
            }
            DataQuery::List { range, options } => {
                let page = access.list(&range, &options).await?;
                check_again().and_then(|()| success(page))
            }
            DataQuery::Conflicts { range } => success(access.conflicts(&range)),
        }
    }

    async fn wait_for_replica(
        &self,
        name: &str,
        generation: u64,
    ) -> Result<(Arc<LocalCollection>, Arc<LocalReplica>)> {
        let mut changes = self.changes.subscribe();
        let opened = async {
            if let Some(client) = &self.client {
                client.wait_for_enrolment().await;
            }
            loop {
                let local = self
                    .get(name)
                    .filter(|local| generation > 0 && local.collection.generation == generation);
                if let Some((replica, local)) = local.and_then(|local| Some((local.replica.clone()?, local)))
                {
                    return Ok((local, replica?));
                }
                // This cannot fail, because `self` owns a sender.
                drop(changes.changed().await);
            }
        };
        timeout(REPLICA_TIMEOUT, opened).await.unwrap_or_else(|_| {
            let message = format!("`{}` has no replica of `{name}` yet", self.id());
            Err(Error::new(ErrorKind::Unavailable, "data.unreachable", message))
        })
    }

    /// Checks that `peer` may see the entries of `collection`.
    pub(super) fn check_peer(&self, collection: &Collection, peer: &Text) -> Result<()> {
        if !collection.spec.is_restricted() {
            return Ok(());
        }
        let view = self.client.as_ref().map(|client| client.peers.view());
        match view.as_ref().and_then(|view| view.hosts.get(peer)?.profile.as_ref()) {
            Some(profile) => collection.spec.check_host(&collection.name, &profile.value),
            // After a start without a majority, only the catalog is known. Its replicas were checked when they were added.
            None if collection.replicas.contains(peer) => Ok(()),
            None => collection
                .spec
                .check_host(&collection.name, &HostProfile { id: peer.clone(), ..HostProfile::default() }),
        }
    }
}
