//! [`Primary`]: the owner's hold on its copy for one epoch.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use kailash_core::{Result, Text};

use super::{PartCopy, Standby, copy::WriterTurn, fenced};
use crate::{
    flow::storage::{
        commit_gate::{CommitGate, GatedLedger},
        durable::{CheckpointStore, CheckpointWriter, Ledger, RecoveredCheckpoint, last_checkpoint_end},
    },
    task::blocking,
};

/// The right to write the ledgers of a part during one epoch. Dropping it fails the checkpoints that were not released.
pub struct Primary {
    copy: PartCopy,
    epoch: u64,
    gate: Arc<CommitGate>,
    next_standby: AtomicU64,
    _turn: WriterTurn,
}

impl PartCopy {
    /// Makes this copy the original for `epoch`. It no longer follows earlier owners. No process may have led this epoch
    /// before, and the copy must have every checkpoint that was released.
    ///
    /// # Errors
    /// Code `flow.fenced` if the copy has seen a later epoch; a corrupt record; a full or failed disk.
    pub async fn lead(&self, epoch: u64) -> Result<Primary> {
        let turn = self.take_turn(epoch).await?;
        self.finish_restore().await?;
        let files = Arc::clone(&self.0);
        let ends = blocking(move || {
            files.ledgers.iter().map(|ledger| last_checkpoint_end(&ledger.log)).collect::<Result<Vec<_>>>()
        });
        // The previous owner may have died in the middle of a checkpoint.
        for (ledger, end) in self.0.ledgers.iter().zip(ends.await?) {
            if end < ledger.log.next() {
                self.finish(ledger.log.truncate(end)?).await?;
            }
        }
        let gate =
            CommitGate::new(self.0.ledgers.iter().map(|ledger| (ledger.log.first(), ledger.log.next())));
        Ok(Primary { copy: self.clone(), epoch, gate, next_standby: AtomicU64::new(0), _turn: turn })
    }
}

impl Primary {
    /// Adds a standby that is not [awaited](Standby::set_awaited) yet.
    #[must_use]
    pub fn add_standby(&self) -> Standby {
        Standby::new(self.copy.clone(), Arc::clone(&self.gate), self.next_standby.fetch_add(1, Relaxed))
    }

    /// Fails the checkpoints that were not released, and all later ones. Call it before the awaited standbys are dropped.
    pub fn fence(&self) {
        self.gate.close(&fenced());
    }
}

impl Drop for Primary {
    fn drop(&mut self) {
        self.fence();
    }
}

impl CheckpointStore for Primary {
    fn open_checkpoints(
        &self,
        node: &Text,
        outputs: usize,
        inputs: &str,
        _: Option<RecoveredCheckpoint>,
    ) -> Result<CheckpointWriter> {
        let (number, copy) = self.copy.ledger(node)?;
        let mut recovered = copy.take_loaded().unwrap_or_else(RecoveredCheckpoint::default);
        recovered.advance(&copy.log)?;
        let gate = GatedLedger { gate: Arc::clone(&self.gate), number, epoch: self.epoch };
        let ledger =
            Ledger::new(Arc::clone(&copy.log), self.copy.0.flow, &mut recovered, outputs, Some(gate));
        CheckpointWriter::resume(ledger, recovered, node, inputs)
    }
}
