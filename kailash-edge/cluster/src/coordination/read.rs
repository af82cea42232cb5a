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
    /// The read uses the local state, which may be stale.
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
    /// Kind `Unavailable`, code `coordinate.no_quorum`, if a linearizable read reaches no majority; damaged storage.
    pub async fn get(&self, key: &str, consistency: Consistency) -> Result<ReadResult<Option<Entry>>> {
        check_name("key", key)?;
        self.read(consistency, |coordinator| {
            coordinator.0.machine.with_state(|machine, _| Entry::find(&machine.keys, key))
        })
        .await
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
        let prefix = Space::Map.key(prefix);
        let after = Space::Map.key(after);
        self.read(consistency, |coordinator| {
            let page = coordinator.0.machine.scan(&prefix, &after, limit)?;
            let entry =
                |(key, value): (bytes::Bytes, _)| Ok((name_of(&key).to_owned(), Entry::decode(value)?));
            page.into_iter().map(entry).collect()
        })
        .await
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
        let prefix = Space::Lease.key(prefix);
        let after = Space::Lease.key(after);
        self.read(consistency, |coordinator| {
            let page = coordinator.0.machine.scan(&prefix, &after, limit)?;
            let granted = page.iter().map(|(key, value)| {
                LeaseRecord::decode(value).map(|record| record.granted(&name_of(key).into()))
            });
            granted.filter_map(Result::transpose).collect()
        })
        .await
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
        self.read(consistency, |coordinator| {
            let record =
                coordinator.0.machine.with_state(|machine, _| LeaseRecord::find(&machine.keys, lease))?;
            Ok(record.and_then(|record| record.granted(&name)))
        })
        .await
    }

    async fn read<T>(
        &self,
        consistency: Consistency,
        query: impl FnOnce(&Self) -> Result<T>,
    ) -> Result<ReadResult<T>> {
        if consistency == Consistency::Linearizable {
            self.catch_up().await?;
        }
        let stale = consistency == Consistency::StaleOk;
        let index = self.0.machine.with_state(|_, last| last.map_or(0, |last| last.index + 1));
        Ok(ReadResult { value: query(self)?, index, stale })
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
            Ok(Ok(_)) => Ok(()),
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
