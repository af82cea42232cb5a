//! The views of a stream: each turns a reading into one figure, and its tail says how rare that figure is.
use super::burst::{self, Burst};
use super::flat::Flat;
use super::mean::Mean;
use super::middle::Middle;
use super::profile::Profile;
use super::range::Range;
use super::tail::Tail;
use super::{Grade, Reason};
use serde::{Deserialize, Serialize};

/// Readings over which a small distance must last to count.
const LASTING: u32 = 100;
/// Readings that make the recent level, and the level before.
const RECENT: u32 = 20;
const BEFORE: u32 = 300;

/// The surprise of a stream that stops moving. Runs are whole numbers with a coarse tail: they have a rule of their own.
const STUCK: f64 = 10.0;
/// While nothing tells what is plausible, a reading this many times further from its neighbours than they are large is a
/// glitch.
const GLITCH: f64 = 10.0;

/// What is known of one stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Views {
    middle: Middle,
    day: Profile,
    week: Option<Profile>,
    flat: Flat,
    burst: Burst,
    distance: Mean,
    recent: Mean,
    before: Mean,
    range: Option<Range>,
    by_day: Tail,
    by_week: Option<Tail>,
    by_burst: Tail,
    by_distance: Tail,
    by_level: Tail,
}

/// The most surprising view so far.
struct Rarest(f64, Option<Reason>);

impl Rarest {
    fn take(&mut self, surprise: f64, reason: impl FnOnce() -> Reason) {
        if surprise > self.0 {
            *self = Self(surprise, Some(reason()));
        }
    }
}

impl Views {
    pub(super) fn new(grade: Grade) -> Self {
        let deep = grade == Grade::Deep;
        let tail = || Tail::new(peaks(grade));
        Self {
            middle: Middle::default(),
            day: Profile::of_day(),
            week: deep.then(Profile::of_week),
            flat: Flat::default(),
            burst: Burst::default(),
            distance: Mean::default(),
            recent: Mean::default(),
            before: Mean::default(),
            range: None,
            by_day: tail(),
            by_week: deep.then(tail),
            by_burst: tail(),
            by_distance: tail(),
            by_level: tail(),
        }
    }

    /// The surprise of the rarest view, with what it saw; then learns the reading.
    pub(super) fn look(&mut self, at_micros: i64, value: f64) -> (f64, Option<Reason>) {
        // A stream may begin with nonsense, and the third reading is the first that can tell.
        let Some((before, middle)) = self.middle.learn(at_micros, value) else { return (0.0, None) };
        if self.range.is_none() {
            for (at, value) in before {
                self.judge(at, value, middle);
            }
        }
        self.judge(at_micros, value, middle)
    }

    /// As [`Views::look`], for a reading whose neighbours have `middle` in their middle.
    fn judge(&mut self, at_micros: i64, value: f64, middle: f64) -> (f64, Option<Reason>) {
        let range = *self.range.get_or_insert_with(|| Range::new(at_micros, value));
        let mut rarest = Rarest(0.0, None);
        let mut unusual = 0.0;
        let mut lesson = if (value - middle).abs() > GLITCH * middle.abs() { middle } else { value };
        if let Some(usual) = self.day.usual(at_micros) {
            if let Some(most) = self.by_day.plausible() {
                lesson = usual + (value - usual).clamp(-most, most);
            }
            unusual = self.by_day.surprise((value - usual).abs());
            rarest.take(unusual, || Reason::of_value(value, usual, &range, at_micros));
            let by = self.distance.learn(lesson - usual, LASTING);
            rarest.take(self.by_distance.surprise(by.abs()), || Reason::Lasting { by, readings: LASTING });
        }
        self.day.learn(at_micros, lesson);
        if let (Some(week), Some(tail)) = (&mut self.week, &mut self.by_week) {
            let usual = week.usual(at_micros);
            let by_week = usual.map_or(0.0, |usual| tail.surprise((value - usual).abs()));
            rarest.take(by_week, || Reason::of_value(value, usual.unwrap_or(value), &range, at_micros));
            unusual = unusual.min(by_week);
            week.learn(at_micros, lesson);
        }
        let burst = self.burst.mean(unusual);
        rarest.take(self.by_burst.surprise(burst), || Reason::Burst {
            unusual: self.burst.unusual(),
            readings: burst::LENGTH,
        });
        let (to, from) = (self.recent.learn(lesson, RECENT), self.before.learn(lesson, BEFORE));
        if self.before.is_settled(BEFORE) {
            rarest.take(self.by_level.surprise((to - from).abs()), || Reason::LevelShift { from, to });
        }
        if let Some(readings) = self.flat.stuck(value) {
            rarest.take(STUCK, || Reason::Flat { value, readings });
        }
        if let Some(range) = &mut self.range {
            range.learn(at_micros, value);
        }
        (rarest.0, rarest.1)
    }

    /// Memory on the heap.
    pub(super) fn heap_bytes(&self) -> usize {
        let tails = [&self.by_day, &self.by_burst, &self.by_distance, &self.by_level];
        let tails = tails.into_iter().chain(&self.by_week).map(Tail::heap_bytes).sum::<usize>();
        tails + self.day.heap_bytes() + self.week.as_ref().map_or(0, Profile::heap_bytes)
    }

    /// True if what was read back can be worked with.
    pub(super) fn is_sound(&self, grade: Grade) -> bool {
        let tails = [&self.by_day, &self.by_burst, &self.by_distance, &self.by_level];
        tails.into_iter().chain(&self.by_week).all(|tail| tail.is_sound(peaks(grade)))
            && [Some(&self.day), self.week.as_ref()].into_iter().flatten().all(Profile::is_sound)
            && [self.distance, self.recent, self.before].into_iter().all(Mean::is_sound)
            && self.week.is_some() == (grade == Grade::Deep)
            && self.by_week.is_some() == self.week.is_some()
    }
}

/// Largest figures kept per view.
fn peaks(grade: Grade) -> usize {
    if grade == Grade::Deep { 128 } else { 64 }
}
