//! How a marker sees past a link between two processes.
//!
//! ```text
//! source ──> node ──> SenderLag ═══ heartbeat with the lag ═══> LinkContact ──> node ──> stage
//! ```
//! The sending process follows its own part of the way, and reports the result with each heartbeat. The lags of several
//! processes add up, and their clocks need not agree.

use std::{sync::Arc, time::Duration};

use kailash_core::{exec::Monotonic, node::Reach};

use super::{
    FlowProbes,
    lanes::route_to_link,
    marker::{Marker, Waypoint},
};
use crate::{
    flow::links::lag::{LagMeter, SendPosition},
    plan::FlowLink,
};

/// The [`LagMeter`] that follows a marker through the local nodes.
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

    fn settle(&mut self, position: SendPosition) {
        // A link that drops items may be empty before the goal.
        if let Some((at, _)) = self.unsent.take_if(|(_, goal)| position.sent >= position.end.min(*goal)) {
            self.cleared_at = Some(at);
        }
    }
}

impl LagMeter for SenderLag {
    fn for_connection(&self) -> Box<dyn LagMeter> {
        Box::new(self.clone())
    }

    fn measure(&mut self, position: &dyn Fn() -> SendPosition) -> Option<Duration> {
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
}
