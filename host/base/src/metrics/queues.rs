//! Exports queue and worker metrics, which it reads from Redis on demand, with a cache and a timeout.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result, locks::MutexExt};
use kailash_runtime::{Fleet, QueueState, WorkerInfo, task};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};
use tokio::{
    runtime::Handle,
    time::{Instant, sleep},
};

/// How long a snapshot is served without a new query.
const CACHE_TTL: Duration = Duration::from_secs(5);
/// The timeout for the queries to Redis.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Collects the state of queues and workers in Redis. Clones share the cache.
#[derive(Clone)]
pub(super) struct QueueMetrics(Arc<Inner>);

struct Inner {
    fleet: Fleet,
    executor: Handle,
    /// The time of the last refresh. Locked during a refresh, so that concurrent scrapes share one result.
    refreshed_at: tokio::sync::Mutex<Option<Instant>>,
    /// `None` if the last query failed.
    snapshot: Mutex<Option<FleetSnapshot>>,
}

/// A per-queue gauge: its name, its help text and the function that computes it.
type QueueGauge<'f> = (&'static str, &'static str, &'f dyn Fn(&QueueState) -> f64);

struct FleetSnapshot {
    queues: Vec<QueueState>,
    workers: Vec<WorkerInfo>,
    dead_letters: u64,
}

impl FleetSnapshot {
    async fn fetch(fleet: &Fleet) -> Result<Self> {
        let queues = fleet.queues().await?;
        let workers = fleet.workers().await?;
        Ok(Self { queues, workers, dead_letters: fleet.dead_letter_count().await? })
    }
}

impl QueueMetrics {
    pub(super) fn new(fleet: Fleet) -> Self {
        Self(Arc::new(Inner {
            fleet,
            executor: Handle::current(),
            refreshed_at: tokio::sync::Mutex::default(),
            snapshot: Mutex::default(),
        }))
    }

    /// Keeps the snapshot recent for as long as this collector exists.
    pub(super) fn refresh_in_background(&self) {
        let weak = Arc::downgrade(&self.0);
        let refreshing = async move {
            while let Some(inner) = weak.upgrade() {
                Self(inner).refresh().await;
                sleep(CACHE_TTL).await;
            }
        };
        let _entered = self.0.executor.enter();
        task::spawn(refreshing);
    }

    /// Queries Redis, unless the snapshot is recent.
    pub(super) async fn refresh(&self) {
        let mut refreshed_at = self.0.refreshed_at.lock().await;
        if refreshed_at.is_some_and(|at| at.elapsed() < CACHE_TTL) {
            return;
        }
        let snapshot = tokio::time::timeout(QUERY_TIMEOUT, FleetSnapshot::fetch(&self.0.fleet)).await;
        if snapshot.is_err() {
            // The connection may lead to a dead server, which would go unnoticed for a long time.
            self.0.fleet.reset_connection().await;
        }
        let timed_out =
            |_| Err(Error::new(ErrorKind::Timeout, "broker.late", "Redis did not respond in time"));
        let snapshot = snapshot.unwrap_or_else(timed_out).inspect_err(|error| {
            tracing::debug!(
                target: "kailash::host::metrics::queues",
                %error,
                "cannot read the queue metrics"
            );
        });
        *self.snapshot() = snapshot.ok();
        *refreshed_at = Some(Instant::now());
    }

    fn snapshot(&self) -> MutexGuard<'_, Option<FleetSnapshot>> {
        self.0.snapshot.locked()
    }
}

impl fmt::Debug for QueueMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("QueueMetrics")
    }
}

impl Collector for QueueMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let snapshot = self.snapshot();
        let mut encode_gauge = |name, help, value: u64| {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
        };
        encode_gauge(
            "broker_up",
            "Whether Redis responded to the last query",
            u64::from(snapshot.is_some()),
        )?;
        let Some(FleetSnapshot { queues, workers, dead_letters }) = &*snapshot else { return Ok(()) };
        encode_gauge("workers", "Workers with a recent heartbeat", workers.len() as u64)?;
        encode_gauge("dead_letters", "Tasks in the dead-letter queue", *dead_letters)?;
        let serving = |queue: &QueueState| workers.iter().filter(|worker| worker.serves(&queue.name)).count();
        let oldest = |queue: &QueueState| queue.oldest_ms.unwrap_or(0) as f64 / 1e3;
        let gauges: [QueueGauge<'_>; 6] = [
            ("queue_depth", "Tasks in a queue, including those in flight", &|queue| {
                (queue.waiting + queue.under_way) as f64
            }),
            ("queue_lag", "Tasks that no worker holds", &|queue| queue.waiting as f64),
            ("queue_in_flight", "Tasks that a worker holds", &|queue| queue.under_way as f64),
            ("queue_redelivered", "Tasks in flight that were delivered more than once", &|queue| {
                queue.again as f64
            }),
            ("queue_oldest_age_seconds", "Age of the oldest task, or 0 if the queue is empty", &oldest),
            ("queue_workers", "Workers that serve a queue", &|queue| serving(queue) as f64),
        ];
        for (name, help, value_of) in gauges.into_iter().filter(|_| !queues.is_empty()) {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for queue in queues {
                let gauge = ConstGauge::new(value_of(queue));
                gauge.encode(family.encode_family(&[("queue", queue.name.as_str())])?)?;
            }
        }
        Ok(())
    }
}
