//! Judges the health of the nodes of a running part, and checks their peers.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use kailash_core::{
    Error, ErrorKind, Result,
    locks::MutexExt,
    node::{Context, PeerCheck},
};
use tokio::time::timeout;

use super::handle::FlowControl;
use crate::{
    flow::nodes::{
        health::{NodeHealth, Stall},
        scope::FlowPhase,
        stats::NodeCounters,
    },
    task::next_tick,
};

/// The pause between two checks of a peer, and how long one may take. A loss thus shows within ten seconds.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a node may take no item while some wait, unless its `timeout_ms` allows a longer call.
const STALL_TIME: Duration = Duration::from_secs(30);

impl FlowControl {
    /// Returns the health of each local node, in workflow order. Call it regularly to learn of stalls.
    #[must_use]
    pub fn health(&self) -> Vec<NodeHealth> {
        self.counters.iter().map(|(index, counters)| self.health_of(*index, counters)).collect()
    }

    /// Returns whether the start of the local nodes has succeeded; see [`NodeHealth::have_started`].
    #[must_use]
    pub fn has_started(&self) -> bool {
        NodeHealth::have_started(&self.health())
    }

    fn health_of(&self, index: usize, counters: &NodeCounters) -> NodeHealth {
        let mut health = counters.health();
        if !counters.has_ended() {
            health.connection = counters.peer.locked().connection();
            health.stall = self.stall_of(index, counters);
            health.is_busy = counters.received() > 0 && !self.waits_for_items(index, counters);
            health.is_failing |= self.lasting_fault(index, counters).is_some();
        }
        health
    }

    /// Returns what makes a node fail although its attempts succeed: a full disk, or a field that no item has had.
    fn lasting_fault(&self, index: usize, counters: &NodeCounters) -> Option<Error> {
        self.disk_fault(index).or_else(|| counters.field.locked().error())
    }

    /// Returns the error of a full disk, while that keeps the checkpoints of the node at `index` waiting.
    fn disk_fault(&self, index: usize) -> Option<Error> {
        if self.scope.layout.nodes[index].ledgers.is_empty() {
            return None;
        }
        self.scope.commits.as_ref()?.obstacle()
    }

    /// Returns the present fault of a node that no failed attempt shows: a lasting one, a lost peer, or a stall.
    pub(in crate::flow) fn silent_fault(&self, index: usize, counters: &NodeCounters) -> Option<Error> {
        if let Some(error) = self.lasting_fault(index, counters).filter(|_| !counters.has_ended()) {
            return Some(error);
        }

        let health = self.health_of(index, counters);
        if health.is_failing || health.is_blocked {
            return None;
        }
        if health.is_disconnected() {
            return counters.peer.locked().loss().cloned();
        }

        let stall = health.stall.as_ref().filter(|_| health.is_stalled())?;
        let message = format!("no progress since {}: the node waits for {}", stall.since, stall.waits_for);
        Some(Error::new(ErrorKind::Timeout, "flow.stalled", message))
    }

    /// Returns whether all replicas of the node at `index` wait for items.
    fn waits_for_items(&self, index: usize, counters: &NodeCounters) -> bool {
        let member = &self.scope.plan.members[index];
        // A `Delay` at its limit takes no item until one of its own is due, which is its job.
        counters.activity.idle.load(Relaxed) >= member.replicas || member.suspends
    }

    fn stall_of(&self, index: usize, counters: &NodeCounters) -> Option<Stall> {
        let member = &self.scope.plan.members[index];
        let activity = &counters.activity;
        let mut stuck_at = activity.stuck_at.locked();
        if self.waits_for_items(index, counters) || self.gauges.waiting_for(index) == 0 {
            *stuck_at = None;
            return None;
        }

        let clock = &self.scope.clock;
        let received = counters.received();
        let Some((_, started, since)) = stuck_at.filter(|(count, ..)| *count == received) else {
            *stuck_at = Some((received, clock.monotonic(), clock.now()));
            return None;
        };

        let limit = STALL_TIME.max(Duration::from_millis(member.options.timeout_ms.unwrap_or(0)));
        let full_link = self.scope.plan.links.outgoing(index).find(|link| self.gauges.is_full(link));
        let is_backpressure = full_link.is_some() || activity.lacks_room.load(Relaxed);
        let waits_for = match (full_link, counters.current_failure()) {
            (Some(link), _) => format!("room in its link to `{}`", self.scope.plan.members[link.to].id),
            _ if is_backpressure => "room in a link behind it".to_owned(),
            (_, Some(_)) => "its next attempt".to_owned(),
            _ if counters.is_starting() => "its own start, or a setup step".to_owned(),
            _ => "the end of its present call, or for the disk".to_owned(),
        };
        Some(Stall {
            since,
            waits_for,
            is_backpressure,
            is_lasting: clock.monotonic().saturating_since(started) >= limit,
        })
    }
}

async fn check_peer(check: &PeerCheck, cx: &Context) {
    let state = timeout(CHECK_TIMEOUT, check.run(cx.clone())).await.unwrap_or_else(|_| {
        let message = format!("the peer has not answered for {} s", CHECK_TIMEOUT.as_secs());
        Err(Error::new(ErrorKind::Unavailable, "flow.peer", message))
    });
    cx.report_connection(state.as_ref().copied());
}

/// Asks the peer of a node every few seconds whether it answers, until the node ends or the flow stops.
pub(in crate::flow) async fn watch_peer(control: FlowControl, index: usize, cx: Context) -> Result<()> {
    let flow = &control.scope;
    let Ok(position) = control.reloaders.binary_search_by_key(&index, |node| node.node_index) else {
        return Ok(());
    };
    let node = &control.reloaders[position];

    let watch = async {
        flow.wait_for_setup(None).await;
        while !flow.counters[index].has_ended() {
            // A reload may have given the node another peer, and the check of the old one would keep its connection.
            let check = node.plan().peer_check.clone();
            if let Some(check) = check {
                check_peer(&check, &cx).await;
            }
            next_tick(CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        () = watch => {}
        () = flow.wait_for_phase(FlowPhase::Stopping) => {}
    }
    Ok(())
}
