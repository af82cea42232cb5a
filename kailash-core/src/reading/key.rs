//! Which values are one key.
//!
//! Two texts are one key only if they are identical, so the positions `1.1` and `1.10` are two. A text and a number are
//! one key if the text is the plain spelling of that number.

use super::{canonical_time, plain_number};
use crate::{Map, Result, Value, columns::Cell, data_warnings::DataWarnings};

/// Returns the form in which `key` is matched, or `None` if it has that form. `1.0` and `"1"` become `1`, also in lists
/// and maps. `"01"` and `"1.0"` stay.
#[must_use]
pub fn matching_form(key: &Value) -> Option<Value> {
    with_numbers(key, key_number)
}

/// As [`matching_form`], but a text with zeros at the end of its fraction, such as `"1.10"`, also becomes its number.
///
/// Equal keys have the same coarse form, so it can choose their partition. It must never change: the stored state of
/// each replica depends on it, and so do the members of a cluster that run another release. It also finds the state of
/// a key in 0.2.0, which matched keys by this form.
#[must_use]
pub fn coarse_form(key: &Value) -> Option<Value> {
    with_numbers(key, coarse_number)
}

/// Returns `key` with each whole double as an integer, and each text as its `number_of`, or `None` if nothing changes.
fn with_numbers(key: &Value, number_of: fn(&str) -> Option<Value>) -> Option<Value> {
    match key {
        Value::Float(_) => key.as_i64().map(Value::Int),
        Value::Str(text) => number_of(text),
        Value::List(parts) => {
            let mut changed = None;
            for (index, part) in parts.iter().enumerate() {
                if let Some(part) = with_numbers(part, number_of) {
                    changed.get_or_insert_with(|| parts.to_vec())[index] = part;
                }
            }
            changed.map(Value::list)
        }
        Value::Map(parts) => {
            let mut changed = None;
            for (name, part) in parts.iter() {
                if let Some(part) = with_numbers(part, number_of) {
                    changed.get_or_insert_with(|| Map::clone(parts)).insert(name.clone(), part);
                }
            }
            changed.map(Value::from)
        }
        _ => None,
    }
}

/// Returns the number of which `text` is the plain spelling. No number has two, so `1.10`, `1.0` and `-0` are none.
#[must_use]
pub fn key_number(text: &str) -> Option<Value> {
    let is_padded = text.ends_with('0') && (text == "-0" || text.contains('.'));
    if is_padded { None } else { coarse_number(text) }
}

fn coarse_number(text: &str) -> Option<Value> {
    if !text.starts_with(|c: char| c.is_ascii_digit() || c == '-') {
        return None;
    }

    let number = match text.bytes().filter(|byte| *byte == b'.').count() {
        0 => plain_number(text)?,
        // A key such as `1.125` is not calculated with, so its point puts no result in doubt.
        1 => DataWarnings::default().collect(|| plain_number(text))?,
        // Such as the version `10.100.200`, whose points separate no thousands.
        _ => return None,
    };
    Some(number.as_i64().map_or(number, Value::Int))
}

/// Returns the text by which rows with this key are grouped or looked up. It is the same for keys with one
/// [`matching_form`], and for all ISO 8601 spellings of one time.
///
/// # Errors
/// Kind `Invalid` for a value that JSON cannot represent.
pub fn key_text(key: &Value) -> Result<String> {
    let mut text = String::new();
    push_key_text(&mut text, key.into())?;
    Ok(text)
}

/// Appends the [`key_text`] of one part of a key to `text`, which holds those of the parts before it.
///
/// # Errors
/// Kind `Invalid` for a value that JSON cannot represent.
pub fn push_key_text(text: &mut String, part: Cell<'_>) -> Result<()> {
    match part {
        Cell::Float(x) => Value::Float(x).as_i64().map_or(part, Cell::Int).push_json(text)?,
        Cell::Text(written) => match key_number(written) {
            Some(number) => Cell::from(&number).push_json(text)?,
            None => Cell::Text(canonical_time(written).as_deref().unwrap_or(written)).push_json(text)?,
        },
        Cell::Other(value) => Cell::from(matching_form(value).as_ref().unwrap_or(value)).push_json(text)?,
        _ => part.push_json(text)?,
    }
    text.push(',');
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;
    use crate::{reading::parse_number, value};

    fn json_in(form: fn(&Value) -> Option<Value>, key: &Value) -> String {
        form(key).as_ref().unwrap_or(key).to_json().unwrap()
    }

    #[test]
    fn number_is_one_key_with_its_plain_spelling_only() {
        let key = |value: Value| key_text(&value).unwrap();
        assert_eq!(key(value!(70)), key(value!("70")));
        assert_eq!(key(value!(70.0)), key(value!("70")));
        assert_eq!(key(value!(1.1)), key(value!("1.1")));
        assert_ne!(key(value!(1.1)), key(value!("1.10")));
        assert_ne!(key(value!(null)), key(value!("null")));

        for text in ["1.10", "1.0", "-0", "0.0", "1.", ".5", "01", "+1", " 1", "1E5", "1,5", "10.100.201"] {
            assert_eq!(matching_form(&text.into()), None, "{text}");
        }
    }

    #[test]
    fn parts_of_a_key_follow_the_same_rule() {
        let key = value!(["a", "2.5", "2.50", {"id": 1.0}]);
        assert_eq!(json_in(matching_form, &key), r#"["a",2.5,"2.50",{"id":1}]"#);
        assert_eq!(matching_form(&value!(["a", 1])), None);
    }

    #[test]
    fn coarse_form_stays_as_stored_partitions_need_it() {
        let key = value!(["1", 1.0, "1.0", "-0", "1.10", "01", "1.", "2026-03-13 08:00"]);
        assert_eq!(json_in(coarse_form, &key), r#"[1,1,1,0,1.1,"01","1.","2026-03-13 08:00"]"#);
    }

    #[test]
    fn point_in_a_key_puts_no_decimal_comma_in_doubt() {
        let mut warnings = DataWarnings::default();
        warnings.collect(|| (matching_form(&value!("1.125")), parse_number("7,5")));
        assert!(warnings.find("compare.separators").is_none());
    }

    const NUMERIC_TEXT: &str = "-?[01]{1,2}(\\.[015]{0,3})?|-?[0-9]{1,20}(\\.[0-9]{1,15})?";

    fn any_key() -> impl Strategy<Value = Value> {
        let part = prop_oneof![
            NUMERIC_TEXT.prop_map(Value::from),
            "2026-03-13[T ]08:00(:00)?Z?".prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            (-8_i32..8).prop_map(|n| Value::from(f64::from(n) / 4.0)),
        ];
        part.prop_recursive(2, 6, 3, |part| prop::collection::vec(part, 0..3).prop_map(Value::list))
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn text_that_matches_a_number_is_its_only_spelling(text in NUMERIC_TEXT) {
            match key_number(&text) {
                Some(Value::Float(number)) => prop_assert_eq!(number.to_string(), text),
                Some(whole) => prop_assert_eq!(whole.to_json().unwrap(), text),
                None => {}
            }
        }

        #[test]
        fn coarse_form_depends_only_on_the_matching_form(key in any_key()) {
            let matched = matching_form(&key).unwrap_or_else(|| key.clone());
            prop_assert_eq!(json_in(coarse_form, &matched), json_in(coarse_form, &key));
        }
    }
}
