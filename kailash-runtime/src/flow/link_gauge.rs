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
#[derive(Clone)]
pub(super) enum LinkLevel {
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

    /// Returns the backlog without the items that a replica has found to be for other replicas.
    pub(super) fn waiting(&self) -> usize {
        match self {
            Self::Durable(ledger_index, reader) => ledger_index.waiting(*reader),
            Self::Replicated(ledger_replica) => ledger_replica.waiting(),
            Self::Memory(_) | Self::Remote(_) => self.backlog(),
        }
    }

    /// Returns the number of items that no longer wait.
    pub(super) fn passed(&self) -> u64 {
        match self {
            Self::Memory(link) => link.passed(),
            Self::Remote(buffer) => buffer.passed(),
            Self::Durable(ledger_index, reader) => ledger_index.passed(*reader),
            Self::Replicated(ledger_replica) => ledger_replica.passed(),
        }
    }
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

    pub(super) fn waiting(&self) -> usize {
        self.level.waiting()
    }

    pub(super) fn backlog(&self) -> usize {
        self.level.backlog()
    }

    /// Returns whether the producer must wait for this link.
    pub(super) fn is_full(&self) -> bool {
        self.limit.is_some_and(|limit| self.backlog() >= limit)
    }
}
