//! The clock of a host's waits and of its retention: it follows the cluster where the cluster keeps the journals, and else
//! the host's own monotonic clock. `local` holds the rules, and `clock.json` in the data folder links one start to the next.

mod local;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::{Duration, Instant, UNIX_EPOCH},
};

use kailash_core::{
    Error, Result,
    exec::{Clock, SystemClock, Timestamp},
};
use kailash_edge::coordination::{Coordination, Coordinator};
use kailash_runtime::{ClockReading, ResumeCondition, TimerClock};
use tokio_util::sync::CancellationToken;

use self::local::{Checkpoint, LocalTime, uptime};
pub(super) use self::local::{Retention, is_set};
use super::{
    config::{Config, JournalPlace},
    whole_file,
};

const FILE: &str = "clock.json";

/// How often the wall clock is checked for jumps.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the checkpoint is saved without a jump. A restart with an unset clock prolongs waits by this much at most,
/// beside the downtime.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// How long a run waits for the cluster time before it starts with this host's estimate.
const SYNC_TIMEOUT: Duration = Duration::from_secs(6);
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The clock of a host. Clones share it.
#[derive(Clone)]
pub(super) struct HostClock(Arc<Inner>);

struct Inner {
    system: SystemClock,
    local: Mutex<LocalTime>,
    /// None without a journal: no wait survives a restart then.
    file: Option<PathBuf>,
    /// The cluster, if it keeps the journals.
    cluster: OnceLock<Coordinator>,
}

impl HostClock {
    /// Continues from the checkpoint in the data folder. Blocks.
    pub(super) fn open(config: &Config) -> Self {
        let (system, data) = (SystemClock::default(), &config.host.data);
        let file = config.journal.enabled.then(|| data.join(FILE));
        let checkpoint = file.as_deref().and_then(load).unwrap_or_else(|| {
            // Release 0.1.0 stored deadlines in wall-clock time, and its last write is the latest time known to have passed.
            let written = if is_set(system.now()) { None } else { last_write(data) };
            Checkpoint::without_skew(written.unwrap_or_else(|| system.now()))
        });
        let local = Mutex::new(LocalTime::resume(checkpoint, &system));
        Self(Arc::new(Inner { system, local, file, cluster: OnceLock::new() }))
    }

    /// Follows the cluster time from now on, if the cluster keeps the journals.
    pub(super) fn follow(&self, config: &Config, coordination: &Coordination) {
        let is_shared = config.journal.enabled && config.journal.place == JournalPlace::Cluster;
        if let Some(coordinator) = coordination.if_started().filter(|_| is_shared) {
            self.0.cluster.get_or_init(|| coordinator.clone());
        }
    }

    /// Lets the steady time equal the wall-clock time again. Only for a start at which no run is open. Blocks.
    pub(super) fn reset(&self) {
        let Some(file) = &self.0.file else { return };
        let Some(checkpoint) = self.local().checkpoint(&self.0.system).reset() else { return };
        // The file first: deadlines on the new time must not meet the old checkpoint after a crash.
        match save(file, checkpoint) {
            Ok(()) => *self.local() = LocalTime::resume(checkpoint, &self.0.system),
            Err(error) => tracing::warn!(%error, "cannot save the clock's checkpoint"),
        }
    }

    fn local(&self) -> MutexGuard<'_, LocalTime> {
        self.0.local.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lacks_cluster_time(&self) -> bool {
        self.0.cluster.get().is_some_and(|coordinator| coordinator.time().is_none())
    }

    /// How far the steady time is ahead of the wall clock.
    pub(super) fn skew_micros(&self) -> i64 {
        self.read().skew_micros()
    }

    /// The wall-clock time of this host, for records.
    pub(super) fn wall(&self) -> Timestamp {
        self.0.system.now()
    }

    /// The time that the timers of suspended runs are compared with. Until the cluster time is known it starts in 1970, so
    /// that no deadline of a journal is due by a wrong clock.
    pub(super) fn timer_now(&self) -> Timestamp {
        if self.lacks_cluster_time() {
            return Timestamp::from_unix_millis(0).after(uptime(&self.0.system));
        }
        self.read().steady
    }

    /// Waits until the cluster time is known, which takes a moment after the first contact with a leader.
    pub(super) async fn synchronized(&self) {
        if !self.lacks_cluster_time() {
            return;
        }
        let began = Instant::now();
        while self.lacks_cluster_time() && began.elapsed() < SYNC_TIMEOUT {
            // Boxed, because the future of every request would grow otherwise.
            Box::pin(tokio::time::sleep(SYNC_POLL_INTERVAL)).await;
        }
    }

    /// `wait` with its deadline in wall-clock time, for display.
    pub(super) fn shown(&self, wait: Option<ResumeCondition>) -> Option<ResumeCondition> {
        wait.map(|wait| ResumeCondition { until: wait.until.map(|until| self.read().to_wall(until)), ..wait })
    }

    /// Which ended runs are older than `keep`.
    pub(super) fn retention(&self, keep: Duration) -> Retention {
        let retention = self.local().retention(keep, &self.0.system);
        match self.0.cluster.get().map(Coordinator::time) {
            None => retention,
            Some(time) => retention.not_after(time.map(|time| time.wall), keep),
        }
    }

    /// Saves the checkpoint after each jump of the wall clock, periodically, and at `stop`.
    pub(super) async fn save_until(self, stop: CancellationToken) -> Result<()> {
        let mut saved: Option<(Instant, Checkpoint)> = None;
        loop {
            let is_last = stop.is_cancelled();
            let checkpoint = self.checkpoint();
            let is_current = saved.is_some_and(|(at, saved)| {
                at.elapsed() < SAVE_INTERVAL && saved.has_skew_of(checkpoint) && !is_last
            });
            if let Some(file) = self.0.file.clone().filter(|_| !is_current && !self.lacks_cluster_time()) {
                saved = Some((Instant::now(), checkpoint));
                if let Ok(Err(error)) = tokio::task::spawn_blocking(move || save(&file, checkpoint)).await {
                    tracing::warn!(%error, "cannot save the clock's checkpoint");
                }
            }
            if is_last {
                return Ok(());
            }
            stop.run_until_cancelled(tokio::time::sleep(CHECK_INTERVAL)).await;
        }
    }

    fn checkpoint(&self) -> Checkpoint {
        let mut local = self.local();
        if let Some(time) = self.0.cluster.get().and_then(Coordinator::time) {
            local.set(time.steady, &self.0.system);
        }
        local.checkpoint(&self.0.system)
    }
}

impl TimerClock for HostClock {
    fn read(&self) -> ClockReading {
        match self.0.cluster.get().and_then(Coordinator::time) {
            Some(time) => ClockReading::new(self.wall(), time.steady),
            None => self.local().read(&self.0.system),
        }
    }

    fn start_wait(&self) -> ClockReading {
        self.local().start_wait(&self.0.system);
        self.read()
    }
}

fn load(file: &Path) -> Option<Checkpoint> {
    let read = fs::read(file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    match read {
        Ok(checkpoint) => Some(checkpoint),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(file = %file.display(), %error, "cannot read the clock's checkpoint; waits use the wall clock");
            None
        }
    }
}

fn save(file: &Path, checkpoint: Checkpoint) -> Result<()> {
    let text = serde_json::to_vec(&checkpoint).map_err(|error| Error::internal(error.to_string()))?;
    whole_file(file, &text)
}

/// When a journal in the data folder was last written.
fn last_write(data: &Path) -> Option<Timestamp> {
    let files =
        ["journal/log", "cluster"].into_iter().filter_map(|folder| fs::read_dir(data.join(folder)).ok());
    let newest = files.flatten().filter_map(|file| file.ok()?.metadata().ok()?.modified().ok()).max()?;
    Some(Timestamp::from_unix_millis(0).after(newest.duration_since(UNIX_EPOCH).ok()?))
}
