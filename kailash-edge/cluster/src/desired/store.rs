//! The port through which the desired state is stored.

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, Retry};

use super::{DesiredRecord, DesiredState, RecordKey, Revised};

const STALE_WRITE: &str = "desired.stale";

/// A record that was written, or deleted if it is `None`.
pub type RecordChange = (RecordKey, Option<Revised<DesiredRecord>>);

/// Stores the desired state.
#[async_trait]
pub trait DesiredStore: Send + Sync {
    /// Returns all records, with every write that was acknowledged before the call, and the position from which
    /// [`changes`](Self::changes) continues.
    ///
    /// # Errors
    /// The store is unavailable or damaged.
    async fn load(&self) -> Result<(DesiredState, u64)>;

    /// Waits for changes from `position` on. Returns at least one, in order, and the next position. Cancel-safe.
    ///
    /// # Errors
    /// Code `watch.forgotten` if the store no longer has these changes: [`load`](Self::load) again.
    async fn changes(&self, position: u64) -> Result<(Vec<RecordChange>, u64)>;

    /// Replaces the revision `expected` of a record, or creates the record if that is `None`. Returns the new revision.
    ///
    /// # Errors
    /// [`stale_write`] if the record has another revision. After any other error the write may still take effect.
    async fn put(&self, record: &DesiredRecord, expected: Option<u64>) -> Result<u64>;

    /// Deletes the revision `expected` of a record.
    ///
    /// # Errors
    /// As [`DesiredStore::put`].
    async fn delete(&self, key: &RecordKey, expected: u64) -> Result<()>;
}

/// Returns the error for a write that expected another revision.
#[must_use]
pub fn stale_write(key: &RecordKey) -> Error {
    Error::new(ErrorKind::Conflict, STALE_WRITE, format!("`{key}` was changed by another writer"))
        .with_retry(Retry::Now)
}

/// Returns whether a write failed because it expected another revision.
#[must_use]
pub fn is_stale_write(error: &Error) -> bool {
    error.code() == STALE_WRITE
}
