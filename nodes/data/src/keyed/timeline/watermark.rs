//! One event time for all keys, for windows and joins.
//!
//! ```text
//! watermark = the newest time of the slowest lane − lateness + how long all lanes have been silent
//! ```
//! A lane is the items from one source. One that has ended or is idle does not hold the others back.

use kailash_core::{
    Text, Value,
    node::{Lane, Reach},
};
use serde::{Deserialize, Serialize};

use super::{
    guard::ClockGuard,
    moment::{Moment, TimerWait},
    placement::Arrival,
    stamp::Stamp,
};
use crate::keyed::{Key, Micros};

/// What a stage has seen of one lane.
#[derive(Clone, Default, Serialize, Deserialize)]
struct LaneTime {
    input: usize,
    /// Empty in a run, and in a state that knows only inputs.
    source: Text,
    newest: Option<Micros>,
    /// The newest time before which no item can have been overtaken. In a lane that keeps its order, that is `newest`.
    settled: Option<Micros>,
    #[serde(skip)]
    is_ordered: bool,
    /// The steady time of its last item, or of the start. Downtime is no silence.
    #[serde(skip)]
    heard_at: Micros,
}

/// The newest time of each lane at the steady time `at`. They count once the items that were then on their way are here.
struct Snapshot {
    at: Micros,
    newest: Vec<Option<Micros>>,
}

/// What a restart needs besides the watermark.
#[derive(Serialize, Deserialize)]
pub(super) struct SavedWatermark {
    lanes: Vec<LaneTime>,
    front: Option<(Micros, Value)>,
}

pub(super) struct Watermark {
    /// The time up to which timers may fire. It never goes back.
    pub(super) time: Micros,
    lateness: Micros,
    idle: Micros,
    lanes: Vec<LaneTime>,
    /// The newest time of any lane, and the key of its item.
    pub(super) front: Option<Micros>,
    pub(super) front_key: Key,
    pub(super) guard: ClockGuard,
    snapshot: Option<Snapshot>,
}

impl Watermark {
    pub(super) fn new(inputs: usize, lateness: Micros, idle: Micros) -> Self {
        let lane = |input| LaneTime { input, is_ordered: true, ..LaneTime::default() };
        Self {
            time: Micros::MIN,
            lateness,
            idle,
            lanes: (0..inputs).map(lane).collect(),
            front: None,
            front_key: Key::Null,
            guard: ClockGuard::default(),
            snapshot: None,
        }
    }

    /// Takes the lanes of the present version of the flow. Each continues the time of the one with its source.
    pub(super) fn start(&mut self, now: &Moment<'_>) {
        if let Some(upstream) = now.upstream {
            let continued = |lane: &Lane| {
                let is_same = |known: &&LaneTime| {
                    known.input == lane.input && (known.source == lane.source || known.source.is_empty())
                };
                let known = self.lanes.iter().find(is_same).cloned().unwrap_or_default();
                LaneTime {
                    input: lane.input,
                    source: lane.source.clone(),
                    is_ordered: lane.is_ordered,
                    ..known
                }
            };
            self.lanes = upstream.lanes().iter().map(continued).collect();
        }

        self.snapshot = None;
        for lane in &mut self.lanes {
            lane.heard_at = now.steady;
        }
    }

    /// Takes the time of an item. Returns the watermark by which that item is late or not, and whether it is too far
    /// ahead to move the time.
    pub(super) fn observe(
        &mut self,
        Arrival { port, item, key, .. }: Arrival<'_>,
        stamp: Stamp,
        now: &Moment<'_>,
    ) -> (Micros, bool) {
        let judged = self.guard.judge(stamp, self.front);
        if judged > self.front {
            self.front = judged;
            self.front_key = key.clone();
        }

        let own_lanes = match now.upstream {
            _ if self.lanes.len() == 1 => &[0],
            Some(upstream) => upstream.lanes_of(port, item),
            None => std::slice::from_ref(&port),
        };
        let mut own_settled = Some(Micros::MAX);
        for index in own_lanes {
            let lane = &mut self.lanes[*index];
            if judged.is_some() {
                lane.newest = lane.newest.max(judged);
                lane.heard_at = now.steady;
            }
            if lane.is_ordered {
                lane.settled = lane.newest;
            }
            own_settled = own_settled.min(lane.settled);
        }
        self.raise_to(self.lanes.iter().map(|lane| lane.settled).min().flatten());

        // By the watermark alone, an item would be late or not depending on how far the other lanes have come.
        let own_watermark = match own_settled {
            Some(settled) if !own_lanes.is_empty() => settled - self.lateness,
            _ => Micros::MIN,
        };
        let is_ahead_of_others = judged.is_none() && self.front.is_some();
        (self.time.max(own_watermark), is_ahead_of_others)
    }

    fn raise_to(&mut self, present: Option<Micros>) {
        if let Some(present) = present {
            self.time = self.time.max(present - self.lateness);
        }
    }

    /// Returns whether time without items has taken the watermark past where the items have.
    pub(super) fn has_passed_in_silence(&self) -> bool {
        self.front.is_some_and(|front| self.time > front - self.lateness)
    }

    /// Advances the watermark past the lanes that have ended or are idle, and by the silence of all.
    pub(super) fn advance(&mut self, now: &Moment<'_>) {
        let newest = || self.lanes.iter().map(|lane| lane.newest).collect();
        let snapshot = self.snapshot.take().unwrap_or_else(|| Snapshot { at: now.steady, newest: newest() });

        let mut present = snapshot.newest.iter().copied().max().flatten();
        let mut silent_until = Some(now.steady);
        let mut is_pending = false;
        for (index, lane) in self.lanes.iter_mut().enumerate() {
            let drained = now.drained(index, Reach::Peers);
            let idle_at = lane.heard_at + self.idle;
            if drained.has_ended || drained.at >= idle_at.max(snapshot.at) {
                lane.settled = lane.newest;
                silent_until = silent_until.min(Some(drained.at));
                continue;
            }

            silent_until = None;
            is_pending |= now.steady >= idle_at && drained.at < snapshot.at;
            if !lane.is_ordered {
                if now.drained(index, Reach::Links).at >= snapshot.at {
                    lane.settled = lane.settled.max(snapshot.newest[index]);
                } else {
                    is_pending = true;
                }
            }
            present = present.min(lane.settled);
        }

        if let (Some(silent_until), Some(front)) = (silent_until, self.front) {
            let silence = silent_until - self.heard_at();
            present = Some(if silence >= self.idle { front + silence } else { front });
        }
        self.raise_to(present);

        // `idle` holds back only the times that the items have not reached.
        if now.all_drained(Reach::Peers) >= self.heard_at() + self.lateness {
            self.time = self.time.max(present.min(self.front).unwrap_or(Micros::MIN));
        }
        if is_pending {
            self.snapshot = Some(snapshot);
        }
    }

    fn heard_at(&self) -> Micros {
        self.lanes.iter().map(|lane| lane.heard_at).max().unwrap_or_default()
    }

    pub(super) fn wait(&self, due: Micros, now: &Moment<'_>) -> TimerWait {
        if due <= self.time {
            return TimerWait::Due;
        }
        let Some(front) = self.front else { return TimerWait::ForItems };

        let missing = due + self.lateness - front;
        if missing <= 0 {
            // A slower lane holds the timer back.
            return now.wait_for_silence(now.steady);
        }
        let silence = if due <= front { self.idle.min(self.lateness) } else { self.idle };
        now.wait_for_silence(self.heard_at() + missing.max(silence))
    }

    /// Returns the newest time of each input.
    pub(super) fn newest_by_input(&self, inputs: usize) -> impl Iterator<Item = Option<Micros>> {
        let newest_at =
            |input| self.lanes.iter().filter(|lane| lane.input == input).map(|lane| lane.newest).max();
        (0..inputs).map(newest_at).map(Option::flatten)
    }

    pub(super) fn save(&self) -> SavedWatermark {
        SavedWatermark {
            lanes: self.lanes.clone(),
            front: self.front.map(|front| (front, self.front_key.to_value())),
        }
    }

    /// Continues from the `newest` time of each input, and from the rest if that is `saved`.
    pub(super) fn restore(&mut self, newest: &[Option<Micros>], saved: Option<SavedWatermark>) {
        let Some(saved) = saved else {
            for (lane, newest) in self.lanes.iter_mut().zip(newest) {
                lane.newest = *newest;
                lane.settled = *newest;
            }
            self.front = newest.iter().copied().max().flatten();
            return;
        };

        self.lanes = saved.lanes;
        if let Some((front, key)) = saved.front {
            self.front = Some(front);
            self.front_key = Key::new(key).unwrap_or(Key::Null);
        }
    }
}
