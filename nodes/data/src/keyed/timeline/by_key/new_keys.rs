//! The first item of a key, whose time may show that time has passed, or only that its clock is ahead.

use super::{KeyClocks, StreamTime};
use crate::keyed::{
    Key, Micros,
    timeline::{key_clock::KeyClock, moment::Moment},
};

/// The number of new keys in a row whose times count without a known key. In some streams, every key is new.
const MAX_UNPROVEN: usize = 16;

impl KeyClocks {
    pub(super) fn add_key(
        &mut self,
        key: &Key,
        (stated, entered_at): (Micros, Micros),
        now: &Moment<'_>,
    ) -> KeyClock {
        let is_first = self.stream.is_none();
        if is_first {
            self.stream = Some(StreamTime::starting_at(stated));
            self.restart_silence(now);
        }

        let mut claimed = Micros::MIN;
        if let Some(believed) = self.judge(key, (stated, entered_at)) {
            if let Some(stream) = self.stream.as_mut().filter(|_| is_first) {
                stream.lead = believed - stated;
            }
            claimed = self.by_leading_clock(believed);
        }

        let elapsed = self.running_present(now);
        let borne_out = self.stream.map_or(elapsed, |stream| stream.latest.max(elapsed));
        let mut clock = KeyClock::new(stated, claimed.max(borne_out));
        clock.record_item(stated, entered_at);

        clock.floor = elapsed;
        if claimed > borne_out {
            clock.is_unproven = true;
            self.unproven.push(key.clone());
        }
        if clock.position > elapsed {
            self.note_leading(key, now);
        }
        if claimed <= elapsed {
            self.move_stream(claimed, now);
        }
        self.clocks.set(key, clock);

        if self.unproven.len() > MAX_UNPROVEN {
            let earliest = self.unproven_positions().min();
            self.prove_until(earliest, now);
        }
        self.follow_stream();
        self.clocks.get(key).unwrap_or(clock)
    }

    fn unproven_positions(&self) -> impl Iterator<Item = Micros> {
        self.unproven.iter().filter_map(|key| self.clocks.get(key)).map(|clock| clock.position)
    }

    /// Believes the times of all new keys and stops waiting for queues, because no item will bear them out, or their states
    /// need the room.
    pub(in crate::keyed::timeline) fn prove_new_keys(&mut self, now: &Moment<'_>) {
        let latest = self.unproven_positions().max();
        self.prove_until(latest, now);

        self.catch_up.settles_at = None;
        self.follow_stream();
    }

    fn prove_until(&mut self, time: Option<Micros>, now: &Moment<'_>) {
        self.move_stream(time.unwrap_or(Micros::MIN), now);

        for key in std::mem::take(&mut self.unproven) {
            match self.clocks.get(&key) {
                Some(clock) if clock.position > self.present() => self.unproven.push(key),
                _ => self.pull_back(&key, self.present()),
            }
        }
    }

    /// A known key has just shown that the stream is at `position`, so what new keys have claimed beyond that is the lead of
    /// their clocks.
    pub(super) fn refute_new_keys(&mut self, position: Micros) {
        for key in std::mem::take(&mut self.unproven) {
            self.pull_back(&key, position);
        }
    }

    /// Settles the position of `key` at `position`, or before.
    pub(super) fn pull_back(&mut self, key: &Key, position: Micros) {
        if position <= self.present() {
            self.leading.swap_remove(key);
        }
        let Some(mut clock) = self.clocks.get(key) else { return };
        if clock.position > position {
            clock.position = position;
            clock.floor = clock.floor.min(position);
            self.retimed.push(key.clone());
        } else if clock.is_unproven {
            clock.floor = clock.position;
        } else {
            return;
        }
        clock.is_unproven = false;
        self.clocks.set(key, clock);
    }
}
