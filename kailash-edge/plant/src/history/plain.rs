//! The encoding of samples one by one, for lists that are too short for columns to pay.
//!
//! A sample is a byte with its kind and two flags, then how its time differs from the expected one, then its value.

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

const KIND_MASK: u8 = 0x1f;
const IS_UNCERTAIN: u8 = 0x20;
const IS_ON_TIME: u8 = 0x40;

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

    pub(super) fn write(&mut self, out: &mut Vec<u8>, sample: &Sample) {
        let head = out.len();
        out.push(if sample.is_uncertain { IS_UNCERTAIN } else { 0 });

        let distance = sample.time - self.time;
        if distance == self.distance {
            out[head] |= IS_ON_TIME;
        } else {
            varint::put_signed(out, distance - self.distance);
        }
        *self = Self { time: sample.time, distance };

        out[head] |= write_content(out, &sample.value);
    }

    /// Returns `None` for bytes that [`PlainCodec::write`] has not written.
    pub(super) fn read(&mut self, bytes: &mut &[u8]) -> Option<Sample> {
        let head = *bytes.split_off_first()?;
        if head & IS_ON_TIME == 0 {
            self.distance = self.distance.checked_add(varint::read_signed(bytes)?)?;
        }
        self.time = self.time.checked_add(self.distance)?;

        let value = read_content(bytes, head & KIND_MASK)?;
        Some(Sample { time: self.time, value, is_uncertain: head & IS_UNCERTAIN != 0 })
    }
}

pub(super) fn write_value(out: &mut Vec<u8>, value: &SampleValue) {
    let head = out.len();
    out.push(0);
    out[head] = write_content(out, value);
}

pub(super) fn read_value(bytes: &mut &[u8]) -> Option<SampleValue> {
    let kind = *bytes.split_off_first()?;
    read_content(bytes, kind)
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
fn write_content(out: &mut Vec<u8>, value: &SampleValue) -> u8 {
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
                    return places;
                }
            }
            out.extend_from_slice(&number.to_le_bytes());
            FLOAT
        }
    }
}

fn read_content(bytes: &mut &[u8], kind: u8) -> Option<SampleValue> {
    Some(match kind {
        0..=MAX_PLACES => SampleValue::Number(from_decimal(varint::read_signed(bytes)?, kind)),
        FLOAT => SampleValue::Number(read_float(bytes)?),
        LARGE_INTEGER => SampleValue::LargeInteger(varint::read_signed(bytes)?),
        FALSE => SampleValue::Bool(false),
        TRUE => SampleValue::Bool(true),
        TEXT => SampleValue::Text(Arc::new(read_text(bytes)?)),
        GAP => SampleValue::Gap,
        _ => return None,
    })
}
