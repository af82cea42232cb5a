//! The send and receive loops that all baselines without a flow share.

use std::time::{Duration, Instant};

use kailash_core::exec::{Clock, SystemClock};

use super::{
    BenchResult, Workload,
    arrival_stats::{ArrivalRecorder, ArrivalStats, WARM_UP},
    nodes::wait,
    sender::SenderProcess,
};

/// Calls `send` with the current Unix time in microseconds, repeatedly, until the other process disconnects.
pub(super) fn send(load: Workload, mut send: impl FnMut(i64) -> BenchResult) -> BenchResult {
    let timer = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let clock = SystemClock::default();
    loop {
        if !load.pause.is_zero() {
            timer.block_on(wait(load.pause));
        }
        send(clock.now().unix_micros())?;
    }
}

/// Calls `receive_batch` repeatedly for `time`, to receive what `sender` sends.
pub(super) fn receive(
    load: Workload,
    sender: SenderProcess,
    time: Duration,
    mut receive_batch: impl FnMut(&mut ArrivalRecorder) -> BenchResult,
) -> BenchResult<ArrivalStats> {
    let mut receive_for = |time: Duration| -> BenchResult<ArrivalStats> {
        let started = Instant::now();
        let mut recorder = ArrivalRecorder::new(load);
        while started.elapsed() < time {
            receive_batch(&mut recorder)?;
        }
        recorder.stats()
    };
    let stats = receive_for(WARM_UP).and_then(|_| receive_for(time));
    // Terminate the sender before the connection closes, or it would fail.
    sender.terminate()?;
    stats
}
