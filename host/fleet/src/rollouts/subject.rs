//! [`RolloutSubject`]: what a kind of thing, such as a function, must do on each host to be rolled out.

use std::fmt;

use async_trait::async_trait;
use kailash_core::{Error, Result, Text, Value};
use kailash_edge::desired::{CallSample, IdleNode};
use serde::{Deserialize, Serialize};

/// One version of a workflow, function, flow or pipeline.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct SubjectVersion {
    /// The name of the version, such as `1.2.0`.
    pub version: Text,
    /// The hash of its content.
    pub hash: Text,
    /// What a host needs to stage it, in at most 400 KiB. It may contain secrets, so no status shows it.
    pub payload: Value,
}

/// The number of digits of its hash that name a version by default.
const DEFAULT_VERSION_DIGITS: usize = 12;

impl SubjectVersion {
    /// Returns the version with `payload`, named after its hash.
    #[doc(hidden)]
    pub fn of(payload: Value) -> Result<Self> {
        let hash = blake3::hash(payload.to_json()?.as_bytes()).to_hex();
        Ok(Self { version: hash[..DEFAULT_VERSION_DIGITS].into(), hash: hash.as_str().into(), payload })
    }
}

impl fmt::Debug for SubjectVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SubjectVersion")
            .field("version", &self.version)
            .field("hash", &self.hash)
            .finish_non_exhaustive()
    }
}

/// A kind of rollout whose payload is `{"document": …}`. All of them share the names of workflows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DocumentKind {
    /// A workflow that callers run.
    Workflow,
    /// Its payload may also have `parameters`.
    Flow,
    /// A FlowMason pipeline.
    Pipeline,
}

impl DocumentKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Workflow, Self::Flow, Self::Pipeline];

    /// Returns the kind that has this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == name)
    }

    /// Returns the name of the kind.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Workflow => "workflow",
            Self::Flow => "flow",
            Self::Pipeline => "pipeline",
        }
    }
}

/// Stages and serves the versions of one kind on this host. Calls for one name never overlap.
#[async_trait]
pub trait RolloutSubject: Send + Sync {
    /// Fetches, validates and compiles `version`, in place of the version that was staged before. It serves nothing,
    /// is idempotent, and is cancelled if the version is no longer needed.
    ///
    /// An error that allows no retry fails the rollout at once. Others are retried until its deadline.
    async fn stage(&self, name: &str, version: &SubjectVersion) -> Result<()>;

    /// Switches atomically to `version`, which was the last one staged, and drops the others. Idempotent.
    ///
    /// `None` removes what rollouts have staged or served under `name`, also before a restart, and nothing else. A
    /// subject with saved state only stops.
    async fn serve(&self, name: &str, version: Option<&SubjectVersion>) -> Result<()>;

    /// Deletes on this host what `version` has pruned, after its rollout has completed. Only sets prune. Idempotent.
    async fn complete(&self, _name: &str, _version: &SubjectVersion) -> Result<()> {
        Ok(())
    }

    /// Replaces what exists once in a cluster for the version `left` with that of `wanted`. One host calls it, after the
    /// end of the rollout of a set. Idempotent. An error that allows no retry undoes the rollout.
    async fn settle(
        &self,
        _left: Option<&SubjectVersion>,
        _wanted: Option<&SubjectVersion>,
        _is_undo: bool,
    ) -> Result<()> {
        Ok(())
    }

    /// Starts the schedules of `candidate` ahead of [`settle`](Self::settle), so that the gates see their calls. Only a
    /// host without a cluster does that. Idempotent.
    async fn start_schedules(&self, _candidate: &SubjectVersion) -> Result<()> {
        Ok(())
    }

    /// Returns whether this host may have saved state of a rollout of `name`. Only flows have some.
    fn has_state(&self, _name: &str) -> bool {
        false
    }

    /// Stops serving `name`, and deletes that state.
    async fn delete_state(&self, _name: &str) -> Result<()> {
        Ok(())
    }

    /// Returns whether this host serves something under `name` that no rollout has brought.
    fn serves_own_version(&self, _name: &str) -> bool {
        false
    }

    /// Returns the calls since the last switch to another version.
    fn observed(&self, name: &str) -> CallSample;

    /// Returns the calls of the running version, as the gates should compare the next version with them.
    fn baseline(&self, name: &str) -> CallSample {
        self.observed(name)
    }

    /// Returns the latest error since that switch, with its node.
    fn last_error(&self, _name: &str) -> Option<Text> {
        None
    }

    /// Returns a node that has done no work since that switch, although the previous version could. Only flows have one.
    fn idle_node(&self, _name: &str) -> Option<IdleNode> {
        None
    }

    /// Returns whether `candidate` has a flow that `previous` lacks. Only sets have several members.
    fn adds_flow(&self, _previous: Option<&SubjectVersion>, _candidate: &SubjectVersion) -> bool {
        false
    }

    /// Sets whether failed items are kept for another version. Only flows have items.
    async fn hold_failed_items(&self, _name: &str, _holds: bool) -> Result<()> {
        Ok(())
    }

    /// Returns the error of an item that is kept in this way.
    fn held_failure(&self, _name: &str) -> Option<Error> {
        None
    }
}
