//! Reads the samples of an item.

use std::{borrow::Cow, collections::HashSet, sync::Arc};

use jiff::tz::TimeZone;
use kailash_core::{
    Error, Map, Result, Text, Value,
    comparison::display_value,
    data_warnings,
    expr::Expr,
    reading::{
        Quality, as_number, is_code, is_missing_marker, read_stated_time,
        time_column::{TIME_WORDS, has_word},
    },
    secrets::{is_sensitive_name, mask_data, mask_known},
};
use kailash_edge::plant::history::{MAX_TEXT_BYTES, Micros, Sample, SampleValue, may_be_version};
use kailash_nodes_kit::field::{Field, ITEM};

use super::{
    series_order::SeriesOrders,
    time_field::{TimeField, find_time, is_time_of_day},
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
    /// The parts of an item that may be readings, and that `value` or `fields` use.
    pub(super) readings: Vec<Field>,
    pub(super) time: TimeSetting,
    pub(super) zone: TimeZone,
}

/// Where the time of an item is.
#[derive(Clone)]
pub(super) enum TimeSetting {
    /// In the field that has one, if there is any.
    Detected,
    Expression(Arc<Expr>),
    /// Its samples get the time of its arrival.
    None,
}

/// What a reader needs beside an item to give it a time.
pub(super) struct Timing<'t> {
    /// When the source created the item.
    pub(super) created: Micros,
    /// Whether the item belongs to a run or comes from a file, and so is not live.
    pub(super) is_import: bool,
    /// Returns the time for an item without one.
    pub(super) arrival: &'t mut dyn FnMut() -> Micros,
    pub(super) orders: &'t mut SeriesOrders,
}

/// What an item has turned out to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// It has the quality `bad`, and does not show whether its value would have been a map.
    BadReading,
    Other,
}

impl SampleReader {
    /// Appends the samples of `item`.
    pub(super) fn read(
        &self,
        item: &Value,
        timing: &mut Timing<'_>,
        samples: &mut Vec<(Text, Sample)>,
    ) -> Result<Shape> {
        let name = self.read_name(item)?;
        let quality = self.read_quality(item);
        let value = self.read_value(item, quality)?;
        let time = self.read_time(item, name.as_ref(), &value, timing.is_import)?;

        let start = samples.len();
        let mut add = |name: Text, value: &Value| {
            check_name(&name)?;
            let value = if quality == Quality::Bad { SampleValue::Gap } else { sample_value(value)? };
            samples.push((name, Sample { time: 0, value, is_uncertain: quality == Quality::Uncertain }));
            Ok(())
        };

        let mut shape = Shape::Other;
        match (value, name) {
            (Value::Map(entries), name) => add_entries(name.as_ref(), &entries, time.as_ref(), &mut add),
            (value, Some(name)) => {
                add(name, &value)?;
                if quality == Quality::Bad {
                    shape = Shape::BadReading;
                }
            }
            (_, None) => {
                return Err(Error::invalid("history.name", "the item has no field `name`")
                    .with_hint("set `name` to an expression, such as `topic` or `\"'oven.celsius'\"`"));
            }
        }

        // Which pass of a repeated hour is meant depends on the series, so the time comes last.
        let added = &mut samples[start..];
        let Some((series, _)) = added.first() else { return Ok(shape) };
        let time = match time {
            Some(time) => self.place(&time.value, series, timing)?,
            None => (timing.arrival)(),
        };
        for (_, sample) in added {
            sample.time = time;
        }
        Ok(shape)
    }

    /// Returns whether the settings leave each item to be a reading.
    fn expects_readings(&self) -> bool {
        self.value.is_none() && self.fields.is_empty()
    }

    fn read_quality(&self, item: &Value) -> Quality {
        if !self.expects_readings() {
            let inner = self.readings.iter().filter_map(|reading| reading.get(item));
            return inner.map(|reading| Quality::of(&reading)).fold(Quality::of(item), Quality::max);
        }
        field_in_any_case(item, QUALITY).map_or(Quality::Good, Quality::read)
    }

    fn read_name(&self, item: &Value) -> Result<Option<Text>> {
        let field = if self.expects_readings() { field_in_any_case(item, NAME) } else { item.get(NAME) };
        let name = match (&self.name, field) {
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

    /// Returns the time that `item` states. The fields that have given its `name` and its `value` are not searched.
    fn read_time(
        &self,
        item: &Value,
        name: Option<&Text>,
        value: &Value,
        is_import: bool,
    ) -> Result<Option<TimeField>> {
        let stated = |value| Ok(Some(TimeField { value, names: [None, None] }));
        let fields = match (&self.time, item.as_map()) {
            (TimeSetting::Expression(expression), _) => return stated(expression.eval_item(ITEM, item)?),
            (TimeSetting::Detected, Some(fields)) => fields,
            (TimeSetting::Detected, None) | (TimeSetting::None, _) => return Ok(None),
        };
        if let Some(time) = fields.get(TIME).filter(|time| !is_time_of_day(time)) {
            return stated(time.clone());
        }

        let is_data = |key: &str, content: &Value| {
            let is_name = name.is_some_and(|name| content.as_str() == Some(name.as_str()));
            let is_value = content == value && !has_word(key, TIME_WORDS);
            is_name || is_value || self.fields.iter().any(|field| field.name() == key)
        };
        find_time(fields, is_data, is_import)
    }

    /// Returns the instant of the `stated` time of an item whose first sample belongs to `series`.
    fn place(&self, stated: &Value, series: &Text, timing: &mut Timing<'_>) -> Result<Micros> {
        let time =
            read_stated_time(stated, &self.zone)?.place(stated, timing.created, || timing.orders.get(series));
        if time < 0 {
            return Err(Error::invalid("state.time", format!("{} is before 1970", display_value(stated))));
        }

        timing.orders.advance(series, time);
        Ok(time)
    }

    /// Returns the value to store, or a map of several.
    fn read_value(&self, item: &Value, quality: Quality) -> Result<Value> {
        if !self.fields.is_empty() {
            return self.listed_fields(item, quality).map(Value::from);
        }

        let field = if self.expects_readings() { field_in_any_case(item, VALUE) } else { None };
        let value = match (&self.value, field) {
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

/// Returns the part of an item whose quality decides about the field at `path`: `payload` for `payload.value`, and for
/// `payload` itself. Returns `None` if that is the whole item.
pub(super) fn reading_at<'s>(path: impl IntoIterator<Item = &'s str>) -> Option<Field> {
    let steps: Vec<&str> =
        path.into_iter().skip_while(|step| *step == ITEM).take_while(|step| *step != VALUE).collect();
    (!steps.is_empty()).then(|| Field::new(&steps.join(".")))
}

/// Returns the name under which a field is stored.
pub(super) fn series_of(field: &Field) -> &str {
    field.name().rsplit('.').next().unwrap_or_default()
}

/// Returns a field of a reading, also if the header of a table spells it as `Name` or `VALUE `.
fn field_in_any_case<'i>(item: &'i Value, name: &str) -> Option<&'i Value> {
    let fields = item.as_map()?;
    fields.get(name).or_else(|| Some(fields.iter().find(|(key, _)| key.trim().eq_ignore_ascii_case(name))?.1))
}

/// Adds each entry as a series below `name`. One that cannot be stored costs only itself, with a warning.
fn add_entries(
    name: Option<&Text>,
    entries: &Map,
    time: Option<&TimeField>,
    add: &mut dyn FnMut(Text, &Value) -> Result<()>,
) {
    for (key, value) in entries {
        let is_time = key.as_str() == TIME
            || time.is_some_and(|time| time.names.iter().flatten().any(|field| field == key));
        if is_time || key.as_str() == NAME || key.as_str() == QUALITY && entries.contains_key(VALUE) {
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

fn check_name(name: &str) -> Result<()> {
    if name.is_empty() {
        return Err(Error::invalid("history.name", "the name of the item is empty")
            .with_hint("remove such rows, as a total or a row of units, with a `Filter`"));
    }

    let has_forbidden = name.bytes().any(|byte| byte == b'*' || byte.is_ascii_control());
    if name.len() > MAX_TEXT_BYTES || has_forbidden {
        let message = format!(
            "the name of a series has 1 to {MAX_TEXT_BYTES} bytes without `*` or a control character, unlike {}",
            display_value(&name.into())
        );
        return Err(Error::invalid("history.name", message));
    }
    Ok(())
}

/// Reads blank text as a gap, and text such as `21.5` or `180,5` as its number. What may be a code stays text.
fn sample_value(value: &Value) -> Result<SampleValue> {
    let Some(text) = value.as_str().map(str::trim) else { return SampleValue::of(value) };
    if text.is_empty() {
        return Ok(SampleValue::Gap);
    }

    // Unlike a long id, a measurement with more digits than a float keeps may be rounded.
    let is_long_id = text.len() > MAX_EXACT_DIGITS && text.bytes().all(|byte| byte.is_ascii_digit());
    match as_number(value) {
        Some(_) if may_be_version(text) => SampleValue::of(&text.into()),
        Some(number) if !is_code(text) && !is_long_id => SampleValue::of(&number),
        _ => SampleValue::of(&mask_data(value)),
    }
}

/// Turns texts such as `n/a` into gaps where a series has numbers, be it among `samples` or as its `newest` value.
pub(super) fn read_missing_markers(
    samples: &mut [(Text, Sample)],
    newest: impl Fn(&str) -> Option<SampleValue>,
) {
    let is_marker =
        |sample: &Sample| matches!(&sample.value, SampleValue::Text(text) if is_missing_marker(text));
    if !samples.iter().any(|(_, sample)| is_marker(sample)) {
        return;
    }

    let numbers = samples.iter().filter(|(_, sample)| sample.value.is_number());
    let with_numbers: HashSet<Text> = numbers.map(|(series, _)| series.clone()).collect();

    for (series, sample) in samples.iter_mut().filter(|(_, sample)| is_marker(sample)) {
        // A gap continues until a value ends it.
        let continues = |newest: SampleValue| newest.is_number() || newest == SampleValue::Gap;
        if with_numbers.contains(&*series) || newest(series).is_some_and(continues) {
            sample.value = SampleValue::Gap;
        }
    }
}

/// Masks the secrets that the process has read.
fn masked(name: Text) -> Text {
    match mask_known(&name) {
        Cow::Borrowed(_) => name,
        Cow::Owned(masked) => masked.into(),
    }
}
