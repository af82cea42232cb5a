//! Runs whose journals are in the cluster: every host lists them, and one host at a time owns each.
//!
//! The code of a single host calls [`ClusterProtocol`], which is empty unless the cluster stores the journals. Two
//! wrappers complete it: [`run_on_owner`] forwards a request, and [`adjust_for_takeover`] converts an outcome.
//!
//! | File | Subject |
//! |---|---|
//! | `protocol` | The trait, and its empty implementation |
//! | `storage` | The journals in the cluster, which implement the trait |
//! | `ownership` | Takeover, release, and forwarding to the owner |
//! | `hand_over` | The move of a run to a named host |
//! | `remote_runs` | The task that copies the runs of other hosts into the table |
//! | `key_reservation` | Idempotency keys across hosts |
//! | `retention` | Deletion of old runs by the leader |
//! | `errors` | The errors of the protocol |

mod errors;
mod hand_over;
mod key_reservation;
mod ownership;
mod protocol;
mod remote_runs;
mod retention;
mod storage;

use kailash_core::{Result, RunId, locks::MutexExt};

pub use self::hand_over::RunHandOver;
use self::protocol::{ClusterProtocol, SingleHost};
pub(super) use self::{
    errors::{NO_QUORUM, owned_elsewhere, owner_unreachable},
    ownership::{adjust_for_takeover, run_on_owner},
    remote_runs::{discover_all, watch_remote_runs},
    storage::ClusterStorage,
};
use super::RunStore;

impl RunStore {
    /// Returns the protocol between this host and the others.
    pub(super) fn cluster(&self) -> &dyn ClusterProtocol {
        match self.cluster_storage() {
            Some(cluster) => cluster,
            None => &SingleHost,
        }
    }

    /// Returns whether the cluster stores the journals, so that every host tracks every run.
    pub(super) fn is_in_cluster(&self) -> bool {
        self.cluster_storage().is_some()
    }

    /// Loads a run that another host has just started, if it is not in the table yet.
    pub(super) async fn discover(&self, run: RunId) -> Result<()> {
        let Some(cluster) = self.cluster_storage() else { return Ok(()) };
        if self.state.locked().table.get(run).is_some() {
            return Ok(());
        }
        cluster.journals.catch_up().await?;
        cluster.refresh(self, run, true).await
    }

    pub(super) fn cluster_storage(&self) -> Option<&ClusterStorage> {
        self.storage.as_ref()?.cluster()
    }
}
