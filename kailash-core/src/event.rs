//! Events that a run emits to its listeners. Events never contain the values of nodes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ErrorKind, RunId, Text, exec::Timestamp};

/// The version of the event format. Readers ignore unknown event types and fields.
pub const EVENT_VERSION: u32 = 1;

/// An event of a run. Types and fields may be added; readers must ignore unknown ones.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Event")]
pub struct Event {
    /// The format version, [`EVENT_VERSION`].
    #[schemars(description = "The version of the event format.", extend("const" = EVENT_VERSION))]
    pub v: u32,
    /// The id of the run.
    pub run: RunId,
    /// The sequence number within the run. Numbers start at 0 and stay consecutive across a suspension. After a crash,
    /// some numbers are skipped, so that none is used twice.
    pub seq: u64,
    /// The wall-clock time, RFC 3339 in JSON.
    pub at: Timestamp,
    /// The node, with its iteration or item, as a `UnitId` prints it. Absent for events of the run itself.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub unit: Option<Text>,
    /// The attempt number of the unit, starting at 1.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    #[schemars(range(min = 1))]
    pub attempt: Option<u32>,
    /// The type of the event and its data.
    #[serde(flatten)]
    pub what: EventKind,
}

/// The type of an event and its data. Later releases may add types, but never remove any.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", content = "data")]
#[non_exhaustive]
pub enum EventKind {
    /// The run started.
    #[serde(rename = "run.started")]
    RunStarted {
        /// The workflow's name.
        workflow: Text,
        /// The number of nodes in the workflow.
        nodes: usize,
    },
    /// The run resumed after a suspension or after its process exited.
    #[serde(rename = "run.resumed")]
    RunResumed {
        /// The workflow's name.
        workflow: Text,
        /// The number of nodes in the workflow.
        nodes: usize,
    },
    /// The run ended.
    #[serde(rename = "run.finished")]
    RunFinished {
        /// The final status.
        status: RunStatus,
        /// The wall-clock time since the run started, in milliseconds, including suspensions.
        #[schemars(range(min = 0))]
        duration_ms: f64,
    },
    /// The run has no runnable work and is suspended until a deadline or a signal.
    #[serde(rename = "run.suspended")]
    RunSuspended {
        /// The latest time at which the run resumes.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        until: Option<Timestamp>,
        /// The signals that the run waits for.
        signals: Vec<Text>,
    },
    /// A node started an attempt.
    #[serde(rename = "node.started")]
    NodeStarted,
    /// A node returned its outputs.
    #[serde(rename = "node.finished")]
    NodeFinished {
        /// The wall-clock duration of the attempt, in milliseconds.
        #[schemars(range(min = 0))]
        duration_ms: f64,
    },
    /// A node failed and will not be retried.
    #[serde(rename = "node.failed")]
    NodeFailed {
        /// The class of the failure.
        kind: ErrorKind,
        /// The stable error code.
        code: Text,
        /// The error message.
        message: String,
    },
    /// A node failed and will be retried.
    #[serde(rename = "node.retrying")]
    NodeRetrying {
        /// The error message.
        message: String,
        /// The delay before the next attempt, in milliseconds.
        #[schemars(range(min = 0))]
        delay_ms: f64,
    },
    /// A node was skipped because its branch was not taken or an upstream node failed.
    #[serde(rename = "node.skipped")]
    NodeSkipped,
    /// A node is suspended until a deadline or a signal. It uses no task while suspended.
    #[serde(rename = "node.suspended")]
    NodeSuspended {
        /// The latest time at which the node resumes.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        until: Option<Timestamp>,
        /// The signal that resumes the node.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        signal: Option<Text>,
    },
    /// A suspended node resumed.
    #[serde(rename = "node.woken")]
    NodeWoken {
        /// True if a signal resumed the node, false if its deadline did.
        signal: bool,
    },
    /// An iteration of a cycle ended.
    #[serde(rename = "cycle.turned")]
    CycleTurned {
        /// The iteration, starting at 0.
        iteration: u32,
        /// Whether the convergence check passed.
        converged: bool,
    },
    /// A node reported its progress.
    #[serde(rename = "node.progress")]
    NodeProgress {
        /// A description of the current work.
        message: String,
        /// The amount of completed work.
        done: u64,
        /// The total amount of work, if known.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        total: Option<u64>,
    },
    /// The listener was too slow and missed events.
    #[serde(rename = "lagged")]
    Lagged {
        /// The number of missed events.
        missed: u64,
    },
}

/// The status of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(title = "RunStatus")]
pub enum RunStatus {
    /// The run is queued behind other runs and has not started.
    Pending,
    /// The run is in progress.
    Running,
    /// The run waits for a deadline or a signal.
    Suspended,
    /// All required nodes ran, and none failed.
    Completed,
    /// A node failed, a limit was exceeded, or the run could not continue.
    Failed,
    /// The run was cancelled.
    Cancelled,
}

impl RunStatus {
    /// Returns whether the status is final.
    #[must_use]
    pub const fn is_end(self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Cancelled)
    }

    /// Returns the stable lower-case name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Running => "running",
            Self::Suspended => "suspended",
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}
