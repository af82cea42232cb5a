//! The shared monitor handle of a host: samples that one workflow records are visible to all others.
//!
//! ```text
//! nodes, runs, flows ──> Monitoring ──> Monitor (one lock) ──> journal in a folder
//!            the machine ──> watch ─┘        every few seconds: collect, check, persist
//! ```

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Result, SyncBox,
    exec::{Clock, SystemClock},
    locks::MutexExt,
};
use tokio::{
    sync::{Notify, futures::Notified},
    time::{MissedTickBehavior, interval},
};

use super::{
    Detectors, Measurement, Metrics, Monitor, MonitorSettings, Query, Severity, Threshold,
    collect::Collector,
    collector_thread::{CollectorThread, stop_all},
    journal::{JournalStorage, MIN_VALID_CLOCK, RestoredMonitor},
    queries::read_batched,
    saved_detectors::SavedDetectors,
};

/// The edge name of the host's own machine when the caller gives none.
pub const LOCAL: &str = "local";

/// Maximum number of edge names under which the machine is watched; each needs a thread.
const MAX_WATCHES: usize = 16;

/// The time between two saves of the detectors, in microseconds.
const DETECTOR_SAVE_INTERVAL: u64 = 3_600_000_000;

/// A handle to the monitor of a host.
#[derive(Clone)]
pub struct Monitoring(Arc<SyncBox<Inner>>);

struct Inner {
    clock: Arc<dyn Clock>,
    /// Offset added to the clock while the clock is not set, in microseconds.
    clock_offset: i64,
    monitor: Mutex<Monitor>,
    /// Notified for each new notification of an alert, and when the monitor ends.
    changed: Notify,
    has_ended: AtomicBool,
    /// The journal, if the monitor is persistent. The lock serializes writes.
    storage: Arc<tokio::sync::Mutex<Option<JournalHandle>>>,
    /// When the detectors were saved; `i64::MIN` if the next write must save them.
    detectors_saved: Mutex<i64>,
    /// Collector threads by edge name.
    watches: Mutex<BTreeMap<String, CollectorThread>>,
}

struct JournalHandle {
    folder: PathBuf,
    /// `None` from a failed write until the journal is reopened.
    journal: Option<JournalStorage>,
}

impl JournalHandle {
    /// Returns the journal, and first reopens it if a failed write has broken it.
    async fn ensure_open(&mut self) -> Result<&mut JournalStorage> {
        if self.journal.as_ref().is_none_or(JournalStorage::is_broken) {
            let folder = self.folder.clone();
            let broken = self.journal.take();
            let resumed = tokio::task::spawn_blocking(move || {
                drop(broken);
                JournalStorage::resume(&folder)
            });
            let resumed = resumed.await.map_err(|error| Error::internal(error.to_string()))?;
            self.journal = Some(resumed?);
        }
        self.journal.as_mut().ok_or_else(|| Error::internal("the monitor has no journal"))
    }
}

fn has_notification(monitor: &Monitor) -> bool {
    monitor.alert_store().outbox().waiting().len() > 0
}

impl Monitoring {
    /// Creates an in-memory monitor that persists nothing.
    #[must_use]
    pub fn temporary(settings: MonitorSettings, detectors: Option<Detectors>) -> Self {
        Self::new(Monitor::new(settings, detectors), None, 0)
    }

    /// Restores a monitor from the journal in `folder`. Discards damaged data and returns the error that describes the
    /// damage. Blocks.
    ///
    /// # Errors
    /// See [`JournalStorage::open`].
    pub fn open(
        folder: &Path,
        settings: MonitorSettings,
        detectors: Option<Detectors>,
    ) -> Result<(Self, Option<Error>)> {
        let now = SystemClock::default().now().unix_micros();
        let opened = JournalStorage::open(folder, Monitor::new(settings, detectors), now)?;
        let RestoredMonitor { monitor, kept: journal, damage, now: effective_now } = opened;
        let storage = JournalHandle { folder: folder.to_owned(), journal: Some(journal) };
        Ok((Self::new(monitor, Some(storage), effective_now.saturating_sub(now)), damage))
    }

    fn new(monitor: Monitor, storage: Option<JournalHandle>, clock_offset: i64) -> Self {
        Self(Arc::new(SyncBox::new(Inner {
            clock: Arc::new(SystemClock::default()),
            clock_offset,
            monitor: Mutex::new(monitor),
            changed: Notify::new(),
            has_ended: AtomicBool::new(false),
            storage: Arc::new(tokio::sync::Mutex::new(storage)),
            detectors_saved: Mutex::new(
                SystemClock::default().now().unix_micros().saturating_add(clock_offset),
            ),
            watches: Mutex::default(),
        })))
    }

    /// Calls `f` with the locked monitor and the current time. Other callers block until `f` returns.
    pub fn with<T>(&self, f: impl FnOnce(&mut Monitor, i64) -> T) -> T {
        let now = self.now();
        self.0.update(|monitor| f(monitor, now))
    }

    /// Records a `value` of `metric` for this host. `GET /metrics` shows the latest one.
    ///
    /// # Errors
    /// Kind `Invalid` for an empty name, or a value that is not finite; kind `Limit` if the memory for samples is full.
    pub fn record(&self, metric: &str, value: f64) -> Result<()> {
        self.record_tagged(metric, &[], value)
    }

    /// Like [`record`](Self::record), in the series with these `tags`. Each series raises its own alerts.
    ///
    /// # Errors
    /// As [`record`](Self::record).
    pub fn record_tagged(&self, metric: &str, tags: &[(&str, &str)], value: f64) -> Result<()> {
        let measurement = Measurement { edge_node: LOCAL, metric, tags, value, at: None };
        Ok(self.with(|monitor, now| monitor.record_exported(now, &measurement))?)
    }

    /// Sets the threshold of `metric` for its severity. It applies to the latest values at once, and survives a restart.
    ///
    /// # Errors
    /// Kind `Invalid` for an empty name, or a value that is not finite; kind `Limit` if 1,000 custom metrics already have
    /// thresholds.
    pub fn set_threshold(&self, metric: &str, threshold: Threshold) -> Result<()> {
        self.with(|monitor, now| monitor.set_threshold(now, metric, threshold))
    }

    /// Removes the threshold of `metric` for `severity`.
    pub fn remove_threshold(&self, metric: &str, severity: Severity) {
        self.with(|monitor, now| monitor.remove_threshold(now, metric, severity));
    }

    /// Waits while the outbox of alerts is empty.
    #[doc(hidden)]
    pub async fn wait_for_notification(&self) {
        loop {
            // Register before checking, so that no notification is lost.
            let changed = self.changed();
            if has_notification(&self.0.monitor.locked()) {
                return;
            }
            changed.await;
        }
    }

    pub(super) fn changed(&self) -> Notified<'_> {
        self.0.changed.notified()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.0.has_ended.load(Ordering::SeqCst)
    }

    /// Returns the time in microseconds since the epoch. While the clock is not set, time continues from the last
    /// journal record.
    #[must_use]
    pub fn now(&self) -> i64 {
        self.0.now()
    }

    /// Returns the samples that match `query`. Holds the lock for only a few series at a time.
    #[must_use]
    pub fn query(&self, query: &Query<'_>) -> Metrics {
        let ids = self.0.monitor.locked().store().select(&query.series);
        read_batched(query, &ids, |few| self.0.monitor.locked().samples(few, query))
    }

    /// Starts a watch that collects machine metrics as `edge`, runs the checks and persists changes, once per `period`.
    ///
    /// The watch runs until [`unwatch`](Self::unwatch) is called or the last handle is dropped. An existing watch with
    /// the same period continues. One with a different period is replaced, unless it is
    /// [permanent](Self::watch_always).
    ///
    /// # Errors
    /// See [`Collector::new`]. Also kind `Unavailable` if the thread cannot be spawned, and `Limit` if there are too
    /// many watches.
    pub fn watch(&self, edge: &str, period: Duration) -> Result<()> {
        self.start_watch(edge, period, false)
    }

    /// Like [`watch`](Self::watch), but the watch is permanent: only [`end`](Self::end) stops it.
    ///
    /// # Errors
    /// See [`watch`](Self::watch).
    pub fn watch_always(&self, edge: &str, period: Duration) -> Result<()> {
        self.start_watch(edge, period, true)
    }

    fn start_watch(&self, edge: &str, period: Duration, is_permanent: bool) -> Result<()> {
        let mut watches = self.0.watches();
        if let Some(existing) = watches.get(edge)
            && existing.is_running()
            && (existing.is_permanent || (!is_permanent && existing.period == period))
        {
            return Ok(());
        }
        if watches.len() >= MAX_WATCHES && !watches.contains_key(edge) {
            let message = format!("this machine is already watched under {MAX_WATCHES} edge names");
            return Err(Error::new(ErrorKind::Limit, "monitor.watches", message)
                .with_fixed_limit("use one of those names"));
        }
        let task = collect_loop(Arc::downgrade(&self.0), Collector::new()?, edge.to_owned(), period);
        let watch = CollectorThread::spawn(task, period, is_permanent)?;
        let replaced = watches.insert(edge.to_owned(), watch);
        self.0.monitor.locked().set_active(true);
        drop(watches);
        stop_all(replaced);
        Ok(())
    }

    /// Stops the watch of `edge`, or all watches for `None`, except permanent ones. Returns whether any was stopped.
    /// Blocks for at most one second.
    pub fn unwatch(&self, edge: Option<&str>) -> bool {
        self.stop_where(|name, watch| !watch.is_permanent && edge.is_none_or(|edge| edge == name))
    }

    /// Stops all watches and receivers of alerts, and makes the next [`write`](Self::write) save the detectors. Returns
    /// whether any watch was stopped. Blocks for at most one second.
    pub fn end(&self) -> bool {
        let any_stopped = self.stop_where(|_, _| true);
        *self.0.detectors_saved.locked() = i64::MIN;
        self.0.has_ended.store(true, Ordering::SeqCst);
        self.0.changed.notify_waiters();
        any_stopped
    }

    fn stop_where(&self, predicate: impl Fn(&str, &CollectorThread) -> bool) -> bool {
        let mut watches = self.0.watches();
        let (stopped, remaining): (Vec<_>, Vec<_>) =
            std::mem::take(&mut *watches).into_iter().partition(|(name, watch)| predicate(name, watch));
        watches.extend(remaining);
        self.0.monitor.locked().set_active(!watches.is_empty());
        drop(watches);
        let any_stopped = !stopped.is_empty();
        stop_all(stopped.into_iter().map(|(_, watch)| watch));
        any_stopped
    }

    /// Persists pending changes, if the monitor has a journal.
    ///
    /// # Errors
    /// A storage failure; the next call retries.
    pub async fn write(&self) -> Result<()> {
        self.0.write().await
    }
}

impl Inner {
    fn watches(&self) -> MutexGuard<'_, BTreeMap<String, CollectorThread>> {
        self.watches.locked()
    }

    fn now(&self) -> i64 {
        let now = self.clock.now().unix_micros();
        if now < MIN_VALID_CLOCK { now.saturating_add(self.clock_offset) } else { now }
    }

    async fn write(&self) -> Result<()> {
        let mut guard = Arc::clone(&self.storage).lock_owned().await;
        let Some(storage) = &mut *guard else { return Ok(()) };
        let journal = storage.ensure_open().await?;
        let flush = self.monitor.locked().flush(self.now());
        let flush =
            flush.map_err(|error| Error::internal(format!("cannot encode the monitor's state: {error}")))?;
        let written = journal.write(flush).await;
        if written.is_err() {
            self.monitor.locked().flush_failed();
        }
        written?;
        if self.now().abs_diff(*self.detectors_saved.locked()) < DETECTOR_SAVE_INTERVAL {
            return Ok(());
        }
        *self.detectors_saved.locked() = self.now();
        let detectors = SavedDetectors::copy_from(&mut self.monitor.locked());
        let folder = storage.folder.clone();
        // The job holds the lock, so that no second write starts if this one is cancelled.
        let saved = tokio::task::spawn_blocking(move || {
            let _guard = guard;
            detectors.write(&folder)
        });
        saved.await.map_err(|error| Error::internal(error.to_string()))?
    }

    fn update<T>(&self, change: impl FnOnce(&mut Monitor) -> T) -> T {
        let mut monitor = self.monitor.locked();
        let sequence = monitor.alert_store().outbox().next_sequence();
        let result = change(&mut monitor);
        if monitor.alert_store().outbox().next_sequence() != sequence {
            self.changed.notify_waiters();
        }
        result
    }

    fn record(&self, edge_node: &str, collector: &mut Collector) {
        let now = self.now();
        let readings = collector.read(now);
        self.update(|monitor| {
            for reading in &readings {
                let tags: Vec<_> = reading.tags.iter().map(|(tag, value)| (*tag, value.as_str())).collect();
                let metric = reading.metric;
                let value = reading.value;
                let measurement = Measurement { edge_node, metric, tags: &tags, value, at: Some(now) };
                if let Err(error) = monitor.record_metric(now, &measurement) {
                    tracing::debug!(target: "kailash_edge::monitor::host", metric, %error, "cannot record a metric of the machine");
                }
            }
            monitor.tick(now);
        });
    }
}

async fn collect_loop(
    monitoring: Weak<SyncBox<Inner>>,
    mut collector: Collector,
    edge: String,
    period: Duration,
) {
    let mut ticker = interval(period.max(Duration::from_millis(100)));
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticker.tick().await;
        let Some(inner) = monitoring.upgrade() else { return };
        inner.record(&edge, &mut collector);
        if let Err(error) = inner.write().await {
            tracing::warn!(target: "kailash_edge::monitor::host", %error, "cannot save the monitor's history");
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;
    use crate::monitor::{FaultKind, series::Selector};

    fn samples(monitoring: &Monitoring) -> usize {
        let series = Selector { edge: Some("here"), ..Selector::default() };
        let query = Query { series, from: 0, to: i64::MAX, step: None, limit: 1000 };
        monitoring.query(&query).count
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn machine_metrics_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Monitoring::open(&folder.path().join("monitor"), MonitorSettings::default(), None);
        let (monitoring, damage) = open().unwrap();
        assert!(damage.is_none());
        monitoring.watch("here", Duration::from_millis(100)).unwrap();
        while samples(&monitoring) < 10 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(monitoring.unwatch(None) && !monitoring.unwatch(None));
        // Simulate a write that broke the journal.
        monitoring.0.storage.lock().await.as_mut().unwrap().journal = None;
        monitoring.write().await.unwrap();
        let before = samples(&monitoring);
        drop(monitoring);
        let (reopened, _) = open().unwrap();
        assert!(samples(&reopened) >= before, "{} of {before}", samples(&reopened));
    }

    #[tokio::test(start_paused = true)]
    async fn receiver_sleeps_until_an_alert_is_raised() {
        let monitoring = Monitoring::temporary(MonitorSettings::default(), None);
        let hour = Duration::from_secs(3600);
        let mut waiting = Box::pin(monitoring.wait_for_notification());
        assert!(timeout(hour, &mut waiting).await.is_err());
        let kind = FaultKind { name: "jammed", tag: "belt" };
        monitoring.with(|monitor, now| monitor.raise_fault(now, kind, "north", "it is jammed".into()));
        timeout(hour, waiting).await.unwrap();
        timeout(hour, monitoring.wait_for_notification()).await.unwrap();
    }

    #[test]
    fn permanent_watch_is_not_replaced_or_unwatched() {
        let monitoring = Monitoring::temporary(MonitorSettings::default(), None);
        let short = Duration::from_secs(1);
        let long = Duration::from_secs(60);
        monitoring.watch_always(LOCAL, short).unwrap();
        monitoring.watch(LOCAL, long).unwrap();
        monitoring.watch("other", long).unwrap();
        assert_eq!(monitoring.0.watches()[LOCAL].period, short);
        assert!(monitoring.unwatch(None) && !monitoring.unwatch(None));
        assert!(monitoring.0.watches()[LOCAL].is_running());
        assert!(monitoring.end() && !monitoring.end());
    }
}
