//! The watcher's model of a host, updated from events and snapshots. Performs no I/O; the caller supplies the time.

use std::collections::{BTreeMap, VecDeque};

use kailash_core::{Event, RunId, RunStatus, event::EventKind, exec::Timestamp};
use serde::Deserialize;

use super::{feed::RunsSnapshot, run::WatchedRun};
use crate::client::remote::SseMessage;

/// The maximum numbers of active and ended runs in the model.
const MAX_ACTIVE_RUNS: usize = 4096;
const MAX_ENDED_RUNS: usize = 50;

/// The window over which the event rate is averaged.
const RATE_WINDOW_SECONDS: i64 = 5;

/// The runs and the connection state of a watched host.
pub(super) struct WatchModel {
    /// The run to watch, or `None` to watch all runs.
    pub(super) selected: Option<RunId>,
    /// The active runs, in start order.
    pub(super) active: BTreeMap<RunId, WatchedRun>,
    /// The ended runs, most recent first.
    pub(super) ended: VecDeque<WatchedRun>,
    /// The number of missed events.
    pub(super) missed: u64,
    /// The reason for the disconnect and the time of the next attempt, or `None` while connected.
    pub(super) disconnected: Option<(String, Timestamp)>,
    /// The recent event counts, as pairs of second and count.
    event_counts: VecDeque<(i64, u64)>,
    /// How far the local clock is ahead of the host's. This is the smallest offset observed, which minimises the effect
    /// of network latency.
    clock_offset_ms: Option<i64>,
}

#[derive(Deserialize)]
struct LagNotice {
    missed: u64,
}

impl WatchModel {
    pub(super) fn new(selected: Option<RunId>) -> Self {
        Self {
            selected,
            active: BTreeMap::new(),
            ended: VecDeque::new(),
            missed: 0,
            disconnected: None,
            event_counts: VecDeque::new(),
            clock_offset_ms: None,
        }
    }

    /// Converts the local time `now` to the host's time.
    pub(super) fn host_time(&self, now: Timestamp) -> Timestamp {
        Timestamp::from_unix_millis(now.unix_millis() - self.clock_offset_ms.unwrap_or(0))
    }

    /// Returns the number of events per second.
    pub(super) fn rate(&self, now: Timestamp) -> f64 {
        let since = now.unix_millis() / 1000 - RATE_WINDOW_SECONDS;
        let count: u64 = self.event_counts.iter().filter(|(second, _)| *second > since).map(|(_, n)| n).sum();
        #[expect(clippy::cast_precision_loss, reason = "the rate is only displayed")]
        let rate = count as f64 / RATE_WINDOW_SECONDS as f64;
        rate
    }

    /// Returns the selected run.
    pub(super) fn selected_run(&self) -> Option<&WatchedRun> {
        let run = self.selected?;
        self.active.get(&run).or_else(|| self.ended.iter().find(|ended| ended.id == run))
    }

    /// Returns the status of the selected run if it has ended.
    pub(super) fn final_status(&self) -> Option<RunStatus> {
        self.selected_run().map(|run| run.status).filter(|status| status.is_end())
    }

    /// Applies a message that arrived at `now`.
    pub(super) fn apply_message(&mut self, message: &SseMessage, now: Timestamp) {
        if message.event == "lagged" {
            if let Ok(LagNotice { missed }) = serde_json::from_str(&message.data) {
                self.missed += missed;
            }
            for run in self.active.values_mut() {
                run.partial = true;
            }
            return;
        }
        // A newer host may send event types that this release does not support.
        let Ok(event) = serde_json::from_str::<Event>(&message.data) else { return };
        self.record_timing(&event, now);
        if self.selected.is_some_and(|run| run != event.run)
            || self.ended.iter().any(|run| run.id == event.run)
        {
            return;
        }
        if matches!(event.what, EventKind::RunFinished { .. }) {
            let mut run = self.active.remove(&event.run).unwrap_or_else(|| WatchedRun::new(event.run, true));
            run.apply(&event);
            return self.push_ended(run);
        }
        if self.active.len() == MAX_ACTIVE_RUNS && !self.active.contains_key(&event.run) {
            return;
        }
        let is_start = matches!(event.what, EventKind::RunStarted { .. });
        let new_run = || WatchedRun::new(event.run, !is_start);
        self.active.entry(event.run).or_insert_with(new_run).apply(&event);
    }

    fn record_timing(&mut self, event: &Event, now: Timestamp) {
        let clock_offset_ms = now.unix_millis() - event.at.unix_millis();
        self.clock_offset_ms =
            Some(self.clock_offset_ms.map_or(clock_offset_ms, |min| min.min(clock_offset_ms)));
        let second = now.unix_millis() / 1000;
        match self.event_counts.back_mut() {
            Some((last, count)) if *last == second => *count += 1,
            _ => self.event_counts.push_back((second, 1)),
        }
        while self.event_counts.front().is_some_and(|(first, _)| *first <= second - RATE_WINDOW_SECONDS) {
            self.event_counts.pop_front();
        }
    }

    fn push_ended(&mut self, run: WatchedRun) {
        self.ended.push_front(run);
        self.ended.truncate(MAX_ENDED_RUNS);
    }

    /// Applies a snapshot. Runs that it does not list are no longer active.
    pub(super) fn apply_snapshot(&mut self, snapshot: &RunsSnapshot) {
        self.disconnected = None;
        let is_listed = |run: &RunId| snapshot.runs.iter().any(|entry| entry.run_id == *run);
        self.active.retain(|run, _| is_listed(run));
        // Process the oldest first, so that the most recently ended run ends up in front.
        let mut entries: Vec<_> = snapshot.runs.iter().collect();
        entries.sort_by_key(|entry| (entry.ended, entry.run_id));
        for entry in entries {
            if self.ended.iter().any(|run| run.id == entry.run_id) {
                continue;
            }
            let new_run = || WatchedRun::new(entry.run_id, entry.status != RunStatus::Pending);
            let mut run = self.active.remove(&entry.run_id).unwrap_or_else(new_run);
            run.workflow = entry.workflow_id.clone();
            run.started = Some(entry.began);
            if self.selected == Some(run.id) && !snapshot.history.is_empty() {
                run.apply_history(&snapshot.history);
            }
            if entry.status.is_end() {
                run.end(entry.status, entry.ended);
                self.push_ended(run);
            } else {
                run.status = entry.status;
                self.active.insert(run.id, run);
            }
        }
    }

    /// Records that the connection was lost at `now` and is retried after `retry_delay`.
    pub(super) fn record_disconnect(
        &mut self,
        reason: &str,
        now: Timestamp,
        retry_delay: std::time::Duration,
    ) {
        self.disconnected = Some((reason.to_owned(), now.after(retry_delay)));
    }
}
