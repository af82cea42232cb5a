//! The state entries with which a timeline continues after a restart.

use kailash_core::{FormatVersion, Result, Value, node::StageState};
use serde::{Deserialize, Serialize};

use super::{
    StageTime, Timeline,
    clock_table::ClockTable,
    guard::MachineClock,
    stream::{Stream, StreamTime},
    watermark::SavedWatermark,
};
use crate::keyed::{Key, Micros, decode, encode};

/// The format of the entries [`TIMELINE_KEY`] and [`MEANING_KEY`], and of the clocks of keys.
const FORMAT: FormatVersion = FormatVersion::new(1, 0);

/// The watermark, and the newest time of each input. Every release reads and writes it.
const PROGRESS_KEY: &str = "progress";
const TIMELINE_KEY: &str = "timeline";
/// The format, and the expressions that the saved times have come from.
const MEANING_KEY: &str = "timeline-meaning";

#[derive(Default, Serialize, Deserialize)]
struct SavedTimeline {
    /// A copy of the entry [`PROGRESS_KEY`]. It differs if a release that knows only that entry has run since.
    progress: Value,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shared: Option<SavedWatermark>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    by_key: Option<StreamTime>,
    #[serde(default)]
    guard: MachineClock,
}

impl Timeline {
    /// Makes `state` one in which no time has passed yet.
    pub(in crate::keyed) fn erase(state: &mut StageState) {
        state.remove(PROGRESS_KEY);
    }

    /// Writes all clocks with the next save, into a `state` that has none. `keys` are the expressions of the key.
    pub(in crate::keyed) fn start_saving(&mut self, state: &mut StageState, keys: Value) -> Result<()> {
        if let StageTime::ByKey(clocks) = &mut self.time {
            clocks.clocks.start_saving();
        }
        self.settle_meaning(state, keys).map(drop)
    }

    /// Stores what the times in `state` mean. Returns whether they have meant the same so far.
    fn settle_meaning(&self, state: &mut StageState, keys: Value) -> Result<bool> {
        let stored = state.get(MEANING_KEY);
        if let Some(format) = stored.and_then(|stored| decode(stored.as_list()?.first()?)) {
            FORMAT.check(format)?;
        }
        if !self.has_event_time() {
            return Ok(false);
        }

        let times = self.expressions.iter().map(|time| Value::from(time.source().clone())).collect();
        let meaning = Value::list(vec![encode(&FORMAT)?, keys, times]);
        let is_same = stored == Some(&meaning);
        if !is_same {
            state.set(MEANING_KEY, meaning);
        }
        Ok(is_same)
    }

    pub(in crate::keyed) fn save(&mut self, state: &mut StageState) -> Result<()> {
        let inputs = self.expressions.len();
        let mut saved = SavedTimeline::default();
        let times: Vec<Option<Micros>> = match &mut self.time {
            StageTime::Arrival(arrival) => vec![Some(arrival.limit)],
            StageTime::Wall(wall) => vec![Some(wall.present)],
            StageTime::Shared(watermark) => {
                saved.shared = Some(watermark.save());
                saved.guard = watermark.guard.machine.clone();
                [Some(watermark.time)].into_iter().chain(watermark.newest_by_input(inputs)).collect()
            }
            StageTime::ByKey(clocks) => {
                clocks.clocks.save(state)?;
                let stream = clocks.stream.as_ref();
                saved.by_key = stream.map(|stream| stream.time);
                saved.guard.is_live = stream.is_some_and(|stream| stream.is_live);
                let front = stream.map(Stream::front);
                let lateness = clocks.rules.lateness.unwrap_or(0);
                vec![Some(front.map_or(Micros::MIN, |front| front - lateness)), front]
            }
        };

        saved.progress = times.into_iter().map(Value::from).collect();
        set_if_changed(state, PROGRESS_KEY, saved.progress.clone());
        if self.has_event_time() {
            set_if_changed(state, TIMELINE_KEY, encode(&saved)?);
        }
        Ok(())
    }

    /// Continues from `state`. `keys` are the expressions of the key.
    pub(in crate::keyed) fn restore(&mut self, state: &mut StageState, keys: Value) -> Result<()> {
        let has_same_meaning = self.settle_meaning(state, keys)?;
        let progress = state.get(PROGRESS_KEY).cloned().unwrap_or_default();
        let saved = state.get(TIMELINE_KEY).and_then(decode::<SavedTimeline>);
        let saved = saved.filter(|saved| saved.progress == progress).unwrap_or_default();

        let times: Vec<Option<Micros>> =
            progress.as_list().unwrap_or_default().iter().map(Value::as_i64).collect();
        let (watermark, newest) = times.split_first().unwrap_or((&None, &[]));
        let watermark = watermark.filter(|watermark| *watermark != Micros::MIN);

        // Windows that have closed by all keys continue so: the clocks of their keys are unknown.
        if saved.by_key.is_none() && newest.iter().any(Option::is_some) {
            self.share_time();
        }

        let saved = if has_same_meaning { saved } else { SavedTimeline::default() };
        self.has_saved_clocks = saved.by_key.is_some() && matches!(self.time, StageTime::ByKey(_));
        if !self.has_saved_clocks {
            ClockTable::erase(state);
        }

        match &mut self.time {
            StageTime::Arrival(_) => {}
            StageTime::Wall(wall) => wall.present = watermark.unwrap_or(Micros::MIN),
            StageTime::Shared(shared) => {
                shared.time = watermark.unwrap_or(Micros::MIN);
                shared.restore(newest, saved.shared);
                shared.guard.machine = saved.guard;
            }
            StageTime::ByKey(clocks) => {
                clocks.stream = saved.by_key.or(watermark.map(StreamTime::starting_at)).map(Stream::new);
                if let Some(stream) = &mut clocks.stream {
                    stream.is_live = saved.guard.is_live;
                }
                clocks.clocks.restore(state)?;
                if let (Some(watermark), [Some(front)]) = (watermark, newest) {
                    clocks.restore_lateness(front - watermark);
                }
            }
        }
        Ok(())
    }

    /// Makes sure that a restored `key`, whose last item came at `seen`, has a clock.
    pub(in crate::keyed) fn adopt(&mut self, key: &Key, seen: Micros) {
        if let StageTime::ByKey(clocks) = &mut self.time {
            clocks.adopt(key, seen, self.has_saved_clocks);
        }
    }
}

fn set_if_changed(state: &mut StageState, name: &'static str, value: Value) {
    if state.get(name) != Some(&value) {
        state.set(name, value);
    }
}
