//! The Prometheus metrics of a worker.

use std::fmt;

use kailash_core::{Error, Result};
use kailash_runtime::{QueueWork, WorkerStats};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric, text::encode},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
    registry::Registry,
};

/// The metrics of a worker.
pub struct WorkerMetrics(Registry);

impl WorkerMetrics {
    /// Creates metrics that read `stats`.
    pub fn new(stats: WorkerStats) -> Self {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(WorkerCollector(stats)));
        Self(registry)
    }

    /// Encodes all metrics in the OpenMetrics text format.
    ///
    /// # Errors
    /// Never in practice.
    pub fn text(&self) -> Result<String> {
        let mut text = String::new();
        encode(&mut text, &self.0).map_err(|error| Error::internal(error.to_string()))?;
        Ok(text)
    }
}

struct WorkerCollector(WorkerStats);

/// A per-queue counter: its name, its help text and the function that computes it.
type QueueCounter = (&'static str, &'static str, fn(&QueueWork) -> f64);

impl fmt::Debug for WorkerCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WorkerCollector")
    }
}

impl Collector for WorkerCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let queues = self.0.queues();
        let help = "Tasks that ended on this worker, by outcome";
        let mut tasks = encoder.encode_descriptor("kailash_worker_tasks", help, None, MetricType::Counter)?;
        for stats in &queues {
            for (outcome, count) in outcomes(stats) {
                let labels = [("queue", stats.queue.as_str()), ("outcome", outcome)];
                ConstCounter::new(count).encode(tasks.encode_family(&labels)?)?;
            }
        }
        let counters: [QueueCounter; 3] = [
            ("kailash_worker_busy_seconds", "Total time spent on tasks", |stats| stats.busy.as_secs_f64()),
            ("kailash_worker_taken_over", "Tasks reclaimed from unresponsive workers", |stats| {
                stats.taken_over as f64
            }),
            (
                "kailash_worker_late_answers",
                "Stale replies: replies that arrived after another worker had taken over the task",
                |stats| stats.late as f64,
            ),
        ];
        for (name, help, count) in counters {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for stats in &queues {
                let counter = ConstCounter::new(count(stats));
                counter.encode(family.encode_family(&[("queue", stats.queue.as_str())])?)?;
            }
        }
        let help = "Tasks in flight";
        let mut family =
            encoder.encode_descriptor("kailash_worker_in_flight", help, None, MetricType::Gauge)?;
        for stats in &queues {
            let gauge = ConstGauge::new(i64::try_from(stats.under_way).unwrap_or(i64::MAX));
            gauge.encode(family.encode_family(&[("queue", stats.queue.as_str())])?)?;
        }
        let Some(bytes) = resident_bytes() else { return Ok(()) };
        let help = "Resident memory of the process";
        let memory =
            encoder.encode_descriptor("process_resident_memory_bytes", help, None, MetricType::Gauge)?;
        ConstGauge::new(bytes).encode(memory)
    }
}

fn outcomes(stats: &QueueWork) -> [(&'static str, u64); 4] {
    [
        ("finished", stats.finished),
        ("failed", stats.failed),
        ("given_up", stats.given_up),
        ("declined", stats.declined),
    ]
}

/// Returns the resident memory of this process, if the kernel reports it.
fn resident_bytes() -> Option<i64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: i64 = line.trim().strip_suffix("kB")?.trim_end().parse().ok()?;
    Some(kibibytes << 10)
}
