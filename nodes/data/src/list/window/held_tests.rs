//! Tests of metrics that are weighted by time, of empty windows, and of windows between times of day.

use kailash_core::{Services, Value, testing::NodeTest, value};
use proptest::prelude::*;

use super::WindowNode;
use crate::keyed::testing::{DrivenStage, Recording, play};

/// 2026-03-02T08:00:00Z.
const MORNING: i64 = 1_772_438_400;

/// Passes `items` through a window as a file would, with a crash after each.
async fn from_file(config: &Value, items: &[Value]) -> Recording {
    let mut driven = DrivenStage::start("Window", config).await;
    for item in items {
        driven.process(0, std::slice::from_ref(item)).await;
        driven.checkpoint();
        driven.crash().await;
    }
    driven.finish().await
}

fn power(minute: i64, kw: impl Into<Value>) -> Value {
    value!({"at": (MORNING + 60 * minute), "kw": (kw.into())})
}

/// Returns an item of another sensor.
fn without_power(minute: i64) -> Value {
    value!({"at": (MORNING + 60 * minute)})
}

fn energy(settings: Value) -> Value {
    let metrics = value!({"mean": {"op": "time_mean", "field": "kw"}, "kwh": {"op": "integral", "field": "kw", "unit": "1h"}});
    let mut config = value!({"length": "1h", "time": "at", "metrics": metrics}).into_map().unwrap();
    config.extend(settings.into_map().unwrap());
    config.into()
}

#[tokio::test]
async fn value_counts_for_as_long_as_it_holds() {
    let items = [power(30, 2), power(45, "6"), without_power(50), power(135, 0), power(180, 9)];

    let windows = from_file(&energy(value!({})), &items).await;

    assert_eq!(windows.fields(0, &["mean", "kwh"]), value!([[4.0, 2.0], [6.0, 6.0], [1.5, 1.5]]));
}

#[tokio::test]
async fn gap_ends_a_value() {
    let metrics = value!({
        "kwh": {"op": "integral", "field": "kw", "unit": "1h"}, "on": {"op": "duration", "when": "kw > 1", "unit": 60}
    });
    let config = energy(value!({"metrics": metrics}));
    for gap in [Value::Null, " ".into(), "unavailable".into(), f64::NAN.into()] {
        let items = [power(0, 40), power(15, gap.clone()), power(210, 8), power(240, 0)];

        let windows = from_file(&config, &items).await;

        assert_eq!(windows.fields(0, &["kwh", "on"]), value!([[10.0, 15.0], [4.0, 30.0]]), "{gap:?}");
    }
}

#[tokio::test]
async fn bad_reading_ends_a_value() {
    let reading = |minute: i64, kw: i64, quality: &str| {
        let meter = value!({"value": kw, "quality": quality});
        value!({"at": (MORNING + 60 * minute), "value": kw, "quality": quality, "meter": meter})
    };
    let items = [reading(0, 40, "good"), reading(15, 40, "BadCommunicationError"), reading(180, 0, "good")];
    for field in ["value", "meter.value"] {
        let metrics = value!({"kwh": {"op": "integral", "field": field, "unit": "1h"}});

        let windows = from_file(&energy(value!({"metrics": metrics})), &items).await;

        assert_eq!(windows.fields(0, &["kwh"]), value!([[10.0]]), "{field}");
    }
}

#[tokio::test]
async fn value_holds_only_up_to_its_limit() {
    let items = [power(45, 4), power(210, 8), power(240, 0)];

    let held = from_file(&energy(value!({"max_hold": "30m"})), &items).await;
    assert_eq!(held.fields(0, &["kwh"]), value!([[1.0], [1.0], [4.0]]));

    let with_empty = from_file(&energy(value!({"max_hold": "30m", "emit_empty": true})), &items).await;
    assert_eq!(with_empty.fields(0, &["kwh"]), value!([[1.0], [1.0], [null], [4.0]]));
}

#[tokio::test]
async fn late_value_holds_from_the_time_that_is_not_counted_yet() {
    let items = [power(0, 6), without_power(70), power(50, 0), power(120, 0)];

    let windows = from_file(&energy(value!({"lateness": 0})), &items).await;

    assert_eq!(windows.fields(0, &["kwh"]), value!([[6.0], [1.0]]));
    assert_eq!(windows.fields(1, &["kw"]), value!([[0]]));
}

#[tokio::test]
async fn item_without_the_field_of_a_condition_counts_for_the_other_metrics() {
    let metrics = value!({"kwh": {"op": "integral", "field": "kw", "unit": "1h"}, "on": {"op": "duration", "when": "s.on", "unit": 60}});
    let items = [value!({"at": MORNING, "kw": 1, "s": {"on": true}}), power(30, 100), power(60, 0)];

    let windows = from_file(&energy(value!({"metrics": metrics})), &items).await;

    assert_eq!(windows.fields(0, &["kwh", "on"]), value!([[50.5, 60.0]]));
}

#[tokio::test]
async fn item_that_is_late_for_a_weighted_metric_counts_for_the_others() {
    let metrics = value!({"kwh": {"op": "integral", "field": "kw"}, "peak": {"op": "max", "field": "kw"}});

    let windows =
        from_file(&energy(value!({"metrics": metrics})), &[power(0, 1), power(20, 2), power(19, 90)]).await;

    assert_eq!(windows.fields(0, &["peak"]), value!([[90]]));
}

#[tokio::test]
async fn silent_key_gets_each_window_when_it_ends() {
    let metrics = value!({"on": {"op": "duration", "when": "state == 'on'"}, "all": {"op": "duration", "field": "state"}});
    let config = value!({"length": 60, "key": "pump", "metrics": metrics});
    let script = value!([[10, {"pump": 1, "state": "on"}], [130, {"pump": 1, "state": "off"}]]);

    let played = play("Window", config, script, 245).await;

    let expected = value!([[50.0, {"on": 50.0}], [60.0, {"on": 60.0}], [10.0, {"on": 10.0, "off": 50.0}], [0.0, {"off": 60.0}]]);
    assert_eq!(played.fields(0, &["on", "all"]), expected);
}

#[tokio::test]
async fn empty_windows_follow_until_the_key_expires() {
    let config = value!({"length": 60, "key": "id", "emit_empty": true, "expire": "3m"});

    let played = play("Window", config, value!([[10, {"id": 1}], [20, {"id": 1}]]), 1000).await;

    assert_eq!(played.fields(0, &["count"]), value!([[2], [0], [0], [0]]));
}

/// Returns windows of a minute that have had one value at the time `clock`, 20 seconds ago.
async fn holding_since(clock: i64) -> DrivenStage {
    let config = value!({"length": 60, "metrics": {"on": {"op": "duration", "when": "on"}}});
    let mut driven = DrivenStage::start("Window", &config).await;
    driven.set_clock_by(clock);
    driven.process(0, &[value!({"on": true})]).await;
    driven.wait_until(20).await;
    driven
}

#[tokio::test]
async fn value_outlasts_a_leap_of_the_clock_without_a_flood_of_windows() {
    let mut driven = holding_since(0).await;

    driven.set_clock_by(MORNING);
    driven.wait_until(125).await;

    let windows = driven.recording.fields(0, &["on"]);
    assert!(windows.as_list().unwrap().len() <= 3, "{windows:?}");
    assert_eq!(windows.as_list().unwrap().last(), Some(&value!([60.0])));
    assert_eq!(driven.warnings("state.skipped").len(), 1);
}

#[tokio::test]
async fn window_counts_up_to_the_moment_at_which_the_clock_is_set_back() {
    let mut driven = holding_since(MORNING).await;

    driven.set_clock_by(-86_400);
    driven.wait_until(25).await;

    assert_eq!(driven.recording.fields(0, &["on"]), value!([[20.0]]));
    assert_eq!(driven.warnings("state.clock").len(), 1);
}

#[tokio::test]
async fn held_value_outlasts_a_further_metric() {
    let mut before = DrivenStage::start("Window", &energy(value!({}))).await;
    before.process(0, &[power(0, 2)]).await;
    before.checkpoint();

    let metrics = value!({"n": {"op": "count"}, "mean": {"op": "time_mean", "field": "kw"}, "kwm": {"op": "integral", "field": "kw", "unit": 60}});
    let mut after = before.changed_to("Window", &energy(value!({"metrics": metrics}))).await.unwrap();
    after.process(0, &[power(90, 0), power(125, 0)]).await;

    assert_eq!(after.recording.fields(0, &["n", "kwm"]), value!([[null, 120.0], [1, 60.0]]));
}

#[tokio::test]
async fn shifts_follow_the_clocks_through_both_changes() {
    let metrics = value!({"hours": {"op": "duration", "when": "true", "unit": "1h"}});
    let config = value!({"calendar": ["22:00", "6:00", "14:30", "02:30"], "timezone": "Europe/Vienna", "time": "at", "metrics": metrics});

    for (from, until, expected) in [
        ("2026-03-28 14:30", "2026-03-29 14:30", value!([[7.5], [4.0], [3.0], [8.5]])),
        ("2026-10-24 14:30", "2026-10-25 14:30", value!([[7.5], [4.5], [4.5], [8.5]])),
    ] {
        let windows = from_file(&config, &[value!({"at": from}), value!({"at": until})]).await;
        assert_eq!(windows.fields(0, &["hours"]), expected, "{from}");
    }
}

#[test]
fn settings_without_a_meaning_are_refused() {
    let metric = |metric: Value| value!({"length": 60, "metrics": {"m": metric}});
    for (config, expected) in [
        (
            value!({"gap": 5, "metrics": {"m": {"op": "integral", "field": "kw"}}}),
            "needs a `Window` with `length`",
        ),
        (metric(value!({"op": "duration"})), "either `when` or `field`"),
        (metric(value!({"op": "sum", "field": "kw", "when": "on"})), "only `duration` takes"),
        (metric(value!({"op": "time_mean", "field": "kw", "unit": 60})), "has a `unit`"),
        (value!({"length": 60, "max_hold": 5}), "`max_hold` needs"),
        (value!({"gap": 60, "emit_empty": true}), "`emit_empty` needs"),
        (value!({"calendar": ["06:00", "25:00"]}), "`25:00` is no time of day"),
        (value!({"calendar": ["06:00"], "offset": 60}), "`offset` needs"),
    ] {
        let error = NodeTest::new::<WindowNode>(config, &Services::default()).err().unwrap();
        assert!(error.message().contains(expected), "{error}");
    }
}

const LATENESS: i64 = 20;

/// Items as (key, time, value) with distinct times, each at most [`LATENESS`] behind the newest.
fn disordered() -> impl Strategy<Value = Vec<(i64, i64, i64)>> {
    prop::collection::vec((0..3_i64, 1..40_i64, 0..LATENESS, 0..9_i64), 1..40).prop_map(|steps| {
        let mut clock = 1000;
        let mut items = Vec::new();
        for (key, step, delay, value) in steps {
            clock += step;
            items.push((clock + delay, (key, clock, value)));
        }
        items.sort_unstable();
        items.into_iter().map(|(_, item)| item).collect()
    })
}

/// Returns `[key, start, integral]` of each window in which a value holds, by adding up second after second.
fn integrals(items: &[(i64, i64, i64)], every: i64, max_hold: i64) -> Vec<(i64, i64, i64)> {
    let end = items.iter().map(|item| item.1).max().unwrap();
    let value_at = |key: i64, second: i64| {
        let before = items.iter().filter(|item| item.0 == key && item.1 <= second);
        before.max_by_key(|item| item.1).filter(|item| second - item.1 < max_hold).map(|item| item.2)
    };

    let mut windows = Vec::new();
    for key in 0..3 {
        for start in (900..end).filter(|start| start % every == 0) {
            let values: Vec<i64> =
                (start..end.min(start + 30)).filter_map(|second| value_at(key, second)).collect();
            if !values.is_empty() {
                windows.push((key, start, values.iter().sum()));
            }
        }
    }
    windows
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn integrals_do_not_depend_on_the_order_of_the_items_or_on_crashes(
        items in disordered(),
        every in prop::sample::select(vec![7_i64, 30, 45]),
        max_hold in prop::sample::select(vec![25_i64, 100_000]),
    ) {
        let metrics = value!({"sum": {"op": "integral", "field": "v"}});
        let config = value!({"key": "k", "time": "t", "lateness": LATENESS, "length": 30, "every": every, "max_hold": max_hold, "metrics": metrics});
        let values: Vec<Value> = items.iter().map(|(k, t, v)| value!({"k": (*k), "t": (*t), "v": (*v)})).collect();

        let recording = tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(from_file(&config, &values));

        let rows: Vec<(i64, String, Option<f64>)> = kailash_core::from_value(&recording.fields(0, &["k", "start", "sum"])).unwrap();
        let mut windows = Vec::new();
        for (key, start, sum) in rows {
            let start = start.parse::<jiff::Timestamp>().unwrap().as_second();
            windows.extend(sum.map(|sum| (key, start, sum.to_string().parse::<i64>().unwrap())));
        }
        windows.sort_unstable();
        prop_assert_eq!(windows, integrals(&items, every, max_hold));
        prop_assert_eq!(recording.fields(1, &["t"]), value!([]));
    }
}
