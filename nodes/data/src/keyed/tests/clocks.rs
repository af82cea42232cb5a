//! One key's clock harms no other key, and an old item is never the newest.

use kailash_core::{Value, value};
use proptest::prelude::*;

use super::{
    block_on, by_all, cases, from_file, item, keyed, of_key, types_with_event_time, types_with_key_clocks,
};
use crate::keyed::testing::{DrivenStage, NOW};

/// Returns the items of the keys `a` and `b`, one of each every ten seconds except in the `pauses` of `b`. `skewed` has
/// the other keys: when each sends, in steps, and how far its clock is off.
fn fleet(values: &[i64], pauses: &[bool], skewed: &[(usize, i64)]) -> Vec<Value> {
    let mut items = Vec::new();
    for (step, value) in values.iter().enumerate() {
        let time = NOW + 10 * i64::try_from(step).unwrap();
        for (number, (period, skew)) in skewed.iter().enumerate() {
            if step % period == number % period {
                items.push(item(&format!("skewed{number}"), time + skew, *value));
            }
        }
        items.push(item("a", time, *value));
        if !pauses[step / 8 % pauses.len()] {
            items.push(item("b", time, *value));
        }
    }
    items
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 0, ..ProptestConfig::with_cases(cases(12)) })]

    #[test]
    fn keys_with_skewed_clocks_change_nothing_for_the_others(
        values in prop::collection::vec(prop::sample::select(vec![20, 90, 95, 99]), 30..60),
        pauses in prop::collection::vec(any::<bool>(), 3),
        skewed in prop::collection::vec((1..9_usize, prop::sample::select(vec![-NOW + 99, -7200, -600, -25, 25, 600, 7200])), 1..4),
    ) {
        let mut alone = fleet(&values, &pauses, &[]);
        let mut together = fleet(&values, &pauses, &skewed);
        // A last item of `b` ends the comparison at one event time.
        let last = item("b", NOW + 10 * i64::try_from(values.len()).unwrap() - 10, 20);
        alone.push(last.clone());
        together.push(last);

        for (type_name, config) in types_with_key_clocks() {
            let expected = block_on(from_file(type_name, &config, &alone));
            let actual = block_on(from_file(type_name, &config, &together));
            for key in ["a", "b"] {
                prop_assert_eq!(of_key(&actual, key), of_key(&expected, key), "{} {}", type_name, config);
            }
        }
    }
}

#[tokio::test]
async fn an_item_ahead_of_the_clock_changes_nothing_for_other_keys() {
    let on_time: Vec<Value> = (0..12).map(|step| item("a", NOW - 200 + 10 * step, 90)).collect();
    for (type_name, config) in types_with_event_time() {
        let mut results = Vec::new();
        for position in [None, Some(0), Some(3)] {
            let mut items = on_time.clone();
            if let Some(position) = position {
                items.insert(position, item("b", NOW + 7200, 20));
            }
            let mut driven = DrivenStage::start(type_name, &config).await;
            driven.process(0, &items).await;
            results.push(of_key(&driven.finish().await, "a"));
        }

        assert_eq!(results[1], results[0], "{type_name} {config}, as the first item");
        assert_eq!(results[2], results[0], "{type_name} {config}");
    }
}

#[tokio::test]
async fn windows_close_by_their_items_if_all_keys_are_ahead_of_the_clock() {
    let mut driven = DrivenStage::start("Window", &by_all(value!({"length": 600}))).await;
    driven.process(0, &[item("a", NOW + 3600, 1), item("b", NOW + 3600, 1)]).await;
    driven.wait_until(60).await;
    driven.process(0, &[item("a", NOW + 4200, 1), item("b", NOW + 4200, 1)]).await;
    assert_eq!(driven.recording.fields(0, &["k"]), value!([["a"], ["b"]]));
}

#[tokio::test]
async fn silence_is_reported_on_time_whichever_clock_remains() {
    for (dead_skew, alive_skew) in [(0, -600), (0, 600), (-600, 0), (600, 0), (0, -NOW)] {
        let mut driven = DrivenStage::start("Alarm", &keyed(value!({"silent": 30}))).await;
        for second in 0..45 {
            driven.wait_until(second).await;
            if second <= 10 {
                driven.process(0, &[item("dead", NOW + second.cast_signed() + dead_skew, 1)]).await;
            }
            driven.process(0, &[item("alive", NOW + second.cast_signed() + alive_skew, 1)]).await;

            let expected = if second > 40 { value!([["dead"]]) } else { value!([]) };
            if second != 40 {
                assert_eq!(
                    driven.recording.fields(0, &["key"]),
                    expected,
                    "{dead_skew} {alive_skew} {second}"
                );
            }
        }
    }
}

#[tokio::test]
async fn a_clock_that_is_set_forward_to_the_right_time_silences_no_other_key() {
    let items = [
        item("x", 5, 1),
        item("a", NOW, 1),
        item("x", 15, 1),
        item("a", NOW + 10, 1),
        item("x", NOW + 15, 1),
        item("a", NOW + 20, 1),
    ];
    assert_eq!(of_key(&from_file("Alarm", &keyed(value!({"silent": 30})), &items).await, "a"), []);
}

#[tokio::test]
async fn a_block_of_another_key_neither_raises_an_alarm_nor_ends_a_pause() {
    let mut items = vec![item("a", NOW, 90)];
    items.extend((0..20).map(|step| item("b", NOW + 10 * step, 20)));
    items.push(item("a", NOW + 10, 20));

    let alarm = from_file("Alarm", &keyed(value!({"when": "v > 80", "for": 45})), &items).await;
    assert_eq!(alarm.items, []);
    let throttle = from_file("Throttle", &keyed(value!({"every": 45})), &items).await;
    assert_eq!(of_key(&throttle, "a").len(), 1);
}

#[tokio::test]
async fn keys_expire_in_a_stream_in_which_each_is_new() {
    let items: Vec<Value> = (0..200).map(|step| item(&format!("order{step}"), NOW + 10 * step, 1)).collect();
    for max_keys in [6, 30] {
        let config = keyed(value!({"update": "v", "expire": 45, "max_keys": max_keys}));
        assert_eq!(from_file("State", &config, &items).await.errors, Vec::<String>::new());
    }
}

#[tokio::test]
async fn the_warning_about_late_items_names_the_item_that_moved_the_time() {
    let mut driven = DrivenStage::start("Window", &by_all(value!({"length": 60}))).await;
    driven.process(0, &[item("a", 0, 1), item("b", 7200, 1)]).await;
    driven.checkpoint();
    driven.crash().await;
    driven.process(0, &[item("a", 10, 1)]).await;

    let expected = "items of the output `late` are not in the main result: an item of the key `a` at \
                    1970-01-01T00:00:10Z came after an item of the key `b` had moved the time to 1970-01-01T02:00:00Z";
    assert_eq!(driven.warnings("state.leftover"), [expected]);
}

#[tokio::test]
async fn a_window_that_closes_by_key_is_emitted_once() {
    let mut driven = DrivenStage::start("Window", &keyed(value!({"length": 60, "close_by": "key"}))).await;
    driven.process(0, &[item("a", 0, 1)]).await;
    driven.wait_until(80).await;
    driven.crash().await;
    driven.process(0, &[item("a", 10, 1)]).await;

    let recording = driven.finish().await;
    assert_eq!(recording.fields(0, &["count"]), value!([[1]]));
    assert_eq!(recording.fields(1, &["t"]), value!([[10]]));
}

#[tokio::test]
async fn an_old_item_changes_nothing_and_is_counted() {
    let readings = [(0, 20), (10, 90), (60, 91), (70, 92), (80, 20), (130, 20)];
    let types = types_with_key_clocks().into_iter().filter(|(name, _)| !matches!(*name, "State" | "Window"));
    for (type_name, config) in types {
        let sorted = readings.map(|(time, value)| item("a", NOW - 200 + time, value));
        let expected = from_file(type_name, &config, &sorted).await;

        let mut driven = DrivenStage::start(type_name, &config).await;
        for reading in &sorted {
            driven.process(0, std::slice::from_ref(reading)).await;
            driven.checkpoint();
            driven.crash().await;
            driven.process(0, &[item("a", 36, 99), item("a", NOW - 201, 5)]).await;
        }
        let counted = driven.warnings("state.old").len() + driven.recording.errors.len() / 2;

        assert_eq!(counted, sorted.len(), "{type_name} {config}");
        assert_eq!(of_key(&driven.finish().await, "a"), of_key(&expected, "a"), "{type_name} {config}");
    }
}

#[tokio::test]
async fn one_reading_from_the_future_moves_no_time_and_a_clock_that_stays_there_is_followed() {
    for times in [[0, 7210, 20, 30], [0, 7210, 7220, 7230]] {
        let items: Vec<Value> =
            (0..).zip(times).map(|(value, time)| item("a", NOW - 100 + time, value)).collect();
        let mut driven = DrivenStage::start("Changes", &keyed(value!({"value": "v"}))).await;
        driven.process(0, &items).await;

        assert_eq!(driven.recording.fields(0, &["v"]), value!([[0], [1], [2], [3]]));
        assert_eq!(driven.recording.items[1].1.get("seconds"), Some(&value!(0)));
        assert_eq!(driven.recording.items[3].1.get("seconds"), Some(&value!(10)));
    }
}

#[tokio::test]
async fn a_key_follows_a_clock_that_was_set_back_and_no_items_that_are_delivered_again() {
    let mut driven = DrivenStage::start("Changes", &keyed(value!({"value": "v"}))).await;
    driven.process(0, &[item("a", NOW, 0), item("a", NOW - 600, 1), item("a", NOW - 599, 2)]).await;
    for second in [5_u8, 10, 15] {
        driven.wait_until(second.into()).await;
        driven.process(0, &[item("a", NOW - 3600 + i64::from(second), i64::from(second))]).await;
    }
    assert_eq!(driven.recording.fields(0, &["v", "seconds"]), value!([[0, null], [10, 10], [15, 5]]));
}

#[tokio::test]
async fn a_key_continues_when_its_clock_comes_back_from_the_future() {
    let mut driven = DrivenStage::start("Alarm", &keyed(value!({"when": "v > 80", "for": 15}))).await;
    for (time, value) in [(7200, 20), (-30, 90), (-20, 90), (-10, 90)] {
        driven.process(0, &[item("a", NOW + time, value)]).await;
        driven.checkpoint();
        driven.crash().await;
    }

    assert_eq!(driven.recording.fields(0, &["since", "seconds"]), value!([["2029-12-31T23:59:30Z", 15]]));
    assert_eq!(driven.warnings("state.clock").len(), 1);
}
