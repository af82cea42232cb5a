//! Linearizable and stale reads of the replicated state.

use kailash_core::{Error, ErrorKind, Result};
use openraft::{
    LinearizerOption, ReadPolicy,
    errors::{LinearizableReadError, RaftError},
};
use tokio::time::timeout;

use super::{
    Coordinator,
    coordinator::stopped_error,
    net::{PeerRequest, PeerResponse},
    raft::RPC_TIMEOUT,
    state::{Entry, LeaseGrant, LeaseRecord, Space, check_name, name_of},
};

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// The read sees every write that was acknowledged to any client before it started.
    #[default]
    Linearizable,
    /// The read uses the local state, which may be stale. It never denies an entry that this member has served before
    /// a restart.
    StaleOk,
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadResult<T> {
    /// The value that was read.
    pub value: T,
    /// The log index after the last command that the value reflects.
    pub index: u64,
    /// Whether the value may be stale.
    pub stale: bool,
}

impl Coordinator {
    /// Reads an entry of the map.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`, if a linearizable read reaches no majority; code
    /// `coordinate.behind` if a stale read finds nothing, and this member may have lost the entry in a restart; damaged
    /// storage.
    pub async fn get(&self, key: &str, consistency: Consistency) -> Result<ReadResult<Option<Entry>>> {
        check_name("key", key)?;
        self.read(consistency, || self.local_entry(key), Option::is_none).await
    }

    /// Lists up to `limit` map entries whose keys start with `prefix` and sort after `after`.
    ///
    /// # Errors
    /// As [`Coordinator::get`].
    pub async fn list(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
        consistency: Consistency,
    ) -> Result<ReadResult<Vec<(String, Entry)>>> {
        self.read(consistency, || self.local_entries(prefix, after, limit), |_| true).await
    }

    /// Scans up to `limit` leases whose names start with `prefix` and sort after `after`, and returns those that are
    /// held.
    ///
    /// # Errors
    /// As [`Coordinator::get`].
    pub async fn leases(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
        consistency: Consistency,
    ) -> Result<ReadResult<Vec<LeaseGrant>>> {
        self.read(consistency, || self.local_leases(prefix, after, limit), |_| true).await
    }

    /// Returns the current grant of a lease.
    ///
    /// # Errors
    /// As [`Coordinator::get`].
    pub async fn holder(
        &self,
        lease: &str,
        consistency: Consistency,
    ) -> Result<ReadResult<Option<LeaseGrant>>> {
        check_name("lease", lease)?;
        let name = lease.into();
        let find = || {
            let record = self.0.machine.with_state(|machine, _| LeaseRecord::find(&machine.keys, lease))?;
            Ok(record.and_then(|record| record.granted(&name)))
        };
        self.read(consistency, find, Option::is_none).await
    }

    /// Runs `query` on the local state, once that is new enough. `denies` tells whether a result says that some entry
    /// does not exist, as every listing does.
    async fn read<T>(
        &self,
        consistency: Consistency,
        query: impl Fn() -> Result<T>,
        denies: fn(&T) -> bool,
    ) -> Result<ReadResult<T>> {
        if consistency == Consistency::Linearizable {
            self.catch_up().await?;
        }
        let stale = consistency == Consistency::StaleOk;
        if stale && !self.has_replayed() && denies(&query()?) {
            self.catch_up_once().await?;
        }

        let index = self.next_index();
        Ok(ReadResult { value: query()?, index, stale })
    }

    /// Returns the log index after the last command that this member has applied.
    pub(crate) fn next_index(&self) -> u64 {
        self.0.machine.with_state(|_, last| last.map_or(0, |last| last.index + 1))
    }

    /// Like [`Coordinator::get`], but returns whatever this member has applied, even just after its start.
    pub(crate) fn local_entry(&self, key: &str) -> Result<Option<Entry>> {
        self.0.machine.with_state(|machine, _| Entry::find(&machine.keys, key))
    }

    /// Like [`Coordinator::list`], but returns whatever this member has applied, even just after its start.
    pub(crate) fn local_entries(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(String, Entry)>> {
        let page = self.0.machine.scan(&Space::Map.key(prefix), &Space::Map.key(after), limit)?;
        page.into_iter().map(|(key, value)| Ok((name_of(&key).to_owned(), Entry::decode(value)?))).collect()
    }

    /// Like [`Coordinator::leases`], but returns whatever this member has applied, even just after its start.
    pub(super) fn local_leases(&self, prefix: &str, after: &str, limit: usize) -> Result<Vec<LeaseGrant>> {
        let page = self.0.machine.scan(&Space::Lease.key(prefix), &Space::Lease.key(after), limit)?;
        let granted = page.iter().map(|(key, value)| {
            LeaseRecord::decode(value).map(|record| record.granted(&name_of(key).into()))
        });
        granted.filter_map(Result::transpose).collect()
    }

    /// Waits until this member has applied every write that was acknowledged to any client before the call.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn catch_up(&self) -> Result<()> {
        let PeerResponse::ReadIndex(Some(index)) = self.send_to_leader(|| PeerRequest::ReadIndex).await?
        else {
            return Ok(());
        };
        let mut progress = self.0.machine.progress();
        let applied = progress.wait_for(|next| *next > index);
        match timeout(self.0.settings.patience, applied).await {
            Ok(Ok(())) => {
                self.0.replay.record_catch_up();
                Ok(())
            }
            Ok(Err(_)) => Err(stopped_error(&"its state machine has shut down")),
            Err(_) => {
                let message = "this member did not catch up with the leader in time";
                Err(Error::new(ErrorKind::Unavailable, "coordinate.behind", message))
            }
        }
    }

    /// Returns the log index that a member must apply to see every acknowledged write. A majority first confirms this
    /// member's leadership (ReadIndex, D. Ongaro's dissertation, section 6.4).
    pub(super) async fn read_index(&self) -> Result<PeerResponse> {
        let options = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(RPC_TIMEOUT);
        match self.0.raft.get_read_log_id(options).await {
            Ok((read, _)) => Ok(PeerResponse::ReadIndex(Some(read.index()))),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Ok(PeerResponse::redirect(forward))
            }
            Err(RaftError::APIError(error)) => {
                tracing::debug!(target: "kailash_edge::coordinate::read", %error, "cannot confirm the leadership");
                let message = "the leader cannot reach a majority";
                Err(Error::new(ErrorKind::Unavailable, "coordinate.no_quorum", message))
            }
            Err(error) => Err(stopped_error(&error)),
        }
    }
}
