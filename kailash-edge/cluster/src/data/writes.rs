//! Writes to this host's replica, and the requests that move them to others at once.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use kailash_core::{Error, ErrorKind, Result, Text};
use kailash_sync::{Change, Dot, Resolution, Round, VersionVector, Write};
use tokio::time::{Instant, timeout_at};

use super::{
    AccessOptions, Collection, DataConsistency, Replication, SyncOutcome, WriteOutcome,
    definitions::members,
    protocol::unreachable,
    reads::{ReplicaAccess, catch_up_once, deadline},
    site::Site,
};

/// The most writes of one call.
pub const MAX_WRITES: usize = 10_000;

impl ReplicaAccess<'_> {
    pub(super) async fn write(self, writes: Vec<Write>, options: &AccessOptions) -> Result<WriteOutcome> {
        self.replica.filled().await;
        if options.consistency == DataConsistency::Causal {
            self.consistently(
                options,
                |_| writes.iter().map(|write| write.key.clone()).collect(),
                |_| Ok(()),
            )
            .await?;
        }
        if writes.iter().any(|write| matches!(write.change, Change::Delete)) {
            self.fetch_sums(options).await.map_err(|error| {
                error.with_hint("a restored replica deletes counters after its first sync; until then, put 0")
            })?;
        }
        let mut accepted = Vec::with_capacity(writes.len());
        let mut refusals = Vec::new();
        let mut guard = None;
        for mut write in writes {
            let mut refusal = None;
            if let Some(values) = &self.replica.large_values
                && let Change::Put(value) | Change::Resolve { with: Resolution::Value(value), .. } =
                    &mut write.change
            {
                refusal = values.offload(value, &mut guard).await.err();
            }
            accepted.extend(refusal.is_none().then_some(write));
            refusals.push(refusal);
        }
        let receipts = self.replica.store.write_all(accepted).await?;
        drop(guard);
        let last = receipts.iter().rev().find_map(|receipt| receipt.as_ref().ok()).map(|receipt| receipt.dot);
        let mut versions = receipts.into_iter().map(|receipt| receipt.map(|receipt| receipt.version));
        let versions =
            refusals.into_iter().filter_map(|refusal| refusal.map(Err).or_else(|| versions.next())).collect();
        let Some(last) = last else {
            return Ok(WriteOutcome {
                versions,
                token: options.token.clone(),
                replication: Replication::default(),
            });
        };
        if options.wait_for_replicas > 0 {
            let is_enough = || {
                let Replication { completed, pending, failed } = self.replication(last);
                completed >= options.wait_for_replicas as usize || pending + failed == 0
            };
            // The writes are stored either way, and the outcome says where.
            drop(timeout_at(deadline(options.timeout), self.replica.store.wait_until(is_enough)).await);
        }
        Ok(WriteOutcome {
            versions,
            token: VersionVector::from(last).to_string().into(),
            replication: self.replication(last),
        })
    }

    /// Catches up with the peers that a restored replica of counters has gained since its backup.
    async fn fetch_sums(self, options: &AccessOptions) -> Result<()> {
        let may_lack_sums = self.replica.store.replica().may_lack_sums();
        let Some(cluster) = self.site.cluster().filter(|_| may_lack_sums) else { return Ok(()) };
        catch_up_once(cluster, options).await?;
        self.fetch_unless_fresh(Duration::ZERO, options).await
    }

    fn replication(self, write: Dot) -> Replication {
        let mut replication = Replication::default();
        for peer in self.local.collection.replicas.iter().filter(|peer| *peer != self.site.id()) {
            match (self.replica.store.is_acknowledged(peer, write), self.replica.has_failed(peer)) {
                (true, _) => replication.completed += 1,
                (false, true) => replication.failed += 1,
                (false, false) => replication.pending += 1,
            }
        }
        replication
    }

    /// Fetches from all peers first, so that each then gets the changes of the others too.
    pub(super) async fn sync(self, timeout: Duration) -> SyncOutcome {
        let peers = self.site.peers(&self.local.collection);
        let link = |peer: &Text| self.site.link(self.local, self.replica, peer);
        // An unreachable peer must leave time for the second half.
        let halfway = deadline(timeout / 2);
        let deadline = deadline(timeout);
        let rounds = join_all(peers.iter().map(async |peer| link(peer)?.pull_until(halfway).await)).await;
        let push = async |(peer, round): (Text, Result<Round>)| {
            let is_replica = self.local.collection.replicas.contains(&peer);
            let result = match round {
                Ok(round) if is_replica => self.push(&peer, deadline).await.map(|()| round),
                round => round,
            };
            (peer, result)
        };
        SyncOutcome { peers: join_all(peers.into_iter().zip(rounds).map(push)).await.into_iter().collect() }
    }

    async fn push(self, peer: &Text, deadline: Instant) -> Result<()> {
        if peer == self.site.id() {
            return Ok(());
        }
        self.site.link(self.local, self.replica, peer)?.push_until(deadline).await
    }
}

impl Site {
    /// Adds replicas on `hosts`, and waits until each has the entries of this host.
    pub(super) async fn replicate(
        &self,
        name: &str,
        hosts: &[Text],
        timeout: Duration,
    ) -> Result<BTreeMap<Text, Result<()>>> {
        let local = self.find(name).await?;
        local.access.clone()?;
        let mut results: BTreeMap<_, _> =
            hosts.iter().map(|host| (host.clone(), self.check_target(&local.collection, host))).collect();
        if local.collection.spec.strong {
            // Raft replicates to every member by itself, but not to one that is offline.
            for (host, result) in results.iter_mut().filter(|(_, result)| result.is_ok()) {
                if self.is_offline(host) {
                    *result = Err(unreachable(host, "it is offline"));
                }
            }
            return Ok(results);
        }
        let (mut local, replica) = self.join(local).await?;
        let targets: Vec<_> =
            results.iter().filter(|(_, result)| result.is_ok()).map(|(host, _)| host.clone()).collect();
        if targets.iter().any(|host| !local.collection.replicas.contains(host)) {
            if local.collection.generation == 0 && self.client.is_some() {
                let message = format!("`{name}` has not joined the cluster's collections yet");
                return Err(Error::new(ErrorKind::Unavailable, "data.behind", message));
            }
            let add = |collection: &mut Collection| {
                targets.iter().for_each(|host| collection.add_replica(host.clone()));
                Ok(())
            };
            local = self.change(&local, add).await?;
        }
        replica.filled().await;
        let access = ReplicaAccess { site: self, local: &local, replica: &replica };
        let deadline = deadline(timeout);
        let pushed = join_all(targets.iter().map(|host| access.push(host, deadline))).await;
        results.extend(targets.into_iter().zip(pushed));
        Ok(results)
    }

    /// Returns whether the cluster has declared `host` lost, or the host has left.
    fn is_offline(&self, host: &Text) -> bool {
        let Some(cluster) = self.cluster().filter(|_| host != self.id()) else { return false };
        let is_alive = |id| cluster.lifecycle(id).ok().flatten().is_some_and(|state| state.may_be_working());
        !cluster.status().members.iter().any(|member| member.host == *host && is_alive(member.id))
    }

    fn check_target(&self, collection: &Collection, host: &Text) -> Result<()> {
        if host == self.id() {
            return Ok(());
        }
        let known = self.cluster().map(members).unwrap_or_default();
        if known.contains(host) {
            return self.check_peer(collection, host);
        }
        let known: Vec<_> = known.iter().map(|host| format!("`{host}`")).collect();
        let hint = match known.is_empty() {
            true => "this host has no cluster".to_owned(),
            false => format!("known hosts: {}", known.join(", ")),
        };
        Err(Error::missing("place.host", format!("host `{host}` is unknown")).with_hint(hint))
    }
}
