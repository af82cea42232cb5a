//! The key layout of the state: one ordered byte map, divided into disjoint key spaces.

use std::collections::BTreeMap;

use bytes::Bytes;
use kailash_core::Result;

/// An ordered key-value store, on disk or in memory.
pub trait Keys {
    /// Returns the value of `key`.
    ///
    /// # Errors
    /// Failed or damaged storage.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;

    /// Sets the value of `key`.
    fn put(&mut self, key: Bytes, value: Bytes);

    /// Removes `key`.
    fn delete(&mut self, key: Bytes);
}

impl Keys for BTreeMap<Bytes, Bytes> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.get(key).cloned())
    }

    fn put(&mut self, key: Bytes, value: Bytes) {
        self.insert(key, value);
    }

    fn delete(&mut self, key: Bytes) {
        self.remove(&key);
    }
}

/// A key space. Each has its own prefix byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Space {
    /// Entries of the replicated map, by key.
    Map,
    /// Leases, by name.
    Lease,
    /// The number of ordered events, by group.
    Count,
    /// The position of an ordered event, by group and id.
    Event,
    /// The id of an ordered event, by group and position.
    Place,
    /// The last accepted proposal, by group.
    Accepted,
    /// Journals, by run.
    Journal,
    /// The records of journals, by run and position.
    Record,
    /// The runs that requests started, by idempotency key.
    Submitted,
    /// Blobs, by hash.
    Blob,
    /// The pieces of blobs, by hash and index.
    Piece,
    /// The blob references, by holder.
    Holder,
    /// The total size of all journals and blobs.
    Weight,
}

impl Space {
    const fn prefix(self) -> u8 {
        match self {
            Self::Map => b'm',
            Self::Lease => b'l',
            Self::Count => b'c',
            Self::Event => b'e',
            Self::Place => b'p',
            Self::Accepted => b'a',
            Self::Journal => b'j',
            Self::Record => b'r',
            Self::Submitted => b's',
            Self::Blob => b'b',
            Self::Piece => b'i',
            Self::Holder => b'h',
            Self::Weight => b'w',
        }
    }

    /// Returns the key of `name` in this space.
    #[must_use]
    pub fn key(self, name: &str) -> Bytes {
        self.key_of(&[name.as_bytes()])
    }

    /// Returns the composite key of `parts` in this space. Only the last part may contain zero bytes.
    pub(in crate::coordination) fn key_of(self, parts: &[&[u8]]) -> Bytes {
        let length: usize = parts.iter().map(|part| part.len() + 1).sum();
        let mut key = Vec::with_capacity(length);
        key.push(self.prefix());
        for (index, part) in parts.iter().enumerate() {
            if index > 0 {
                key.push(0);
            }
            key.extend_from_slice(part);
        }
        key.into()
    }
}

/// Returns the name in a key that [`Space::key`] built.
#[must_use]
pub fn name_of(key: &[u8]) -> &str {
    key.get(1..).and_then(|name| std::str::from_utf8(name).ok()).unwrap_or_default()
}
