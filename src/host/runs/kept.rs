//! Where runs are kept beyond the life of the process: in the host's own folder, or in its cluster.

use std::sync::Arc;

use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_edge::coordination::{Coordination, Journals};
use kailash_runtime::Journal;

use super::{local_journal::LocalJournal, quarantine::CrashCounts};
use crate::host::{
    config::{Config, JournalPlace, JournalSection},
    unusable::UnusableFiles,
};

/// Where runs are kept beyond the life of the process.
pub(in crate::host) struct Kept {
    pub(in crate::host) journal: Journal,
    pub(in crate::host) section: JournalSection,
    pub(super) crashes: CrashCounts,
    place: Place,
}

enum Place {
    Host(LocalJournal),
    Cluster(Journals),
}

impl Kept {
    /// The journals that `config` says.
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
        if section.place == JournalPlace::Cluster {
            let journals = Journals::new(coordination.coordinator().await?.clone(), section.cluster_bytes);
            let journal = Journal::new(Arc::new(journals.clone()), Arc::new(journals.clone()));
            return Ok(Self { journal, section, crashes, place: Place::Cluster(journals) });
        }
        let local = LocalJournal::open(&config.host.data.join("journal"), &section, unusable).await?;
        Ok(Self { journal: local.journal(), section, crashes, place: Place::Host(local) })
    }

    /// The journals of all hosts, if the cluster keeps them.
    pub(super) fn in_cluster(&self) -> Option<&Journals> {
        match &self.place {
            Place::Host(_) => None,
            Place::Cluster(journals) => Some(journals),
        }
    }

    /// What keeps it from ever taking anything again.
    pub(super) fn broken(&self) -> Option<Error> {
        match &self.place {
            Place::Host(local) => local.broken(),
            Place::Cluster(journals) => journals.fatal_error(),
        }
    }

    /// The journal in the host's own folder, unless the cluster keeps it.
    pub(super) fn local(&self) -> Option<&LocalJournal> {
        match &self.place {
            Place::Host(local) => Some(local),
            Place::Cluster(_) => None,
        }
    }

    /// Refuses a new run that could not be journalled now. Where no majority is heard it is waited for.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `journal.no_quorum`; kind `Limit`, code `journal.full`.
    pub(super) async fn check_new(&self) -> Result<()> {
        let Place::Cluster(journals) = &self.place else { return Ok(()) };
        if !journals.has_quorum() && Box::pin(journals.catch_up()).await.is_err() {
            return Err(no_quorum());
        }
        journals.check_new()
    }
}

/// The code of what cannot be journalled because no majority answers.
pub(super) const NO_QUORUM: &str = "journal.no_quorum";

/// Nothing can be journalled now.
pub(super) fn no_quorum() -> Error {
    let message = "no majority of the cluster is there to keep the run's journal";
    let error = Error::new(ErrorKind::Unavailable, NO_QUORUM, message);
    error.with_retry(Retry::After(std::time::Duration::from_secs(1)))
}
