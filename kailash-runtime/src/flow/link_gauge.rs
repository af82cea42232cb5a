//! Measures how many items are in flight on a link.

use std::sync::Arc;

use super::{
    durable::{LedgerIndex, LedgerReplica},
    memory_link::MemoryLink,
    remote::RemoteLinkBuffer,
};
use crate::plan::FlowLink;

/// The gauge of a link, or of the part of a durable link between two replicas.
pub(super) struct LinkGauge {
    /// The index of the producer in the plan. A backlog has none.
    pub(super) from: Option<usize>,
    pub(super) to: usize,
    /// The replica of the consumer. Each has a gauge on a durable link, and these follow each other.
    pub(super) replica: usize,
    /// The number of items at which the producer waits, if it ever does.
    limit: Option<usize>,
    level: LinkLevel,
}

/// Where the items of a link are counted.
pub(super) enum LinkLevel {
    Memory(Arc<MemoryLink>),
    Remote(Arc<RemoteLinkBuffer>),
    /// A ledger's index and a reader in it. It does not hold the ledger, so that this can be reopened after the flow
    /// has ended.
    Durable(Arc<LedgerIndex>, usize),
    Replicated(Arc<LedgerReplica>),
}

impl LinkGauge {
    pub(super) fn of_link(link: &FlowLink, level: LinkLevel) -> Self {
        let limit = link.link.qos.waits().then(|| link.link.holds());
        Self { from: Some(link.from), to: link.to, replica: 0, limit, level }
    }

    pub(super) fn of_backlog(to: usize, level: LinkLevel) -> Self {
        Self { from: None, to, replica: 0, limit: None, level }
    }

    pub(super) fn of_replica(self, replica: usize) -> Self {
        Self { replica, ..self }
    }

    pub(super) fn backlog(&self) -> usize {
        match &self.level {
            LinkLevel::Memory(link) => link.len(),
            LinkLevel::Remote(buffer) => buffer.len(),
            LinkLevel::Durable(ledger_index, reader) => ledger_index.backlog(*reader),
            LinkLevel::Replicated(ledger_replica) => ledger_replica.backlog(),
        }
    }

    /// Returns the backlog without the items that a replica has found to be for other replicas.
    pub(super) fn waiting(&self) -> usize {
        match &self.level {
            LinkLevel::Durable(ledger_index, reader) => ledger_index.waiting(*reader),
            LinkLevel::Replicated(ledger_replica) => ledger_replica.waiting(),
            LinkLevel::Memory(_) | LinkLevel::Remote(_) => self.backlog(),
        }
    }

    /// Returns whether the producer must wait for this link.
    pub(super) fn is_full(&self) -> bool {
        self.limit.is_some_and(|limit| self.backlog() >= limit)
    }
}
