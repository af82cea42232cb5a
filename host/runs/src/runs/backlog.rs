//! Resumes the backlog of interrupted and overdue runs at startup, gradually and without starving new runs.
//!
//! ```text
//! interrupted, or due while the host was down ──by priority──> half of the permits, one at first
//! submitted, resumed by a timer, signalled ──────────────────> all permits
//! ```

use std::{sync::Arc, time::Duration};

use kailash_core::Result;
use tokio::{sync::Semaphore, time::Instant};
use tokio_util::sync::CancellationToken;

use super::RunResumer;

/// How often the limit is recomputed during the ramp-up.
const RAMP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The ramp-up of the concurrency for backlog runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct BacklogRamp {
    /// The host's limit of concurrent runs.
    pub(super) max_running: usize,
    /// The time until the backlog gets its maximum number of permits.
    pub(super) duration: Duration,
}

impl BacklogRamp {
    /// Returns the maximum number of permits for the backlog.
    const fn max_permits(self) -> usize {
        self.max_running.div_ceil(2)
    }

    /// Returns the number of permits for the backlog at `elapsed` after startup.
    fn allowed(self, elapsed: Duration) -> usize {
        let duration = self.duration.as_millis();
        let extra = self.max_permits() - 1;
        let part = (extra as u128 * elapsed.as_millis().min(duration)).checked_div(duration);
        1 + part.and_then(|part| usize::try_from(part).ok()).unwrap_or(extra)
    }

    /// Resumes the runs of the backlog, until `stop`.
    pub(super) async fn resume_backlog(
        self,
        resumer: Arc<RunResumer>,
        stop: CancellationToken,
    ) -> Result<()> {
        let started = Instant::now();
        let permits = Arc::new(Semaphore::new(0));
        let mut granted = 0;
        while let Some(run) = resumer.next_in_backlog() {
            let allowed = self.allowed(started.elapsed());
            permits.add_permits(allowed - granted);
            granted = allowed;
            let permit = tokio::select! {
                permit = Arc::clone(&permits).acquire_owned() => permit.ok(),
                () = tokio::time::sleep(RAMP_POLL_INTERVAL), if granted < self.max_permits() => continue,
                () = stop.cancelled() => return Ok(()),
            };
            tokio::select! {
                () = resumer.resume_due(run, permit) => {}
                () = stop.cancelled() => return Ok(()),
            }
        }
        stop.cancelled().await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backlog_ramps_up_from_one_permit_to_half_of_all_permits() {
        let allowed = |max_running, duration, elapsed| {
            let ramp = BacklogRamp { max_running, duration: Duration::from_secs(duration) };
            ramp.allowed(Duration::from_secs(elapsed))
        };
        assert_eq!([0, 1, 5, 10, 1000].map(|elapsed| allowed(64, 10, elapsed)), [1, 4, 16, 32, 32]);
        assert_eq!(allowed(64, 0, 0), 32, "no ramp-up without a duration");
        assert_eq!([0, 10].map(|elapsed| allowed(1, 10, elapsed)), [1, 1], "a single permit is shared");
    }
}
