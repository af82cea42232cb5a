//! The monitor of a host, as everything in that reaches it: what one workflow records, the next one sees.
//!
//! ```text
//! nodes, runs, flows ──> Monitoring ──> Monitor (one lock) ──> journal in a folder
//!            the machine ──> watch ─┘        every few seconds: read, check, write down
//! ```

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, mpsc},
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Result,
    exec::{Clock, SystemClock},
};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    Detectors, Measurement, Metrics, Monitor, MonitorSettings, Query,
    answers::gather,
    collect::Collector,
    journal::{CLOCK_IS_SET, Kept, Opened},
};

/// What the machine of a host is called where nobody names an edge.
pub const LOCAL: &str = "local";

/// The most names under which the machine is watched: each takes a thread.
const MOST: usize = 16;

/// How long is waited for watches that end. One that reads a disk which does not answer may never do.
const PATIENCE: Duration = Duration::from_secs(1);

/// A handle to the monitor of a host.
#[derive(Clone)]
pub struct Monitoring(Arc<Inner>);

struct Inner {
    clock: Arc<dyn Clock>,
    /// What is added to the clock while that is not set, in microseconds.
    ahead: i64,
    monitor: Mutex<Monitor>,
    /// Where it is written down, if it is; one write at a time.
    storage: tokio::sync::Mutex<Option<Storage>>,
    /// By the name of the edge.
    watches: Mutex<BTreeMap<String, Watch>>,
}

struct Storage {
    folder: PathBuf,
    /// None after it broke, until it could be opened again.
    kept: Option<Kept>,
}

impl Storage {
    /// The journal, opened again if a write had broken it.
    async fn kept(&mut self) -> Result<&mut Kept> {
        if self.kept.as_ref().is_none_or(Kept::is_broken) {
            let (folder, broken) = (self.folder.clone(), self.kept.take());
            let resumed = tokio::task::spawn_blocking(move || {
                drop(broken);
                Kept::resume(&folder)
            });
            let resumed = resumed.await.map_err(|error| Error::internal(error.to_string()))?;
            self.kept = Some(resumed?);
        }
        self.kept.as_mut().ok_or_else(|| Error::internal("a monitor has no journal"))
    }
}

/// A thread of its own that reads the machine: no executor has to live as long.
struct Watch {
    every: Duration,
    is_lasting: bool,
    end: DropGuard,
    /// Told when the thread ends; closed without a word if it panicked.
    ended: mpsc::Receiver<()>,
}

impl Watch {
    fn begin(monitoring: Weak<Inner>, edge: &str, every: Duration, is_lasting: bool) -> Result<Self> {
        let lost =
            |error: std::io::Error| Error::new(ErrorKind::Unavailable, "monitor.watch", error.to_string());
        let (collector, end) = (Collector::new()?, CancellationToken::new());
        let executor = tokio::runtime::Builder::new_current_thread().enable_time().build().map_err(lost)?;
        let watching = watching(monitoring, collector, edge.to_owned(), every);
        let watching = end.clone().run_until_cancelled_owned(watching);
        let (sender, ended) = mpsc::channel();
        let thread = std::thread::Builder::new().name("monitor".to_owned());
        let work = move || {
            executor.block_on(watching);
            // Nobody may wait any more.
            sender.send(()).ok();
        };
        thread.spawn(work).map_err(lost)?;
        Ok(Self { every, is_lasting, end: end.drop_guard(), ended })
    }

    fn is_running(&self) -> bool {
        matches!(self.ended.try_recv(), Err(mpsc::TryRecvError::Empty))
    }
}

/// Ends `watches` and waits for them, but not for ever.
fn end_all(watches: impl IntoIterator<Item = Watch>) {
    let end = |Watch { end, ended, .. }: Watch| {
        drop(end);
        ended
    };
    let ending: Vec<_> = watches.into_iter().map(end).collect();
    let mut patience = PATIENCE;
    for ended in ending {
        match ended.recv_timeout(patience) {
            Ok(()) => {}
            Err(mpsc::RecvTimeoutError::Disconnected) => {
                tracing::error!(target: "kailash_edge::monitor::host", "the collector of machine metrics panicked");
            }
            Err(mpsc::RecvTimeoutError::Timeout) => {
                tracing::warn!(target: "kailash_edge::monitor::host", "the collector of machine metrics does not stop and is abandoned");
                patience = Duration::ZERO;
            }
        }
    }
}

impl Monitoring {
    /// One that forgets everything with the process.
    #[must_use]
    pub fn temporary(settings: MonitorSettings, detectors: Option<Detectors>) -> Self {
        Self::new(Monitor::new(settings, detectors), None, 0)
    }

    /// One that goes on with what lies in `folder`. What was damaged there is forgotten, and told. Blocks.
    ///
    /// # Errors
    /// As [`Kept::open`].
    pub fn open(
        folder: &Path,
        settings: MonitorSettings,
        detectors: Option<Detectors>,
    ) -> Result<(Self, Option<Error>)> {
        let now = SystemClock::default().now().unix_micros();
        let opened = Kept::open(folder, Monitor::new(settings, detectors), now)?;
        let Opened { monitor, kept, damage, now: counts } = opened;
        let storage = Storage { folder: folder.to_owned(), kept: Some(kept) };
        Ok((Self::new(monitor, Some(storage), counts.saturating_sub(now)), damage))
    }

    fn new(monitor: Monitor, storage: Option<Storage>, ahead: i64) -> Self {
        Self(Arc::new(Inner {
            clock: Arc::new(SystemClock::default()),
            ahead,
            monitor: Mutex::new(monitor),
            storage: tokio::sync::Mutex::new(storage),
            watches: Mutex::default(),
        }))
    }

    /// Asks or tells the monitor something, with the time that it is now. Others wait meanwhile.
    pub fn with<T>(&self, work: impl FnOnce(&mut Monitor, i64) -> T) -> T {
        let now = self.now();
        work(&mut self.0.lock(), now)
    }

    /// The time, in microseconds since the epoch. While the clock is not set, it goes on from what was written last.
    #[must_use]
    pub fn now(&self) -> i64 {
        self.0.now()
    }

    /// The samples asked for. Others wait only while a few series are read.
    #[must_use]
    pub fn query(&self, query: &Query<'_>) -> Metrics {
        let ids = self.0.lock().store().select(&query.series);
        gather(query, &ids, |few| self.0.lock().samples(few, query))
    }

    /// Reads the machine as `edge`, checks everything and writes down what is new, every `every`, until somebody says
    /// [`rest`](Self::rest) or nobody holds a handle any more. One that does so already goes on; with another interval it is
    /// replaced, unless it is [lasting](Self::watch_always).
    ///
    /// # Errors
    /// As [`Collector::new`]; kind `Unavailable` if there can be no thread for it, `Limit` if there are too many.
    pub fn watch(&self, edge: &str, every: Duration) -> Result<()> {
        self.begin(edge, every, false)
    }

    /// As [`watch`](Self::watch), but only [`end`](Self::end) ends it.
    ///
    /// # Errors
    /// As [`watch`](Self::watch).
    pub fn watch_always(&self, edge: &str, every: Duration) -> Result<()> {
        self.begin(edge, every, true)
    }

    fn begin(&self, edge: &str, every: Duration, is_lasting: bool) -> Result<()> {
        let mut watches = self.0.watches();
        if let Some(known) = watches.get(edge)
            && known.is_running()
            && (known.is_lasting || (!is_lasting && known.every == every))
        {
            return Ok(());
        }
        if watches.len() >= MOST && !watches.contains_key(edge) {
            let message = format!("this machine is watched under {MOST} names already");
            return Err(Error::new(ErrorKind::Limit, "monitor.watches", message));
        }
        let watch = Watch::begin(Arc::downgrade(&self.0), edge, every, is_lasting)?;
        let before = watches.insert(edge.to_owned(), watch);
        self.0.lock().set_active(true);
        drop(watches);
        end_all(before);
        Ok(())
    }

    /// Ends the watch as `edge`, or all if none is named, but no lasting one. Returns whether there was one. Blocks for a
    /// second at most.
    pub fn rest(&self, edge: Option<&str>) -> bool {
        self.end_where(|name, watch| !watch.is_lasting && edge.is_none_or(|edge| edge == name))
    }

    /// Ends every watch. Returns whether there was one. Blocks for a second at most.
    pub fn end(&self) -> bool {
        self.end_where(|_, _| true)
    }

    fn end_where(&self, ends: impl Fn(&str, &Watch) -> bool) -> bool {
        let mut watches = self.0.watches();
        let (ended, left): (Vec<_>, Vec<_>) =
            std::mem::take(&mut *watches).into_iter().partition(|(name, watch)| ends(name, watch));
        watches.extend(left);
        self.0.lock().set_active(!watches.is_empty());
        drop(watches);
        let is_any = !ended.is_empty();
        end_all(ended.into_iter().map(|(_, watch)| watch));
        is_any
    }

    /// Writes down what is new, if this monitor does so.
    ///
    /// # Errors
    /// Failing storage; it is tried again the next time.
    pub async fn write(&self) -> Result<()> {
        self.0.write().await
    }
}

impl Inner {
    fn lock(&self) -> MutexGuard<'_, Monitor> {
        self.monitor.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn watches(&self) -> MutexGuard<'_, BTreeMap<String, Watch>> {
        self.watches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> i64 {
        let now = self.clock.now().unix_micros();
        if now < CLOCK_IS_SET { now.saturating_add(self.ahead) } else { now }
    }

    async fn write(&self) -> Result<()> {
        let mut storage = self.storage.lock().await;
        let Some(storage) = &mut *storage else { return Ok(()) };
        let kept = storage.kept().await?;
        let flush = self.lock().flush(self.now());
        let flush =
            flush.map_err(|error| Error::internal(format!("a monitor cannot be written: {error}")))?;
        let written = kept.write(flush).await;
        if written.is_err() {
            self.lock().flush_failed();
        }
        written
    }

    fn record(&self, edge_node: &str, collector: &mut Collector) {
        let now = self.now();
        let readings = collector.read(now);
        let mut monitor = self.lock();
        for reading in &readings {
            let tags: Vec<_> = reading.tags.iter().map(|(tag, value)| (*tag, value.as_str())).collect();
            let (metric, value) = (reading.metric, reading.value);
            let measured = Measurement { edge_node, metric, tags: &tags, value, at: Some(now) };
            if let Err(error) = monitor.record_metric(now, &measured) {
                tracing::debug!(target: "kailash_edge::monitor::host", metric, %error, "cannot record a metric of the machine");
            }
        }
        monitor.tick(now);
    }
}

async fn watching(monitoring: Weak<Inner>, mut collector: Collector, edge: String, every: Duration) {
    let mut clock = interval(every.max(Duration::from_millis(100)));
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        clock.tick().await;
        let Some(inner) = monitoring.upgrade() else { return };
        inner.record(&edge, &mut collector);
        if let Err(error) = inner.write().await {
            tracing::warn!(target: "kailash_edge::monitor::host", %error, "cannot save the monitor's history");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitor::series::Selector;

    fn samples(monitoring: &Monitoring) -> usize {
        let series = Selector { edge: Some("here"), ..Selector::default() };
        let query = Query { series, from: 0, to: i64::MAX, step: None, limit: 1000 };
        monitoring.query(&query).count
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_watched_machine_is_known_after_the_process_too() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Monitoring::open(&folder.path().join("monitor"), MonitorSettings::default(), None);
        let (monitoring, damage) = open().unwrap();
        assert!(damage.is_none());
        monitoring.watch("here", Duration::from_millis(100)).unwrap();
        while samples(&monitoring) < 10 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(monitoring.rest(None) && !monitoring.rest(None));
        // As after a write that broke it.
        monitoring.0.storage.lock().await.as_mut().unwrap().kept = None;
        monitoring.write().await.unwrap();
        let before = samples(&monitoring);
        drop(monitoring);
        let (again, _) = open().unwrap();
        assert!(samples(&again) >= before, "{} of {before}", samples(&again));
    }

    #[test]
    fn a_lasting_watch_is_neither_replaced_nor_ended_by_others() {
        let monitoring = Monitoring::temporary(MonitorSettings::default(), None);
        let (often, seldom) = (Duration::from_secs(1), Duration::from_secs(60));
        monitoring.watch_always(LOCAL, often).unwrap();
        monitoring.watch(LOCAL, seldom).unwrap();
        monitoring.watch("other", seldom).unwrap();
        assert_eq!(monitoring.0.watches()[LOCAL].every, often);
        assert!(monitoring.rest(None) && !monitoring.rest(None));
        assert!(monitoring.0.watches()[LOCAL].is_running());
        assert!(monitoring.end() && !monitoring.end());
    }
}
