//! Runs whose journals are in the cluster: every host lists them, and one host at a time owns each.
//!
//! The code of a single host calls [`ClusterProtocol`], which is empty unless the cluster stores the journals. Two
//! wrappers complete it: [`Runs::run_on_owner`] forwards a request, and [`Runs::adjust_for_takeover`] converts an outcome.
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

use self::protocol::{ClusterProtocol, SingleHost};
pub(super) use self::{
    errors::{NO_QUORUM, owned_elsewhere, owner_unreachable},
    storage::ClusterStorage,
};
use super::Runs;

impl Runs {
    /// Returns the protocol between this host and the others.
    pub(super) fn cluster(&self) -> &dyn ClusterProtocol {
        match self.cluster_storage() {
            Some(cluster) => cluster,
            None => &SingleHost,
        }
    }

    /// Returns whether the cluster stores the journals, so that every host tracks every run.
    pub(in crate::host) fn is_in_cluster(&self) -> bool {
        self.cluster_storage().is_some()
    }

    fn cluster_storage(&self) -> Option<&ClusterStorage> {
        self.0.storage.as_ref()?.cluster()
    }
}
