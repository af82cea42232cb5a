//! Enforces the retention limits of the journals in the cluster.

use kailash_core::Result;
use kailash_host_base::config::JournalSection;

use super::ClusterStorage;
use crate::runs::{RunStore, retention::ended_runs};

/// The fraction of `journal.cluster_bytes` above which ended runs are deleted.
const TRIM_THRESHOLD: (u64, u64) = (3, 4);

/// How many runs one quorum write deletes.
const DELETE_BATCH_SIZE: usize = 256;

impl ClusterStorage {
    /// Deletes runs of the cluster in batches, because each batch needs a quorum write. The hosts see the deletions
    /// like any other change.
    pub(super) async fn delete_old_runs(&self, store: &RunStore, section: &JournalSection) -> Result<()> {
        self.journals.remove_orphans().await?;
        let (ended, count, retention) = ended_runs(store, section);
        let mut surplus = count.saturating_sub(section.keep_runs);
        let (numerator, denominator) = TRIM_THRESHOLD;
        let mut bytes =
            self.journals.bytes()?.saturating_sub(section.cluster_bytes / denominator * numerator);
        let mut to_delete = Vec::new();
        for (run, at) in ended {
            if surplus == 0 && bytes == 0 && !retention.is_expired(at) {
                continue;
            }
            (surplus, bytes) =
                (surplus.saturating_sub(1), bytes.saturating_sub(self.journals.bytes_of(run)?));
            to_delete.push(run);
        }
        for batch in to_delete.chunks(DELETE_BATCH_SIZE) {
            self.journals.delete_runs(batch).await?;
        }
        Ok(())
    }
}
