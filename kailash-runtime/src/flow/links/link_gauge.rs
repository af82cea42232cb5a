//! Measures how many items are in flight on a link.

use std::sync::Arc;

use super::{memory_link::MemoryLink, remote::RemoteLinkBuffer};
use crate::{
    flow::storage::durable::{LedgerIndex, LedgerReplica},
    plan::FlowLink,
};

/// The gauge of a link, or of the part of a durable link between two replicas.
pub(in crate::flow) struct LinkGauge {
    /// The index of the producer in the plan. A backlog has none.
    from: Option<usize>,
    to: usize,
    /// The replica of the consumer. Each has a gauge on a durable link, and these follow each other.
    replica: usize,
    /// The number of items at which the producer waits, if it ever does.
    limit: Option<usize>,
    level: LinkLevel,
}

/// The gauges of the links to the local nodes, sorted by consumer and producer.
#[derive(Clone)]
pub(in crate::flow) struct LinkGauges(Arc<[LinkGauge]>);

impl LinkGauges {
    pub(in crate::flow) fn new(mut gauges: Vec<LinkGauge>) -> Self {
        // The sort is stable, so the gauges of the replicas on one link still follow each other.
        gauges.sort_by_key(|gauge| (gauge.to, gauge.from));
        Self(gauges.into())
    }

    fn to(&self, index: usize) -> &[LinkGauge] {
        let first = self.0.partition_point(|gauge| gauge.to < index);
        let end = self.0.partition_point(|gauge| gauge.to <= index);
        &self.0[first..end]
    }

    /// Returns the number of items that routes have rejected in place of the node at `index`.
    pub(in crate::flow) fn left_out_for(&self, index: usize) -> u64 {
        self.to(index).iter().map(|gauge| gauge.level.left_out()).sum()
    }

    /// Returns the number of items in the links to the node at `index`.
    pub(in crate::flow) fn waiting_for(&self, index: usize) -> usize {
        // Every replica passes all items of a durable link, so only the slowest one counts.
        let links = self.to(index).chunk_by(|_, next| next.replica > 0);
        links.filter_map(|replicas| replicas.iter().map(LinkGauge::waiting).max()).sum()
    }

    /// Returns whether the producer of `link` waits for room in a link to the same consumer.
    pub(in crate::flow) fn is_full(&self, link: &FlowLink) -> bool {
        let ends = (link.to, Some(link.from));
        let first = self.0.partition_point(|gauge| (gauge.to, gauge.from) < ends);
        self.0[first..].iter().take_while(|gauge| (gauge.to, gauge.from) == ends).any(LinkGauge::is_full)
    }
}

/// Where the items of a link are counted.
#[derive(Clone)]
pub(in crate::flow) enum LinkLevel {
    Memory(Arc<MemoryLink>),
    Remote(Arc<RemoteLinkBuffer>),
    /// A ledger's index and a reader in it. It does not hold the ledger, so that this can be reopened after the flow
    /// has ended.
    Durable(Arc<LedgerIndex>, usize),
    Replicated(Arc<LedgerReplica>),
}

impl LinkLevel {
    fn backlog(&self) -> usize {
        match self {
            Self::Memory(link) => link.len(),
            Self::Remote(buffer) => buffer.len(),
            Self::Durable(ledger_index, reader) => ledger_index.backlog(*reader),
            Self::Replicated(ledger_replica) => ledger_replica.backlog(),
        }
    }

    fn left_out(&self) -> u64 {
        match self {
            Self::Memory(link) => link.left_out(),
            Self::Durable(ledger_index, reader) => ledger_index.left_out(*reader),
            Self::Remote(_) | Self::Replicated(_) => 0,
        }
    }

    /// Returns the backlog without the items that a replica has found to be for other replicas.
    pub(in crate::flow) fn waiting(&self) -> usize {
        match self {
            Self::Durable(ledger_index, reader) => ledger_index.waiting(*reader),
            Self::Replicated(ledger_replica) => ledger_replica.waiting(),
            Self::Memory(_) | Self::Remote(_) => self.backlog(),
        }
    }

    /// Returns the number of items that no longer wait.
    pub(in crate::flow) fn passed(&self) -> u64 {
        match self {
            Self::Memory(link) => link.passed(),
            Self::Remote(buffer) => buffer.passed(),
            Self::Durable(ledger_index, reader) => ledger_index.passed(*reader),
            Self::Replicated(ledger_replica) => ledger_replica.passed(),
        }
    }
}

impl LinkGauge {
    pub(in crate::flow) fn of_link(link: &FlowLink, level: LinkLevel) -> Self {
        let limit = link.link.qos.waits().then(|| link.link.holds());
        Self { from: Some(link.from), to: link.to, replica: 0, limit, level }
    }

    pub(in crate::flow) fn of_backlog(to: usize, level: LinkLevel) -> Self {
        Self { from: None, to, replica: 0, limit: None, level }
    }

    pub(in crate::flow) fn of_replica(self, replica: usize) -> Self {
        Self { replica, ..self }
    }

    pub(in crate::flow) fn waiting(&self) -> usize {
        self.level.waiting()
    }

    pub(in crate::flow) fn backlog(&self) -> usize {
        self.level.backlog()
    }

    /// Returns whether the producer must wait for this link.
    pub(in crate::flow) fn is_full(&self) -> bool {
        self.limit.is_some_and(|limit| self.backlog() >= limit)
    }
}
