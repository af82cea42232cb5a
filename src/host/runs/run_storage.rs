//! Selects the durable storage of runs: the host's data folder or the cluster.

use kailash_core::{Error, Result};
use kailash_edge::coordination::Coordination;
use kailash_runtime::Journal;

use super::{cluster::ClusterStorage, local_journal::LocalJournal, quarantine::CrashCounts};
use crate::host::{
    config::{Config, JournalSection, JournalStorage},
    unusable_files::UnusableFiles,
};

/// The durable storage of runs.
pub(in crate::host) struct RunStorage {
    pub(in crate::host) journal: Journal,
    pub(in crate::host) section: JournalSection,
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
    /// As [`LocalJournal::open`]; a cluster that cannot be opened.
    pub(in crate::host) async fn open(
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
                crashes,
                backend: StorageBackend::Cluster(cluster),
            });
        }
        let local = LocalJournal::open(&config.host.data.join("journal"), &section, unusable).await?;
        Ok(Self { journal: local.journal(), section, crashes, backend: StorageBackend::Host(local) })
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
