//! The metrics of runs.

use kailash_core::{RunStatus, Text};
use kailash_host_base::metrics::{DURATION_BUCKETS, LabelText, Metrics};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric},
    metrics::{counter::Counter, family::Family, gauge::ConstGauge, histogram::Histogram},
    registry::Unit,
};

use super::{RunOutcome, WeakRuns};

/// The counts and the durations of runs.
#[derive(Clone)]
pub struct RunMetrics {
    runs: Family<RunLabels, Counter>,
    run_seconds: Family<WorkflowLabel, Histogram>,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct RunLabels {
    workflow: LabelText,
    status: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct WorkflowLabel {
    workflow: LabelText,
}

impl RunMetrics {
    /// Creates them in `metrics`.
    pub fn new(metrics: &Metrics) -> Self {
        let seconds: fn() -> Histogram = || Histogram::new(DURATION_BUCKETS);
        let this = Self { runs: Family::default(), run_seconds: Family::new_with_constructor(seconds) };
        let mut registry = metrics.registry();
        registry.register("runs", "Runs that ended or were suspended", this.runs.clone());
        let family = this.run_seconds.clone();
        registry.register_with_unit(
            "run_duration",
            "Time from the start to the end of a run",
            Unit::Seconds,
            family,
        );
        this
    }

    /// Counts a run that ended or was suspended, under the name of its `workflow` if that counts.
    pub(super) fn record_run(&self, outcome: &RunOutcome, workflow: Option<&Text>) {
        let workflow = LabelText(workflow.cloned().unwrap_or_default());
        let labels = RunLabels { workflow: workflow.clone(), status: outcome.status.as_str() };
        self.runs.get_or_create(&labels).inc();
        if outcome.status.is_end() {
            let seconds = outcome.at.saturating_since(outcome.began).as_secs_f64();
            self.run_seconds.get_or_create(&WorkflowLabel { workflow }).observe(seconds);
        }
    }
}

/// Collects the number of runs in each status.
pub(super) struct RunGauges(pub(super) WeakRuns);

impl std::fmt::Debug for RunGauges {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RunGauges")
    }
}

impl Collector for RunGauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let Some(runs) = self.0.upgrade() else { return Ok(()) };
        for (name, help, status) in [
            ("runs_pending", "Runs that wait for a permit to start", RunStatus::Pending),
            ("runs_running", "Runs that are running", RunStatus::Running),
            ("runs_suspended", "Runs that wait for a time or a signal", RunStatus::Suspended),
        ] {
            let gauge = ConstGauge::new(i64::try_from(runs.count(status)).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        let quarantined = ConstGauge::new(i64::try_from(runs.quarantined().len()).unwrap_or(i64::MAX));
        let help = "Runs that are not resumed after repeated crashes of the host";
        quarantined.encode(encoder.encode_descriptor(
            "runs_quarantined",
            help,
            None,
            quarantined.metric_type(),
        )?)?;
        let blocked = ConstGauge::new(i64::from(runs.is_blocked_on_journal()));
        for (name, help) in [
            ("journal_blocked", "Whether runs are blocked because the journal accepts no writes"),
            ("journal_waits_for_room", "Former name of kailash_journal_blocked"),
        ] {
            blocked.encode(encoder.encode_descriptor(name, help, None, blocked.metric_type())?)?;
        }
        Ok(())
    }
}
