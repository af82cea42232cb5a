//! Writing without a thread: a simulated disk schedules the writer's work itself.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use super::writer::{DISK_FULL_RETRY, LogWriter};
use crate::locks::MutexExt;

/// A step of a log's writer.
pub type Work = Box<dyn FnOnce() + Send>;

/// Executes the writes of logs in place of writer threads. It receives a minimum delay and a step, which it must run
/// once. With a zero delay, it may run the step immediately. Jobs that are queued during the delay join the same write.
pub type Runner = Arc<dyn Fn(Duration, Work) + Send + Sync>;

/// A writer whose steps a runner executes.
pub(super) struct ScheduledWriter {
    writer: Mutex<LogWriter>,
    runner: Runner,
    /// Whether the runner holds a step that has not started.
    is_scheduled: AtomicBool,
}

impl ScheduledWriter {
    pub(super) fn new(writer: LogWriter, runner: Runner) -> Arc<Self> {
        Arc::new(Self { writer: Mutex::new(writer), runner, is_scheduled: AtomicBool::new(false) })
    }

    /// Schedules a write of the queued jobs.
    pub(super) fn wake(self: &Arc<Self>) {
        self.schedule(Duration::ZERO);
    }

    fn schedule(self: &Arc<Self>, delay: Duration) {
        if !self.is_scheduled.swap(true, Ordering::SeqCst) {
            let writer = Arc::clone(self);
            (self.runner)(delay, Box::new(move || writer.run_step()));
        }
    }

    fn run_step(self: &Arc<Self>) {
        self.is_scheduled.store(false, Ordering::SeqCst);
        let is_full = self.writer.locked().drain();
        if is_full {
            self.schedule(DISK_FULL_RETRY);
        }
    }

    /// Writes the queued jobs now, without waiting for the runner.
    pub(super) fn finish(&self) {
        self.writer.locked().finish();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use bytes::Bytes;
    use pollster::block_on;

    use super::*;
    use crate::{
        Result,
        log::{LogSettings, SegmentLog},
        testing::SimulatedDisk,
    };

    const SMALL_SEGMENTS: LogSettings = LogSettings {
        segment_bytes: 300,
        wait_for_room: false,
        patience: Duration::ZERO,
        without_gaps: false,
    };

    fn body(n: u8) -> Bytes {
        vec![n; 50].into()
    }

    /// The steps that a runner received, each with its delay.
    type PendingWork = Arc<Mutex<VecDeque<(Duration, Work)>>>;

    /// Returns a disk and a log whose writer only runs when `step` is called.
    fn log_with_manual_runner(settings: LogSettings) -> (SimulatedDisk, SegmentLog, PendingWork) {
        let disk = SimulatedDisk::default();
        let pending = PendingWork::default();
        let runner: Runner = Arc::new({
            let pending = pending.clone();
            move |delay, work| pending.lock().unwrap().push_back((delay, work))
        });
        disk.set_runner(Some(runner));
        let log = SegmentLog::open(disk.clone(), settings).unwrap();
        (disk, log, pending)
    }

    /// Runs the next pending step and returns its delay.
    fn step(pending: &PendingWork) -> Duration {
        let (delay, work) = pending.lock().unwrap().pop_front().expect("a step is scheduled");
        work();
        delay
    }

    #[test]
    fn log_writes_only_when_the_runner_runs_a_step() {
        let (disk, log, pending) = log_with_manual_runner(SMALL_SEGMENTS);
        let appends: Vec<_> = (0..3).map(|n| log.append(vec![body(n)]).unwrap()).collect();
        let truncation = log.truncate(2).unwrap();
        assert_eq!(
            (log.next(), pending.lock().unwrap().len(), disk.syncs()),
            (0, 1, 0),
            "nothing is written before the first step"
        );
        assert!(step(&pending).is_zero());
        assert_eq!(appends.into_iter().map(block_on).collect::<Result<Vec<_>>>().unwrap(), [0, 1, 2]);
        assert_eq!(
            (block_on(truncation).unwrap(), log.next(), disk.syncs()),
            (2, 2, 2),
            "one sync for all appends, one for the truncation"
        );
        drop(log.append(vec![body(2)]).unwrap());
        drop(log);
        assert_eq!(
            SegmentLog::open(disk.after_power_loss(0), SMALL_SEGMENTS).unwrap().next(),
            3,
            "queued records are written on drop"
        );
    }

    #[test]
    fn runner_retries_a_full_disk_after_a_delay() {
        let (disk, log, pending) =
            log_with_manual_runner(LogSettings { wait_for_room: true, ..SMALL_SEGMENTS });
        disk.set_capacity(Some(60));
        let first = log.append(vec![body(0)]).unwrap();
        step(&pending);
        assert!(log.is_blocked_on_full_disk());
        let second = log.append(vec![body(1)]).unwrap();
        assert!(!step(&pending).is_zero(), "the retry is delayed");
        assert!(log.is_blocked_on_full_disk() && pending.lock().unwrap().len() == 1);
        disk.set_capacity(None);
        step(&pending);
        assert_eq!((block_on(first).unwrap(), block_on(second).unwrap()), (0, 1));
        assert!(!log.is_blocked_on_full_disk() && pending.lock().unwrap().is_empty());
        disk.set_capacity(Some(0));
        let rejected = log.append(vec![vec![2; 500].into()]).unwrap();
        drop(log);
        assert_eq!(block_on(rejected).unwrap_err().code(), "log.full", "drop does not wait for disk space");
    }
}
