//! The Prometheus metrics of a host. Their names are stable: a renamed metric is also exported under its former name.
//!
//! Each service registers its own. This module has those that belong to no single service.

mod list;
mod machine;
mod nodes;
#[cfg(feature = "otlp")]
pub mod otlp;
#[cfg(feature = "redis")]
mod queues;
mod samples;
#[cfg(feature = "redis")]
mod worker;

use std::sync::{Arc, Mutex, MutexGuard};

use kailash_core::{Error, Event, Result, SyncBox, Text, event::EventKind, locks::MutexExt};
use kailash_nodes_kit::metrics::NodeMetrics;
use kailash_runtime::Hook;
pub use prometheus_client;
use prometheus_client::{
    collector::Collector,
    encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder, text::encode},
    metrics::{counter::Counter, family::Family, histogram::Histogram},
    registry::{Registry, Unit},
};

use self::nodes::NodeMetricsCollector;
#[cfg(feature = "redis")]
pub use self::worker::WorkerMetrics;
pub use self::{list::MetricList, machine::MachineMetrics, samples::SampleMetrics};

/// The bucket bounds of duration histograms, in seconds.
pub const DURATION_BUCKETS: [f64; 12] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.25, 1.0, 5.0, 30.0, 300.0];

/// The metrics of a host. Clones share them.
#[derive(Clone)]
pub struct Metrics(Arc<SyncBox<Inner>>);

struct Inner {
    registry: Mutex<MetricList>,
    /// The queue metrics from Redis, if workers run the nodes.
    #[cfg(feature = "redis")]
    queues: std::sync::OnceLock<queues::QueueMetrics>,
    /// The metrics that nodes define, without the prefix `kailash`.
    node_registry: Mutex<MetricList>,
    nodes: Family<NodeLabels, Counter>,
    node_seconds: Histogram,
    requests: Family<RequestLabels, Counter>,
    request_seconds: Histogram,
}

/// A label value that is cheap to clone.
#[derive(Clone, Debug, Default, Hash, PartialEq, Eq)]
pub struct LabelText(pub Text);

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
            registry: Mutex::default(),
            #[cfg(feature = "redis")]
            queues: std::sync::OnceLock::new(),
            node_registry: Mutex::default(),
            nodes: Family::default(),
            node_seconds: seconds(),
            requests: Family::default(),
            request_seconds: seconds(),
        };
        let mut registry = MetricList::default();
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
        *inner.registry.locked() = registry;
        Self(Arc::new(SyncBox::new(inner)))
    }
}

impl Metrics {
    /// Returns the runtime hook that counts node events.
    #[doc(hidden)]
    pub fn hook(&self) -> Hook {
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

    /// Counts a completed HTTP request.
    #[doc(hidden)]
    pub fn record_request(&self, method: &'static str, route: &str, status: u16, seconds: f64) {
        let labels = RequestLabels { method, route: route.to_owned(), status };
        self.0.requests.get_or_create(&labels).inc();
        self.0.request_seconds.observe(seconds);
    }

    /// Adds metrics that `collector` reads at each scrape. Their names get the prefix `kailash_`.
    #[doc(hidden)]
    pub fn register(&self, collector: impl Collector) {
        self.registry().register_collector(Arc::new(collector));
    }

    /// Locks the registry, to add counters, gauges and histograms that a service updates itself.
    #[doc(hidden)]
    pub fn registry(&self) -> MutexGuard<'_, MetricList> {
        self.0.registry.locked()
    }

    /// Adds the metrics that nodes define.
    #[doc(hidden)]
    pub fn add_nodes(&self, metrics: NodeMetrics) {
        self.0.node_registry.locked().register_collector(Arc::new(NodeMetricsCollector(metrics)));
    }

    /// Adds the queue and worker metrics from Redis.
    #[cfg(feature = "redis")]
    #[doc(hidden)]
    pub fn add_queues(&self, fleet: kailash_runtime::Fleet) {
        let queues = self.0.queues.get_or_init(|| queues::QueueMetrics::new(fleet));
        self.register(queues.clone());
    }

    /// Adds all metrics to the `registry` of a program, which then serves them beside its own.
    pub fn register_in(&self, registry: &mut Registry) {
        // A scrape of that registry cannot wait for Redis.
        #[cfg(feature = "redis")]
        if let Some(queues) = self.0.queues.get() {
            queues.refresh_in_background();
        }
        self.fill(registry);
    }

    fn fill(&self, registry: &mut Registry) {
        self.0.registry.locked().fill(registry.sub_registry_with_prefix("kailash"));
        // A registry of their own puts them after the metrics of the host.
        self.0.node_registry.locked().fill(registry.sub_registry_with_labels(std::iter::empty()));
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
        let mut registry = Registry::default();
        self.fill(&mut registry);

        let mut text = String::new();
        encode(&mut text, &registry).map_err(|error| Error::internal(error.to_string()))?;
        Ok(text)
    }
}
