//! What a worker counts, as Prometheus reads it: the table in guides/distributed-guide.md.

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
pub(crate) struct WorkerMetrics(Registry);

impl WorkerMetrics {
    pub(crate) fn new(figures: WorkerStats) -> Self {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(Work(figures)));
        Self(registry)
    }

    /// Everything in the text form of OpenMetrics.
    ///
    /// # Errors
    /// Never in practice.
    pub(crate) fn text(&self) -> Result<String> {
        let mut text = String::new();
        encode(&mut text, &self.0).map_err(|error| Error::internal(error.to_string()))?;
        Ok(text)
    }
}

struct Work(WorkerStats);

/// A counter of each queue: its name, what it is, and how it is made.
type Count = (&'static str, &'static str, fn(&QueueWork) -> f64);

impl fmt::Debug for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Work")
    }
}

impl Collector for Work {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let queues = self.0.queues();
        let help = "Tasks that came to their end here, by what became of them";
        let mut tasks = encoder.encode_descriptor("kailash_worker_tasks", help, None, MetricType::Counter)?;
        for work in &queues {
            for (outcome, count) in outcomes(work) {
                let labels = [("queue", work.queue.as_str()), ("outcome", outcome)];
                ConstCounter::new(count).encode(tasks.encode_family(&labels)?)?;
            }
        }
        let counters: [Count; 3] = [
            ("kailash_worker_busy_seconds", "Time that tasks took, all together", |work| {
                work.busy.as_secs_f64()
            }),
            ("kailash_worker_taken_over", "Tasks of workers that were not heard of any more", |work| {
                work.taken_over as f64
            }),
            (
                "kailash_worker_late_answers",
                "Answers that came after others had taken the task over",
                |work| work.late as f64,
            ),
        ];
        for (name, help, count) in counters {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for work in &queues {
                let counter = ConstCounter::new(count(work));
                counter.encode(family.encode_family(&[("queue", work.queue.as_str())])?)?;
            }
        }
        let help = "Tasks under way";
        let mut family =
            encoder.encode_descriptor("kailash_worker_in_flight", help, None, MetricType::Gauge)?;
        for work in &queues {
            let gauge = ConstGauge::new(i64::try_from(work.under_way).unwrap_or(i64::MAX));
            gauge.encode(family.encode_family(&[("queue", work.queue.as_str())])?)?;
        }
        let Some(bytes) = resident_bytes() else { return Ok(()) };
        let help = "Memory that the process has in use";
        let memory =
            encoder.encode_descriptor("process_resident_memory_bytes", help, None, MetricType::Gauge)?;
        ConstGauge::new(bytes).encode(memory)
    }
}

fn outcomes(work: &QueueWork) -> [(&'static str, u64); 4] {
    [
        ("finished", work.finished),
        ("failed", work.failed),
        ("given_up", work.given_up),
        ("declined", work.declined),
    ]
}

/// The memory that this process has in use, where the kernel tells.
fn resident_bytes() -> Option<i64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: i64 = line.trim().strip_suffix("kB")?.trim_end().parse().ok()?;
    Some(kibibytes << 10)
}
