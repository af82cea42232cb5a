//! The one reading of a value: whether it is a number, true or false, a time, a gap or of bad quality, and which values
//! are one key.
//!
//! Expressions, keys, windows, alarms, the history, SQL nodes and panels all ask this module, so that a value means the
//! same everywhere. What it does not recognise, it does not guess.

mod gap;
mod key;
mod number;
mod quality;
mod time;
#[doc(hidden)]
pub mod time_column;
mod time_key;
mod truth;
mod typed;

pub use self::{
    gap::{is_gap, is_missing_marker},
    key::{coarse_form, key_number, key_text, matching_form, push_key_text},
    number::{as_number, is_code, parse_number, plain_number, stored_number},
    quality::Quality,
    time::{StatedTime, TimeOrder, read_stated_time, read_time, time_zone},
    time_key::canonical_time,
    truth::{parse_boolean, text_truth, truth},
    typed::typed_number,
};
pub(crate) use self::{
    number::{Number, is_respelled},
    time_key::{TimeKey, compare_by_day, starts_with_date, text_equal},
    truth::text_holds,
};
