//! The encoding of samples one by one, for lists that are too short for columns to pay.
//!
//! A sample is a byte with its kind and two flags, then how its time differs from the expected one, then its value.
//! Most readings change little, so a number is stored as its step from the last one. A small step on time is one byte.

use std::sync::Arc;

use kailash_core::Text;
use kailash_insights::monitor::varint;

use super::sample::{MAX_PLACES, Micros, Sample, SampleValue, from_decimal, to_decimal};

/// The kinds up to [`MAX_PLACES`] are numbers with that many decimal places.
const FLOAT: u8 = 16;
const LARGE_INTEGER: u8 = 17;
const FALSE: u8 = 18;
const TRUE: u8 = 19;
const TEXT: u8 = 20;
const GAP: u8 = 21;
const STEP: u8 = 22;

const KIND_MASK: u8 = 0x1f;
const IS_UNCERTAIN: u8 = 0x20;
const IS_ON_TIME: u8 = 0x40;

/// Marks a byte that is a whole sample, which is certain and on time. The other bits are its step, plus an offset.
const IS_SMALL_STEP: u8 = 0x80;
const SMALL_STEP_OFFSET: i64 = 64;

/// The last decimal number of a series, from which the next one is a step.
#[derive(Clone, Copy, Default)]
pub(super) struct LastNumber {
    digits: i64,
    places: u8,
}

impl LastNumber {
    /// Moves to `value` and returns the step, if that is a number with no more decimal places.
    fn step_to(&mut self, value: &SampleValue) -> Option<i64> {
        let SampleValue::Number(number) = value else { return None };
        let digits = to_decimal(*number, self.places)?;
        Some(digits - std::mem::replace(&mut self.digits, digits))
    }

    fn take_step(&mut self, step: i64) -> Option<SampleValue> {
        self.digits = self.digits.checked_add(step)?;
        Some(SampleValue::Number(from_decimal(self.digits, self.places)))
    }
}

/// Writes or reads a sequence of samples. It expects each to follow at the same distance as the one before.
#[derive(Default)]
pub(super) struct PlainCodec {
    time: Micros,
    distance: Micros,
}

impl PlainCodec {
    /// Starts a sequence whose first sample is expected at `time`.
    pub(super) fn starting_at(time: Micros) -> Self {
        Self { time, distance: 0 }
    }

    /// Appends `sample`. `last` belongs to its series.
    pub(super) fn write(&mut self, out: &mut Vec<u8>, sample: &Sample, last: &mut LastNumber) {
        let distance = sample.time - self.time;
        let delay = distance - self.distance;
        *self = Self { time: sample.time, distance };

        let step = last.step_to(&sample.value);
        if let Some(step) = step
            && (-SMALL_STEP_OFFSET..SMALL_STEP_OFFSET).contains(&step)
            && delay == 0
            && !sample.is_uncertain
        {
            out.push(IS_SMALL_STEP | (step + SMALL_STEP_OFFSET) as u8);
            return;
        }

        let head = out.len();
        out.push(if sample.is_uncertain { IS_UNCERTAIN } else { 0 });
        if delay == 0 {
            out[head] |= IS_ON_TIME;
        } else {
            varint::put_signed(out, delay);
        }

        if let Some(step) = step {
            out[head] |= STEP;
            varint::put_signed(out, step);
        } else {
            out[head] |= write_content(out, &sample.value, last);
        }
    }

    /// Returns `None` for bytes that [`PlainCodec::write`] has not written.
    pub(super) fn read(&mut self, bytes: &mut &[u8], last: &mut LastNumber) -> Option<Sample> {
        let head = *bytes.split_off_first()?;
        if head & (IS_SMALL_STEP | IS_ON_TIME) == 0 {
            self.distance = self.distance.checked_add(varint::read_signed(bytes)?)?;
        }
        self.time = self.time.checked_add(self.distance)?;

        if head & IS_SMALL_STEP != 0 {
            let value = last.take_step(i64::from(head & !IS_SMALL_STEP) - SMALL_STEP_OFFSET)?;
            return Some(Sample { time: self.time, value, is_uncertain: false });
        }
        let value = read_content(bytes, head & KIND_MASK, last)?;
        Some(Sample { time: self.time, value, is_uncertain: head & IS_UNCERTAIN != 0 })
    }
}

pub(super) fn write_value(out: &mut Vec<u8>, value: &SampleValue) {
    let head = out.len();
    out.push(0);
    out[head] = write_content(out, value, &mut LastNumber::default());
}

pub(super) fn read_value(bytes: &mut &[u8]) -> Option<SampleValue> {
    let kind = *bytes.split_off_first()?;
    read_content(bytes, kind, &mut LastNumber::default())
}

pub(super) fn read_text(bytes: &mut &[u8]) -> Option<Text> {
    Some(str::from_utf8(varint::read_bytes(bytes)?).ok()?.into())
}

pub(super) fn read_float(bytes: &mut &[u8]) -> Option<f64> {
    let (float, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(f64::from_le_bytes(*float))
}

/// Appends what `value` has beyond its kind, and returns that kind.
fn write_content(out: &mut Vec<u8>, value: &SampleValue, last: &mut LastNumber) -> u8 {
    match value {
        SampleValue::Gap => GAP,
        SampleValue::Bool(false) => FALSE,
        SampleValue::Bool(true) => TRUE,
        SampleValue::LargeInteger(number) => {
            varint::put_signed(out, *number);
            LARGE_INTEGER
        }
        SampleValue::Text(text) => {
            varint::put_bytes(out, text.as_bytes());
            TEXT
        }
        SampleValue::Number(number) => {
            for places in 0..=MAX_PLACES {
                if let Some(digits) = to_decimal(*number, places) {
                    varint::put_signed(out, digits);
                    *last = LastNumber { digits, places };
                    return places;
                }
            }
            out.extend_from_slice(&number.to_le_bytes());
            FLOAT
        }
    }
}

fn read_content(bytes: &mut &[u8], kind: u8, last: &mut LastNumber) -> Option<SampleValue> {
    Some(match kind {
        0..=MAX_PLACES => {
            *last = LastNumber { digits: varint::read_signed(bytes)?, places: kind };
            SampleValue::Number(from_decimal(last.digits, kind))
        }
        STEP => last.take_step(varint::read_signed(bytes)?)?,
        FLOAT => SampleValue::Number(read_float(bytes)?),
        LARGE_INTEGER => SampleValue::LargeInteger(varint::read_signed(bytes)?),
        FALSE => SampleValue::Bool(false),
        TRUE => SampleValue::Bool(true),
        TEXT => SampleValue::Text(Arc::new(read_text(bytes)?)),
        GAP => SampleValue::Gap,
        _ => return None,
    })
}
