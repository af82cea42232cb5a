//! Tests of how items become samples, of the range of a query, and of the checks of a panel's widgets.

use std::sync::Arc;

use jiff::tz::TimeZone;
use kailash_core::{Result, Value, expr::Expr, from_value, value};
use kailash_nodes_kit::field::Field;

use super::{QueryRange, samples::SampleReader, widgets::WidgetConfig};

const ARRIVAL: i64 = 77;
const HOUR: i64 = 3_600_000_000;

/// Returns the name, the time, the value and the quality of each sample of `item`.
fn read(config: &Value, item: &Value) -> Result<Value> {
    let expression =
        |name: &str| config[name].as_str().map(|source| Arc::new(Expr::compile(source).unwrap()));
    let fields = config["fields"].as_list().unwrap_or_default().iter();
    let reader = SampleReader {
        name: expression("name"),
        value: expression("value"),
        time: expression("time"),
        fields: fields.map(|field| Field::new(field.as_str().unwrap())).collect(),
        zone: TimeZone::UTC,
    };

    let mut samples = Vec::new();
    reader.read(item, &mut || ARRIVAL, &mut samples)?;
    let rows = samples.into_iter().map(|(name, sample)| {
        value!([name, (sample.time), (sample.value.to_value()), (sample.quality().as_str())])
    });
    Ok(rows.collect())
}

#[test]
fn readings_need_no_setting() {
    for (item, expected) in [
        (
            value!({"name": "a", "value": 1.5, "time": 2, "quality": "good"}),
            value!(["a", 2_000_000, 1.5, "good"]),
        ),
        (value!({"name": "a", "value": 1.5, "quality": "BAD"}), value!(["a", 77, null, "bad"])),
        (value!({"name": "a", "quality": "bad"}), value!(["a", 77, null, "bad"])),
        (value!({"name": "a", "value": true, "quality": "uncertain"}), value!(["a", 77, true, "uncertain"])),
        (value!({"name": 7, "value": "baking"}), value!(["7", 77, "baking", "good"])),
        (value!({"name": "a", "value": " 21.50 "}), value!(["a", 77, 21.5, "good"])),
        (value!({"name": "a", "value": "007"}), value!(["a", 77, "007", "good"])),
        (value!({"name": "a", "value": ""}), value!(["a", 77, null, "bad"])),
        (value!({"name": "a", "value": (i64::MAX)}), value!(["a", 77, (i64::MAX), "good"])),
    ] {
        assert_eq!(read(&value!({}), &item).unwrap(), value!([expected]), "{item}");
    }
}

#[test]
fn other_items_name_their_fields() {
    let item = value!({"topic": "hall", "payload": {"celsius": 20, "parts": [1], "time": 3}});
    let celsius = |name: &str, time: i64| value!([[name, time, 20, "good"]]);

    let whole_payload = value!({"name": "topic", "value": "payload", "time": "payload.time"});
    assert_eq!(read(&whole_payload, &item).unwrap(), celsius("hall.celsius", 3_000_000));

    let listed = value!({"fields": ["payload.celsius", "payload.absent"]});
    assert_eq!(read(&listed, &item).unwrap(), celsius("celsius", ARRIVAL));
}

#[test]
fn item_that_cannot_be_stored_fails_with_its_cause() {
    for (item, code) in [
        (value!({"value": 1}), "history.name"),
        (value!({"name": "a*", "value": 1}), "history.name"),
        (value!({"name": null, "value": 1}), "history.name"),
        (value!({"name": "a"}), "history.value"),
        (value!({"name": "a", "value": [1]}), "history.value"),
        (value!({"name": "a", "value": ("x".repeat(257))}), "history.value"),
        (value!({"name": "a", "value": 1, "time": "soon"}), "state.time"),
        (value!({"name": "a", "value": 1, "time": "1969-12-31T00:00:00Z"}), "state.time"),
    ] {
        assert_eq!(read(&value!({}), &item).unwrap_err().code(), code, "{item}");
    }
}

#[test]
fn age_as_the_start_of_intervals_moves_back_to_a_round_time() {
    let now = 100 * HOUR + 5;
    let range =
        |from: &str| QueryRange::parse([Some(&from.into()), None, Some(&"1h".into())], now, &TimeZone::UTC);

    assert_eq!(range("2h").unwrap().times, 98 * HOUR..now + 1);
    assert_eq!(range("1970-01-01T00:30:00Z").unwrap().times, HOUR / 2..now + 1);
    assert_eq!(range("yesterday").unwrap_err().code(), "history.range");
}

#[test]
fn widget_with_a_setting_that_would_be_ignored_is_refused() {
    for (widget, message) in [
        (value!({"label": "a"}), "exactly one of"),
        (value!({"value": "a", "lamp": "a"}), "exactly one of"),
        (value!({"value": "a", "confirm": true}), "`confirm` does not go with `value`"),
        (value!({"number": "a", "min": 0}), "`number` needs `min` and `max`"),
        (value!({"gauge": "a", "min": 1, "max": 1}), "less than `max`"),
        (value!({"gauge": "a", "min": "low", "max": 1}), "must be numbers"),
        (value!({"switch": "*.fan", "reports": "running"}), "`reports` must have a `*`"),
        (value!({"chart": []}), "names no series"),
        (value!({"chart": "*.*"}), "no name of a series"),
    ] {
        let error = from_value::<WidgetConfig>(&widget).unwrap().to_widget().unwrap_err();
        assert!(error.message().contains(message), "{widget}: {error}");
    }
}

#[test]
fn secrets_are_not_stored() {
    let item = value!({"password": "hunter2", "server": "mqtt://ada:hunter2@broker"});

    let stored = read(&value!({"value": "item"}), &item).unwrap();
    assert!(!stored.to_string().contains("hunter2"), "{stored}");
    assert_eq!(stored[0][0], value!("server"));
}

#[test]
fn bad_reading_leaves_a_gap_in_each_listed_field() {
    let stored = read(&value!({"fields": ["bar"]}), &value!({"name": "a", "quality": "bad"})).unwrap();

    assert_eq!(stored, value!([["a.bar", 77, null, "bad"]]));
}
