//! What happens to the group: logged, counted, and told to those who watch. What peers ask for belongs to their traces.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    ResponseSpan, Text, TraceParent,
    exec::{Clock, SystemClock, Timestamp},
    node::Context,
};
use kailash_edge::coordination::{GroupEvent, Observer};
use serde::Serialize;
use tokio::sync::broadcast;

use super::metrics::Figures;
use crate::host::trace::Spans;

/// How many events a watcher may be behind before it is told how many it missed.
const BUFFER: usize = 256;

/// Something that happened to the group, as this host sees it.
#[derive(Debug, Serialize)]
pub struct ClusterEvent {
    /// When.
    pub at: Timestamp,
    /// What.
    #[serde(flatten)]
    pub what: GroupEvent,
}

/// Tells of what happens to the group.
pub(super) struct Telling {
    pub(super) figures: Figures,
    events: broadcast::Sender<Arc<ClusterEvent>>,
    spans: Spans,
}

impl Telling {
    pub(super) fn new(spans: Spans) -> Self {
        Self { figures: Figures::default(), events: broadcast::Sender::new(BUFFER), spans }
    }

    pub(super) fn watch(&self) -> broadcast::Receiver<Arc<ClusterEvent>> {
        self.events.subscribe()
    }
}

impl Observer for Telling {
    fn committed(&self, took: Duration) {
        self.figures.commit.observe(took.as_secs_f64());
    }

    fn synced(&self, took: Duration) {
        self.figures.sync.observe(took.as_secs_f64());
    }

    fn happened(&self, happened: &GroupEvent) {
        log(happened);
        self.figures.count(happened);
        if self.events.receiver_count() > 0 {
            let event = ClusterEvent { at: SystemClock::default().now(), what: happened.clone() };
            // Who listened may just have gone.
            drop(self.events.send(Arc::new(event)));
        }
    }

    fn span_of(&self, cx: &Context) -> Option<TraceParent> {
        self.spans.span_of(cx)
    }

    fn asked(&self, from: &Text, what: &'static str, parent: TraceParent) -> Option<Box<dyn ResponseSpan>> {
        self.spans.answering(from, what, parent)
    }
}

fn log(happened: &GroupEvent) {
    match happened {
        GroupEvent::LeaderChanged { term, leader: Some(leader) } => {
            tracing::info!(term, %leader, "the cluster has a leader");
        }
        GroupEvent::LeaderChanged { term, leader: None } => {
            tracing::warn!(term, "the cluster has no leader");
        }
        GroupEvent::QuorumLost => {
            tracing::warn!("no majority of the cluster is heard: nothing is accepted here");
        }
        GroupEvent::QuorumRegained => tracing::info!("a majority of the cluster is heard"),
        GroupEvent::PeerLost { host } => {
            tracing::warn!(%host, "a member of the cluster is not heard any more");
        }
        GroupEvent::PeerBack { host } => tracing::info!(%host, "a member of the cluster is heard again"),
        GroupEvent::MembersChanged { voters, learners } => {
            let (voters, learners) = (voters.len(), learners.len());
            tracing::info!(voters, learners, "the cluster has other members");
        }
        GroupEvent::DiskFull => tracing::warn!("the disk is full: what the cluster sends waits for room"),
        GroupEvent::DiskHasRoom => tracing::info!("the disk has room again"),
        GroupEvent::MemberStopped => {
            tracing::error!("this host takes no part in its cluster any more: its storage failed");
        }
    }
}
