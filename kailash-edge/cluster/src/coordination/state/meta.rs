//! The state outside the key store. It is small, lives in memory and is part of every snapshot.

use std::collections::BTreeMap;

use kailash_core::{Text, exec::FencingToken};
use serde::{Deserialize, Serialize};

use super::{
    Hlc, Request,
    requests::{RequestIndex, RequestTable},
};

/// The state outside the key store: clock, stored responses and timers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    /// The timestamp of the last command.
    pub(super) clock: Hlc,
    pub(super) requests: RequestTable,
    /// The timers of the leases and entries that can expire.
    pub(super) timers: BTreeMap<TimerKey, Timer>,
}

impl Meta {
    /// Returns the timestamp of the last command.
    #[must_use]
    pub fn clock(&self) -> Hlc {
        self.clock
    }

    /// Returns the timers of the leases and entries that can expire.
    #[must_use]
    pub fn timers(&self) -> &BTreeMap<TimerKey, Timer> {
        &self.timers
    }

    /// Returns the log index at which `request` was applied, as long as its response is retained.
    pub(in crate::coordination) fn index_of(&self, request: Request) -> Option<u64> {
        self.requests.index_of(request)
    }

    /// Returns the log indices of all retained requests. They are serialized separately, because version 0.1.0 must be
    /// able to read the rest.
    pub(in crate::coordination) fn request_indices(&self) -> Vec<RequestIndex> {
        self.requests.indices()
    }

    /// Restores the indices that [`Meta::request_indices`] returned.
    pub(in crate::coordination) fn restore_request_indices(&mut self, indices: Vec<RequestIndex>) {
        self.requests.restore_indices(indices);
    }
}

/// Identifies a lease or entry that can expire.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TimerKey {
    /// A lease.
    Lease(Text),
    /// An entry of the map.
    Entry(Text),
}

/// The time to live of a lease or entry. The start time is not replicated: the leader measures the expiry on its own
/// clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timer {
    /// Distinguishes this timer from earlier ones with the same key: the token of a lease, or the version of an entry.
    pub token: FencingToken,
    /// The renewal count of a lease.
    pub renewals: u64,
    /// The time to live, in milliseconds.
    pub ttl: u64,
}
