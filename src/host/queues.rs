//! The queues of a host's workers, among its metrics: asked from Redis when somebody looks at them, and within bounds.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result};
use kailash_runtime::{Fleet, QueueState, WorkerInfo};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};
use tokio::time::Instant;

/// How long what was seen is told without another look.
const FRESH: Duration = Duration::from_secs(5);
/// How long Redis may take to answer.
const PATIENCE: Duration = Duration::from_secs(2);

/// What stands in Redis for drivers and workers. Clones are the same.
#[derive(Clone)]
pub(super) struct Queues(Arc<Inner>);

struct Inner {
    fleet: Fleet,
    /// When it was looked last. Whoever looks holds it; others wait and see the same.
    looked: tokio::sync::Mutex<Option<Instant>>,
    /// None if Redis did not answer.
    seen: Mutex<Option<Seen>>,
}

/// A metric of each queue: its name, what it is, and how it is made.
type Figure<'f> = (&'static str, &'static str, &'f dyn Fn(&QueueState) -> f64);

struct Seen {
    queues: Vec<QueueState>,
    workers: Vec<WorkerInfo>,
    dead_letters: u64,
}

impl Seen {
    async fn of(fleet: &Fleet) -> Result<Self> {
        let (queues, workers) = (fleet.queues().await?, fleet.workers().await?);
        Ok(Self { queues, workers, dead_letters: fleet.dead_letter_count().await? })
    }
}

impl Queues {
    pub(super) fn new(fleet: Fleet) -> Self {
        Self(Arc::new(Inner { fleet, looked: tokio::sync::Mutex::default(), seen: Mutex::default() }))
    }

    /// Asks Redis, unless that was done lately.
    pub(super) async fn look(&self) {
        let mut looked = self.0.looked.lock().await;
        if looked.is_some_and(|at| at.elapsed() < FRESH) {
            return;
        }
        let seen = tokio::time::timeout(PATIENCE, Seen::of(&self.0.fleet)).await;
        if seen.is_err() {
            // It may lead to a server that is gone, and nobody would hear of that for long.
            self.0.fleet.reset_connection().await;
        }
        let late = |_| Err(Error::new(ErrorKind::Timeout, "broker.late", "Redis does not answer in time"));
        let seen =
            seen.unwrap_or_else(late).inspect_err(|error| tracing::debug!(%error, "no metrics of queues"));
        *self.seen() = seen.ok();
        *looked = Some(Instant::now());
    }

    fn seen(&self) -> MutexGuard<'_, Option<Seen>> {
        self.0.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Queues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Queues")
    }
}

impl Collector for Queues {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let seen = self.seen();
        let mut one = |name, help, value: u64| {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
        };
        one("broker_up", "Whether Redis answered when it was asked last", u64::from(seen.is_some()))?;
        let Some(Seen { queues, workers, dead_letters }) = &*seen else { return Ok(()) };
        one("workers", "Workers that are heard of", workers.len() as u64)?;
        one("dead_letters", "Tasks that were put aside", *dead_letters)?;
        let serving = |queue: &QueueState| workers.iter().filter(|worker| worker.serves(&queue.name)).count();
        let oldest = |queue: &QueueState| queue.oldest_ms.unwrap_or(0) as f64 / 1e3;
        let figures: [Figure<'_>; 6] = [
            ("queue_depth", "Tasks of a queue, those under way among them", &|queue| {
                (queue.waiting + queue.under_way) as f64
            }),
            ("queue_lag", "Tasks that no worker holds", &|queue| queue.waiting as f64),
            ("queue_in_flight", "Tasks that a worker holds", &|queue| queue.under_way as f64),
            ("queue_redelivered", "Tasks in flight that were taken more than once", &|queue| {
                queue.again as f64
            }),
            ("queue_oldest_age_seconds", "The age of the oldest task, 0 without one", &oldest),
            ("queue_workers", "Workers that serve a queue", &|queue| serving(queue) as f64),
        ];
        for (name, help, figure) in figures.into_iter().filter(|_| !queues.is_empty()) {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for queue in queues {
                let gauge = ConstGauge::new(figure(queue));
                gauge.encode(family.encode_family(&[("queue", queue.name.as_str())])?)?;
            }
        }
        Ok(())
    }
}
