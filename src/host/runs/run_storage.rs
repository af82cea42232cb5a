//! Selects the durable storage of runs: the host's data folder or the cluster.

use std::sync::Arc;

use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_edge::coordination::{Coordination, Journals};
use kailash_runtime::Journal;

use super::{local_journal::LocalJournal, quarantine::CrashCounts};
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
    Cluster(Journals),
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
            let journals = Journals::new(coordination.coordinator().await?.clone(), section.cluster_bytes);
            let journal = Journal::new(Arc::new(journals.clone()), Arc::new(journals.clone()));
            return Ok(Self { journal, section, crashes, backend: StorageBackend::Cluster(journals) });
        }
        let local = LocalJournal::open(&config.host.data.join("journal"), &section, unusable).await?;
        Ok(Self { journal: local.journal(), section, crashes, backend: StorageBackend::Host(local) })
    }

    /// Returns the journals of all hosts, if the cluster stores them.
    pub(super) fn cluster_journals(&self) -> Option<&Journals> {
        match &self.backend {
            StorageBackend::Host(_) => None,
            StorageBackend::Cluster(journals) => Some(journals),
        }
    }

    /// Returns the error that permanently prevents writes, if any.
    pub(super) fn fatal_error(&self) -> Option<Error> {
        match &self.backend {
            StorageBackend::Host(local) => local.fatal_error(),
            StorageBackend::Cluster(journals) => journals.fatal_error(),
        }
    }

    /// Returns the journal in the host's data folder, unless the cluster stores it.
    pub(super) fn local(&self) -> Option<&LocalJournal> {
        match &self.backend {
            StorageBackend::Host(local) => Some(local),
            StorageBackend::Cluster(_) => None,
        }
    }

    /// Rejects a new run that cannot be journaled now. Without a quorum, it first waits for one.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `journal.no_quorum`; kind `Limit`, code `journal.full`.
    pub(super) async fn check_writable(&self) -> Result<()> {
        let StorageBackend::Cluster(journals) = &self.backend else { return Ok(()) };
        if !journals.has_quorum() && Box::pin(journals.catch_up()).await.is_err() {
            return Err(no_quorum());
        }
        journals.check_new()
    }
}

/// The error code for a journal write without a quorum.
pub(super) const NO_QUORUM: &str = "journal.no_quorum";

/// Builds the error for a journal write without a quorum.
pub(super) fn no_quorum() -> Error {
    let message = "cannot journal the run: no majority of the cluster is reachable";
    let error = Error::new(ErrorKind::Unavailable, NO_QUORUM, message);
    error.with_retry(Retry::After(std::time::Duration::from_secs(1)))
}
