//! When a stage asks to be woken, and what it learns from a wake that is late or a wait that lasts.

use std::time::Duration;

use kailash_core::{Error, node::Context};

use super::{
    Micros,
    time::{SECOND, to_duration},
    timeline::{MIN_SILENCE, Moment, PATIENCE, TimerWait},
};

/// The shortest pause between two looks upstream. It grows with the wait, up to that which counts as silence.
const MIN_POLL: Micros = 2000;

/// How long timers wait after a restart or a pause, so that items which have waited in links and brokers can still
/// cancel them.
pub(super) const RESTART_GRACE: Micros = 2 * SECOND;

/// The wakes of one stage. All times are steady ones.
#[derive(Default)]
pub(super) struct Wakes {
    /// Since when a timer has waited for items upstream, while none came.
    polling_since: Option<Micros>,
    /// Since when a timer has waited for items upstream, or since the last warning of that.
    held_since: Option<Micros>,
    /// When a stage with event time has asked to be woken.
    wakes_at: Option<Micros>,
}

impl Wakes {
    pub(super) fn record_batch(&mut self) {
        self.polling_since = None;
    }

    /// Returns whether the process has been paused since the stage went to sleep, as in a suspended virtual machine.
    pub(super) fn has_overslept(&mut self, now: &Moment<'_>) -> bool {
        self.wakes_at.take().is_some_and(|wakes_at| now.steady - wakes_at >= MIN_SILENCE)
    }

    /// Returns how long the stage sleeps while its first timer has this `wait`.
    pub(super) fn plan(
        &mut self,
        wait: TimerWait,
        has_event_time: bool,
        now: &Moment<'_>,
    ) -> Option<Duration> {
        let polling_since = self.polling_since.take().unwrap_or(now.steady);
        let mut sleep = match wait {
            TimerWait::Due => return Some(Duration::ZERO),
            TimerWait::Until(time) => time - now.steady,
            TimerWait::ForUpstream => {
                self.polling_since = Some(polling_since);
                ((now.steady - polling_since) / 4).clamp(MIN_POLL, MIN_SILENCE)
            }
            TimerWait::ForItems => return None,
        };

        if has_event_time {
            // Without a wake ahead of the timer, a pause that ends just after the timer would not be noticed.
            if sleep > RESTART_GRACE {
                sleep -= MIN_SILENCE;
            }
            self.wakes_at = Some(now.steady + sleep);
        }
        Some(to_duration(sleep))
    }

    /// Warns if the first timer has long had this `wait` because of a broker or another process.
    pub(super) fn watch(&mut self, wait: TimerWait, now: &Moment<'_>, cx: &Context) {
        if wait != TimerWait::ForUpstream {
            self.held_since = None;
            return;
        }
        let held_since = *self.held_since.get_or_insert(now.steady);
        if now.steady - held_since < PATIENCE {
            return;
        }

        let sources = now.sources_out_of_reach(held_since);
        if sources.is_empty() {
            return;
        }
        self.held_since = Some(now.steady);
        cx.warn("state.waiting", 1, || {
            let message = format!(
                "results are overdue, and wait for the items of `{}`, which a broker or another process holds",
                sources.join("`, `")
            );
            Error::invalid("state.waiting", message)
                .with_hint("they follow when those items are here; give each source a node of its own if others must not wait")
        });
    }
}
