//! The one reading of a value: whether it is a number, true or false, a time, a gap or of bad quality, and which values
//! are one key.
//!
//! Expressions, keys, windows, alarms, the history, SQL nodes and panels all ask this module, so that a value means the
//! same everywhere. What it does not recognise, it does not guess.

mod gap;
mod key;
mod number;
mod quality;
mod time_key;
mod truth;
mod typed;

pub use self::{
    gap::{is_gap, is_missing_marker},
    key::{key_number, key_text, matching_form},
    number::{as_number, parse_number, plain_number},
    quality::Quality,
    time_key::canonical_time,
    truth::{text_truth, truth},
    typed::typed_number,
};
pub(crate) use self::{
    number::Number,
    time_key::{TimeKey, compare_by_day, starts_with_date, text_equal},
};
