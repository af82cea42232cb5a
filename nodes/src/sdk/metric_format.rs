//! Formats metrics as Prometheus, StatsD or OpenTelemetry text, with numbers as Python prints them.

use kailash_core::{Error, Result, Value, value};
use serde::Serialize;
use serde_json::ser::Formatter;

/// Formats `metrics` in the format called `name`.
///
/// # Errors
/// Kind `Invalid`, code `metrics.format`, for an unknown format.
pub(super) fn format(name: &str, metrics: Vec<Value>) -> Result<Value> {
    let lines =
        |line: fn(&Value) -> String| Value::from(metrics.iter().map(line).collect::<Vec<_>>().join("\n"));
    match name {
        "json" => Ok(metrics.into()),
        "prometheus" => Ok(lines(prometheus)),
        "statsd" => Ok(lines(statsd)),
        "opentelemetry" => opentelemetry(&metrics),
        other => Err(Error::invalid("metrics.format", format!("unknown format `{other}`"))
            .with_hint("one of: json prometheus opentelemetry statsd")
            .at("format")),
    }
}

fn field<'m>(metric: &'m Value, name: &str) -> &'m str {
    metric.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// Formats each label with `format_label`.
fn labels(metric: &Value, format_label: fn(&str, &str) -> String) -> Vec<String> {
    let labels = metric.get("labels").and_then(Value::as_map);
    labels.into_iter().flatten().map(|(name, value)| format_label(name, &python_str(value))).collect()
}

fn prometheus(metric: &Value) -> String {
    let name = field(metric, "name");
    let kind = field(metric, "type");
    let head =
        if ["counter", "gauge"].contains(&kind) { format!("# TYPE {name} {kind}\n") } else { String::new() };
    let labels = labels(metric, |name, value| {
        format!("{name}=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
    });
    let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
    format!("{head}{name}{labels} {}", python_str(metric.get("value").unwrap_or(&Value::Null)))
}

fn statsd(metric: &Value) -> String {
    let kind = match field(metric, "type") {
        "counter" => "c",
        "gauge" => "g",
        _ => "ms",
    };
    let tags = labels(metric, |name, value| format!("{name}:{value}"));
    let tags = if tags.is_empty() { String::new() } else { format!("|#{}", tags.join(",")) };
    let value = python_str(metric.get("value").unwrap_or(&Value::Null));
    format!("{}:{value}|{kind}{tags}", field(metric, "name"))
}

fn opentelemetry(metrics: &[Value]) -> Result<Value> {
    let metrics = metrics.iter().map(|metric| {
        let name = field(metric, "name");
        let time = metric.get("timestamp").and_then(Value::as_f64).unwrap_or_default() * 1e9;
        #[expect(clippy::cast_possible_truncation, reason = "nanosecond timestamps fit until the year 2262")]
        let time = time as i64;
        let attributes = metric.get("labels").cloned().unwrap_or_else(|| value!({}));
        let value = metric.get("value").cloned().unwrap_or_default();
        let points = value!([{"attributes": attributes, "time_unix_nano": time, "value": value}]);
        let data = if field(metric, "type") == "counter" {
            value!({"data_points": points, "type": "Sum", "is_monotonic": true})
        } else {
            value!({"data_points": points, "type": "Gauge"})
        };
        value!({"name": name, "description": (format!("{name} metric")), "unit": "1", "data": data})
    });
    let metrics: Value = metrics.collect();
    python_json(&value!({"resource_metrics": [{"scope_metrics": [{"metrics": metrics}]}]})).map(Value::from)
}

/// Formats a value the way Python prints it.
fn python_str(value: &Value) -> String {
    match value {
        Value::Str(text) => text.to_string(),
        Value::Bool(true) => "True".into(),
        Value::Bool(false) => "False".into(),
        Value::Float(number) => format!("{number:?}"),
        other => other.to_json().unwrap_or_default(),
    }
}

/// Encodes `value` as JSON with a space after each comma and colon, as Python does.
fn python_json(value: &Value) -> Result<String> {
    let mut bytes = Vec::new();
    let mut writer = serde_json::Serializer::with_formatter(&mut bytes, PythonJsonFormatter);
    value
        .serialize(&mut writer)
        .map_err(|error| Error::internal(format!("cannot encode metrics as JSON: {error}")))?;
    String::from_utf8(bytes)
        .map_err(|error| Error::internal(format!("cannot encode metrics as JSON: {error}")))
}

struct PythonJsonFormatter;

impl Formatter for PythonJsonFormatter {
    fn begin_array_value<W: ?Sized + std::io::Write>(
        &mut self,
        writer: &mut W,
        first: bool,
    ) -> std::io::Result<()> {
        if first { Ok(()) } else { writer.write_all(b", ") }
    }

    fn begin_object_key<W: ?Sized + std::io::Write>(
        &mut self,
        writer: &mut W,
        first: bool,
    ) -> std::io::Result<()> {
        if first { Ok(()) } else { writer.write_all(b", ") }
    }

    fn begin_object_value<W: ?Sized + std::io::Write>(&mut self, writer: &mut W) -> std::io::Result<()> {
        writer.write_all(b": ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(name: &str) -> String {
        let metric = value!({
            "name": "orders", "type": "counter", "value": 5.0, "timestamp": 100.0, "labels": {"app": "shop"}
        });
        format(name, vec![metric]).unwrap().as_str().unwrap().to_owned()
    }

    #[test]
    fn metrics_are_written_in_three_formats() {
        assert_eq!(text("prometheus"), "# TYPE orders counter\norders{app=\"shop\"} 5.0");
        assert_eq!(text("statsd"), "orders:5.0|c|#app:shop");
        let expected = "{\"name\": \"orders\", \"description\": \"orders metric\", \"unit\": \"1\", \"data\": \
                        {\"data_points\": [{\"attributes\": {\"app\": \"shop\"}, \"time_unix_nano\": 100000000000, \
                        \"value\": 5.0}], \"type\": \"Sum\", \"is_monotonic\": true}}";
        assert!(text("opentelemetry").contains(expected), "{}", text("opentelemetry"));
        assert_eq!(format("xml", Vec::new()).unwrap_err().code(), "metrics.format");
    }
}
