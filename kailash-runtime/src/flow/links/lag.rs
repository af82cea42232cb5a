//! What the two ends of a link between processes tell each other about its lag.

use std::{
    sync::{
        Mutex,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Acquire, Release},
        },
    },
    time::Duration,
};

use kailash_core::{exec::Monotonic, locks::MutexExt};

/// How far a link has been sent, in items or in records.
#[derive(Clone, Copy)]
pub(in crate::flow) struct SendPosition {
    pub(in crate::flow) sent: u64,
    /// The position after all that the link has got so far.
    pub(in crate::flow) end: u64,
}

/// Measures how far the items on their way to a link are behind, at its sending side.
pub(in crate::flow) trait LagMeter: Send + Sync {
    /// Returns a meter of the same link for one connection.
    fn for_connection(&self) -> Box<dyn LagMeter>;

    /// Returns the age of the last moment whose items have all been sent.
    fn measure(&mut self, position: &dyn Fn() -> SendPosition) -> Option<Duration>;
}

/// What the receiving side has heard of a link from another process.
#[derive(Default)]
pub(in crate::flow) struct LinkContact {
    /// Heartbeats are among them, so a link that works always has more.
    messages: AtomicU64,
    has_ended: AtomicBool,
    /// `None` while the present connection has reported no lag. An earlier release reports none.
    report: Mutex<Option<LagReport>>,
}

/// The lag that a heartbeat has reported.
#[derive(Clone, Copy)]
pub(in crate::flow) struct LagReport {
    received_at: Monotonic,
    lag: Option<Duration>,
}

impl LagReport {
    /// Returns the last moment whose items have all arrived.
    pub(in crate::flow) fn cleared_at(self) -> Option<Monotonic> {
        let since_start = self.received_at.saturating_since(Monotonic::default()).checked_sub(self.lag?)?;
        Some(Monotonic::default().after(since_start))
    }
}

impl LinkContact {
    pub(in crate::flow) fn record_connection(&self) {
        *self.report.locked() = None;
    }

    pub(in crate::flow) fn record_message(&self) {
        self.messages.fetch_add(1, Release);
    }

    pub(in crate::flow) fn record_lag(&self, received_at: Monotonic, lag: Option<Duration>) {
        *self.report.locked() = Some(LagReport { received_at, lag });
    }

    pub(in crate::flow) fn record_end(&self) {
        self.has_ended.store(true, Release);
    }

    pub(in crate::flow) fn messages(&self) -> u64 {
        self.messages.load(Acquire)
    }

    pub(in crate::flow) fn report(&self) -> Option<LagReport> {
        *self.report.locked()
    }

    pub(in crate::flow) fn has_ended(&self) -> bool {
        self.has_ended.load(Acquire)
    }
}
