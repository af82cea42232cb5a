//! Tests of how items become samples, of the range of a query, and of the checks of a panel's widgets.

use jiff::tz::TimeZone;
use kailash_core::{Result, Value, from_value, reading::read_time, value};

use super::{
    QueryRange, history::HistorySink, samples::Timing, series_order::SeriesOrders, widgets::WidgetConfig,
};

const ARRIVAL: i64 = 77;
const HOUR: i64 = 3_600_000_000;

/// Returns the name, the time, the value and the quality of each sample that an import makes of `item`.
fn read(config: &Value, item: &Value) -> Result<Value> {
    read_from(config, item, true)
}

fn read_from(config: &Value, item: &Value, is_import: bool) -> Result<Value> {
    let reader = from_value::<HistorySink>(config)?.reader()?;

    let mut samples = Vec::new();
    let orders = &mut SeriesOrders::new(TimeZone::UTC);
    reader.read(
        item,
        &mut Timing { created: 0, is_import, arrival: &mut || ARRIVAL, orders },
        &mut samples,
    )?;
    let rows = samples.into_iter().map(|(name, sample)| {
        value!([name, (sample.time), (sample.value.to_value()), (sample.quality().as_str())])
    });
    Ok(rows.collect())
}

fn at(text: &str) -> i64 {
    read_time(&text.into(), &TimeZone::UTC).unwrap()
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
        (
            value!({"name": "a", "value": 0, "quality": "BadCommunicationError"}),
            value!(["a", 77, null, "bad"]),
        ),
        (value!({"name": "a", "value": 1, "quality": "stale"}), value!(["a", 77, 1, "uncertain"])),
        (value!({"Name ": "a", "VALUE": 1, "Quality": "Uncertain"}), value!(["a", 77, 1, "uncertain"])),
        (value!({"name": "a", "value": "2026-03-02"}), value!(["a", 77, "2026-03-02", "good"])),
        (value!({"name": "a", "value": ""}), value!(["a", 77, null, "bad"])),
        (value!({"name": "a", "value": (i64::MAX)}), value!(["a", 77, (i64::MAX), "good"])),
    ] {
        assert_eq!(read(&value!({}), &item).unwrap(), value!([expected]), "{item}");
    }
}

#[test]
fn text_is_a_number_unless_it_may_be_a_code() {
    let stored = |text: &str| read(&value!({}), &value!({"name": "a", "value": text})).unwrap()[0][2].clone();

    for (text, number) in
        [(" 21.5 ", 21.5), ("180,5", 180.5), ("-21.50", -21.5), ("21.0", 21.0), ("5.2E4", 52e3)]
    {
        assert_eq!(stored(text).as_f64(), Some(number), "{text}");
    }
    for code in ["007", "519302E4", "1.10", "1234567890123456"] {
        assert_eq!(stored(code), Value::from(code));
    }
}

#[test]
fn quality_of_an_item_that_is_no_reading_is_a_series() {
    let stored = read(&value!({"value": "item"}), &value!({"grams": 12, "quality": "bad"})).unwrap();

    assert_eq!(stored, value!([["grams", 77, 12, "good"], ["quality", 77, "bad", "good"]]));
}

#[test]
fn time_is_found_under_other_names_and_becomes_no_series() {
    for item in [
        value!({"bar": 1, "Time ": "2026-03-13 08:00"}),
        value!({"bar": 1, "timestamp": 1_773_388_800}),
        value!({"logged": "2026-03-13T08:00:00Z", "bar": 1}),
        value!({"Datum": "13.03.2026", "Uhrzeit": "08:00", "bar": 1}),
        value!({"time": "8:00:00", "date": "2026-03-13", "bar": 1}),
    ] {
        let stored = read(&value!({"value": "item"}), &item).unwrap();
        assert_eq!(stored, value!([["bar", (at("2026-03-13T08:00:00Z")), 1, "good"]]), "{item}");
    }
}

#[test]
fn live_item_has_its_arrival_unless_a_field_is_named_as_its_time() {
    let config = value!({"fields": ["bar"]});
    for (item, time) in [
        (value!({"bar": 1, "received_at": "2026-03-13T08:00:00Z"}), ARRIVAL),
        (value!({"serviced": "2026-03-13", "bar": 1}), ARRIVAL),
        (value!({"bar": 1, "start": "2026-03-13T08:00:00Z", "end": "2026-03-13T09:00:00Z"}), ARRIVAL),
        (value!({"date": "2026-03-13", "bar": 1}), ARRIVAL),
        (value!({"bar": 1, "timestamp": "2026-03-13T08:00:00Z"}), at("2026-03-13T08:00:00Z")),
    ] {
        assert_eq!(read_from(&config, &item, false).unwrap(), value!([["bar", time, 1, "good"]]), "{item}");
    }
}

#[test]
fn reading_inside_a_message_has_its_quality() {
    let message = value!({"topic": "hall", "payload": {"value": 0, "quality": "BadCommunicationError"}});
    for config in [
        value!({"name": "topic", "value": "payload.value"}),
        value!({"name": "topic", "value": "item.payload.value * 10"}),
        value!({"name": "topic", "value": "payload"}),
        value!({"fields": ["payload.value"]}),
    ] {
        assert_eq!(read(&config, &message).unwrap()[0][3], value!("bad"), "{config}");
    }
}

#[test]
fn duration_is_no_time_of_the_item() {
    let stored = read(&value!({"value": "item"}), &value!({"cycle_time": 12})).unwrap();

    assert_eq!(stored, value!([["cycle_time", 77, 12, "good"]]));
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
        (value!({"name": "a", "value": 1, "Date": "01/02/2026"}), "state.time"),
        (value!({"name": "a", "value": 1, "timestamp": 46_094.5}), "history.time"),
        (value!({"name": "a", "value": 1, "Uhrzeit": "08:00"}), "history.time"),
        (value!({"name": "a", "value": 1, "made": "2026-03-12", "sold": "2026-03-13"}), "history.time"),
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
fn intervals_follow_the_calendar_of_the_zone() {
    // The clocks of Los Angeles go forward on 8 March.
    let zone = TimeZone::get("America/Los_Angeles").unwrap();
    let now = at("2026-03-11T12:00-07:00");

    for (from, every, start, end) in [
        ("3d", value!("1d"), "2026-03-08T00:00-08:00", "2026-03-09T00:00-07:00"),
        ("3d", value!("month"), "2026-03-01T00:00-08:00", "2026-04-01T00:00-07:00"),
        ("2026-03-07 22:00", value!("8h"), "2026-03-07T22:00-08:00", "2026-03-08T06:00-07:00"),
        ("2026-03-08", value!("06:00, 18:00"), "2026-03-08T00:00-08:00", "2026-03-08T06:00-07:00"),
        ("3d", value!(["06:00", "18:00"]), "2026-03-08T06:00-07:00", "2026-03-08T18:00-07:00"),
    ] {
        let range = QueryRange::parse([Some(&from.into()), None, Some(&every)], now, &zone).unwrap();
        assert_eq!(range.times.start, at(start), "{every}");
        assert_eq!(range.every.unwrap().period_at(at(start)).unwrap().1, at(end), "{every}");
    }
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
    let stored =
        read(&value!({"fields": ["bar"]}), &value!({"name": "a", "value": null, "quality": "bad"})).unwrap();

    assert_eq!(stored, value!([["a.bar", 77, null, "bad"]]));
}
