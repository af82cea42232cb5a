//! Holds each checkpoint back until the owner's disk and every awaited standby have it.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use kailash_core::{Error, Result, locks::MutexExt, log::SegmentLog};
use tokio::sync::Notify;

/// The size of the recent records of a ledger that stay in memory for standbys that have not read them.
const MAX_TAIL_BYTES: usize = 8 << 20;

/// The size at which a chunk of records is full.
pub(in crate::flow) const CHUNK_BYTES: usize = 1 << 20;

/// Called with the index of a checkpoint's first record when it is released.
type OnReleased = Box<dyn FnOnce(Result<u64>) + Send>;

/// The progress of all copies of a part during one epoch.
pub(in crate::flow) struct CommitGate {
    state: Mutex<GateState>,
    /// Held while checkpoints are released, which must happen in order.
    releasing: Mutex<()>,
    /// Notified when records are appended.
    pub(in crate::flow) appended: Notify,
    /// Notified when a standby has stored records.
    pub(in crate::flow) stored: Notify,
}

pub(in crate::flow) struct GateState {
    pub(in crate::flow) ledgers: Vec<LedgerProgress>,
    pub(in crate::flow) standbys: BTreeMap<u64, StandbyProgress>,
    /// While this is above 0, nothing is purged.
    purge_holds: usize,
    /// The error that has closed the gate.
    error: Option<Error>,
}

/// The indices of one ledger. Each is the index after the last record in that state.
pub(in crate::flow) struct LedgerProgress {
    pub(in crate::flow) appended: u64,
    durable: u64,
    pub(in crate::flow) released: u64,
    /// `released`, or 0 until this epoch has released a checkpoint: the records before it may lack a copy.
    pub(in crate::flow) confirmed: u64,
    /// No copy needs the records before this one.
    pub(in crate::flow) first_needed: u64,
    /// The last records, at least those that are not on disk yet.
    tail: VecDeque<Bytes>,
    tail_bytes: usize,
    /// The checkpoints that wait, each with its range of records.
    pending: VecDeque<(u64, u64, OnReleased)>,
}

#[derive(Default)]
pub(in crate::flow) struct StandbyProgress {
    pub(in crate::flow) is_awaited: bool,
    pub(in crate::flow) is_connected: bool,
    pub(in crate::flow) is_complete: bool,
    /// The end of each ledger on its disk. Empty before its first session.
    pub(in crate::flow) stored: Vec<u64>,
}

impl StandbyProgress {
    /// Whether the standby is connected, and has a complete copy with all records before `ends`.
    pub(in crate::flow) fn has(&self, ends: impl IntoIterator<Item = u64>) -> bool {
        self.is_connected
            && self.is_complete
            && self.stored.iter().zip(ends).all(|(stored, end)| *stored >= end)
    }
}

impl CommitGate {
    /// Creates the gate of ledgers that have these ranges of records on disk.
    pub(in crate::flow) fn new(ledgers: impl Iterator<Item = (u64, u64)>) -> Arc<Self> {
        let ledgers = ledgers.map(|(first, next)| LedgerProgress {
            appended: next,
            durable: next,
            released: next,
            confirmed: 0,
            first_needed: first,
            tail: VecDeque::new(),
            tail_bytes: 0,
            pending: VecDeque::new(),
        });
        let state =
            GateState { ledgers: ledgers.collect(), standbys: BTreeMap::new(), purge_holds: 0, error: None };
        let appended = Notify::new();
        let stored = Notify::new();
        Arc::new(Self { state: Mutex::new(state), releasing: Mutex::new(()), appended, stored })
    }

    pub(in crate::flow) fn lock(&self) -> MutexGuard<'_, GateState> {
        self.state.locked()
    }

    /// Applies `change`, and releases the checkpoints that it lets pass.
    pub(in crate::flow) fn update(&self, change: impl FnOnce(&mut GateState)) {
        let _in_order = self.releasing.locked();
        let released = {
            let mut state = self.lock();
            change(&mut state);
            state.take_released()
        };
        // The callbacks purge, which locks the state.
        for (result, on_released) in released {
            on_released(result);
        }
    }

    /// Fails the waiting checkpoints and all later ones.
    pub(in crate::flow) fn close(&self, error: &Error) {
        self.update(|state| state.error = state.error.take().or_else(|| Some(error.clone())));
    }

    /// Keeps all records until the result is dropped.
    pub(in crate::flow) fn hold_purges(self: &Arc<Self>) -> PurgeHold {
        self.lock().purge_holds += 1;
        PurgeHold(Arc::clone(self))
    }
}

impl GateState {
    /// Returns the end of each ledger.
    pub(in crate::flow) fn ends(&self) -> Vec<u64> {
        self.ledgers.iter().map(|ledger| ledger.appended).collect()
    }

    fn take_released(&mut self) -> Vec<(Result<u64>, OnReleased)> {
        let mut released = Vec::new();
        for (number, ledger) in self.ledgers.iter_mut().enumerate() {
            if let Some(error) = &self.error {
                released
                    .extend(ledger.pending.drain(..).map(|(.., callback)| (Err(error.clone()), callback)));
                continue;
            }
            let stored = |standby: &StandbyProgress| standby.stored.get(number).copied().unwrap_or(0);
            let awaited = self.standbys.values().filter(|standby| standby.is_awaited);
            let everywhere = awaited.map(stored).fold(ledger.durable, u64::min);
            while let Some((first, end, callback)) =
                ledger.pending.pop_front_if(|(_, end, _)| *end <= everywhere)
            {
                ledger.released = end;
                ledger.confirmed = end;
                released.push((Ok(first), callback));
            }
            let connected = self.standbys.values().filter(|standby| standby.is_connected);
            ledger.trim_tail(connected.map(stored).min().unwrap_or(u64::MAX));
        }
        released
    }
}

impl LedgerProgress {
    fn tail_start(&self) -> u64 {
        self.appended - self.tail.len() as u64
    }

    /// Frees the records that are on disk, unless a standby that has stored up to `slowest` will soon read them.
    fn trim_tail(&mut self, slowest: u64) {
        while self.tail_start() < self.durable
            && (self.tail_start() < slowest || self.tail_bytes > MAX_TAIL_BYTES)
            && let Some(record) = self.tail.pop_front()
        {
            self.tail_bytes -= record.len();
        }
    }

    /// Returns a chunk of records from `from` on, or `None` if they must be read from disk.
    pub(in crate::flow) fn read_tail(&self, from: u64) -> Option<Vec<Bytes>> {
        let skipped = usize::try_from(from.checked_sub(self.tail_start())?).ok()?;
        let mut bytes = 0;
        let fits = |record: &&Bytes| {
            bytes += record.len();
            bytes - record.len() < CHUNK_BYTES
        };
        Some(self.tail.iter().skip(skipped).take_while(fits).cloned().collect())
    }
}

/// Keeps the records of a part while it exists.
pub(in crate::flow) struct PurgeHold(Arc<CommitGate>);

impl Drop for PurgeHold {
    fn drop(&mut self) {
        self.0.lock().purge_holds -= 1;
    }
}

/// The gate as one ledger uses it.
pub(in crate::flow) struct GatedLedger {
    pub(in crate::flow) gate: Arc<CommitGate>,
    pub(in crate::flow) number: usize,
    /// The epoch that the ledger's records name.
    pub(in crate::flow) epoch: u64,
}

impl GatedLedger {
    /// Appends the records of a checkpoint to `log`, and offers them to the standbys.
    ///
    /// # Errors
    /// The gate is closed, or the log rejects the records.
    pub(in crate::flow) fn append(
        &self,
        log: &SegmentLog,
        records: Vec<Bytes>,
        on_released: OnReleased,
    ) -> Result<()> {
        let mut state = self.gate.lock();
        if let Some(error) = &state.error {
            return Err(error.clone());
        }
        let gate = Arc::clone(&self.gate);
        let number = self.number;
        let ledger = &mut state.ledgers[number];
        let first = ledger.appended;
        let end = ledger.appended + records.len() as u64;
        let on_written = move |written: Result<u64>| match written {
            Ok(_) => gate.update(|state| state.ledgers[number].durable = end),
            Err(error) => gate.close(&error),
        };
        // Under the lock, so that the log gets no record after the gate has closed.
        log.append_with(records.clone(), Box::new(on_written))?;
        ledger.appended = end;
        ledger.tail_bytes += records.iter().map(Bytes::len).sum::<usize>();
        ledger.tail.extend(records);
        ledger.pending.push_back((first, end, on_released));
        drop(state);
        self.gate.appended.notify_waiters();
        Ok(())
    }

    /// Returns the first record to keep, if the node and its consumers need those from `first_needed` on.
    pub(in crate::flow) fn first_to_keep(&self, first_needed: u64) -> u64 {
        let mut state = self.gate.lock();
        let connected = state.standbys.values().filter(|standby| standby.is_connected);
        // The last record of a standby identifies its position when it reconnects.
        let last_records = connected.map(|standby| standby.stored[self.number].saturating_sub(1));
        let first_needed = if state.purge_holds > 0 { 0 } else { last_records.fold(first_needed, u64::min) };
        let ledger = &mut state.ledgers[self.number];
        ledger.first_needed = ledger.first_needed.max(first_needed);
        ledger.first_needed
    }
}
