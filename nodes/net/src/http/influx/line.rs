//! Writes an item as a point of InfluxDB's line protocol.

use jiff::{Timestamp, tz::TimeZone};
use kailash_core::{
    Error, Result, Text, Value,
    comparison::display_value,
    reading::{as_number, read_time},
    time_text::ParsedTime,
};
use kailash_nodes_kit::field::Field;

pub(super) const ERROR_CODE: &str = "influx.point";

/// InfluxDB keeps the name `time` for itself, and release 1.6 drops such a field without an error.
const RENAMED_TIME: &str = "item_time";

/// The settings of the node that shape a point.
pub(super) struct LayoutSettings<'c> {
    pub(super) measurement: Option<&'c str>,
    pub(super) measurement_field: Option<&'c str>,
    pub(super) tags: &'c [String],
    pub(super) fields: Option<&'c [String]>,
    pub(super) integers: &'c [String],
    pub(super) mixed: &'c [String],
    pub(super) time: &'c str,
}

/// Which fields of an item become which parts of a point.
#[derive(Clone)]
pub(super) struct PointLayout {
    /// The escaped measurement of the items that name none.
    measurement: Option<String>,
    measurement_field: Option<Field>,
    /// Sorted by name, which saves the server that work.
    tags: Vec<NamedField>,
    /// `None` for all fields of the item that have no other use.
    fields: Option<Vec<NamedField>>,
    integers: Vec<String>,
    /// The fields whose booleans and texts are stored apart from their numbers.
    mixed: Vec<String>,
    time: Field,
}

/// A dot path, and its last part as a name.
#[derive(Clone)]
struct NamedField(Text, Field);

fn named(paths: &[String]) -> Vec<NamedField> {
    paths
        .iter()
        .map(|path| NamedField(path.rsplit('.').next().unwrap_or(path).into(), Field::new(path)))
        .collect()
}

fn invalid(message: String) -> Error {
    Error::invalid(ERROR_CODE, message)
}

/// Appends a name or the value of a tag, with a backslash before each of `special`.
fn push_escaped(line: &mut String, text: &str, special: &[char]) -> Result<()> {
    // The protocol cannot escape a line break, or a backslash before a character that it escapes.
    let is_ambiguous = |rest: &str| rest.is_empty() || rest.starts_with([',', '=', ' ', '\\']);
    if text.is_empty()
        || text.contains(['\n', '\r'])
        || text.match_indices('\\').any(|(at, _)| is_ambiguous(&text[at + 1..]))
    {
        return Err(invalid(format!(
            "InfluxDB cannot store {} as a name or a tag",
            display_value(&text.into())
        ))
        .with_hint("remove its line break or backslash, or store it as a field"));
    }
    for symbol in text.chars() {
        line.extend(special.contains(&symbol).then_some('\\').into_iter().chain([symbol]));
    }
    Ok(())
}

fn escaped_measurement(name: &str) -> Result<String> {
    // The parser skips a tab at the start of a line.
    if name.starts_with(['#', '\t']) {
        let message = format!("InfluxDB cannot store the measurement {}", display_value(&name.into()));
        return Err(invalid(message).with_hint("remove the `#` or the tab at its start"));
    }

    let mut escaped = String::new();
    push_escaped(&mut escaped, name, &[',', ' '])?;
    Ok(escaped)
}

/// Returns the text of a tag or a measurement, or `None` if it has no value.
fn label_of(field: &Field, item: &Value) -> Result<Option<Text>> {
    match field.get(item).unwrap_or_default() {
        Value::Null => Ok(None),
        Value::Str(text) if text.is_empty() => Ok(None),
        Value::Str(text) => Ok(Some(text)),
        other => Ok(Some(other.to_json()?.into())),
    }
}

/// Returns the time in nanoseconds if `time` states them. [`read_time`] keeps only microseconds.
fn stated_nanoseconds(time: &Value) -> Option<i128> {
    /// From this size on, [`read_time`] takes a number for nanoseconds.
    const MIN_NANOSECONDS: u64 = 10_u64.pow(17);

    if let Some(text) = time.as_str() {
        if let Ok(instant) = text.parse::<Timestamp>() {
            return Some(instant.as_nanosecond());
        }
        match ParsedTime::detect(text.trim()) {
            Some(ParsedTime::Instant(instant)) => return Some(instant.as_nanosecond()),
            Some(ParsedTime::Local(local)) => {
                return Some(TimeZone::UTC.to_timestamp(local).ok()?.as_nanosecond());
            }
            None => {}
        }
    }

    let number = as_number(time)?.as_i64()?;
    if number.unsigned_abs() < MIN_NANOSECONDS {
        return None;
    }
    Some(number.into())
}

impl PointLayout {
    pub(super) fn new(settings: &LayoutSettings<'_>) -> Result<Self> {
        let measurement = match settings.measurement {
            Some(name) => Some(escaped_measurement(name).map_err(|error| error.at("measurement"))?),
            None if settings.measurement_field.is_some() => None,
            None => {
                let error = Error::invalid("config.invalid", "the points have no measurement");
                return Err(error.at("measurement").with_hint("set `measurement` or `measurement_field`"));
            }
        };

        let mut tags = named(settings.tags);
        for NamedField(name, _) in &mut tags {
            if name.as_str() == "time" {
                *name = RENAMED_TIME.into();
            }
        }
        tags.sort_by(|a, b| a.0.cmp(&b.0));

        let fields = settings.fields.map(named);
        let mut names: Vec<&Text> =
            tags.iter().chain(fields.iter().flatten()).map(|field| &field.0).collect();
        names.sort();
        if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(invalid(format!("two tags or fields have the name `{}`", pair[0])));
        }

        Ok(Self {
            measurement,
            measurement_field: settings.measurement_field.map(Field::new),
            tags,
            fields,
            integers: settings.integers.to_vec(),
            mixed: settings.mixed.to_vec(),
            time: Field::new(settings.time),
        })
    }

    /// Returns the line of `item`, with its time in nanoseconds. Tags and fields without a value are left out.
    pub(super) fn encode(&self, item: &Value) -> Result<String> {
        let time = self.time_of(item)?;
        let mut line = self.measurement_of(item)?;

        for NamedField(name, field) in &self.tags {
            let Some(text) = label_of(field, item)? else { continue };
            line.push(',');
            push_escaped(&mut line, name, &[',', '=', ' '])?;
            line.push('=');
            push_escaped(&mut line, &text, &[',', '=', ' '])?;
        }

        let mut fields = self.fields_of(item);
        fields.retain(|(_, value)| !value.is_null());
        if fields.is_empty() {
            return Err(invalid("the item has no field with a value".to_owned()));
        }

        let mut separator = ' ';
        for (name, value) in &fields {
            let stored_name = self.stored_name(name, value);
            if stored_name != *name && fields.iter().any(|(other, _)| *other == stored_name) {
                let message =
                    format!("the field `{name}` is stored as `{stored_name}`, which the item has too");
                return Err(invalid(message).with_hint("leave one of them out of `fields`"));
            }

            line.push(std::mem::replace(&mut separator, ','));
            push_escaped(&mut line, &stored_name, &[',', '=', ' '])?;
            line.push('=');
            line.push_str(&self.field_text(name, value)?);
        }
        Ok(format!("{line} {time}\n"))
    }

    fn time_of(&self, item: &Value) -> Result<i64> {
        let time = self.time.get(item).ok_or_else(|| {
            invalid(format!("the item has no time in `{}`", self.time.name())).with_hint(
                "set `time` to its field; a time of its own keeps a repeated point from counting twice",
            )
        })?;

        let micros = read_time(&time, &TimeZone::UTC).map_err(|error| invalid(error.message().to_owned()))?;
        let nanos = stated_nanoseconds(&time).unwrap_or(i128::from(micros) * 1000);
        i64::try_from(nanos).map_err(|_| {
            invalid(format!("InfluxDB cannot store the time {}", display_value(&time)))
                .with_hint("use a time between the years 1678 and 2261")
        })
    }

    fn measurement_of(&self, item: &Value) -> Result<String> {
        if let Some(field) = &self.measurement_field
            && let Some(name) = label_of(field, item)?
        {
            return escaped_measurement(&name);
        }

        self.measurement.clone().ok_or_else(|| {
            invalid("the item has no value in its `measurement_field`".to_owned())
                .with_hint("set `measurement` for such items")
        })
    }

    fn fields_of(&self, item: &Value) -> Vec<(Text, Value)> {
        let Some(fields) = &self.fields else {
            let others = item.as_map().into_iter().flatten().filter(|(name, _)| !self.has_other_use(name));
            return others.map(|(name, value)| (name.clone(), value.clone())).collect();
        };
        fields
            .iter()
            .map(|NamedField(name, field)| (name.clone(), field.get(item).unwrap_or_default()))
            .collect()
    }

    /// Returns whether the field `name` of an item is its time, its measurement or a tag.
    fn has_other_use(&self, name: &str) -> bool {
        let tags = self.tags.iter().map(|tag| &tag.1);
        tags.chain(&self.measurement_field).chain([&self.time]).any(|field| field.name() == name)
    }

    /// A field of InfluxDB has one type. The name depends only on the value, and so not on which type came first.
    fn stored_name(&self, name: &Text, value: &Value) -> Text {
        match value {
            Value::Bool(_) if self.is_mixed(name) => format!("{name}_bool").into(),
            Value::Str(_) if self.is_mixed(name) => format!("{name}_text").into(),
            _ if name.as_str() == "time" => RENAMED_TIME.into(),
            _ => name.clone(),
        }
    }

    fn is_mixed(&self, name: &str) -> bool {
        self.mixed.iter().any(|mixed| mixed == name)
    }

    fn field_text(&self, name: &str, value: &Value) -> Result<String> {
        const EXACT_FLOATS: u64 = 1 << 53;
        let refuse = |problem: &str| {
            Err(invalid(format!("the field `{name}` is {}, {problem}", display_value(value))))
        };
        let whole = value.as_i64().or_else(|| {
            value
                .as_f64()
                .filter(|number| number.fract() == 0.0 && number.abs() < EXACT_FLOATS as f64)
                .map(|number| number as i64)
        });
        let is_stored_apart = matches!(value, Value::Bool(_) | Value::Str(_)) && self.is_mixed(name);
        let is_integer = !is_stored_apart && self.integers.iter().any(|integer| integer == name);

        match (value, whole) {
            (_, Some(whole)) if is_integer => Ok(format!("{whole}i")),
            _ if is_integer => refuse("which is not an integer of 63 bits"),
            (Value::Bool(flag), _) => Ok(flag.to_string()),
            (Value::Str(text), _) => Ok(format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))),
            (Value::Float(number), _) if number.is_finite() => Ok(format!("{number:?}")),
            (Value::Int(whole), _) if whole.unsigned_abs() <= EXACT_FLOATS => Ok(whole.to_string()),
            (Value::Int(_) | Value::UInt(_), _) => {
                refuse("which loses digits as a float; list it in `integers`")
            }
            _ => refuse("but must be a finite number, a text or a boolean; `fields` takes dot paths"),
        }
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn layout(fields: Option<&[String]>) -> PointLayout {
        let settings = LayoutSettings {
            measurement: Some("hall 1,a"),
            measurement_field: Some("kind"),
            tags: &["tag".into(), "place.a b".into()],
            fields,
            integers: &["count".into()],
            mixed: &["value".into()],
            time: "time",
        };
        PointLayout::new(&settings).unwrap()
    }

    #[test]
    fn nanoseconds_of_a_time_are_kept() {
        for time in [
            value!(1_700_000_000_000_000_123_i64),
            value!("1700000000000000123"),
            value!("2023-11-14T23:13:20.000000123+01:00"),
            value!("2023-11-14 22:13:20.000000123"),
        ] {
            let line = layout(None).encode(&value!({"kind": "m", "time": time, "v": 1})).unwrap();
            assert_eq!(line, "m v=1 1700000000000000123\n");
        }
    }

    #[test]
    fn point_is_escaped_and_its_numbers_are_floats_unless_listed() {
        let item = value!({"time": 1.5, "tag": "x=1, c:\\y", "t": 20, "count": 3.0, "on": true, "gap": null, "k=": "a\"\\"});
        let expected = r#"hall\ 1\,a,tag=x\=1\,\ c:\y t=20,count=3i,on=true,k\=="a\"\\" 1500000000"#;
        assert_eq!(layout(None).encode(&item).unwrap(), format!("{expected}\n"));
        let nested =
            value!({"time": "1970-01-01T00:00:01Z", "tag": "", "place": {"a b": 7}, "payload": {"v": 1e300}});
        assert_eq!(
            layout(Some(&["payload.v".into()])).encode(&nested).unwrap(),
            "hall\\ 1\\,a,a\\ b=7 v=1e300 1000000000\n"
        );
    }

    #[test]
    fn item_that_would_be_stored_wrongly_is_refused() {
        for item in [
            value!({"v": 1}),
            value!({"time": 1, "v": null}),
            value!({"time": 1, "v": (f64::NAN)}),
            value!({"time": 1, "v": [1]}),
            value!({"time": 1, "v": 9_007_199_254_740_993_i64}),
            value!({"time": 1, "count": 1.5}),
            value!({"time": "3000-01-01T00:00:00Z", "v": 1}),
            value!({"time": 1, "v": 1, "kind": "#comment"}),
            value!({"time": 1, "v": 1, "kind": "a\nother"}),
            value!({"time": 1, "value": true, "value_bool": false}),
            value!({"time": 1, "v": 1, "tag": "a\nother v=1"}),
            value!({"time": 1, "v": 1, "tag": "c:\\"}),
        ] {
            assert_eq!(layout(None).encode(&item).unwrap_err().code(), ERROR_CODE, "{item:?}");
        }
    }
}
