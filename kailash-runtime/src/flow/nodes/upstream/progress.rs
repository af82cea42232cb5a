//! The counters by which a marker sees that a replica has moved on.

use std::{
    sync::{
        Mutex,
        atomic::{
            AtomicBool, AtomicU64, AtomicUsize,
            Ordering::{Acquire, Relaxed, Release},
        },
    },
    time::Duration,
};

use kailash_core::{
    exec::{Clock, Monotonic},
    locks::MutexExt,
    node::Source,
};

/// A source that has waited for room this long may have left items with its broker.
const LONG_BLOCK: Duration = Duration::from_secs(1);

/// How long a broker gets to deliver what it has kept, after such a wait or after a reconnection.
pub(super) const BROKER_GRACE: Duration = Duration::from_secs(2);

const NO_INLET: usize = usize::MAX;

/// What one replica is doing. Only its own task writes here.
#[derive(Default)]
pub(in crate::flow) struct ReplicaProgress {
    /// Odd while the replica may have items in hand. It changes whenever it has passed them on.
    turn: AtomicU64,
    inlet: AtomicUsize,
    has_ended: AtomicBool,
    source: Mutex<SourceStatus>,
}

/// What a source knows of the items that it has yet to read.
#[derive(Clone, Copy, Default)]
pub(super) struct SourceStatus {
    /// The number of pulls that have begun without a backlog. A failure counts as one, because it is no backlog either.
    pub(super) catch_ups: u64,
    pub(super) is_caught_up: bool,
    pub(super) peer_keeps_items: bool,
    pub(super) has_failed: bool,
    /// The end of the grace after its last long wait for room.
    pub(super) settles_at: Monotonic,
    handing_over_since: Option<Monotonic>,
}

impl ReplicaProgress {
    /// Records that the replica has passed on all earlier items, and is about to take more.
    pub(in crate::flow) fn begin_turn(&self) {
        let turn = self.turn.load(Relaxed);
        self.turn.store((turn + 1) | 1, Release);
    }

    /// Records that the replica has no item in hand.
    pub(in crate::flow) fn end_turn(&self) {
        self.turn.store(self.turn.load(Relaxed).next_multiple_of(2), Release);
    }

    /// Returns the number of the turn in which the replica is, or `None` if it has no item in hand.
    pub(super) fn turn(&self) -> Option<u64> {
        Some(self.turn.load(Acquire)).filter(|turn| turn % 2 == 1)
    }

    /// Records by which inlet the next batch comes. A test item and a resent dead letter come by none.
    pub(in crate::flow) fn set_inlet(&self, inlet: Option<usize>) {
        self.inlet.store(inlet.unwrap_or(NO_INLET), Relaxed);
    }

    pub(super) fn inlet(&self) -> Option<usize> {
        Some(self.inlet.load(Relaxed)).filter(|inlet| *inlet != NO_INLET)
    }

    pub(in crate::flow) fn record_end(&self) {
        self.has_ended.store(true, Release);
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(Acquire)
    }

    /// Records that `source` has passed on its items, and is pulled again.
    pub(in crate::flow) fn begin_pull(&self, source: &dyn Source, clock: &dyn Clock) {
        self.end_handover(clock);

        let mut status = self.source.locked();
        status.is_caught_up = !source.has_backlog();
        status.catch_ups += u64::from(status.is_caught_up);
        status.peer_keeps_items = source.peer_keeps_items();
        status.has_failed = false;
    }

    /// Records that a source has items in hand, for which it may have to wait for room or for the disk.
    pub(in crate::flow) fn begin_handover(&self, clock: &dyn Clock) {
        self.begin_turn();
        self.source.locked().handing_over_since = Some(clock.monotonic());
    }

    pub(in crate::flow) fn end_handover(&self, clock: &dyn Clock) {
        let now = clock.monotonic();
        let mut status = self.source.locked();
        if status.handing_over_since.take().is_some_and(|since| now.saturating_since(since) > LONG_BLOCK) {
            status.settles_at = now.after(BROKER_GRACE);
        }
        self.end_turn();
    }

    /// Records that a source has failed, and waits to be opened again.
    pub(in crate::flow) fn record_source_failure(&self) {
        let mut status = self.source.locked();
        status.is_caught_up = true;
        status.catch_ups += 1;
        status.has_failed = true;
        self.end_turn();
    }

    pub(super) fn source(&self) -> SourceStatus {
        *self.source.locked()
    }
}
