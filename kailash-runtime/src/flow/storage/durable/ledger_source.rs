//! The source of a durable link: a local ledger, or the replica of a remote one.

use std::{collections::VecDeque, sync::Arc};

use kailash_core::{Error, Result};
use tokio::{
    sync::Notify,
    task::{JoinHandle, spawn_blocking},
};

use super::{
    batch_cache::{CacheMiss, LedgerBatch},
    index::Delivery,
    ledger::Ledger,
    record::LedgerOffset,
    replica::LedgerReplica,
};

/// The ledger that a subscription reads.
#[derive(Clone)]
pub(in crate::flow) enum LedgerSource {
    /// A ledger in this process, and the consumer's reader number in it.
    Local(Arc<Ledger>, usize),
    Remote(Arc<LedgerReplica>),
}

impl LedgerSource {
    /// Registers a reader of `output` at `offset`, for a link with `capacity`. Also returns the effective offset: the
    /// start of the ledger if it does not contain `offset`.
    ///
    /// # Errors
    /// A corrupt record.
    pub(in crate::flow) fn local(
        ledger: &Arc<Ledger>,
        (output, capacity): (usize, usize),
        offset: LedgerOffset,
        wakeup: &Arc<Notify>,
    ) -> Result<(Self, LedgerOffset)> {
        let offset = ledger.resume_offset(output, offset, None)?;
        let reader = ledger.add_reader(output, capacity, offset, wakeup);
        Ok((Self::Local(Arc::clone(ledger), reader), offset))
    }

    /// Chooses when the consumer gets the items. Returns whether that is before they are on disk.
    pub(super) fn deliver(&self, delivery: Delivery) -> bool {
        match self {
            Self::Local(ledger, reader) if ledger.commits().is_some() => {
                ledger.index().set_delivery(*reader, delivery);
                ledger.index().mark_prompt(*reader);
                delivery == Delivery::Early
            }
            Self::Local(..) | Self::Remote(_) => false,
        }
    }

    /// Returns the offset at which the consumer must resume, if the remote ledger was replaced, and how often it was.
    pub(super) fn take_reset(&self) -> Option<(LedgerOffset, u64)> {
        match self {
            Self::Local(..) => None,
            Self::Remote(replica) => replica.take_reset(),
        }
    }

    /// Returns the batch at `offset`, if it exists yet. An error means that it must be loaded from disk.
    pub(super) fn batch(&self, offset: LedgerOffset) -> Result<Option<Arc<LedgerBatch>>, CacheMiss> {
        match self {
            Self::Local(ledger, reader) => ledger.index().batch(*reader, offset.record),
            Self::Remote(replica) => Ok(replica.batch(offset)),
        }
    }

    /// Starts reading batches from disk, from record `from` on.
    pub(super) fn load(&self, from: u64) -> JoinHandle<Result<VecDeque<Arc<LedgerBatch>>>> {
        let source = self.clone();
        spawn_blocking(move || match source {
            Self::Local(ledger, _) => LedgerBatch::decode_all(from, &ledger.read_records(from)?),
            Self::Remote(_) => Err(Error::internal("a ledger replica has no records on disk")),
        })
    }

    /// Whether the ledger ends at `offset`.
    pub(super) fn has_ended_at(&self, offset: LedgerOffset) -> bool {
        match self {
            Self::Local(ledger, _) => ledger.index().has_ended_at(offset.record),
            Self::Remote(replica) => replica.has_ended_at(offset),
        }
    }

    /// Reports that the consumer has nothing to do before `offset`, which is not worth a checkpoint.
    pub(super) fn skip_to(&self, offset: LedgerOffset) {
        match self {
            Self::Local(ledger, reader) => ledger.index().skip_to(*reader, offset.consumed),
            Self::Remote(replica) => replica.skip_to(offset.consumed),
        }
    }

    /// Reports that a checkpoint with `offset` waits in the commit log that both ends of the link use.
    pub(super) fn advance(&self, offset: LedgerOffset) {
        if let Self::Local(ledger, reader) = self {
            ledger.index().advance_reader(*reader, offset);
        }
    }

    /// Reports that the consumer has committed `offset` to its own ledger, after this many `resets`.
    pub(super) fn commit(&self, offset: LedgerOffset, resets: u64) {
        match self {
            Self::Local(ledger, reader) => ledger.commit_reader(*reader, offset),
            Self::Remote(replica) => replica.commit(offset, resets),
        }
    }
}
