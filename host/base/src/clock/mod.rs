//! The clock for timers and retention, which tolerates jumps of the wall clock.
//!
//! It follows the cluster time if the cluster stores the journals, and otherwise the host's monotonic clock. `local`
//! implements the rules, and `clock.json` in the data folder carries the time across restarts.

mod local;
mod service;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, OnceLock},
    time::{Duration, Instant, UNIX_EPOCH},
};

use futures_util::FutureExt;
use kailash_core::{
    Error, Result, RunStatus,
    exec::{Clock, SystemClock, Timestamp},
    folders::readable_paths,
    locks::MutexExt,
};
use kailash_edge::coordination::{Coordination, Coordinator};
use kailash_runtime::{ClockReading, ResumeCondition, TimerClock, task};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use self::local::{ClockCheckpoint, LocalTime, uptime};
pub use self::{
    local::{RetentionCutoff, is_set},
    service::ClockSaver,
};
use crate::{
    config::{Config, JournalStorage},
    files::write_atomically,
};

const FILE: &str = "clock.json";

/// How often the wall clock is checked for jumps.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The same while no wait depends on it.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How often the checkpoint is saved without a jump. A restart with an unset clock prolongs waits by at most this much
/// plus the downtime.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// How long a run waits for the cluster time before it starts with this host's estimate.
const SYNC_TIMEOUT: Duration = Duration::from_secs(6);
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// For this long after a start, the downtime does not count towards the age of stored runs and results.
/// The clock may be ahead, and NTP or an operator can correct it in that time.
const DOWNTIME_DOUBT: Duration = Duration::from_secs(24 * 3600);

/// The clock of a host. Clones share it.
#[derive(Clone)]
pub struct HostClock(Arc<Inner>);

struct Inner {
    system: SystemClock,
    local: Mutex<LocalTime>,
    /// `None` without a journal, because no wait survives a restart then.
    file: Option<PathBuf>,
    /// The last wall-clock time that the previous process has saved.
    stopped_at: Option<Timestamp>,
    /// The cluster, if it stores the journals.
    cluster: OnceLock<Coordinator>,
    wait_started: Notify,
}

impl HostClock {
    /// Continues from the checkpoint in the data folder. Blocks.
    pub fn open(config: &Config) -> Self {
        let system = SystemClock::default();
        let data = &config.host.data;
        let file = config.journal.enabled.then(|| data.join(FILE));
        let checkpoint = file.as_deref().and_then(load).unwrap_or_else(|| {
            // Release 0.1.0 stored deadlines in wall-clock time, and its last write is the latest time known to have passed.
            let written = if is_set(system.now()) { None } else { last_write(data) };
            ClockCheckpoint::without_skew(written.unwrap_or_else(|| system.now()))
        });

        Self(Arc::new(Inner {
            local: Mutex::new(LocalTime::resume(checkpoint, &system)),
            system,
            file,
            stopped_at: checkpoint.wall(),
            cluster: OnceLock::new(),
            wait_started: Notify::new(),
        }))
    }

    /// Follows the cluster time from now on, if the cluster stores the journals.
    pub fn follow_cluster(&self, config: &Config, coordination: &Coordination) {
        let is_shared = config.journal.enabled && config.journal.place == JournalStorage::Cluster;
        if let Some(coordinator) = coordination.if_started().filter(|_| is_shared) {
            self.0.cluster.get_or_init(|| coordinator.clone());
        }
    }

    /// Resets the steady time to the wall-clock time. Call it only at a startup without open runs. Blocks.
    pub fn reset(&self) {
        let Some(file) = &self.0.file else { return };
        let Some(checkpoint) = self.local().checkpoint(&self.0.system).reset() else { return };
        // Write the file first: after a crash, deadlines in the new time must not be compared with the old checkpoint.
        match save(file, checkpoint) {
            Ok(()) => *self.local() = LocalTime::resume(checkpoint, &self.0.system),
            Err(error) => {
                tracing::warn!(target: "kailash::host::clock", %error, "cannot save the clock's checkpoint");
            }
        }
    }

    fn local(&self) -> MutexGuard<'_, LocalTime> {
        self.0.local.locked()
    }

    fn lacks_cluster_time(&self) -> bool {
        self.0.cluster.get().is_some_and(|coordinator| coordinator.time().is_none())
    }

    /// Returns how far the steady time is ahead of the wall clock.
    pub fn skew_micros(&self) -> i64 {
        self.read().skew_micros()
    }

    /// Returns the wall-clock time of this host, for records.
    pub fn wall(&self) -> Timestamp {
        self.0.system.now()
    }

    /// Returns the time for the timers of suspended runs. Until the cluster time is known, it counts from 1970, so that
    /// a wrong clock makes no deadline due.
    pub fn timer_now(&self) -> Timestamp {
        if self.lacks_cluster_time() {
            return Timestamp::from_unix_millis(0).after(uptime(&self.0.system));
        }
        self.read().steady
    }

    /// Waits until the cluster time is known, which takes a moment after the first contact with a leader.
    pub async fn wait_for_sync(&self) {
        if !self.lacks_cluster_time() {
            return;
        }
        let started = Instant::now();
        while self.lacks_cluster_time() && started.elapsed() < SYNC_TIMEOUT {
            // Boxed, because the future of every request would grow otherwise.
            Box::pin(tokio::time::sleep(SYNC_POLL_INTERVAL)).await;
        }
    }

    /// Converts the deadline of `wait` to wall-clock time, for display.
    pub fn to_wall_clock(&self, wait: Option<ResumeCondition>) -> Option<ResumeCondition> {
        wait.map(|wait| ResumeCondition { until: wait.until.map(|until| self.read().to_wall(until)), ..wait })
    }

    /// Returns the rule that selects ended runs older than `max_age`.
    pub fn retention(&self, max_age: Duration) -> RetentionCutoff {
        let mut retention = self.local().retention(max_age, &self.0.system);

        let uptime = uptime(&self.0.system);
        if let Some(stopped_at) = self.0.stopped_at
            && uptime < DOWNTIME_DOUBT.min(max_age)
        {
            retention = retention.not_after(Some(stopped_at.after(uptime)), max_age);
        }

        match self.0.cluster.get().map(Coordinator::time) {
            None => retention,
            Some(time) => retention.not_after(time.map(|time| time.wall), max_age),
        }
    }

    /// Saves the checkpoint after each jump of the wall clock, periodically, and at `stop`. With `spares_flash`, the
    /// periodic saves happen only while runs are suspended.
    pub(crate) async fn save_until(
        self,
        spares_flash: bool,
        has_runs: impl Fn(RunStatus) -> bool,
        stop: CancellationToken,
    ) -> Result<()> {
        let mut saved: Option<(Instant, ClockCheckpoint)> = None;
        loop {
            let is_last = stop.is_cancelled();
            let checkpoint = self.checkpoint();
            let is_current = saved.is_some_and(|(at, saved)| {
                (at.elapsed() < SAVE_INTERVAL || spares_flash && !has_runs(RunStatus::Suspended))
                    && saved.has_skew_of(checkpoint)
                    && !is_last
            });
            if let Some(file) = self.0.file.clone().filter(|_| !is_current && !self.lacks_cluster_time()) {
                saved = Some((Instant::now(), checkpoint));
                if let Ok(Err(error)) = task::spawn_blocking(move || save(&file, checkpoint)).await {
                    tracing::warn!(target: "kailash::host::clock", %error, "cannot save the clock's checkpoint");
                }
            }
            if is_last {
                return Ok(());
            }
            let may_wait = has_runs(RunStatus::Suspended) || has_runs(RunStatus::Running);
            let interval = if may_wait { CHECK_INTERVAL } else { IDLE_CHECK_INTERVAL };
            tokio::select! {
                () = task::next_tick(interval) => {}
                () = self.0.wait_started.notified().then(|()| task::next_tick(CHECK_INTERVAL)) => {}
                () = stop.cancelled() => {}
            }
        }
    }

    fn checkpoint(&self) -> ClockCheckpoint {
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
        self.0.wait_started.notify_one();
        self.read()
    }
}

fn load(file: &Path) -> Option<ClockCheckpoint> {
    let read = fs::read(file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    match read {
        Ok(checkpoint) => Some(checkpoint),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(
                target: "kailash::host::clock",
                file = %file.display(),
                %error,
                "cannot read the clock's checkpoint; waits use the wall clock"
            );
            None
        }
    }
}

fn save(file: &Path, checkpoint: ClockCheckpoint) -> Result<()> {
    let text = serde_json::to_vec(&checkpoint).map_err(|error| Error::internal(error.to_string()))?;
    write_atomically(file, &text)
}

/// Returns the time of the last write to a journal in the data folder.
fn last_write(data: &Path) -> Option<Timestamp> {
    let files = ["journal/log", "cluster"].into_iter().flat_map(|folder| readable_paths(&data.join(folder)));
    let newest = files.filter_map(|file| fs::symlink_metadata(file).ok()?.modified().ok()).max()?;
    Some(Timestamp::from_unix_millis(0).after(newest.duration_since(UNIX_EPOCH).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_with_a_clock_that_is_ahead_expires_only_what_was_old_at_the_stop() {
        let folder = tempfile::tempdir().unwrap();
        let mut config = Config::default();
        config.host.data = folder.path().to_owned();
        let now = SystemClock::default().now();
        let hours_ago = |hours: i64| Timestamp::from_unix_millis(now.unix_millis() - hours * 3_600_000);
        save(&folder.path().join(FILE), ClockCheckpoint::without_skew(hours_ago(100))).unwrap();

        let retention = HostClock::open(&config).retention(Duration::from_secs(90 * 3600));

        assert!(!retention.is_expired(hours_ago(189)));
        assert!(retention.is_expired(hours_ago(191)));
    }
}
