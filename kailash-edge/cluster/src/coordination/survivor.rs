//! Makes a stopped member the only one of a cluster that has lost its majority for good.
//!
//! The lost members may have committed entries that the survivor lacks, so the two histories must never meet. The
//! cluster takes a new id. A lost member that sees it stops, and collections join as those of another cluster do.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kailash_core::{Error, ErrorKind, Result, Text, log::Disk};
use openraft::{
    EntryPayload, RaftLogReader, StorageHelper,
    storage::{RaftLogStorage, RaftLogStorageExt},
};

use super::{
    Compaction,
    identity::{IdentityFile, new_member_id},
    raft::{Entry, LogId, Membership, Types, Vote},
    store::{LogStore, MachineStore, sync_files},
};

/// The stored state of a stopped member, from which its cluster can continue.
pub struct SurvivingMember {
    identity: IdentityFile,
    log: LogStore,
    membership: Membership,
    last: LogId,
}

impl SurvivingMember {
    /// Reads the member on `disk`. Returns `None` if it has never been part of a cluster.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub async fn open(disk: Arc<dyn Disk>) -> Result<Option<Self>> {
        sync_files(&*disk)?;
        let identity = IdentityFile::open(Arc::clone(&disk))?;
        let mut log = LogStore::open(Arc::clone(&disk), Compaction::default().segment).await?;
        let mut machine = MachineStore::open(disk)?;
        // As at a start, this also aligns the log with a snapshot that is ahead of it.
        let mut storage =
            StorageHelper::<Types, _, _>::new(&mut log, &mut machine).with_id(identity.get().member);
        let state = storage.get_initial_state().await.map_err(storage_error)?;
        let membership = state.membership_state.effective().membership().clone();
        let last = log.last_durable().await.map_err(storage_error)?;
        Ok(last.map(|last| Self { identity, log, membership, last }))
    }

    /// Returns the term and the index of the last entry. The survivor with the highest pair loses the least.
    #[must_use]
    pub fn last_entry(&self) -> (u64, u64) {
        (self.last.leader_id.term, self.last.index)
    }

    /// Returns the hosts of the other members.
    #[must_use]
    pub fn other_hosts(&self) -> BTreeSet<Text> {
        let others = self.membership.nodes().filter(|(id, _)| **id != self.identity.get().member);
        others.map(|(_, member)| member.host.clone()).collect()
    }

    /// Removes all other members. The next start commits the whole log. Repeat the call if it is interrupted.
    ///
    /// # Errors
    /// Storage failures.
    pub async fn recover(mut self) -> Result<()> {
        let id = new_member_id()?;
        let member = self.membership.get_node(&self.identity.get().member).cloned().unwrap_or_default();
        let alone = Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, member)]));
        let payload = EntryPayload::Membership(alone.map_err(|error| Error::internal(error.to_string()))?);

        let previous = self.log.read_vote().await.map_err(storage_error)?;
        let vote = Vote::new(previous.map_or(self.last.leader_id, |vote| vote.leader_id).term + 1, id);
        let entry = Entry { log_id: LogId::new(vote.leader_id, self.last.index + 1), payload };
        self.identity.recover(id)?;
        self.log.save_vote(&vote).await.map_err(storage_error)?;
        self.log.blocking_append(vec![entry]).await.map_err(storage_error)
    }
}

fn storage_error(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Unavailable, "log.io", format!("the folder of the cluster: {error}"))
}
