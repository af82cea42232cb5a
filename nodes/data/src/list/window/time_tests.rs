//! Tests of windows by time and by key.

use std::collections::BTreeMap;

use kailash_core::{Value, value};
use proptest::prelude::*;

use crate::keyed::testing::{DrivenStage, NOW, Recording, play};

#[tokio::test]
async fn windows_by_arrival_close_without_a_further_item() {
    let config = value!({"length": "1m", "key": "id", "metrics": {"sum": {"op": "sum", "field": "n"}}});
    let script = value!([[10, {"id": "b", "n": 1}], [20, {"id": "a", "n": 2}], [50, {"id": "b", "n": 4}], [70, {"id": "a", "n": 8}]]);
    let played = play("Window", config, script, 120).await;
    let expected = value!([
        ["a", "1970-01-01T00:01:00Z", 2],
        ["b", "1970-01-01T00:01:00Z", 5],
        ["a", "1970-01-01T00:02:00Z", 8]
    ]);
    assert_eq!(played.fields(0, &["id", "end", "sum"]), expected);
}

#[tokio::test]
async fn a_silent_source_closes_its_windows_after_the_lateness() {
    let config = value!({"length": 60, "time": "item", "lateness": 30});
    let script = value!([[0, 1000], [1, 1030], [2, 990]]);
    assert_eq!(play("Window", config.clone(), script.clone(), 31).await.items, []);
    assert_eq!(play("Window", config.clone(), script.clone(), 35).await.fields(0, &["count"]), value!([[2]]));
    assert_eq!(play("Window", config, script, 90).await.fields(0, &["count"]), value!([[2], [1]]));
}

#[tokio::test]
async fn calendar_windows_follow_the_clocks() {
    let config = value!({"calendar": "8h", "offset": "6h", "timezone": "Europe/Vienna", "time": "item"});
    let script = value!([
        [0, "2026-03-28 21:59"],
        [0, "2026-03-28 22:00"],
        [0, "2026-03-29T03:59:00Z"],
        [0, "2026-03-29T04:00:00Z"]
    ]);
    let expected = value!([
        ["2026-03-28T14:00:00+01:00", "2026-03-28T22:00:00+01:00", 1],
        ["2026-03-28T22:00:00+01:00", "2026-03-29T06:00:00+02:00", 2]
    ]);
    assert_eq!(play("Window", config, script, 20).await.fields(0, &["start", "end", "count"]), expected);
}

/// Returns the number of items in each window of `config` for the `times`.
async fn counts(config: Value, times: impl Iterator<Item = Value>) -> Value {
    let mut driven = DrivenStage::start("Window", &config).await;
    driven.process(0, &times.collect::<Vec<_>>()).await;
    driven
        .finish()
        .await
        .items
        .iter()
        .map(|(_, window)| window.get("count").cloned().unwrap_or_default())
        .collect()
}

/// When the clocks of Vienna go back: 2026-10-25T01:00:00Z.
const AUTUMN: i64 = 1_792_890_000;

#[tokio::test]
async fn parts_of_the_repeated_hour_keep_their_length() {
    for (unit, windows) in [("15m", 12), ("hour", 3)] {
        let config = value!({"calendar": unit, "timezone": "Europe/Vienna", "time": "item"});
        let times = (0..36).map(|step| Value::from(AUTUMN - 3600 + 300 * step));
        assert_eq!(
            counts(config, times).await,
            Value::list(vec![Value::from(36 / windows); windows]),
            "{unit}"
        );
    }
}

#[tokio::test]
async fn local_times_of_the_repeated_hour_are_placed_by_their_order() {
    let clocks = ["01:30", "02:00", "02:31", "02:30", "02:00", "02:30", "03:00"];
    let times = clocks.into_iter().map(|clock| Value::from(format!("2026-10-25 {clock}")));
    let config = value!({"length": "1h", "timezone": "Europe/Vienna", "time": "item"});
    assert_eq!(counts(config, times).await, value!([1, 3, 2, 1]));
}

#[tokio::test]
async fn window_by_arrival_is_emitted_once_when_the_clock_is_set_back() {
    for (setback, expected) in
        [(25, value!([[1], [1], [1], [3], [1], [1]])), (86_400, Value::list(vec![value!([1]); 8]))]
    {
        let mut driven = DrivenStage::start("Window", &value!({"length": 10})).await;
        driven.set_clock_by(NOW);
        for step in 0..8 {
            driven.wait_until(1 + step * 10).await;
            driven.process(0, &[step.into()]).await;
            if step == 3 {
                driven.set_clock_by(-setback + 5);
            }
        }
        driven.wait_until(200).await;

        assert_eq!(driven.recording.fields(0, &["count"]), expected, "{setback}");
        assert!(driven.warnings("state.clock")[0].contains("set back"));
    }
}

#[tokio::test]
async fn windows_by_count_have_keys_and_metrics() {
    let config =
        value!({"size": 2, "step": 1, "key": "id", "metrics": {"mean": {"op": "mean", "field": "n"}}});
    let script = value!([[0, {"id": "a", "n": 1}], [0, {"id": "b", "n": 9}], [0, {"id": "a", "n": 2}], [0, {"id": "a", "n": 4}]]);
    assert_eq!(
        play("Window", config, script, 0).await.fields(0, &["id", "mean"]),
        value!([["a", 1.5], ["a", 3.0]])
    );
}

const LATENESS: i64 = 20;

/// Items as (key, time), in an order that is mostly by time.
fn disordered() -> impl Strategy<Value = Vec<(i64, i64)>> {
    prop::collection::vec((0..3_i64, 0..12_i64, 0..40_i64), 1..60).prop_map(|steps| {
        let mut clock = 100;
        let items = steps.into_iter().map(|(key, step, delay)| {
            clock += step;
            (key, clock - delay)
        });
        items.collect()
    })
}

/// Returns the windows as sorted `[key, count, sum, first, last]` of the times. The stage crashes at each third item.
fn windows_of(shape: &Value, items: &[(i64, i64)]) -> (Vec<Vec<i64>>, Recording) {
    let metric = |op: &str| value!({"op": op, "field": "t"});
    let metrics = value!({"count": {"op": "count"}, "sum": (metric("sum")), "first": (metric("first")), "last": (metric("last"))});
    let mut config =
        value!({"key": "k", "time": "t", "lateness": LATENESS, "close_by": "all", "metrics": metrics})
            .into_map()
            .unwrap();
    config.extend(shape.as_map().unwrap().clone());
    let recording = tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        let mut driven = DrivenStage::start("Window", &config.into()).await;
        for chunk in items.chunks(3) {
            driven
                .process(0, &chunk.iter().map(|(k, t)| value!({"k": (*k), "t": (*t)})).collect::<Vec<_>>())
                .await;
            driven.checkpoint();
            driven.crash().await;
        }
        driven.finish().await
    });
    let mut windows: Vec<Vec<i64>> =
        kailash_core::from_value(&recording.fields(0, &["k", "count", "sum", "first", "last"])).unwrap();
    windows.sort();
    (windows, recording)
}

fn summary(key: i64, times: &[i64]) -> Vec<i64> {
    vec![
        key,
        times.len().try_into().unwrap(),
        times.iter().sum(),
        *times.iter().min().unwrap(),
        *times.iter().max().unwrap(),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn sliding_windows_hold_the_items_that_came_in_time(items in disordered(), every in prop::sample::select(vec![7_i64, 10, 30])) {
        let mut expected: BTreeMap<(i64, i64), Vec<i64>> = BTreeMap::new();
        let mut newest = i64::MIN;
        let mut late = 0;
        for (key, time) in &items {
            newest = newest.max(*time);
            let starts = (time - 29..=*time).filter(|start| start % every == 0 && start + 30 > newest - LATENESS);
            late += usize::from(starts.map(|start| expected.entry((*key, start)).or_default().push(*time)).count() == 0);
        }
        let mut expected: Vec<_> = expected.iter().map(|((key, _), times)| summary(*key, times)).collect();
        expected.sort();
        let (windows, recording) = windows_of(&value!({"length": 30, "every": every}), &items);
        prop_assert_eq!(windows, expected);
        prop_assert_eq!(recording.items.iter().filter(|(port, _)| *port == 1).count(), late);
    }

    #[test]
    fn sessions_are_those_of_the_sorted_items_that_are_not_late(items in disordered()) {
        let (windows, recording) = windows_of(&value!({"gap": 10}), &items);
        let mut accepted = items;
        for late in kailash_core::from_value::<Vec<(i64, i64)>>(&recording.fields(1, &["k", "t"])).unwrap() {
            let position = accepted.iter().rposition(|item| *item == late).unwrap();
            prop_assert!(accepted[..position].iter().any(|(_, time)| time - LATENESS > late.1), "{late:?} was in time");
            accepted.remove(position);
        }
        accepted.sort_unstable();
        let sessions = accepted.chunk_by(|a, b| a.0 == b.0 && b.1 - a.1 <= 10);
        let mut expected: Vec<_> = sessions.map(|session| summary(session[0].0, &session.iter().map(|item| item.1).collect::<Vec<_>>())).collect();
        expected.sort();
        prop_assert_eq!(windows, expected);
    }
}
