//! Deletes expired results, frees a full disk, and saves the cursor.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::FutureExt;
use kailash_core::{Result, exec::Timestamp, locks::MutexExt};
use kailash_host_base::clock::{HostClock, RetentionCutoff};
use kailash_host_runs::runs::Runs;
use kailash_runtime::task;
use tokio_util::sync::CancellationToken;

use super::{
    blocking,
    cursor::DeliveryCursor,
    result_log::{LoggedRecord, ResultLog},
};

/// How often the log is checked for a full or failed disk.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The same while no run writes to it.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// How often results expire, and a changed cursor is saved.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

pub(super) const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Decides which records have expired. They are hidden at once, and deleted with their segment.
pub(super) struct ResultExpiry {
    cutoff: RetentionCutoff,
    /// Records from this index on wait for the hub, and never expire.
    outbox: u64,
    /// Results up to this number exceed `max_results`.
    surplus: u64,
}

impl ResultExpiry {
    pub(super) fn applies(&self, index: u64, record: &LoggedRecord) -> bool {
        index < self.outbox
            && (self.cutoff.is_expired(record.at) || (1..=self.surplus).contains(&record.results))
    }
}

/// Decides how long results stay, and maintains their log.
pub(super) struct ResultRetention {
    pub(super) log: Arc<ResultLog>,
    pub(super) runs: Runs,
    pub(super) clock: HostClock,
    pub(super) max_age: Duration,
    pub(super) max_results: Option<u64>,
}

impl ResultRetention {
    pub(super) fn expiry(&self) -> ResultExpiry {
        let log = &self.log;
        let cursor = self.log.cursor();
        let outbox = if cursor.expects_hub { cursor.delivered.next } else { log.next() };
        let surplus = self
            .max_results
            .and_then(|max| log.read(outbox.checked_sub(1)?).ok().flatten()?.results.checked_sub(max));
        let cutoff = self.clock.retention(self.max_age);
        ResultExpiry { cutoff, outbox, surplus: surplus.unwrap_or(0) }
    }

    /// Maintains the log until `stop`. Fails if the log is damaged or no longer accepts writes.
    pub(super) async fn maintain_log(self: Arc<Self>, stop: CancellationToken) -> Result<()> {
        let mut swept: Option<Instant> = None;
        loop {
            self.log.fatal_error().map_or(Ok(()), Err)?;
            let is_due = swept.is_none_or(|swept| swept.elapsed() >= SWEEP_INTERVAL);
            if (is_due || self.is_disk_full())
                && let Some(Err(error)) = stop.run_until_cancelled(self.delete_expired()).await
            {
                tracing::warn!(target: "kailash::host::device::retention", %error, "cannot delete old results");
            }
            if self.is_disk_full() && self.log.delivered() < self.log.next() {
                self.log.backlog.notify_one();
            }
            if is_due {
                self.log.save_cursor().await;
                swept = Some(Instant::now());
            }
            tokio::select! {
                () = self.runs.wait_for_activity().then(|()| task::next_tick(POLL_INTERVAL)) => {}
                () = task::next_tick(if self.is_disk_full() { POLL_INTERVAL } else { IDLE_INTERVAL }) => {}
                () = stop.cancelled() => return Ok(()),
            }
        }
    }

    /// Returns whether runs wait for free disk space, for their journals or their results.
    pub(super) fn is_disk_full(&self) -> bool {
        self.runs.is_blocked_on_journal()
    }

    pub(super) async fn delete_expired(self: &Arc<Self>) -> Result<()> {
        let expired = blocking(self, Self::end_of_expired).await?;
        // New results matter more than copies of delivered ones.
        let to = if self.is_disk_full() { expired.max(self.log.delivered()) } else { expired };
        self.log.delete_before(to).await
    }

    /// Returns the end of the oldest segments whose first and last records have expired.
    fn end_of_expired(&self) -> Result<u64> {
        let log = &self.log;
        let expiry = self.expiry();
        let has_expired = |index| Ok(log.read(index)?.is_some_and(|record| expiry.applies(index, &record)));
        let mut end = log.first();
        let starts = log.segment_log().segments().into_iter().skip(1).map(|(first, _)| first);
        for next in starts.chain([log.next()]) {
            let is_expired: Result<bool> =
                has_expired(end).and_then(|first| Ok(first && has_expired(next - 1)?));
            if !is_expired? {
                break;
            }
            end = next;
        }
        Ok(end)
    }
}

impl ResultLog {
    /// Saves the cursor if more than the time of its last sync has changed.
    pub(super) async fn save_cursor(self: &Arc<Self>) {
        self.save_cursor_if(is_worth_saving).await;
    }

    /// Saves any change of the cursor, so that the status of a stopped device has its last sync.
    pub(super) async fn save_final_cursor(self: &Arc<Self>) {
        self.save_cursor_if(|cursor, saved| cursor != saved).await;
    }

    async fn save_cursor_if(self: &Arc<Self>, is_due: fn(DeliveryCursor, DeliveryCursor) -> bool) {
        let log = Arc::clone(self);
        let saved = task::spawn_blocking(move || -> Result<()> {
            let mut saved = log.saved_cursor.locked();
            let cursor = log.cursor();
            if is_due(cursor, *saved) {
                cursor.save(&log.cursor_folder)?;
                *saved = cursor;
            }
            Ok(())
        });
        if let Ok(Err(error)) = saved.await {
            tracing::debug!(target: "kailash::host::device::retention", %error, "cannot save the cursor of the outbox");
        }
    }
}

/// An idle device syncs every minute, but staleness counts in days.
fn is_worth_saving(mut cursor: DeliveryCursor, saved: DeliveryCursor) -> bool {
    let is_near = |now: Timestamp, saved: Timestamp| {
        now.saturating_since(saved).max(saved.saturating_since(now)) < DAY / 2
    };
    if cursor.synced_at.zip(saved.synced_at).is_some_and(|(now, saved)| is_near(now, saved)) {
        cursor.synced_at = saved.synced_at;
    }
    cursor != saved
}

pub(super) fn days(count: u64) -> Duration {
    Duration::from_secs(count.saturating_mul(DAY.as_secs()))
}
