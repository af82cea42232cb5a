//! [`LocalReplica`]: this host's copy of a collection, with the tasks that keep it in sync.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Result, Text,
    locks::MutexExt,
    log::{Folder, RESTORED_MARK},
};
use kailash_sync::{LogStorage, MemoryStorage, MergeType, Store};
use tokio::{sync::watch, time::Instant};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    Collection, PeerReport, large_values::LargeValues, link::PeerLink, protocol::PeerClient, site::Site,
};

/// For how long after its creation a replica waits for its first round before it answers. A write without that round
/// would conflict with the entry that it meant to replace.
const FIRST_ROUND_TIMEOUT: Duration = Duration::from_secs(2);

/// The longest delay before the next round after a failure.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct LocalReplica {
    pub(super) store: Store,
    /// Only `last_write` collections have large values, because other types merge their parts.
    pub(super) large_values: Option<LargeValues>,
    /// The result of the last round with each peer.
    rounds: watch::Sender<BTreeMap<Text, Result<()>>>,
    followers: Mutex<Followers>,
    /// Until when accesses wait for the first round, if the replica was empty.
    fills_until: Option<Instant>,
    /// This host knows each replica that the cluster had listed by then.
    pub(super) peers_known_at: Mutex<Option<Instant>>,
    closed: CancellationToken,
}

/// The task that follows each peer, and the collection that they were started for.
#[derive(Default)]
struct Followers {
    collection: Option<Arc<Collection>>,
    tasks: Vec<(PeerLink, AbortOnDropHandle<()>)>,
}

impl LocalReplica {
    pub(super) async fn open(site: &Site, collection: &Collection) -> Result<Arc<Self>> {
        let settings = site.settings(collection)?;
        let clock = Arc::clone(&site.clock);
        let folder = site.folder.clone();
        let name = collection.name.clone();
        let (store, path) = site
            .on_disk(move || {
                let Some(folder) = folder else {
                    return Ok((Store::open(settings, MemoryStorage::default(), clock)?, None));
                };
                let path = folder.create_replica(&name)?;
                let open = || -> Result<Store> {
                    let storage = Box::new(LogStorage::open(Folder::open(path.join("log"))?)?);
                    let mark = path.join(RESTORED_MARK);
                    let store = Store::open_copy(settings, storage, clock, mark.exists())?;
                    // A mark that stays only keeps more shares from being folded.
                    drop(std::fs::remove_file(mark));
                    Ok(store)
                };
                Ok((open().map_err(|error| error.at(path.display().to_string()))?, Some(path)))
            })
            .await?;
        let is_empty = store.replica().size().keys == 0;
        let has_large_values = collection.spec.merge == MergeType::LastWrite;
        let replica = Arc::new(Self {
            store,
            large_values: has_large_values.then(|| LargeValues::new(path.map(|path| path.join("values")))),
            rounds: watch::Sender::default(),
            followers: Mutex::default(),
            fills_until: is_empty.then(|| Instant::now() + FIRST_ROUND_TIMEOUT),
            peers_known_at: Mutex::default(),
            closed: CancellationToken::new(),
        });
        let weak = Arc::downgrade(&replica);
        let closed = replica.closed.clone();
        tokio::spawn(closed.run_until_cancelled_owned(async move {
            loop {
                tokio::time::sleep(SWEEP_INTERVAL).await;
                let Some(replica) = weak.upgrade() else { return };
                let Some(values) = &replica.large_values else { return };
                if let Err(error) = values.fetch_missing(&replica.store, &replica.links()).await {
                    tracing::warn!(target: "kailash_edge::data", %error, "cannot fetch missing large values");
                }
                if let Err(error) = values.sweep(&replica.store).await {
                    tracing::warn!(target: "kailash_edge::data", %error, "cannot delete replaced large values");
                }
            }
        }));
        Ok(replica)
    }

    /// Follows the changes of `peers`, in place of those before.
    pub(super) fn follow(
        self: &Arc<Self>,
        client: &Arc<PeerClient>,
        collection: &Arc<Collection>,
        peers: &BTreeSet<Text>,
    ) {
        let mut followers = self.followers.locked();
        if followers.collection.as_ref() == Some(collection) || self.closed.is_cancelled() {
            return;
        }
        self.rounds.send_modify(|rounds| rounds.retain(|peer, _| peers.contains(peer)));
        let tasks = peers.iter().map(|peer| {
            let link = PeerLink::new(client, self, collection, peer);
            (link.clone(), AbortOnDropHandle::new(tokio::spawn(follow_peer(link))))
        });
        *followers = Followers { collection: Some(Arc::clone(collection)), tasks: tasks.collect() };
    }

    /// Returns the links to the peers whose last round has not failed.
    pub(super) fn links(&self) -> Vec<PeerLink> {
        let followers = self.followers.locked();
        followers
            .tasks
            .iter()
            .map(|(link, _)| link)
            .filter(|link| !self.has_failed(&link.peer))
            .cloned()
            .collect()
    }

    pub(super) fn note_round<T>(&self, collection: &str, peer: &Text, round: &Result<T>) {
        let mut previous = None;
        let result = round.as_ref().map(drop).map_err(Clone::clone);
        self.rounds.send_modify(|rounds| previous = rounds.insert(peer.clone(), result));
        match (previous, round) {
            (None | Some(Ok(())), Err(error)) => {
                tracing::warn!(target: "kailash_edge::data", collection, %peer, %error, "cannot sync; retrying");
            }
            (Some(Err(_)), Ok(_)) => {
                tracing::info!(target: "kailash_edge::data", collection, %peer, "in sync again");
            }
            _ => {}
        }
    }

    /// Waits briefly until a new replica has the entries of its peers, or cannot get them.
    pub(super) async fn filled(&self) {
        let Some(deadline) = self.fills_until.filter(|deadline| Instant::now() < *deadline) else { return };
        let peers = self.followers.locked().tasks.len();
        let mut rounds = self.rounds.subscribe();
        // One peer is not enough: it may be new too.
        let all_tried = async { drop(rounds.wait_for(|rounds| rounds.len() >= peers).await) };
        drop(tokio::time::timeout_at(deadline, all_tried).await);
    }

    pub(super) fn has_failed(&self, peer: &str) -> bool {
        self.rounds.borrow().get(peer).is_some_and(Result::is_err)
    }

    pub(super) fn report(&self, peer: &str) -> PeerReport {
        let status = self.store.peer(peer);
        PeerReport {
            pending: status.pending,
            staleness_ms: status.staleness.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
            clock_offset_ms: status.clock_offset_ms,
            error: self
                .rounds
                .borrow()
                .get(peer)
                .and_then(|round| round.as_ref().err())
                .map(|error| error.message().into()),
        }
    }

    pub(super) fn note_peers_known(&self, at: Instant) {
        let mut known_at = self.peers_known_at.locked();
        *known_at = known_at.max(Some(at));
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Ends the tasks, which own the replica too.
    pub(super) fn stop_tasks(&self) {
        self.closed.cancel();
        self.followers.locked().tasks.clear();
    }

    pub(super) async fn close(&self) {
        self.stop_tasks();
        self.store.close().await;
    }
}

async fn follow_peer(link: PeerLink) {
    let retry_delay = link.collection.spec.sync_interval().min(MAX_RETRY_DELAY);
    // A round that reports a peer's state for the first time, or its return, must not wait for a change.
    let mut waits = false;
    loop {
        waits = link.pull(waits).await.is_ok();
        if !waits {
            tokio::time::sleep(retry_delay).await;
        }
    }
}
