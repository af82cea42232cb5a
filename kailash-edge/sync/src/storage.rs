//! The port through which a [`Store`](crate::Store) keeps its records, and an implementation in memory.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kailash_core::{Result, locks::MutexExt};

/// A durable list of records. Its methods block, and one thread calls them.
pub trait Storage: Send {
    /// Returns all records, in order. It is called once, before any other method.
    ///
    /// # Errors
    /// The storage is unreadable or damaged.
    fn load(&mut self) -> Result<Vec<Bytes>>;

    /// Appends a record, and returns when it is durable. After a crash, the record is there in full or not at all.
    ///
    /// # Errors
    /// A full disk, or another failure. If the record may be stored all the same, all later writes must fail.
    fn append(&mut self, record: Bytes) -> Result<()>;

    /// Replaces all records in one atomic step.
    ///
    /// # Errors
    /// The first error of `records`, a full disk, or another failure. The old or the new records are then stored.
    fn replace(&mut self, records: &mut dyn Iterator<Item = Result<Bytes>>) -> Result<()>;

    /// Returns the space in use.
    fn bytes(&self) -> u64;
}

/// Records in memory. Clones share them, so a store can be opened again.
#[derive(Clone, Debug, Default)]
pub struct MemoryStorage(Arc<Mutex<(Vec<Bytes>, u64)>>);

impl Storage for MemoryStorage {
    fn load(&mut self) -> Result<Vec<Bytes>> {
        Ok(self.0.locked().0.clone())
    }

    fn append(&mut self, record: Bytes) -> Result<()> {
        let (records, bytes) = &mut *self.0.locked();
        *bytes += record.len() as u64;
        records.push(record);
        Ok(())
    }

    fn replace(&mut self, records: &mut dyn Iterator<Item = Result<Bytes>>) -> Result<()> {
        let records = records.collect::<Result<Vec<_>>>()?;
        let bytes = records.iter().map(|record| record.len() as u64).sum();
        *self.0.locked() = (records, bytes);
        Ok(())
    }

    fn bytes(&self) -> u64 {
        self.0.locked().1
    }
}
