//! Reports the usage of workflows to predictive warming, and the duration and failures of runs to the monitor.
//!
//! ```text
//! a run starts or ends ─┬─> Monitoring (run_duration)
//!                       └─> uses, in order ──> Warming, on another thread
//! ```

use std::time::Duration;

use kailash_core::{Text, exec::Timestamp};
use kailash_edge::{
    monitor::{FaultKind, LOCAL, Measurement, Monitoring},
    warming::{Warming, predict::Usage},
};
use kailash_runtime::task;
use tokio::sync::mpsc;

/// The latest run of a workflow has failed.
pub const RUN_FAILED: FaultKind = FaultKind { name: "run_failed", tag: "workflow" };

/// The capacity of the queue of uses. Further uses are dropped.
const MAX_QUEUED_USES: usize = 4096;

/// The pause after each batch, in which uses accumulate. Waking a thread for every run would cost more than processing
/// the use.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);

/// The start of a run of a workflow, or its end if `seconds` is set.
struct WorkflowUse {
    workflow: Text,
    started: i64,
    seconds: Option<f64>,
}

/// Records the start times and durations of runs. Durations have no default thresholds, because the expected duration of
/// a workflow is unknown.
pub struct RunUsageRecorder {
    monitoring: Monitoring,
    /// The queue to the task that trains the warming models.
    uses: Option<mpsc::Sender<WorkflowUse>>,
}

impl RunUsageRecorder {
    /// Creates the recorder, and spawns the training task if there is `warming`.
    pub fn new(monitoring: Monitoring, warming: Option<Warming>) -> Self {
        let uses = warming.map(|warming| {
            let (uses, receiver) = mpsc::channel(MAX_QUEUED_USES);
            task::spawn(train_warming(warming, receiver));
            uses
        });
        Self { monitoring, uses }
    }

    /// Records the start of a run of `workflow`.
    pub fn record_start(&self, workflow: &Text, started: Timestamp) {
        self.send_use(workflow, started, None);
    }

    fn send_use(&self, workflow: &Text, started: Timestamp, seconds: Option<f64>) {
        let Some(uses) = &self.uses else { return };
        let workflow_use =
            WorkflowUse { workflow: workflow.clone(), started: started.unix_micros(), seconds };
        if uses.try_send(workflow_use).is_err() {
            tracing::debug!(target: "kailash::host::run_usage", %workflow, "cannot record a use of a workflow");
        }
    }

    /// Raises the alert of `workflow`.
    pub fn record_failure(&self, workflow: &str, message: String) {
        self.monitoring.with(|monitor, now| monitor.raise_fault(now, RUN_FAILED, workflow, message));
    }

    /// Ends the alert of `workflow`, if it has one.
    pub fn record_success(&self, workflow: &str) {
        self.monitoring.with(|monitor, now| monitor.clear_fault(now, RUN_FAILED, workflow));
    }

    /// Records the duration of a run that has ended, under the name of its `workflow` if that counts.
    pub fn record_end(&self, workflow: Option<&Text>, began: Timestamp, at: Timestamp) {
        let seconds = at.saturating_since(began).as_secs_f64();
        let tag = workflow.map(|workflow| ("workflow", workflow.as_str()));
        let measurement = Measurement {
            edge_node: LOCAL,
            metric: "run_duration",
            tags: tag.as_slice(),
            value: seconds,
            at: None,
        };
        if let Err(error) = self.monitoring.with(|monitor, now| monitor.record_metric(now, &measurement)) {
            tracing::debug!(target: "kailash::host::run_usage", %error, "cannot record the duration of a run");
        }

        if let Some(workflow) = workflow {
            self.send_use(workflow, began, Some(seconds));
        }
    }
}

/// Passes uses to `warming` until all senders are dropped. Uses a blocking thread, because some uses trigger model
/// fitting.
async fn train_warming(warming: Warming, mut receiver: mpsc::Receiver<WorkflowUse>) {
    let mut uses = Vec::new();
    while receiver.recv_many(&mut uses, MAX_QUEUED_USES).await > 0 {
        let warming = warming.clone();
        let uses = std::mem::take(&mut uses);
        if let Err(error) = task::spawn_blocking(move || {
            uses.iter().for_each(|workflow_use| record_use(&warming, workflow_use));
        })
        .await
        {
            tracing::error!(target: "kailash::host::run_usage", %error, "training the warming models panicked");
        }
        tokio::time::sleep(BATCH_INTERVAL).await;
    }
}

fn record_use(warming: &Warming, workflow_use: &WorkflowUse) {
    let WorkflowUse { workflow, started, seconds } = workflow_use;
    if let Some(seconds) = seconds {
        warming.record_duration(workflow, *started, *seconds);
        return;
    }
    let usage = Usage {
        edge_node: workflow,
        user_id: None,
        location: None,
        workload_type: "workflow",
        resource_usage: &[],
    };
    if let Err(error) = warming.record_at(&usage, *started, 0.0) {
        tracing::debug!(target: "kailash::host::run_usage", %error, "cannot record a use of a workflow");
    }
}
