//! The Prometheus metrics of a host. Their names are stable: a renamed metric is also exported under its former name.

mod cluster;
mod data;
mod device;
mod flows;
mod functions;
#[cfg(feature = "sql")]
mod hub;
#[cfg(feature = "http")]
mod llm;
mod machine;
mod nodes;
#[cfg(feature = "otlp")]
pub(super) mod otlp;
#[cfg(feature = "redis")]
mod queues;
#[cfg(feature = "redis")]
mod worker;

use std::sync::Arc;

use kailash_core::{Error, Event, Result, RunStatus, SyncBox, Text, event::EventKind, locks::MutexExt};
use kailash_edge::data::DataService;
use kailash_nodes::ops::NodeMetrics;
use kailash_runtime::Hook;
use prometheus_client::{
    collector::Collector,
    encoding::{
        DescriptorEncoder, EncodeLabelSet, EncodeLabelValue, EncodeMetric, LabelValueEncoder,
        text::{encode_eof, encode_registry},
    },
    metrics::{counter::Counter, family::Family, gauge::ConstGauge, histogram::Histogram},
    registry::{Registry, Unit},
};

#[cfg(feature = "sql")]
pub(super) use self::hub::HubMetrics;
#[cfg(feature = "redis")]
pub(crate) use self::worker::WorkerMetrics;
pub(super) use self::{
    cluster::{ClusterCounters, ClusterGauges},
    machine::MachineMetrics,
};
use self::{data::DataMetrics, flows::FlowMetrics, nodes::NodeMetricsCollector};
use super::{
    flows::Flows,
    runs::{RunOutcome, WeakRuns},
};

/// The bucket bounds of duration histograms, in seconds.
const DURATION_BUCKETS: [f64; 12] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.25, 1.0, 5.0, 30.0, 300.0];

/// The metrics of a host. Clones share them.
#[derive(Clone)]
pub struct Metrics(Arc<SyncBox<Inner>>);

struct Inner {
    registry: std::sync::Mutex<Registry>,
    /// The queue metrics from Redis, if workers run the nodes.
    #[cfg(feature = "redis")]
    queues: std::sync::OnceLock<queues::QueueMetrics>,
    /// The metrics that nodes define, without the prefix `kailash`.
    node_registry: std::sync::Mutex<Registry>,
    runs: Family<RunLabels, Counter>,
    run_seconds: Family<WorkflowLabel, Histogram>,
    nodes: Family<NodeLabels, Counter>,
    node_seconds: Histogram,
    requests: Family<RequestLabels, Counter>,
    request_seconds: Histogram,
    schedule_skips: Family<ScheduleLabel, Counter>,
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

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ScheduleLabel {
    schedule: LabelText,
}

/// A label value that is cheap to clone.
#[derive(Clone, Debug, Default, Hash, PartialEq, Eq)]
struct LabelText(Text);

impl EncodeLabelValue for LabelText {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> std::fmt::Result {
        EncodeLabelValue::encode(&self.0.as_str(), encoder)
    }
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct NodeLabels {
    outcome: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct RequestLabels {
    method: &'static str,
    route: String,
    status: u16,
}

impl Default for Metrics {
    fn default() -> Self {
        let seconds = || Histogram::new(DURATION_BUCKETS);
        let inner = Inner {
            registry: std::sync::Mutex::default(),
            #[cfg(feature = "redis")]
            queues: std::sync::OnceLock::new(),
            node_registry: std::sync::Mutex::default(),
            runs: Family::default(),
            run_seconds: Family::new_with_constructor(seconds),
            nodes: Family::default(),
            node_seconds: seconds(),
            requests: Family::default(),
            request_seconds: seconds(),
            schedule_skips: Family::default(),
        };
        let mut registry = Registry::with_prefix("kailash");
        registry.register("runs", "Runs that ended or were suspended", inner.runs.clone());
        let family = inner.run_seconds.clone();
        registry.register_with_unit(
            "run_duration",
            "Time from the start to the end of a run",
            Unit::Seconds,
            family,
        );
        registry.register("nodes", "Node attempts, by outcome", inner.nodes.clone());
        let histogram = inner.node_seconds.clone();
        registry.register_with_unit("node_duration", "Duration of a node attempt", Unit::Seconds, histogram);
        registry.register("http_requests", "HTTP requests handled", inner.requests.clone());
        let histogram = inner.request_seconds.clone();
        registry.register_with_unit(
            "http_request_duration",
            "Time to respond to an HTTP request",
            Unit::Seconds,
            histogram,
        );
        let help = "Scheduled runs that were skipped because the previous run had not ended";
        registry.register("schedule_skipped", help, inner.schedule_skips.clone());
        *inner.registry.locked() = registry;
        Self(Arc::new(SyncBox::new(inner)))
    }
}

impl Metrics {
    /// Returns the runtime hook that counts node events.
    pub(super) fn hook(&self) -> Hook {
        let this = self.clone();
        let count = |outcome| this.0.nodes.get_or_create_owned(&NodeLabels { outcome });
        let finished = count("finished");
        let failed = count("failed");
        let retried = count("retried");
        let skipped = count("skipped");
        let seconds = this.0.node_seconds.clone();
        Arc::new(move |event: &Event| match &event.what {
            EventKind::NodeFinished { duration_ms } => {
                finished.inc();
                seconds.observe(duration_ms / 1e3);
            }
            EventKind::NodeFailed { .. } => drop(failed.inc()),
            EventKind::NodeRetrying { .. } => drop(retried.inc()),
            EventKind::NodeSkipped => drop(skipped.inc()),
            _ => {}
        })
    }

    /// Counts a run that ended or was suspended.
    pub(super) fn record_run(&self, outcome: &RunOutcome) {
        // Inline documents can have any name, so only registered workflows get a label value.
        let workflow =
            if outcome.version > 0 { LabelText(outcome.workflow.clone()) } else { LabelText::default() };
        let labels = RunLabels { workflow: workflow.clone(), status: outcome.status.as_str() };
        self.0.runs.get_or_create(&labels).inc();
        if outcome.status.is_end() {
            let seconds = outcome.at.saturating_since(outcome.began).as_secs_f64();
            self.0.run_seconds.get_or_create(&WorkflowLabel { workflow }).observe(seconds);
        }
    }

    /// Returns the counter of skipped runs for the schedule `name`.
    pub(super) fn schedule_skips(&self, name: &str) -> Counter {
        self.0.schedule_skips.get_or_create_owned(&ScheduleLabel { schedule: LabelText(name.into()) })
    }

    /// Counts a completed HTTP request.
    pub(crate) fn record_request(&self, method: &'static str, route: &str, status: u16, seconds: f64) {
        let labels = RequestLabels { method, route: route.to_owned(), status };
        self.0.requests.get_or_create(&labels).inc();
        self.0.request_seconds.observe(seconds);
    }

    /// Adds the run gauges, which are read at each scrape.
    pub(super) fn add_runs(&self, runs: WeakRuns) {
        self.0.registry.locked().register_collector(Box::new(RunGauges(runs)));
    }

    /// Adds the count of lost audit entries and the expiry times of certificates.
    pub(super) fn add_security(&self, audit: &super::audit::AuditLog, tls: Option<super::Tls>) {
        let mut registry = self.0.registry.locked();
        registry.register("audit_lost", "Audit entries that could not be written", audit.lost_entries());
        if let Some(tls) = tls {
            registry.register_collector(Box::new(tls));
        }
    }

    /// Adds the count of unusable files.
    pub(super) fn add_unusable_files(&self, files: &super::unusable_files::UnusableFiles) {
        self.0.registry.locked().register_collector(Box::new(files.clone()));
    }

    /// Adds the metrics that nodes define.
    pub(super) fn add_nodes(&self, metrics: NodeMetrics) {
        self.0.node_registry.locked().register_collector(Box::new(NodeMetricsCollector(metrics)));
    }

    /// Adds the cluster metrics.
    pub(super) fn add_cluster(&self, counters: &ClusterCounters, gauges: ClusterGauges) {
        let mut registry = self.0.registry.locked();
        counters.register(&mut registry);
        registry.register_collector(Box::new(gauges));
    }

    /// Adds the machine metrics.
    pub(super) fn add_machine(&self, machine: MachineMetrics) {
        self.0.registry.locked().register_collector(Box::new(machine));
    }

    /// Adds the metrics of functions.
    pub(super) fn add_functions(&self, calls: &kailash_functions::CallMetrics) {
        self.0.registry.locked().register_collector(Box::new(functions::FunctionMetrics(calls.clone())));
    }

    /// Adds the flow metrics.
    pub(super) fn add_flows(&self, flows: &Flows) {
        self.0.registry.locked().register_collector(Box::new(FlowMetrics::new(flows)));
    }

    /// Adds the token counts of language models.
    #[cfg(feature = "http")]
    pub(super) fn add_language_models(&self, models: &kailash_nodes::llm::LanguageModels) {
        self.0.registry.locked().register_collector(Box::new(llm::LlmMetrics(models.clone())));
    }

    /// Adds the metrics of a device.
    pub(super) fn add_device(&self, device: &super::device::Device) {
        self.0.registry.locked().register_collector(Box::new(device::DeviceMetrics(device.downgrade())));
    }

    /// Adds the metrics of a hub, and returns them.
    #[cfg(feature = "sql")]
    pub(super) fn add_hub(&self) -> HubMetrics {
        HubMetrics::register(&mut self.0.registry.locked())
    }

    /// Adds the metrics of collections.
    pub(super) fn add_data(&self, data: &DataService) {
        self.0.registry.locked().register_collector(Box::new(DataMetrics(data.clone())));
    }

    /// Adds the queue and worker metrics from Redis.
    #[cfg(feature = "redis")]
    pub(super) fn add_queues(&self, fleet: kailash_runtime::Fleet) {
        let queues = self.0.queues.get_or_init(|| queues::QueueMetrics::new(fleet));
        self.0.registry.locked().register_collector(Box::new(queues.clone()));
    }

    /// Encodes all metrics in the OpenMetrics text format. Waits at most a few seconds for values from Redis.
    ///
    /// # Errors
    /// Never in practice.
    pub async fn text(&self) -> Result<String> {
        #[cfg(feature = "redis")]
        if let Some(queues) = self.0.queues.get() {
            queues.refresh().await;
        }
        let mut text = String::new();
        let mut encode = || {
            encode_registry(&mut text, &self.0.registry.locked())?;
            encode_registry(&mut text, &self.0.node_registry.locked())?;
            encode_eof(&mut text)
        };
        encode().map_err(|error| Error::internal(error.to_string()))?;
        Ok(text)
    }
}

/// Collects the number of runs in each status.
struct RunGauges(WeakRuns);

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
        let name = "runs_quarantined";
        let help = "Runs that are not resumed after repeated crashes of the host";
        quarantined.encode(encoder.encode_descriptor(name, help, None, quarantined.metric_type())?)?;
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

#[cfg(test)]
mod tests {
    use kailash_core::Map;
    use serde_json::json;

    use crate::host::{Host, config::Config, flows::NodePlacement};

    #[tokio::test(flavor = "multi_thread")]
    async fn renamed_metrics_are_exported_under_both_names() {
        let folder = tempfile::tempdir().unwrap();
        let document = json!({
            "format": "1.0", "name": "ticking",
            "nodes": [
                {"id": "tick", "type": "Timer", "config": {"every": 1.0}},
                {"id": "log", "type": "JSONLinesLog", "config": {"folder": folder.path().join("log")}},
            ],
            "connections": [{"from": "tick.ticks", "to": "log.data", "stream": "durable"}],
        });
        let workflows = folder.path().join("workflows");
        std::fs::create_dir(&workflows).unwrap();
        std::fs::write(workflows.join("ticking.json"), document.to_string()).unwrap();
        let mut config = Config::default();
        config.host.data = folder.path().join("data");
        config.workflows.folder = Some(workflows);
        let host = Host::start(config).await.unwrap();
        host.flows.deploy("ticking", None, Map::default(), NodePlacement::default()).await.unwrap();
        let text = host.metrics.text().await.unwrap();
        host.shutdown().await;
        host.stop().await;

        for (former, new) in [
            ("kailash_journal_waits_for_room", "kailash_journal_blocked"),
            ("kailash_flow_nodes_left_out", "kailash_flow_nodes_omitted"),
        ] {
            let help = format!("# HELP {former} Former name of {new}");
            for expected in [format!("{new} 0"), format!("{former} 0"), help] {
                assert!(text.lines().any(|line| line == expected), "{expected} in\n{text}");
            }
        }
    }
}
