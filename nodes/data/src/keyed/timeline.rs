//! The present of a keyed stage: that of a clock, or the watermark of its items.
//!
//! ```text
//! watermark = the newest time of an item − lateness + how long the input has been silent
//! ```
//! With several inputs, the one that is furthest behind counts, unless it is silent and another is not.

use std::{sync::Arc, time::Duration};

use jiff::tz::TimeZone;
use kailash_core::{Error, Result, Value, exec::ClockReading, expr::Expr};
use kailash_nodes_kit::field::ITEM;

use super::time::{Micros, read_time, time_value, to_duration};

/// The shortest pause that counts as silence.
const MIN_SILENCE: Micros = 1_000_000;
/// How far an item may be ahead of both the clock and the other items. One wrong clock would make all others late.
const MAX_AHEAD: Micros = 86_400_000_000;
/// How often a stage on the wall clock looks whether that was set.
const WALL_CLOCK_CHECK: Duration = Duration::from_secs(1);

/// Where the time of an item comes from.
#[derive(Clone, Debug)]
pub(crate) enum TimeBase {
    /// The steady time at its arrival, for durations.
    Steady,
    /// The wall-clock time at its arrival, for windows that start on the minute.
    Wall,
    Event(EventTime),
}

/// Time that the items carry.
#[derive(Clone, Debug)]
pub(crate) struct EventTime {
    /// One expression for each input.
    pub(crate) expressions: Vec<Arc<Expr>>,
    /// How long the stage waits for items that are out of order. Without it, each item's own time is the present.
    pub(crate) lateness: Option<Micros>,
    /// The pause after which time passes without items.
    pub(crate) idle: Option<Micros>,
}

impl EventTime {
    fn silence(&self) -> Micros {
        self.idle.unwrap_or(self.lateness.unwrap_or(0).max(MIN_SILENCE))
    }
}

/// What a stage has seen of one input.
#[derive(Clone, Copy)]
struct InputProgress {
    newest: Option<Micros>,
    /// The steady time of its last item, or of the start. Downtime is no silence.
    heard_at: Micros,
}

/// Follows the time of a stage.
pub(super) struct Timeline {
    pub(super) base: TimeBase,
    pub(super) zone: TimeZone,
    inputs: Vec<InputProgress>,
    /// The time up to which timers have fired. With lateness it never goes back.
    pub(super) watermark: Micros,
}

impl Timeline {
    pub(super) fn new(base: TimeBase, zone: TimeZone) -> Self {
        let count = if let TimeBase::Event(event) = &base { event.expressions.len() } else { 0 };
        Self {
            base,
            zone,
            inputs: vec![InputProgress { newest: None, heard_at: 0 }; count],
            watermark: Micros::MIN,
        }
    }

    pub(super) fn start(&mut self, now: ClockReading) {
        self.inputs.iter_mut().for_each(|input| input.heard_at = now.steady.unix_micros());
    }

    /// Returns the time of an `item` at input `port`, and advances the watermark.
    pub(super) fn observe(
        &mut self,
        port: usize,
        item: &Value,
        now: ClockReading,
        is_live: bool,
    ) -> Result<Micros> {
        let TimeBase::Event(event) = &self.base else { return Ok(self.advance(now)) };
        let time = read_time(&event.expressions[port].eval_item(ITEM, item)?, &self.zone)?;
        let input = &mut self.inputs[port];
        if is_live && time - MAX_AHEAD > input.newest.unwrap_or(Micros::MIN).max(now.wall.unix_micros()) {
            let time = time_value(time, &self.zone);
            let message = format!(
                "the time {} is more than a day ahead of the clock",
                time.as_str().unwrap_or_default()
            );
            return Err(Error::invalid("state.time", message)
                .with_hint("set the clock of the sender, or that of this machine"));
        }
        *input = InputProgress { newest: input.newest.max(Some(time)), heard_at: now.steady.unix_micros() };
        if event.lateness.is_none() {
            self.watermark = time;
        } else {
            let heard = self
                .inputs
                .iter()
                .filter(|input| now.steady.unix_micros() - input.heard_at < event.silence());
            let slowest = heard.map(|input| input.newest).min().flatten();
            self.watermark = self
                .watermark
                .max(slowest.map_or(Micros::MIN, |newest| newest - event.lateness.unwrap_or(0)));
        }
        Ok(time)
    }

    /// Advances the watermark for the time that has passed without an item, and returns it.
    pub(super) fn advance(&mut self, now: ClockReading) -> Micros {
        self.watermark = match &self.base {
            TimeBase::Steady => now.steady.unix_micros(),
            TimeBase::Wall => now.wall.unix_micros(),
            TimeBase::Event(event) => {
                let passed = self
                    .last_heard()
                    .filter(|(_, heard_at)| now.steady.unix_micros() - heard_at >= event.silence());
                let present = passed.map(|(newest, heard_at)| newest + now.steady.unix_micros() - heard_at);
                self.watermark
                    .max(present.map_or(Micros::MIN, |present| present - event.lateness.unwrap_or(0)))
            }
        };
        self.watermark
    }

    /// Returns the newest time of any input, and when the last item came.
    fn last_heard(&self) -> Option<(Micros, Micros)> {
        self.inputs
            .iter()
            .filter_map(|input| input.newest)
            .max()
            .zip(self.inputs.iter().map(|input| input.heard_at).max())
    }

    /// Returns how long it takes without items until the watermark reaches `due`.
    pub(super) fn until(&self, due: Micros, now: ClockReading) -> Option<Duration> {
        match &self.base {
            TimeBase::Steady => Some(to_duration(due - now.steady.unix_micros())),
            TimeBase::Wall => Some(to_duration(due - now.wall.unix_micros()).min(WALL_CLOCK_CHECK)),
            TimeBase::Event(event) => self.last_heard().map(|(newest, heard_at)| {
                let silence = (due + event.lateness.unwrap_or(0) - newest).max(event.silence());
                to_duration(heard_at + silence - now.steady.unix_micros())
            }),
        }
    }

    /// Returns what a restart needs: the watermark, and the newest time of each input.
    pub(super) fn progress(&self) -> Value {
        std::iter::once(Some(self.watermark))
            .chain(self.inputs.iter().map(|input| input.newest))
            .map(Value::from)
            .collect()
    }

    pub(super) fn restore(&mut self, progress: &Value) {
        let mut times = progress.as_list().unwrap_or_default().iter().map(Value::as_i64);
        self.watermark = times.next().flatten().unwrap_or(Micros::MIN);
        self.inputs.iter_mut().zip(times).for_each(|(input, newest)| input.newest = newest);
    }
}
