//! Tests of the nodes with state and time. [`play`] runs each script with and without crashes.

use kailash_core::{Registry, Services, Value, testing::NodeTest, value};

use super::{alarm::Alarm, split::Split};
use crate::keyed::testing::{DrivenStage, play};

#[tokio::test]
async fn an_alarm_is_raised_once_after_its_condition_has_held() {
    let config = value!({"key": "id", "when": "c > 80", "for": "5m", "until": "c < 70"});
    let script = value!([
        [0, {"id": "a", "c": 90}], [10, {"id": "b", "c": 90}], [100, {"id": "a", "c": 95}], [200, {"id": "b", "c": 75}],
        [400, {"id": "a", "c": 75}], [500, {"id": "a", "c": 99}], [900, {"id": "a", "c": 60}], [1000, {"id": "a", "c": 81}]
    ]);
    let played = play("Alarm", config, script, 2000).await;
    let raised = value!([["a", 95, "1970-01-01T00:00:00Z", 300], ["a", 81, "1970-01-01T00:16:40Z", 300]]);
    assert_eq!(played.fields(0, &["key", "c", "since", "seconds"]), raised);
    assert_eq!(played.fields(1, &["key", "c", "seconds"]), value!([["a", 60, 900]]));
}

#[tokio::test]
async fn silence_is_reported_also_for_an_expected_key_and_repeated() {
    let config = value!({"key": "id", "silent": 60, "expect": ["never"], "repeat": 100});
    let played =
        play("Alarm", config, value!([[10, {"id": "a"}], [50, {"id": "a"}], [130, {"id": "a"}]]), 170).await;
    assert_eq!(played.fields(0, &["key", "seconds"]), value!([["never", 60], ["a", 60], ["never", 160]]));
    assert_eq!(played.fields(1, &["key", "seconds"]), value!([["a", 80]]));
}

#[tokio::test]
async fn an_item_that_waited_through_a_restart_cancels_an_overdue_timer() {
    let mut driven = DrivenStage::start("Alarm", &value!({"when": "item", "for": 1})).await;
    driven.process(0, &[true.into()]).await;
    driven.checkpoint();
    driven.crash().await;
    driven.wait_until(1).await;
    driven.process(0, &[false.into()]).await;
    driven.wait_until(60).await;
    assert_eq!(driven.recording.items, []);
}

#[tokio::test]
async fn a_list_needs_the_time_of_its_items() {
    let data = value!({"data": [{"t": 0, "hot": true}, {"t": 40, "hot": true}]});
    let without = NodeTest::new::<Alarm>(value!({"when": "hot", "for": 30}), &Services::default()).unwrap();
    assert_eq!(without.run(data.clone()).await.unwrap_err().code(), "state.time");
    let with = NodeTest::new::<Alarm>(value!({"when": "hot", "for": 30, "time": "t"}), &Services::default())
        .unwrap();
    assert_eq!(with.run(data).await.unwrap().get("raised").unwrap().as_list().unwrap().len(), 1);
}

#[tokio::test]
async fn changes_compare_with_the_last_value_that_passed() {
    let script = value!([[0, 20.1], [10, 20.2], [20, 20.3], [30, "high"], [40, 19.3]]);
    let played = play("Changes", value!({"deadband": 0.2}), script, 50).await;
    let expected = value!([[20.1, null, null, null], [20.3, 0.2, 20, 0.01], [19.3, (-1.0), 20, (-0.05)]]);
    assert_eq!(played.fields(0, &["value", "difference", "seconds", "rate"]), expected);
    assert_eq!(played.errors, ["state.value"]);
}

/// Returns the differences that `Changes` with `settings` emits for the `readings` of a counter, with crashes.
async fn counted(settings: Value, readings: &Value) -> Value {
    let mut config = settings.into_map().unwrap();
    config.extend([("all".into(), true.into()), ("first".into(), false.into())]);
    let mut driven = DrivenStage::start("Changes", &config.into()).await;
    for reading in readings.as_list().unwrap() {
        driven.process(0, std::slice::from_ref(reading)).await;
        driven.checkpoint();
        driven.crash().await;
    }

    let items = driven.finish().await.items;
    items.iter().map(|(_, item)| item.get("difference").unwrap().clone()).collect()
}

#[tokio::test]
async fn a_counter_restarts_or_wraps() {
    let top = 18_446_744_073_709_551_616.0;
    for (config, readings, expected) in [
        (value!({"counter": true}), value!([65_530, 65_530, 4]), value!([0, 4])),
        (value!({"counter": true}), value!([100, 4, 4, 9]), value!([4, 0, 5])),
        (value!({"counter": true}), value!([100, 40, 45]), value!([45])),
        (value!({"counter": true}), value!([0, 5000, 10_000]), value!([5000, 5000])),
        (value!({"counter": true}), value!([100, 0, 0, 3, 5]), value!([0, 0, 3, 2])),
        (value!({"wraps_at": 65_536}), value!([65_530, 65_530, 4]), value!([0, 10])),
        (value!({"wraps_at": 65_536}), value!([65_535, 0, 1]), value!([1, 1])),
        (value!({"wraps_at": 1000}), value!([700, 100, 500]), value!([800])),
        (value!({"wraps_at": top}), value!([(u64::MAX - 399), (u64::MAX - 99), 5]), value!([300, 105])),
    ] {
        assert_eq!(counted(config, &readings).await, expected, "{readings}");
    }
}

#[tokio::test]
async fn counters_count_as_the_guide_shows() {
    for (readings, expected) in [
        (value!([100, 103, 102.9, 0, 104, 2, 5]), value!([3, 0, 0, 1, 2, 3])),
        (value!([100, 101, 9000, 102, 65_535, 103, 5000, 5001]), value!([1, 1, 1, 4898])),
    ] {
        assert_eq!(counted(value!({"counter": true}), &readings).await, expected, "{readings}");
    }
}

#[tokio::test]
async fn counter_continues_from_the_state_of_release_0_2() {
    let held = value!({"item": 60, "value": 60, "at": 0});
    for (stored, next, expected) in [
        (value!({"value": 104, "at": 0, "step": 1.0, "held": held}), 65, 65),
        (value!({"value": 104, "at": 0, "step": 1.0, "has_read_zero": true}), 3, 3),
        (value!({"value": 3, "at": 0, "step": 3.0, "former": 104}), 110, 3),
    ] {
        let mut driven = DrivenStage::start("Changes", &value!({"counter": true})).await;
        driven.process(0, &[value!(1)]).await;
        driven.checkpoint();
        let mut entry = driven.saved("key/null").into_list().unwrap();
        *entry.last_mut().unwrap() = stored;
        driven.resume_from(&value!({"key/null": (Value::list(entry))})).await;

        driven.process(0, &[next.into()]).await;

        assert_eq!(driven.recording.items[1].1["difference"], value!(expected), "{next}");
    }
}

#[tokio::test]
async fn a_dip_or_a_wrong_reading_does_not_book_the_total() {
    for config in [value!({"counter": true}), value!({"wraps_at": 100_000})] {
        for (readings, expected) in [
            (value!([13_423.71, 13_423.7, 13_423.96]), value!([0, 0.25])),
            (value!([13_423, 0, 13_425]), value!([0, 2])),
            (value!([13_423, 0, 0, 13_425]), value!([0, 0, 2])),
            (value!([13_423, 1342, 13_425]), value!([2])),
            (value!([13_423, 1342, 1342, 13_425]), value!([2])),
        ] {
            assert_eq!(counted(config.clone(), &readings).await, expected, "{config} {readings}");
        }
    }
}

#[tokio::test]
async fn the_sum_makes_up_for_a_reading_that_the_next_one_refutes() {
    for (readings, expected) in [
        (value!([100, 101, 3, 102, 103, 106]), value!([1, 3, 0, 0, 2])),
        (value!([100, 101, 120, 102, 103, 130]), value!([1, 19, 0, 0, 10])),
        (value!([100, 101, 120, 102, 118, 103, 130]), value!([1, 19, 0, 0, 0, 10])),
        (value!([10, 20, 11, 15]), value!([10, 11, 4])),
    ] {
        assert_eq!(counted(value!({"counter": true}), &readings).await, expected, "{readings}");
    }
}

#[tokio::test]
async fn a_counter_starts_with_its_first_real_reading() {
    for first in value!([65_535, (-1), "unknown"]).as_list().unwrap() {
        let readings = value!([(first.clone()), 100, 101]);
        assert_eq!(counted(value!({"counter": true}), &readings).await, value!([1]), "{first}");
    }
}

#[tokio::test]
async fn a_negative_reading_of_a_counter_is_dropped() {
    for (readings, expected) in
        [(value!([100, 101, (-1), (-1), 102]), value!([1, 1])), (value!([100, 2, (-1), 5]), value!([2, 3]))]
    {
        assert_eq!(counted(value!({"counter": true}), &readings).await, expected, "{readings}");
    }
}

#[tokio::test]
async fn a_leap_of_a_counter_counts_only_if_the_next_reading_bears_it_out() {
    for config in [value!({"counter": true}), value!({"wraps_at": 65_536})] {
        for (readings, expected) in [
            (value!([1000, 1001, 64_000, 1002, 1003]), value!([1, 1, 1])),
            (value!([1000, 1001, 9000, 5000, 1003]), value!([1, 2])),
            (value!([1001, 65_535, 65_535, 1002]), value!([1])),
            (value!([1000, 1001, 9000, 9000, 9001]), value!([1, 8000])),
            (value!([1000, 1001, 9000, 9000, 1002]), value!([1, 1])),
            (value!([100, 100, 9000, 101]), value!([0, 1])),
            (value!([1000, 1001, 9000]), value!([1, 7999])),
        ] {
            assert_eq!(counted(config.clone(), &readings).await, expected, "{config} {readings}");
        }
    }
}

#[tokio::test]
async fn a_restart_of_a_counter_is_reported() {
    let mut driven = DrivenStage::start("Changes", &value!({"value": "kwh", "counter": true})).await;
    driven.process(0, &[1001, 6000, 1502, 1503].map(|kwh| value!({"kwh": kwh}))).await;
    assert!(driven.warnings("state.restart")[0].contains("has read `1502` after `6000`"));
}

#[tokio::test]
async fn settings_make_every_decrease_a_restart() {
    let config = value!({"counter": true, "tolerance": 0, "confirm_restart": false});
    assert_eq!(counted(config, &value!([100, 99, 0, 120])).await, value!([99, 0, 120]));
}

#[tokio::test]
async fn an_earlier_reading_of_a_counter_is_no_restart() {
    let config = value!({"time": "at", "value": "kwh", "counter": true, "first": false});
    let script = value!([[0, {"at": 0, "kwh": 100}], [1, {"at": 20, "kwh": 102}], [2, {"at": 10, "kwh": 101}], [3, {"at": 30, "kwh": 103}]]);
    let played = play("Changes", config, script, 5).await;
    assert_eq!(played.fields(0, &["difference"]), value!([[2], [1]]));
    assert_eq!(played.errors, ["state.time"]);
}

#[tokio::test]
async fn keys_expire_and_their_number_is_limited() {
    let config = value!({"key": "id", "update": "state + 1", "initial": 0, "expire": 100, "max_keys": 2});
    let script = value!([[0, {"id": 1}], [10, {"id": 2}], [20, {"id": 3}], [90, {"id": 1.0}], [120, {"id": 3}], [300, {"id": 1}]]);
    let played = play("State", config, script, 300).await;
    assert_eq!(played.fields(0, &["id", "state"]), value!([[1, 1], [2, 1], [1.0, 2], [3, 1], [1, 1]]));
    assert_eq!(played.errors, ["state.keys"]);
}

#[tokio::test]
async fn a_throttle_passes_the_first_or_the_last_of_a_burst() {
    let script = value!([[0, "a"], [10, "b"], [20, "c"], [65, "d"]]);
    for (config, expected) in [
        (value!({"every": 40}), value!(["a", "d"])),
        (value!({"every": 40, "last": true}), value!(["a", "c", "d"])),
        (value!({"quiet": 20}), value!(["c", "d"])),
    ] {
        let played = play("Throttle", config, script.clone(), 200).await;
        assert_eq!(played.items.into_iter().map(|(_, item)| item).collect::<Value>(), expected);
    }
}

#[tokio::test]
async fn a_batch_is_complete_by_count_or_time() {
    let script = value!([[0, 1], [10, 2], [20, 3], [25, 4], [50, 5], [70, 6]]);
    let played = play("Batch", value!({"size": 3, "within": 30}), script, 200).await;
    assert_eq!(played.fields(0, &["items"]), value!([[[1, 2, 3]], [[4, 5]], [[6]]]));
}

#[tokio::test]
async fn split_emits_elements_with_kept_fields() {
    let node =
        NodeTest::new::<Split>(value!({"list": "lines", "keep": ["head.order"]}), &Services::default())
            .unwrap();
    let data = value!({"data": {"head": {"order": 7}, "lines": [{"n": 1}, 2]}});
    let expected = value!([{"n": 1, "order": 7}, {"value": 2, "order": 7}]);
    assert_eq!(node.run(data).await.unwrap().get("items"), Some(&expected));
}

#[tokio::test]
async fn fuse_joins_by_key_and_reports_what_stays_alone() {
    let config =
        value!({"streams": ["order", "result"], "key": {"order": "id", "result": "of"}, "within": 60});
    let script = value!([[0, {"id": 1}], [10, {"id": 2}], [30, {"of": "1"}, 1], [100, {"of": 2}, 1]]);
    let played = play("Fuse", config, script, 300).await;
    assert_eq!(played.fields(0, &["order", "result"]), value!([[{"id": 1}, {"of": "1"}]]));
    assert_eq!(played.fields(2, &["order", "result"]), value!([[{"id": 2}, null], [null, {"of": 2}]]));
}

#[tokio::test]
async fn fuse_without_a_key_keeps_its_queues_in_a_crash() {
    let played =
        play("Fuse", value!({"streams": ["a", "b"], "slop": 20}), value!([[0, 1], [50, 2], [60, 3, 1]]), 60)
            .await;
    assert_eq!(played.fields(0, &["a", "b"]), value!([[2, 3]]));
}

#[tokio::test]
async fn rules_wait_for_their_time_and_clear_with_hysteresis() {
    let table = value!([
        {"rule": "hot", "machine": "a", "field": "c", "when": "above", "limit": "80", "for": "30s", "clear": 70},
        {"rule": "low", "machine": "", "field": "oil.bar", "when": "<", "limit": 2, "for": "", "clear": ""}
    ]);
    let script = value!([
        [0, {"machine": "a", "c": 90}], [10, {"machine": "b", "c": 90, "oil": {"bar": 1}}], [50, {"machine": "a", "c": 75}],
        [60, {"machine": "b", "oil": {"bar": 1.5}}], [70, {"machine": "a", "c": 70}]
    ]);
    let played = play("Rules", value!({"table": table, "key": "machine"}), script, 200).await;
    assert_eq!(played.fields(0, &["rule", "key", "value"]), value!([["low", "b", 1], ["hot", "a", 90]]));
    assert_eq!(played.fields(1, &["rule", "value"]), value!([["hot", 70]]));
}

#[tokio::test]
async fn a_lookup_follows_its_file_and_keeps_its_rows_while_that_is_broken() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("names.json");
    let mut driven = DrivenStage::start(
        "Lookup",
        &value!({"table": (path.to_str().unwrap()), "key": "id", "match": "key", "settle": 0}),
    )
    .await;
    for (second, content) in
        [(0, r#"{"7": {"name": "hall"}}"#), (10, "{"), (20, r#"{"7": {"name": "boiler"}}"#)]
    {
        std::fs::write(&path, content).unwrap();
        driven.wait_until(second).await;
        driven.process(0, &[value!({"id": 7}), value!({"id": "007"})]).await;
    }
    assert_eq!(driven.recording.fields(0, &["name"]), value!([["hall"], ["hall"], ["boiler"]]));
    assert_eq!(driven.recording.fields(1, &["id"]), value!([["007"], ["007"], ["007"]]));
}

#[tokio::test]
async fn a_growing_file_gets_each_row_once_despite_crashes() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("rows.csv");
    std::fs::write(&path, "replaced").unwrap();
    let columns = value!({"twice": "n * 2", "n": "n"});
    let mut driven =
        DrivenStage::start("CSVWriter", &value!({"file_path": (path.to_str().unwrap()), "columns": columns}))
            .await;
    let rows: Vec<Value> = (1..=4).map(|n| value!({"n": n, "other": 0})).collect();
    driven.process(0, &rows[..2]).await;
    driven.crash().await;
    driven.process(0, &rows[..1]).await;
    driven.checkpoint();
    driven.process(0, &rows[1..3]).await;
    driven.crash().await;
    driven.process(0, &rows[1..]).await;
    assert_eq!(driven.finish().await.errors, Vec::<String>::new());
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "twice,n\n2,1\n4,2\n6,3\n8,4\n");
}

#[tokio::test]
async fn a_full_join_remembers_its_matches_in_a_crash() {
    let config = value!({"right": [{"id": 1, "r": "a"}, {"id": 2, "r": "b"}], "on": "id", "how": "full"});
    let mut driven = DrivenStage::start("Join", &config).await;
    driven.process(0, &[value!({"id": 1, "l": "x"})]).await;
    driven.checkpoint();
    driven.crash().await;
    assert_eq!(driven.finish().await.fields(0, &["id", "l", "r"]), value!([[1, "x", "a"], [2, null, "b"]]));
}

#[tokio::test]
async fn a_run_warns_of_late_items() {
    let mut registry = Registry::new();
    crate::register(&mut registry).unwrap();
    let config = value!({"time": "t", "length": 10, "lateness": 0, "metrics": {"n": {"op": "count"}}});
    let node = NodeTest::from_registry(&registry, "Window", config, &Services::default(), &[]).unwrap();

    let outputs = node.run(value!({"data": [{"t": 50}, {"t": 1}]})).await.unwrap();

    assert_eq!(outputs.get("late"), Some(&value!([{"t": 1}])));
    let [(1, warning)] = &node.warnings()[..] else { panic!("{:?}", node.warnings()) };
    assert!(warning.message().contains("late"), "{warning}");
    assert_eq!(warning.hint(), None);
}

#[tokio::test]
async fn state_sets_restarts_and_cancels_a_timer() {
    let config = value!({
        "key": "id", "initial": 0, "update": "state + 1", "emit": "false",
        "set_timer": "'1m' if door == 'open' else none", "cancel_timer": "door == 'shut'", "on_timer": "0"
    });
    let script = value!([
        [0, {"id": "a", "door": "open"}], [0, {"id": "b", "door": "open"}], [30, {"id": "a", "door": "open"}],
        [40, {"id": "b", "door": "shut"}], [70, {"id": "a", "door": "ajar"}]
    ]);

    assert_eq!(play("State", config.clone(), script.clone(), 89).await.items, []);
    let played = play("State", config, script, 300).await;
    assert_eq!(
        played.fields(0, &["id", "door", "previous", "state", "timer"]),
        value!([["a", "open", 3, 0, true]])
    );
}

#[tokio::test]
async fn state_stays_when_a_timer_is_added_and_removed() {
    let plain = value!({"initial": 0, "update": "state + item"});
    let timed = value!({"initial": 0, "update": "state + item", "set_timer": "60"});
    let mut driven = DrivenStage::start("State", &plain).await;

    for config in [&timed, &plain] {
        driven.process(0, &[value!(2)]).await;
        driven.checkpoint();
        driven = driven.changed_to("State", config).await.unwrap();
    }
    driven.process(0, &[value!(2)]).await;

    assert_eq!(driven.recording.fields(0, &["state"]), value!([[6]]));
}
