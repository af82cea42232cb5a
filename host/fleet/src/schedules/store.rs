//! Keeps the records of schedules: in the desired state of a cluster, or in a folder of a single host.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use kailash_core::{Error, Result, log::Folder};
use kailash_edge::{
    coordination::Coordinator,
    desired::{
        ClusterStore, DesiredState, DesiredStore, LocalStore, LocalStoreSettings, RecordKey, is_stale_write,
    },
};
use kailash_host_base::{files::private_folder, folder_lock::when_unlocked};
use kailash_runtime::task;
use tokio::sync::{Notify, OnceCell};

use super::record::{KIND, ScheduleRecord};

pub(super) struct RevisedRecord {
    pub(super) revision: u64,
    pub(super) record: ScheduleRecord,
}

pub(super) struct ScheduleStore {
    /// The folder of a host without a cluster. The first stored schedule creates it.
    pub(super) folder: PathBuf,
    store: OnceCell<Arc<dyn DesiredStore>>,
    /// Notified when the store opens, and when the task of a record has ended.
    pub(super) wakeup: Notify,
}

impl ScheduleStore {
    pub(super) fn new(data: &Path, coordinator: Option<Coordinator>) -> Self {
        let cluster = coordinator.map(|coordinator| Arc::new(ClusterStore::new(coordinator)) as _);
        Self { folder: data.join("schedules"), store: OnceCell::new_with(cluster), wakeup: Notify::new() }
    }

    /// Applies `change` to the current record, and returns it with its revision. `known` spares the first read.
    pub(super) async fn update(
        &self,
        name: &str,
        mut known: Option<RevisedRecord>,
        change: impl Fn(&mut ScheduleRecord) -> Result<()>,
    ) -> Result<RevisedRecord> {
        loop {
            let RevisedRecord { revision, mut record } = match known.take() {
                Some(known) => known,
                None => self.read(name).await?,
            };
            change(&mut record)?;
            match self.open().await?.put(&record.encode(name)?, Some(revision)).await {
                Err(error) if is_stale_write(&error) => {}
                written => return Ok(RevisedRecord { revision: written?, record }),
            }
        }
    }

    pub(super) async fn read(&self, name: &str) -> Result<RevisedRecord> {
        let stored = self.load().await?.remove(&RecordKey::new(KIND, name)).ok_or_else(|| unknown(name))?;
        Ok(RevisedRecord { revision: stored.revision, record: ScheduleRecord::decode(&stored.value)? })
    }

    pub(super) async fn load(&self) -> Result<DesiredState> {
        let Some(store) = self.existing().await? else { return Ok(DesiredState::new()) };
        let (mut state, _) = store.load().await?;
        state.retain(|key, _| key.kind == KIND);
        Ok(state)
    }

    pub(super) async fn existing(&self) -> Result<Option<&dyn DesiredStore>> {
        if !self.store.initialized() && !self.folder.exists() {
            return Ok(None);
        }
        self.open().await.map(Some)
    }

    pub(super) async fn open(&self) -> Result<&dyn DesiredStore> {
        let open = || async {
            let store = self.open_local().await?;
            self.wakeup.notify_one();
            Ok::<Arc<dyn DesiredStore>, Error>(Arc::new(store))
        };
        Ok(&**self.store.get_or_try_init(open).await?)
    }

    pub(super) async fn open_local(&self) -> Result<LocalStore> {
        private_folder(&self.folder)?;
        let folder = when_unlocked(|| Folder::open(&self.folder)).await?;
        task::blocking(move || LocalStore::open(folder, LocalStoreSettings::default())).await
    }
}

pub(super) fn unknown(name: &str) -> Error {
    Error::missing("schedule.unknown", format!("there is no schedule `{name}`"))
        .with_hint("`kailash schedule list` shows them")
}
