//! What the runs of a host tell its monitor and its warming: when registered workflows are used, and how long runs take.
//!
//! ```text
//! a run begins, or ends ─┬─> Monitoring (run_duration)
//!                        └─> uses, in their order ──> Warming, on another thread
//! ```

use std::time::Duration;

use kailash_core::{Text, exec::Timestamp};
use kailash_edge::{
    monitor::{LOCAL, Measurement, Monitoring},
    warming::{Warming, predict::Usage},
};
use tokio::{sync::mpsc, task::spawn_blocking};

use super::runs::Ended;

/// How many uses may wait to be learnt from; more are forgotten.
const USES: usize = 4096;

/// Uses gather for this long after each batch: waking a thread for every run would cost more than learning from it.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);

/// A run of a registered workflow that began, or that has ended after so many seconds.
struct Use {
    workflow: Text,
    began: i64,
    seconds: Option<f64>,
}

/// Notes when runs begin and how long they take. Nobody knows how long a workflow may take: there are no thresholds for it.
pub(super) struct Latencies {
    monitoring: Monitoring,
    /// To who learns from uses, in their order.
    uses: Option<mpsc::Sender<Use>>,
}

impl Latencies {
    /// For the runs of a host.
    pub(super) fn new(monitoring: Monitoring, warming: Option<Warming>) -> Self {
        let uses = warming.map(|warming| {
            let (uses, told) = mpsc::channel(USES);
            tokio::spawn(learn(warming, told));
            uses
        });
        Self { monitoring, uses }
    }

    /// Notes that a run began, if its workflow is registered.
    pub(super) fn begun(&self, workflow: &Text, version: u32, began: Timestamp) {
        self.tell(workflow, version, began, None);
    }

    fn tell(&self, workflow: &Text, version: u32, began: Timestamp, seconds: Option<f64>) {
        let Some(uses) = self.uses.as_ref().filter(|_| version > 0) else { return };
        let told = Use { workflow: workflow.clone(), began: began.unix_micros(), seconds };
        if uses.try_send(told).is_err() {
            tracing::debug!(%workflow, "that a workflow was used is not kept");
        }
    }

    /// Notes a run, if it has ended.
    pub(super) fn note(&self, ended: &Ended) {
        if !ended.status.is_end() {
            return;
        }
        let seconds = ended.at.saturating_since(ended.began).as_secs_f64();
        // Documents that came with a request have any name; only registered ones are told apart.
        let workflow = [("workflow", ended.workflow.as_str())];
        let measured = Measurement {
            edge_node: LOCAL,
            metric: "run_duration",
            tags: if ended.version > 0 { &workflow } else { &[] },
            value: seconds,
            at: None,
        };
        if let Err(error) = self.monitoring.with(|monitor, now| monitor.record_metric(now, &measured)) {
            tracing::debug!(%error, "how long a run took is not kept");
        }
        self.tell(&ended.workflow, ended.version, ended.began, Some(seconds));
    }
}

/// Learns from uses until nobody can tell of any more. Now and then models are fitted, for which no executor has to wait.
async fn learn(warming: Warming, mut told: mpsc::Receiver<Use>) {
    let mut uses = Vec::new();
    while told.recv_many(&mut uses, USES).await > 0 {
        let (warming, uses) = (warming.clone(), std::mem::take(&mut uses));
        if let Err(error) = spawn_blocking(move || uses.iter().for_each(|told| note(&warming, told))).await {
            tracing::error!(%error, "learning from uses had panicked");
        }
        tokio::time::sleep(BATCH_INTERVAL).await;
    }
}

fn note(warming: &Warming, told: &Use) {
    let Use { workflow, began, seconds } = told;
    if let Some(seconds) = seconds {
        warming.record_duration(workflow, *began, *seconds);
        return;
    }
    let usage = Usage {
        edge_node: workflow,
        user_id: None,
        location: None,
        workload_type: "workflow",
        resource_usage: &[],
    };
    if let Err(error) = warming.record_at(&usage, *began, 0.0) {
        tracing::debug!(%error, "that a workflow was used is not kept");
    }
}
