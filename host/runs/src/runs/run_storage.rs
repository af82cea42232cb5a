//! Selects the durable storage of runs: the host's data folder or the cluster.

use std::sync::Arc;

use kailash_core::{Error, ErrorKind, Result, RunId, RunStatus, exec::Timestamp, workflow::Document};
use kailash_edge::coordination::Coordination;
use kailash_host_base::{
    config::{Config, JournalSection, JournalStorage},
    unusable_files::UnusableFiles,
};
use kailash_runtime::{Journal, RunEnd};

use super::{ResultStore, cluster::ClusterStorage, local_journal::LocalJournal, quarantine::CrashCounts};

/// The durable storage of runs.
pub struct RunStorage {
    /// The journal of the runs.
    pub journal: Journal,
    pub(crate) section: JournalSection,
    /// On a device, stores the ends of the runs of its pipelines.
    pub recorder: Option<Arc<dyn ResultStore>>,
    /// Whether the audit log omits those runs.
    pub(super) spares_flash: bool,
    pub(super) crashes: CrashCounts,
    backend: StorageBackend,
}

enum StorageBackend {
    Host(LocalJournal),
    Cluster(ClusterStorage),
}

impl RunStorage {
    /// Opens the storage that `config` selects.
    ///
    /// # Errors
    /// As `LocalJournal::open`; a cluster that cannot be opened.
    pub async fn open(
        config: &Config,
        coordination: &Coordination,
        unusable: &UnusableFiles,
    ) -> Result<Self> {
        let section = config.journal.clone();
        let crashes = CrashCounts::open(&config.host.data, config.runs.max_crashes);
        if section.place == JournalStorage::Cluster {
            let cluster =
                ClusterStorage::new(coordination.coordinator().await?.clone(), section.cluster_bytes);
            return Ok(Self {
                journal: cluster.journal(),
                section,
                recorder: None,
                spares_flash: false,
                crashes,
                backend: StorageBackend::Cluster(cluster),
            });
        }
        let local = LocalJournal::open(&config.host.data.join("journal"), &section, unusable).await?;
        Ok(Self {
            journal: local.journal(),
            section,
            recorder: None,
            spares_flash: config.spares_flash(),
            crashes,
            backend: StorageBackend::Host(local),
        })
    }

    /// Returns the recorder of the runs of `document`, if it is a pipeline of this device.
    pub(super) fn recorder_for(&self, document: &Document) -> Option<&Arc<dyn ResultStore>> {
        self.recorder.as_ref().filter(|recorder| recorder.records(document))
    }

    /// Ends a run that has no driver as cancelled.
    pub(super) async fn cancel(&self, run: RunId, at: Timestamp) -> Result<RunEnd> {
        // The result comes first: after a crash in between, the next start deletes the journal.
        let error = Some(Error::new(ErrorKind::Cancelled, "run.cancelled", "the run was cancelled"));
        self.record_result(run, &RunEnd { at, status: RunStatus::Cancelled, error }).await?;
        self.journal.cancel(run, at).await
    }

    /// Stores the result of a run that ends without a driver, if it is a pipeline of this device. Returns whether it is.
    pub(super) async fn record_result(&self, run: RunId, end: &RunEnd) -> Result<bool> {
        if self.recorder.is_none() {
            return Ok(false);
        }
        let loaded = self.journal.load(run).await;
        let Ok(journaled) = loaded.inspect_err(|error| {
            tracing::warn!(
                target: "kailash::host::runs::run_storage",
                %run,
                %error,
                "an unreadable run gets no result"
            );
        }) else {
            return Ok(false);
        };
        let Some(recorder) = self.recorder_for(journaled.document()) else { return Ok(false) };
        recorder
            .record_without_outputs(run, journaled.document(), journaled.began(), end)
            .await
            .map(|()| true)
    }

    /// Returns the journals of all hosts, if the cluster stores them.
    pub(super) fn cluster(&self) -> Option<&ClusterStorage> {
        match &self.backend {
            StorageBackend::Host(_) => None,
            StorageBackend::Cluster(cluster) => Some(cluster),
        }
    }

    /// Returns the error that permanently prevents writes, if any.
    pub(super) fn fatal_error(&self) -> Option<Error> {
        match &self.backend {
            StorageBackend::Host(local) => local.fatal_error(),
            StorageBackend::Cluster(cluster) => cluster.fatal_error(),
        }
    }

    /// Returns the journal in the host's data folder, unless the cluster stores it.
    pub(super) fn local(&self) -> Option<&LocalJournal> {
        match &self.backend {
            StorageBackend::Host(local) => Some(local),
            StorageBackend::Cluster(_) => None,
        }
    }
}
