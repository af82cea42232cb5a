//! Finds the time of an item for a `History` node whose `time` is not set.

use kailash_core::{
    Error, Map, Result, Text, Value,
    comparison::display_value,
    reading::{
        as_number,
        time_column::{DURATION_WORDS, TIME_WORDS, choose_time_column, has_word, is_date_text, words_of},
    },
};

/// Words that may stand beside those for a time in a name, and leave no doubt whose time it is.
const NEUTRAL_WORDS: &[&str] = &["at", "stamp", "utc", "gmt", "local"];

/// The year 2001 in seconds. A smaller number may be a duration, or a date of a spreadsheet.
const MIN_COUNT_SINCE_1970: f64 = 1e9;

/// The time in an item.
pub(super) struct TimeField {
    pub(super) value: Value,
    /// Its field, and that with the time of day if the first has only a date.
    pub(super) names: [Option<Text>; 2],
}

/// Returns the time of `item`, or `None` if it has nothing that may be one. A field that `is_data` does not count.
///
/// If it `is_import`, the choice is that of `kailash detect`. A live item is as old as its arrival, and may have a time
/// that is not its own, such as that of the last service, which would let all its samples replace each other. There only
/// a field counts that is named as the time, and has a time of day.
pub(super) fn find_time(
    item: &Map,
    is_data: impl Fn(&str, &Value) -> bool,
    is_import: bool,
) -> Result<Option<TimeField>> {
    let mut times = Vec::new();
    let mut clock = None;
    for (position, (name, value)) in item.iter().enumerate() {
        if is_time_of_day(value) {
            if clock.is_none() && !has_word(name, DURATION_WORDS) && !is_data(name, value) {
                clock = Some((name, value));
            }
        } else if (names_a_time(name) || is_import && holds_a_time(name, value)) && !is_data(name, value) {
            times.push(position);
        }
    }

    let name_of = |position: usize| item.entry_at(position).map_or("", |(name, _)| name.as_str());
    let either = |[first, second]: [usize; 2]| {
        refusal(format!("both `{}` and `{}` may be the time of the item", name_of(first), name_of(second)))
    };
    let mut named = times.iter().copied().filter(|position| names_a_time(name_of(*position)));
    let chosen = match (named.next(), named.next()) {
        (Some(first), Some(second)) => return Err(either([first, second])),
        (Some(only), None) => Some(only),
        (None, _) => choose_time_column(&times, name_of).map_err(either)?,
    };

    let Some((name, value)) = chosen.and_then(|position| item.entry_at(position)) else {
        return match clock {
            Some((name, _)) if is_import && names_a_time(name) => {
                Err(refusal(format!("`{name}` has no date")))
            }
            _ => Ok(None),
        };
    };
    let has_time_of_day = clock.is_some()
        || is_count_since_1970(value)
        || value.as_str().is_some_and(|text| text.contains(':'));
    if !is_import && !has_time_of_day {
        return Ok(None);
    }
    if as_number(value).is_some() && !is_count_since_1970(value) || value.is_null() {
        return Err(refusal(format!("{} in `{name}` is not a time", display_value(value))));
    }

    if let (Value::Str(date), Some((clock_name, Value::Str(clock)))) = (value, clock)
        && !date.contains(':')
    {
        let names = [Some(name.clone()), Some(clock_name.clone())];
        return Ok(Some(TimeField { value: format!("{} {}", date.trim(), clock.trim()).into(), names }));
    }
    Ok(Some(TimeField { value: value.clone(), names: [Some(name.clone()), None] }))
}

/// Returns whether `value` begins like `8:30` or `08:30:00`.
pub(super) fn is_time_of_day(value: &Value) -> bool {
    let Some(text) = value.as_str() else { return false };
    matches!(
        text.trim_start().as_bytes(),
        [b'0'..=b'9', b':', b'0'..=b'5', ..] | [b'0'..=b'2', b'0'..=b'9', b':', b'0'..=b'5', ..]
    )
}

/// Returns whether `name` says no more than that its field is a time, as `timestamp` does, and `start_time` does not.
fn names_a_time(name: &str) -> bool {
    let is_plain = words_of(name).all(|word| has_word(word, TIME_WORDS) || has_word(word, NEUTRAL_WORDS));
    is_plain && (has_word(name, TIME_WORDS) || name == "at")
}

fn holds_a_time(name: &str, value: &Value) -> bool {
    value.as_str().is_some_and(is_date_text)
        || (name == "t" || has_word(name, TIME_WORDS)) && is_count_since_1970(value)
}

fn is_count_since_1970(value: &Value) -> bool {
    as_number(value).and_then(|number| number.as_f64()).is_some_and(|count| count >= MIN_COUNT_SINCE_1970)
}

pub(super) fn refusal(message: String) -> Error {
    Error::invalid("history.time", message).with_hint(
        "name the field in `time`, or set `time: none` to store items at the time of their arrival",
    )
}
