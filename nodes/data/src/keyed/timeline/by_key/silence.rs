//! How the stream's time passes while no item moves it.

use kailash_core::node::Reach;

use super::KeyClocks;
use crate::keyed::{
    Micros,
    timeline::moment::{MIN_SILENCE, Moment, TimerWait},
};

impl KeyClocks {
    /// Advances the limit as far as the input has been taken, and the stream's time by its silence.
    pub(in crate::keyed::timeline) fn advance(&mut self, now: &Moment<'_>) {
        let (candidate, since) = *self.candidate.get_or_insert((self.present(), now.steady));
        let drained_at = now.all_drained(Reach::Peers);
        if drained_at >= self.catch_up.end_of_wait(since) {
            self.limit = self.limit.max(candidate);
            self.candidate = None;
        }
        if self.catch_up.settles_at.is_some_and(|settles_at| drained_at < settles_at) {
            return;
        }
        self.catch_up.settles_at = None;
        self.follow_stream();

        let silence = drained_at.saturating_sub(self.moved_at);
        if let Some(stream) = self.stream.as_mut().filter(|_| silence >= MIN_SILENCE) {
            stream.present = stream.present.max(self.moved_to + silence);
            self.limit = stream.present;
            self.is_silent = true;
        }

        if !self.leading.is_empty() && drained_at >= self.leading_since + MIN_SILENCE {
            self.pull_back_leading(now);
        }
    }

    /// No item waits, so the last item of each key has come by now, whatever its clock says.
    fn pull_back_leading(&mut self, now: &Moment<'_>) {
        let present = self.present().max(self.moved_to + now.steady - self.moved_at);

        self.unproven.clear();
        for key in std::mem::take(&mut self.leading) {
            self.pull_back(&key, present);

            // An item that takes the same leap later must not count it as time that has passed for this key.
            if let (Some(stream), Some(clock)) = (&mut self.stream, self.clocks.get(&key))
                && (self.guard.is_machine_behind || clock.stated() <= now.wall)
            {
                stream.lead = stream.lead.max(clock.stated() - clock.position);
            }
        }

        if let Some(stream) = &mut self.stream {
            stream.latest = stream.latest.min(present);
        }
    }

    pub(in crate::keyed::timeline) fn wait(&self, due: Micros, now: &Moment<'_>) -> TimerWait {
        if due <= self.limit {
            return TimerWait::Due;
        }
        if self.stream.is_none() {
            return TimerWait::ForItems;
        }
        if due <= self.present() {
            let end = self.candidate.map(|(_, since)| self.catch_up.end_of_wait(since));
            return now.wait_for_silence(end.unwrap_or(now.steady));
        }

        let mut end = self.moved_at + if self.is_silent { due - self.moved_to } else { MIN_SILENCE };
        if !self.leading.is_empty() {
            end = end.min(self.leading_since + MIN_SILENCE);
        }
        now.wait_for_silence(end)
    }
}
