//! How a marker sees past a link between two processes.
//!
//! ```text
//! source ──> node ──> SenderLag ═══ heartbeat with the lag ═══> LinkContact ──> node ──> stage
//! ```
//! The sending process follows its own part of the way, and reports the result with each heartbeat. The lags of several
//! processes add up, and their clocks need not agree.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Acquire, Release},
        },
    },
    time::Duration,
};

use kailash_core::{exec::Monotonic, locks::MutexExt, node::Reach};

use super::{
    FlowProbes,
    lanes::route_to_link,
    marker::{Marker, Waypoint},
};
use crate::plan::FlowLink;

/// How far a link has been sent, in items or in records.
#[derive(Clone, Copy)]
pub(in crate::flow) struct SendPosition {
    pub(in crate::flow) sent: u64,
    /// The position after all that the link has got so far.
    pub(in crate::flow) end: u64,
}

/// Measures how far the items on their way to a link are behind, at its sending side.
#[derive(Clone)]
pub(in crate::flow) struct SenderLag {
    probes: Arc<FlowProbes>,
    route: Vec<Waypoint>,
    marker: Marker,
    /// A moment whose items have all reached the link, and the position at which they have been sent.
    unsent: Option<(Monotonic, u64)>,
    /// The last moment whose items have all been sent.
    cleared_at: Option<Monotonic>,
}

impl SenderLag {
    /// Returns `None` for a link on a cycle, whose lag would wait for itself.
    pub(in crate::flow) fn new(probes: &Arc<FlowProbes>, link: &FlowLink) -> Option<Self> {
        let members = &probes.flow.plan.members;
        if members[link.from].cycle.is_some() && members[link.from].cycle == members[link.to].cycle {
            return None;
        }

        let route = route_to_link(probes, link);
        Some(Self {
            probes: Arc::clone(probes),
            route,
            marker: Marker::default(),
            unsent: None,
            cleared_at: None,
        })
    }

    /// Returns the age of the last moment whose items have all been sent.
    pub(in crate::flow) fn measure(&mut self, position: impl Fn() -> SendPosition) -> Option<Duration> {
        self.settle(position());

        if self.unsent.is_none() {
            self.marker.follow(&self.route, Reach::Peers, &self.probes);
            // Only a position that is read after the marker includes the items that this has followed.
            let position = position();
            self.unsent = self.marker.cleared_at.map(|at| (at, position.end));
            self.settle(position);
        }

        let now = self.probes.flow.clock.monotonic();
        self.cleared_at.map(|at| now.saturating_since(at))
    }

    fn settle(&mut self, position: SendPosition) {
        // A link that drops items may be empty before the goal.
        if let Some((at, _)) = self.unsent.take_if(|(_, goal)| position.sent >= position.end.min(*goal)) {
            self.cleared_at = Some(at);
        }
    }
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
pub(super) struct LagReport {
    received_at: Monotonic,
    lag: Option<Duration>,
}

impl LagReport {
    /// Returns the last moment whose items have all arrived.
    pub(super) fn cleared_at(self) -> Option<Monotonic> {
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

    pub(super) fn messages(&self) -> u64 {
        self.messages.load(Acquire)
    }

    pub(super) fn report(&self) -> Option<LagReport> {
        *self.report.locked()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(Acquire)
    }
}
