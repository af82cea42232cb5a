//! Follows the items that were on their way at one moment, place by place, until the stage has taken them all.

use kailash_core::{
    exec::Monotonic,
    locks::MutexExt,
    node::{LaneLag, Reach},
};

use super::{FlowProbes, Inlet, ReplicaProbe, progress::BROKER_GRACE};
use crate::flow::nodes::scope::FlowPhase;

/// A place at which items can wait. Its replica is given as the index of the node and that of the replica.
#[derive(Clone, Copy)]
pub(super) struct Waypoint {
    pub(super) node: usize,
    pub(super) replica: usize,
    pub(super) kind: WaypointKind,
}

/// The numbers are those of inlets.
#[derive(Clone, Copy)]
pub(super) enum WaypointKind {
    /// What a source has yet to read.
    Source,
    /// The other process of a remote link.
    Remote(usize),
    Link(usize),
    Partition(usize),
    /// The batch that the replica works on.
    Hands,
}

/// The progress of the items that were on their way when the marker started.
#[derive(Clone, Default)]
pub(super) struct Marker {
    /// `None` between two rounds.
    round: Option<Round>,
    /// The last moment whose items have all reached the stage.
    pub(super) cleared_at: Option<Monotonic>,
    has_ended: bool,
}

#[derive(Clone)]
struct Round {
    /// The moment whose items it follows: its start, unless a process on the way is further behind, or does not know.
    follows: Option<Monotonic>,
    /// The position in the route, and the count at which the items have left that place, once it is known.
    position: usize,
    goal: Option<u64>,
    /// Whether a source on the way still runs, or a node that may emit what it holds.
    has_open_source: bool,
}

impl Marker {
    /// Moves along `route` as far as the items have come. Each place in it stands after all that lead to it.
    pub(super) fn follow(&mut self, route: &[Waypoint], reach: Reach, probes: &FlowProbes) -> LaneLag {
        let now = probes.flow.clock.monotonic();

        // A round that began at an earlier call says nothing of the present, so another follows it at once.
        loop {
            let is_new = self.round.is_none();
            let round = self.round.get_or_insert(Round {
                follows: Some(now),
                position: 0,
                goal: None,
                has_open_source: false,
            });
            if !round.advance(route, reach, probes) {
                break;
            }

            // The nodes of a flow that stops end too, but their items continue at the next start.
            self.has_ended = !round.has_open_source && probes.flow.lifecycle.phase() == FlowPhase::Running;
            self.cleared_at = self.cleared_at.max(round.follows);
            self.round = None;
            if is_new {
                break;
            }
        }

        LaneLag { lag: self.cleared_at.map(|at| now.saturating_since(at)), has_ended: self.has_ended }
    }
}

impl Round {
    /// Returns whether the round has reached the end of `route`.
    fn advance(&mut self, route: &[Waypoint], reach: Reach, probes: &FlowProbes) -> bool {
        while let Some(place) = route.get(self.position) {
            let replica = &probes.nodes[place.node][place.replica];
            if !replica.progress.has_ended() && !self.has_left(*place, replica, reach, probes) {
                return false;
            }
            self.position += 1;
            self.goal = None;
        }
        true
    }

    /// Returns whether the items that were at `place` when the round came there have left it.
    fn has_left(
        &mut self,
        place: Waypoint,
        replica: &ReplicaProbe,
        reach: Reach,
        probes: &FlowProbes,
    ) -> bool {
        match place.kind {
            WaypointKind::Source => {
                self.has_open_source = true;
                reach == Reach::Links || self.has_source_caught_up(place.node, replica, reach, probes)
            }
            WaypointKind::Remote(inlet) => self.has_heard(&replica.inlets[inlet], reach),
            WaypointKind::Link(inlet) => {
                let level = &replica.inlets[inlet].level;
                // In this order, an item that leaves between the two readings makes the goal too high, not too low.
                let waiting = level.waiting();
                self.has_passed(waiting, level.passed())
            }
            WaypointKind::Partition(inlet) => {
                let partitioner = replica.inlets[inlet].partitioner.as_ref();
                let Some(partitioner) = partitioner.and_then(|partitioner| partitioner.upgrade()) else {
                    return true;
                };
                let (waiting, passed) = partitioner.progress(place.replica);
                self.has_passed(waiting, passed)
            }
            WaypointKind::Hands => {
                let member = &probes.flow.plan.members[place.node];
                self.has_open_source |= member.state.is_some() || member.suspends;
                replica.progress.turn().is_none_or(|turn| turn != *self.goal.get_or_insert(turn))
            }
        }
    }

    fn has_passed(&mut self, waiting: usize, passed: u64) -> bool {
        waiting == 0 || passed >= *self.goal.get_or_insert(passed + waiting as u64)
    }

    fn has_heard(&mut self, inlet: &Inlet, reach: Reach) -> bool {
        let Some(contact) = inlet.contact.as_ref().filter(|contact| !contact.has_ended()) else {
            return true;
        };
        self.has_open_source = true;
        if reach < Reach::Peers {
            return true;
        }

        let messages = contact.messages();
        if let Some(report) = contact.report() {
            self.follows = self.follows.min(report.cleared_at());
            return true;
        }
        messages > *self.goal.get_or_insert(messages)
    }

    fn has_source_caught_up(
        &mut self,
        node: usize,
        replica: &ReplicaProbe,
        reach: Reach,
        probes: &FlowProbes,
    ) -> bool {
        let source = replica.progress.source();
        if !source.is_caught_up && source.catch_ups == *self.goal.get_or_insert(source.catch_ups) {
            return false;
        }
        if !source.peer_keeps_items {
            return true;
        }

        let flow = &probes.flow;
        if !flow.plan.members[node].has_peer {
            return !source.has_failed || reach < Reach::Peers;
        }

        let Some(connected_at) = flow.counters[node].peer.locked().connected_at() else {
            return reach < Reach::Peers;
        };
        flow.clock.monotonic() >= connected_at.after(BROKER_GRACE).max(source.settles_at)
    }
}
