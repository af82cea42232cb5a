//! Stores the API keys of a cluster in its desired state, and copies them to the key file of this member.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use async_trait::async_trait;
use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, FormatVersion, Result, Retry, SyncBox, Text, from_value, to_value};
use kailash_edge::{
    coordination::{Consistency, Coordination, Coordinator, state::ChangeKind},
    desired::{ClusterStore, DESIRED_PREFIX, DesiredRecord, DesiredStore, RecordKey},
};
use kailash_host_base::{
    keys::{Key, Keys, Restrictions, Scopes},
    service::{HostPurpose, HostService, Startup},
    supervisor::FailurePolicy,
};
use kailash_runtime::task;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::{Cluster, RETRY_DELAY};

const FORMAT: FormatVersion = FormatVersion::new(1, 0);

/// The kind of the records. Every release withholds the desired state from the readers of the map.
const KIND: &str = "key";

/// Each change rewrites the key file of every member.
const MAX_KEYS: usize = 1000;

/// The parameters of a record. It never changes, so its revision is 1.
#[derive(Serialize, Deserialize)]
struct StoredKey {
    format: FormatVersion,
    key: Key,
    restrictions: Restrictions,
}

/// A handle to the keys that work on every member of a cluster.
#[derive(Clone)]
pub struct ClusterKeys(Arc<SyncBox<Shared>>);

struct Shared {
    /// `None` on a host that does not listen for peers.
    coordination: Option<Coordination>,
    keys: Keys,
    is_caught_up: AtomicBool,
    /// Held from reading the records to writing the file, so that older keys never replace newer ones.
    copying: Arc<Mutex<()>>,
}

impl ClusterKeys {
    /// Creates the service that copies the keys of `cluster` to `keys`.
    pub fn new(cluster: &Cluster, keys: &Keys) -> Self {
        Self(Arc::new(SyncBox::new(Shared {
            coordination: cluster.streams.as_ref().map(|_| cluster.coordination().clone()),
            keys: keys.clone(),
            is_caught_up: AtomicBool::new(false),
            copying: Arc::default(),
        })))
    }

    /// Returns whether this member has copied the keys since its start.
    pub fn is_caught_up(&self) -> bool {
        self.0.is_caught_up.load(Relaxed)
    }

    /// Returns whether `id` is a key of the cluster that was revoked, or `None` if it is the key of a host.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub async fn is_revoked(coordinator: &Coordinator, id: &str) -> Result<Option<bool>> {
        if !Key::is_cluster_id(id) {
            return Ok(None);
        }
        let entry =
            coordinator.get(&format!("{DESIRED_PREFIX}{KIND}/{id}"), Consistency::StaleOk).boxed().await?;
        Ok(Some(entry.value.is_none()))
    }

    async fn coordinator(&self) -> Result<&Coordinator> {
        let coordination = self.0.coordination.as_ref().ok_or_else(|| {
            Error::new(ErrorKind::Conflict, "place.no_cluster", "this host is not in a cluster")
                .with_retry(Retry::Never)
                .with_hint("manage the keys of its data folder with `kailash keys`, or set `cluster.listen`")
        })?;
        coordination.coordinator().await
    }

    /// Returns the current keys in the order of their creation, once this member has them.
    ///
    /// # Errors
    /// No cluster or no quorum; a key file that cannot be written.
    pub async fn refresh(&self) -> Result<Vec<Key>> {
        let coordinator = self.coordinator().await?;
        coordinator.catch_up().boxed().await?;
        Ok(self.copy(coordinator).await?.0)
    }

    /// Creates a key, and returns it with its token.
    ///
    /// # Errors
    /// As [`Keys::add_restricted`] and [`ClusterKeys::refresh`]; code `key.limit`.
    pub async fn add(&self, name: &str, scopes: Scopes, restrictions: Restrictions) -> Result<(Key, String)> {
        let (key, token) = Key::for_cluster(name, scopes, restrictions.clone())?;
        if self.refresh().await?.len() >= MAX_KEYS {
            let error = Error::new(
                ErrorKind::Conflict,
                "key.limit",
                format!("a cluster has at most {MAX_KEYS} keys"),
            );
            return Err(error.with_retry(Retry::Never).with_hint("revoke those that have expired"));
        }
        let restrictions = restrictions.stored_apart();
        let stored = to_value(&StoredKey { format: FORMAT, key: key.clone(), restrictions })?;
        let store = ClusterStore::new(self.coordinator().await?.clone());
        store.put(&DesiredRecord::new(RecordKey::new(KIND, &key.id), stored), None).await?;
        Ok((key, token))
    }

    /// Revokes the key with the name or id `name`. Also returns the members that accept it until they are back.
    ///
    /// # Errors
    /// As [`Keys::revoke`] and [`ClusterKeys::refresh`].
    pub async fn revoke(&self, name: &str) -> Result<(Key, Vec<Text>)> {
        let key = Key::find(&self.refresh().await?, name)?.clone();
        let coordinator = self.coordinator().await?;
        ClusterStore::new(coordinator.clone()).delete(&RecordKey::new(KIND, &key.id), 1).await?;
        self.refresh().await?;
        let status = coordinator.status();
        let is_working =
            |id| coordinator.lifecycle(id).ok().flatten().is_some_and(|state| state.may_be_working());
        let absent =
            status.members.into_iter().filter(|member| member.id != status.member && !is_working(member.id));
        Ok((key, absent.map(|member| member.host).collect()))
    }

    /// Copies the keys that this member has applied, and returns them with the position of later changes. After a
    /// restart they may be older than the copies, so the member must have caught up.
    async fn copy(&self, coordinator: &Coordinator) -> Result<(Vec<Key>, u64)> {
        let copying = Arc::clone(&self.0.copying).lock_owned().await;
        let (records, position) = ClusterStore::new(coordinator.clone()).local_records(KIND)?;
        let mut wanted: Vec<Key> = records.values().filter_map(|record| decode(&record.value)).collect();
        wanted.sort_by_key(|key| key.created);
        let keys = self.0.keys.clone();
        let write = move || {
            // The write outlasts a request that is cancelled.
            let _copying = copying;
            keys.set_cluster_keys(&wanted).map(|()| wanted)
        };
        let copied = task::blocking(write).await?;
        self.0.is_caught_up.store(true, Relaxed);
        Ok((copied, position))
    }

    async fn follow(&self, coordinator: &Coordinator) -> Infallible {
        while coordinator.catch_up().boxed().await.is_err() {
            tokio::time::sleep(RETRY_DELAY / 10).await;
        }
        let prefix = format!("{DESIRED_PREFIX}{KIND}/");
        let concerns_a_key = |change: &ChangeKind| matches!(change, ChangeKind::Put { key, .. } | ChangeKind::Deleted { key, .. } if key.starts_with(&prefix));
        loop {
            match self.copy(coordinator).await {
                Ok((_, position)) => {
                    let mut changes = coordinator.watch(position);
                    while changes.next().await.is_ok_and(|change| !concerns_a_key(&change.what)) {}
                    // The watch of a member that has stopped fails at once.
                    tokio::time::sleep(RETRY_DELAY / 100).await;
                }
                Err(error) => {
                    tracing::warn!(target: "kailash::host::keys", %error, "cannot copy the keys of the cluster");
                    tokio::time::sleep(RETRY_DELAY * 5).await;
                }
            }
        }
    }
}

/// Returns `None` for a key that this release cannot read, which it then rejects: it may have unknown restrictions.
fn decode(record: &DesiredRecord) -> Option<Key> {
    let StoredKey { format, key, restrictions } = from_value(&record.parameters).ok()?;
    let key = key.with_stored(restrictions);
    (FORMAT.check(format).is_ok() && key.is_of_cluster()).then_some(key)
}

#[async_trait]
impl HostService for ClusterKeys {
    async fn start(&self, startup: &mut Startup<'_>) {
        if startup.purpose != HostPurpose::Serve {
            return;
        }
        let Ok(coordinator) = self.coordinator().await.cloned() else {
            // A host that has left its cluster would never learn of a revocation.
            let keys = self.0.keys.clone();
            if let Err(error) = task::blocking(move || keys.set_cluster_keys(&[])).await {
                tracing::debug!(target: "kailash::host::keys", %error, "cannot delete the keys of a former cluster");
            }
            return;
        };
        let service = self.clone();
        startup.tasks.start("cluster keys", FailurePolicy::Restart, move |stop| {
            let service = service.clone();
            let coordinator = coordinator.clone();
            async move {
                stop.run_until_cancelled(service.follow(&coordinator)).await;
                Ok(())
            }
        });
    }
}
