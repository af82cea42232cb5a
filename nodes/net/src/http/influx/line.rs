//! Writes an item as a point of InfluxDB's line protocol.

use jiff::tz::TimeZone;
use kailash_core::{Error, Result, Text, Value, comparison::display_value};
use kailash_nodes_kit::{field::Field, item_time::read_time};

pub(super) const ERROR_CODE: &str = "influx.point";

/// Which fields of an item become which parts of a point.
#[derive(Clone)]
pub(super) struct PointLayout {
    /// The escaped measurement.
    measurement: String,
    /// Sorted by name, which saves the server that work.
    tags: Vec<NamedField>,
    /// `None` for all fields of the item that are no tag and not its time.
    fields: Option<Vec<NamedField>>,
    integers: Vec<String>,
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

impl PointLayout {
    pub(super) fn new(
        measurement: &str,
        tags: &[String],
        fields: Option<&[String]>,
        integers: &[String],
        time: &str,
    ) -> Result<Self> {
        if measurement.starts_with('#') {
            return Err(
                invalid("a measurement that starts with `#` is a comment".to_owned()).at("measurement")
            );
        }
        let mut escaped = String::new();
        push_escaped(&mut escaped, measurement, &[',', ' ']).map_err(|error| error.at("measurement"))?;
        let mut tags = named(tags);
        tags.sort_by(|a, b| a.0.cmp(&b.0));
        let fields = fields.map(named);
        let mut names: Vec<&Text> =
            tags.iter().chain(fields.iter().flatten()).map(|field| &field.0).collect();
        names.sort();
        if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(invalid(format!("two tags or fields have the name `{}`", pair[0])));
        }
        Ok(Self { measurement: escaped, tags, fields, integers: integers.to_vec(), time: Field::new(time) })
    }

    /// Returns the line of `item`, with its time in nanoseconds. Tags and fields without a value are left out.
    pub(super) fn encode(&self, item: &Value) -> Result<String> {
        let time = self.time.get(item).ok_or_else(|| {
            invalid(format!("the item has no time in `{}`", self.time.name())).with_hint(
                "set `time` to its field; a time of its own keeps a repeated point from counting twice",
            )
        })?;
        let time = read_time(&time, &TimeZone::UTC).map_err(|error| invalid(error.message().to_owned()))?;
        let mut line = self.measurement.clone();
        for NamedField(name, field) in &self.tags {
            let text = match field.get(item).unwrap_or_default() {
                Value::Null => continue,
                Value::Str(text) if text.is_empty() => continue,
                Value::Str(text) => text,
                other => other.to_json()?.into(),
            };
            line.push(',');
            push_escaped(&mut line, name, &[',', '=', ' '])?;
            line.push('=');
            push_escaped(&mut line, &text, &[',', '=', ' '])?;
        }
        let mut separator = ' ';
        for (name, value) in self.fields_of(item).into_iter().filter(|(_, value)| !value.is_null()) {
            line.push(std::mem::replace(&mut separator, ','));
            push_escaped(&mut line, &name, &[',', '=', ' '])?;
            line.push('=');
            line.push_str(&self.field_text(&name, &value)?);
        }
        if separator == ' ' {
            return Err(invalid("the item has no field with a value".to_owned()));
        }
        Ok(format!("{line} {}\n", i128::from(time) * 1000))
    }

    fn fields_of(&self, item: &Value) -> Vec<(Text, Value)> {
        let Some(fields) = &self.fields else {
            let is_used =
                |name: &str| name == self.time.name() || self.tags.iter().any(|tag| tag.1.name() == name);
            let others = item.as_map().into_iter().flatten().filter(|(name, _)| !is_used(name));
            return others.map(|(name, value)| (name.clone(), value.clone())).collect();
        };
        fields
            .iter()
            .map(|NamedField(name, field)| (name.clone(), field.get(item).unwrap_or_default()))
            .collect()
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
        match (value, whole) {
            (_, Some(whole)) if self.integers.iter().any(|integer| integer == name) => {
                Ok(format!("{whole}i"))
            }
            _ if self.integers.iter().any(|integer| integer == name) => {
                refuse("which is not an integer of 63 bits")
            }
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
        PointLayout::new("hall 1,a", &["tag".into(), "place.a b".into()], fields, &["count".into()], "time")
            .unwrap()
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
            value!({"time": 1, "v": 1, "tag": "a\nother v=1"}),
            value!({"time": 1, "v": 1, "tag": "c:\\"}),
        ] {
            assert_eq!(layout(None).encode(&item).unwrap_err().code(), ERROR_CODE, "{item:?}");
        }
    }
}
