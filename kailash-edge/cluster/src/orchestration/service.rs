//! The port through which nodes and the HTTP API reach the orchestration of a host.

use std::sync::{Arc, RwLock, Weak};

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, Retry, Text, locks::RwLockExt};

use super::{ClusterView, Migration, MigrationRequest};
use crate::placement::Candidate;

/// What a user can tell a migration to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MigrationCommand {
    /// Start a planned migration.
    Execute,
    /// Interrupt it. A cut-over that has begun finishes first.
    Pause,
    /// Continue after a pause.
    Resume,
    /// Undo it, in any phase or after its end.
    Rollback {
        /// The [checkpoint](Migration::checkpoint_id) to return to. Workloads that had finished by then stay on the target.
        checkpoint: Option<Text>,
    },
}

/// A migration with the current state of its transfer.
#[derive(Clone, Debug, PartialEq)]
pub struct MigrationProgress {
    /// The migration. Its byte counts are current if the source has answered.
    pub migration: Migration,
    /// The id of the migration that it waits for, if it is queued.
    pub waits_for: Option<Text>,
}

impl MigrationProgress {
    /// Returns the progress from 0 to 100. Copying counts for 80 points.
    #[must_use]
    pub fn percent(&self) -> f64 {
        use super::MigrationPhase::{Cleanup, Completed, Cutover, Sync, Validation};
        let migration = &self.migration;
        let copied = migration.transferred_bytes as f64 / migration.size_estimate.max(1) as f64;
        let is_last = migration.finished + migration.batch().len() >= migration.request.workloads.len();
        match migration.phase {
            Completed => 100.0,
            Cleanup => 98.0,
            Validation if is_last => 95.0,
            Cutover if is_last => 90.0,
            Sync if is_last => 80.0,
            _ => 80.0 * copied.min(1.0),
        }
    }
}

/// Plans and controls migrations, and describes the cluster. Every host of a cluster gives the same answers.
///
/// Each method fails with kind `Unavailable` while the cluster has no majority. An unknown id is kind `Missing`, code
/// `migration.unknown`.
#[async_trait]
pub trait Orchestrator: Send + Sync {
    /// Returns the id of this host.
    fn host(&self) -> Text;

    /// Returns the current hosts, flows and migrations. With `measure`, the hosts have their load and round trips.
    async fn view(&self, measure: bool) -> Result<Arc<ClusterView>>;

    /// Returns the hosts that placement can choose from: the measured members, and those that discovery has found. A host
    /// without a cluster returns itself and those.
    async fn candidates(&self) -> Result<Vec<Candidate>>;

    /// Checks a request, estimates its size and duration, and stores the plan. Nothing moves yet.
    async fn plan(&self, request: MigrationRequest) -> Result<Migration>;

    /// Applies a command, and returns without waiting for its effect.
    async fn command(&self, id: &str, command: MigrationCommand) -> Result<Migration>;

    /// Returns the progress of a migration.
    async fn progress(&self, id: &str) -> Result<MigrationProgress>;

    /// Waits until a migration is only a plan, is paused or has ended, or until the migrator holds it.
    async fn wait(&self, id: &str) -> Result<Migration>;

    /// Lets migrations proceed, or holds all but emergencies. Failover works either way.
    async fn set_migrator(&self, is_active: bool) -> Result<()>;
}

/// The service that gives nodes the orchestrator of their host. Clones share it.
#[derive(Clone, Default)]
pub struct Orchestration(Arc<RwLock<Option<Weak<dyn Orchestrator>>>>);

impl Orchestration {
    /// Connects the service to the orchestrator of a host. The reference is weak, because that host owns the nodes.
    pub fn attach(&self, orchestrator: Weak<dyn Orchestrator>) {
        *self.0.write_locked() = Some(orchestrator);
    }

    /// Returns the orchestrator.
    ///
    /// # Errors
    /// Kind `Conflict`, code `place.no_cluster`, outside of a host.
    pub fn orchestrator(&self) -> Result<Arc<dyn Orchestrator>> {
        let attached = self.0.read_locked().as_ref().and_then(Weak::upgrade);
        attached.ok_or_else(|| {
            Error::new(ErrorKind::Conflict, "place.no_cluster", "this process is not a host of a cluster")
                .with_retry(Retry::Never)
                .with_hint("run the workflow on a host from `Host::builder` with `members`, or on one with a `[cluster]` section")
        })
    }
}
