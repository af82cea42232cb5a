//! `Detect` and `Forecast` behind a durable link, with a crash after each item.

use kailash_core::{Services, Value, testing::NodeTest, value};

use super::forecast::Forecast;
use crate::keyed::testing::{DrivenStage, play};

/// Returns an ordinary temperature.
fn usual(minute: i64) -> f64 {
    20.0 + (minute * minute * 7919 % 101) as f64 / 100.0
}

#[tokio::test]
async fn dismissed_alarm_stays_away_after_crashes_but_only_for_its_key_and_size() {
    let mut script = Vec::new();
    for minute in 0..260 {
        let celsius = match minute {
            130 | 190 => 30.0,
            250 => 60.0,
            _ => usual(minute),
        };
        script.extend(["a", "b"].map(|oven| value!([(minute * 60), {"oven": oven, "celsius": celsius}])));
        if minute == 160 {
            script.extend(["a", "c"].map(|oven| value!([(minute * 60), {"oven": oven, "no_problem": true}])));
        }
    }
    let played =
        play("Detect", value!({"key": "oven", "value": "celsius", "grade": "fast"}), Value::list(script), 0)
            .await;
    let alarms = value!([
        ["a", "1970-01-01T02:10:00Z"],
        ["b", "1970-01-01T02:10:00Z"],
        ["b", "1970-01-01T03:10:00Z"],
        ["a", "1970-01-01T04:10:00Z"],
        ["b", "1970-01-01T04:10:00Z"]
    ]);
    assert_eq!(played.fields(0, &["oven", "alarm_at"]), alarms);
    assert_eq!(played.errors, ["detect.unknown_alarm"]);
    assert_eq!(played.items.len(), 2 * 260 + 5);
}

#[tokio::test]
async fn detect_passes_a_missing_reading_and_fails_text() {
    let script = value!([[0, {"n": null}], [1, {"n": ""}], [2, {"n": "1.5"}], [3, {"n": "warm"}]]);
    let played = play("Detect", value!({"value": "n"}), script, 0).await;
    assert_eq!(played.fields(1, &["n", "low"]), value!([[null, null], ["", null], ["1.5", null]]));
    assert_eq!(played.errors, ["state.value"]);
}

#[tokio::test]
async fn checkpoint_of_one_item_writes_a_small_part_of_the_model() {
    let mut driven = DrivenStage::start("Detect", &value!({"value": "n", "time": "at"})).await;
    let mut written = 0;
    for minute in 0..200 {
        driven.process(0, &[value!({"at": (1_772_409_600 + minute * 60), "n": (usual(minute))})]).await;
        let changes = driven.checkpoint();
        written += changes.iter().map(|value| rmp_serde::to_vec(value).unwrap().len()).sum::<usize>();
    }
    assert!(written / 200 < 1500, "{written}");
}

#[tokio::test]
async fn forecast_comes_for_each_key_with_new_values() {
    let meter = (0..96).map(
        |hour| value!([(hour * 3600 + 60), {"meter": "a", "kw": (if hour % 24 == 1 { 90 } else { 10 })}]),
    );
    let script = std::iter::once(value!([0, {"meter": "b", "kw": 1}])).chain(meter).collect();
    let config = value!({"key": "meter", "value": "kw", "horizon": "3h", "every": "2d"});
    let played = play("Forecast", config, script, 9 * 86_400).await;
    let times = value!([["a", "1970-01-02T23:01:00Z"], ["a", "1970-01-04T23:01:00Z"]]);
    assert_eq!(played.fields(0, &["meter", "time"]), times);
    assert_eq!(played.fields(1, &["meter"]), value!([["b"]]));
    let points = played.items.last().unwrap().1.get("forecast").unwrap().as_list().unwrap();
    let is_high: Vec<_> =
        points.iter().map(|point| point.get("expected").unwrap().as_f64() > Some(50.0)).collect();
    assert_eq!(is_high, [false, true, false]);
}

#[tokio::test]
async fn reading_that_would_lose_a_field_fails() {
    let played = play("Detect", value!({"value": "high"}), value!([[0, {"high": 7}]]), 1).await;

    assert_eq!(played.errors, ["state.field"]);
}

#[test]
fn key_that_a_forecast_would_lose_is_refused() {
    let config = value!({"value": "minutes", "key": "reason"});

    let error = NodeTest::new::<Forecast>(config, &Services::default()).err().unwrap();

    assert!(error.message().contains("the key has a field `reason`"), "{error}");
}
