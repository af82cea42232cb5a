//! Reads the samples of an item.

use std::{borrow::Cow, sync::Arc};

use jiff::tz::TimeZone;
use kailash_core::{
    Error, Map, Result, Text, Value,
    comparison::display_value,
    data_warnings,
    expr::Expr,
    reading::as_number,
    secrets::{is_sensitive_name, mask_data, mask_known},
};
use kailash_edge::plant::history::{MAX_TEXT_BYTES, Micros, Quality, Sample, SampleValue};
use kailash_nodes_kit::{
    field::{Field, ITEM},
    item_time::read_time,
};

/// The fields of a reading.
const NAME: &str = "name";
const VALUE: &str = "value";
const TIME: &str = "time";
const QUALITY: &str = "quality";

/// A float keeps this many digits of any number.
const MAX_EXACT_DIGITS: usize = 15;

/// Says where the samples of an item are. Without any setting, an item is a reading.
#[derive(Clone)]
pub(super) struct SampleReader {
    pub(super) name: Option<Arc<Expr>>,
    pub(super) value: Option<Arc<Expr>>,
    pub(super) fields: Vec<Field>,
    pub(super) time: Option<Arc<Expr>>,
    pub(super) zone: TimeZone,
}

/// What an item has turned out to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// It has the quality `bad`, and does not show whether its value would have been a map.
    BadReading,
    Other,
}

impl SampleReader {
    /// Appends the samples of `item`. Those without a time of their own get that of `arrival`.
    pub(super) fn read(
        &self,
        item: &Value,
        arrival: &mut dyn FnMut() -> Micros,
        samples: &mut Vec<(Text, Sample)>,
    ) -> Result<Shape> {
        let name = self.read_name(item)?;
        let time = self.read_time(item)?.unwrap_or_else(arrival);
        let quality = read_quality(item);
        let mut add = |name: Text, value: &Value| {
            check_name(&name)?;
            let value = if quality == Quality::Bad { SampleValue::Gap } else { sample_value(value)? };
            samples.push((name, Sample { time, value, is_uncertain: quality == Quality::Uncertain }));
            Ok(())
        };

        if !self.fields.is_empty() {
            add_entries(name.as_ref(), &self.listed_fields(item, quality)?, &mut add);
            return Ok(Shape::Other);
        }
        match (self.read_value(item, quality)?, name) {
            (Value::Map(entries), name) => add_entries(name.as_ref(), &entries, &mut add),
            (value, Some(name)) => {
                add(name, &value)?;
                if quality == Quality::Bad {
                    return Ok(Shape::BadReading);
                }
            }
            (_, None) => {
                return Err(Error::invalid("history.name", "the item has no field `name`")
                    .with_hint("set `name` to an expression, such as `topic` or `\"'oven.celsius'\"`"));
            }
        }
        Ok(Shape::Other)
    }

    fn read_name(&self, item: &Value) -> Result<Option<Text>> {
        let name = match (&self.name, item.get(NAME)) {
            (Some(expression), _) => expression.eval_item(ITEM, item)?,
            (None, Some(name)) => name.clone(),
            (None, None) => return Ok(None),
        };

        match name {
            Value::Str(name) => Ok(Some(masked(name))),
            Value::Int(number) => Ok(Some(number.to_string().into())),
            other => Err(Error::invalid(
                "history.name",
                format!("{} is no name of a series", display_value(&other)),
            )),
        }
    }

    fn read_time(&self, item: &Value) -> Result<Option<Micros>> {
        let stated = match (&self.time, item.get(TIME)) {
            (Some(expression), _) => expression.eval_item(ITEM, item)?,
            (None, Some(time)) => time.clone(),
            (None, None) => return Ok(None),
        };

        let time = read_time(&stated, &self.zone)?;
        if time < 0 {
            return Err(Error::invalid("state.time", format!("{} is before 1970", display_value(&stated))));
        }
        Ok(Some(time))
    }

    fn read_value(&self, item: &Value, quality: Quality) -> Result<Value> {
        let value = match (&self.value, item.get(VALUE)) {
            (Some(expression), _) => expression.eval_item(ITEM, item),
            (None, Some(value)) => Ok(value.clone()),
            (None, None) if item.as_map().is_none() => Ok(item.clone()),
            (None, None) => Err(Error::invalid("history.value", "the item has no field `value`")
                .with_hint("name what to store with `fields`, or store all fields with `value: item`")),
        };

        // A bad reading has nothing to compute with, and must still leave its gap.
        match value {
            Err(_) if quality == Quality::Bad => Ok(Value::Null),
            value => value,
        }
    }

    /// Returns those of the `fields` that the item has, under their last names. A bad reading leaves a gap in each.
    fn listed_fields(&self, item: &Value, quality: Quality) -> Result<Map> {
        let mut entries = Map::with_capacity(self.fields.len());
        for field in &self.fields {
            if let Some(value) = field.get(item) {
                entries.insert(series_of(field), value);
            } else if quality == Quality::Bad {
                entries.insert(series_of(field), Value::Null);
            }
        }

        if entries.is_empty() {
            return Err(Error::invalid("history.value", "the item has none of the `fields`"));
        }
        Ok(entries)
    }
}

/// Returns the name under which a field is stored.
pub(super) fn series_of(field: &Field) -> &str {
    field.name().rsplit('.').next().unwrap_or_default()
}

/// Adds each entry as a series below `name`. One that cannot be stored costs only itself, with a warning.
fn add_entries(name: Option<&Text>, entries: &Map, add: &mut dyn FnMut(Text, &Value) -> Result<()>) {
    for (key, value) in entries {
        if [NAME, TIME, QUALITY].contains(&key.as_str()) {
            continue;
        }

        let series = match name {
            Some(name) => [name, ".", key].concat().into(),
            None => key.clone(),
        };
        let added = match value {
            Value::Str(_) if is_sensitive_name(key) => {
                Err(Error::invalid("history.value", "it may be a secret"))
            }
            _ => add(series, value),
        };
        if let Err(error) = added {
            data_warnings::record("history.skipped", || {
                Error::invalid(
                    "history.skipped",
                    format!("the field `{key}` is not stored: {}", error.message()),
                )
                .with_hint("list the fields to store in `fields`")
            });
        }
    }
}

fn read_quality(item: &Value) -> Quality {
    match item.get(QUALITY).and_then(Value::as_str) {
        Some(text) if text.eq_ignore_ascii_case("bad") => Quality::Bad,
        Some(text) if text.eq_ignore_ascii_case("uncertain") => Quality::Uncertain,
        _ => Quality::Good,
    }
}

fn check_name(name: &str) -> Result<()> {
    let has_forbidden = name.bytes().any(|byte| byte == b'*' || byte.is_ascii_control());
    if name.is_empty() || name.len() > MAX_TEXT_BYTES || has_forbidden {
        let message = format!(
            "the name of a series has 1 to {MAX_TEXT_BYTES} bytes without `*` or a control character, unlike {}",
            display_value(&name.into())
        );
        return Err(Error::invalid("history.name", message));
    }
    Ok(())
}

/// Reads blank text as a gap, and text such as `21.5` as its number, as other nodes do. Codes such as `007` stay text.
fn sample_value(value: &Value) -> Result<SampleValue> {
    let Some(text) = value.as_str().map(str::trim) else { return SampleValue::of(value) };
    if text.is_empty() {
        return Ok(SampleValue::Gap);
    }

    let is_code = match text.as_bytes() {
        [b'0', b'0'..=b'9', ..] => true,
        digits => digits.len() > MAX_EXACT_DIGITS && digits.iter().all(u8::is_ascii_digit),
    };
    match as_number(value) {
        Some(number) if !is_code => SampleValue::of(&number),
        _ => SampleValue::of(&mask_data(value)),
    }
}

/// Masks the secrets that the process has read.
fn masked(name: Text) -> Text {
    match mask_known(&name) {
        Cow::Borrowed(_) => name,
        Cow::Owned(masked) => masked.into(),
    }
}
