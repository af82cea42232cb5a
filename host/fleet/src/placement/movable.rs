//! The steps by which a migration moves one workload, whatever its kind.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{Result, Text};
use kailash_edge::orchestration::{MigrationRequest, MoveTarget, Workload};
use kailash_runtime::standby::TransferMeter;

use super::{
    files::FileStore,
    part::{LocalParts, PartMover},
    peers::PeerStreams,
    planner::unknown_workload,
    runs::RunMover,
};

/// Everything on this host that can move.
#[derive(Clone)]
pub(super) struct LocalWorkloads {
    pub(super) parts: Arc<LocalParts>,
    pub(super) runs: RunMover,
    pub(super) files: FileStore,
}

impl LocalWorkloads {
    /// Returns the steps that move `workload` from this host.
    pub(super) fn movable(&self, workload: &Workload) -> Result<Box<dyn Movable>> {
        match workload {
            Workload::Node { flow, node } => {
                let id = self
                    .parts
                    .cluster
                    .view()
                    .part_of(flow, node)
                    .ok_or_else(|| unknown_workload(workload))?;
                Ok(Box::new(PartMover::new(&self.parts, id)))
            }
            Workload::Run(run) => Ok(self.runs.movable(*run)),
            Workload::DataSet(_) | Workload::Model(_) => Ok(self.files.movable(workload)),
            _ => Err(unknown_workload(workload)),
        }
    }
}

/// The transfer that a step belongs to.
pub(super) struct MoveContext {
    /// The receiving host. In a rollback, that is the source of `request`.
    pub(super) to: MoveTarget,
    pub(super) request: MigrationRequest,
    /// Limits, compresses and counts the bytes of the whole migration.
    pub(super) meter: Arc<TransferMeter>,
    pub(super) peers: PeerStreams,
}

/// A workload on the host that sends it.
///
/// Each step may be cancelled, and may be repeated by another process of the same host. Only [`validate`](Self::validate)
/// and [`clean_up`](Self::clean_up) are called for a workload that [has left](Self::size).
#[async_trait]
pub(super) trait Movable: Send + Sync {
    /// Returns the bytes that a move would send, or `None` if this host does not have the workload or has cut it over.
    async fn size(&self) -> Result<Option<u64>>;

    /// Copies the stored state. Continues an earlier copy.
    async fn copy(&self, cx: &MoveContext) -> Result<()>;

    /// Lets the copy catch up. Returns the content hash if both hosts have computed the same from their disks.
    async fn synchronize(&self, cx: &MoveContext) -> Result<Option<Text>>;

    /// Makes the copy the original. Returns for how long the workload paused, if it does.
    async fn cut_over(&self, cx: &MoveContext) -> Result<Option<Duration>>;

    /// Checks that the workload works on the receiver.
    async fn validate(&self, cx: &MoveContext) -> Result<()>;

    /// Deletes what this host no longer needs.
    async fn clean_up(&self, _cx: &MoveContext) -> Result<()> {
        Ok(())
    }

    /// Interrupts a transfer that continues by itself, and lets the workload run.
    async fn hold(&self, _cx: &MoveContext) -> Result<()> {
        Ok(())
    }

    /// Gives up the transfer. Afterwards no cut-over can take effect that has not already. It must succeed while the
    /// receiver is gone.
    async fn abort(&self, cx: &MoveContext) -> Result<()>;
}
