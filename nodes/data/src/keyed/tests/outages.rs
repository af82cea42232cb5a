//! Waiting is not silence.

use kailash_core::{Value, value};
use proptest::prelude::*;

use super::{block_on, cases, from_file, item, keyed, of_key, types_with_event_time};
use crate::keyed::testing::{DrivenStage, NOW, Recording};

const KEYS: [&str; 3] = ["a", "b", "c"];

/// An item that is sent at its own time, in seconds after the start.
type Reading = (u64, &'static str, i64);

fn readings() -> impl Strategy<Value = Vec<Reading>> {
    let step =
        (prop_oneof![4 => 1..12_u64, 1 => 12..90_u64], 0..KEYS.len(), prop::sample::select(vec![20, 90, 95]));
    prop::collection::vec(step, 1..40).prop_map(|steps| {
        let mut second = 0;
        let mut readings = Vec::new();
        for (pause, key, value) in steps {
            // Even times keep the items away from the odd times at which timers are due.
            second += 2 * pause;
            readings.push((second, KEYS[key], value));
        }
        readings
    })
}

/// Sends each reading at its time, except that those from `outage.0` to `outage.1` wait until that is over.
async fn live(
    type_name: &str,
    config: &Value,
    readings: &[Reading],
    outage: (u64, u64),
    crashes: bool,
) -> Recording {
    let mut driven = DrivenStage::start(type_name, config).await;
    let mut is_down = false;
    for (second, key, value) in readings {
        let waits = (outage.0..outage.1).contains(second);
        if waits && !is_down {
            driven.wait_until(*second).await;
            driven.hold_up(0);
            driven.wait_until(outage.1).await;
        } else if !waits {
            driven.release(0);
            driven.wait_until(*second).await;
        }
        is_down = waits;

        driven.process(0, &[item(key, NOW + second.cast_signed(), *value)]).await;
        driven.checkpoint();
        if crashes {
            driven.crash().await;
        }
    }

    // A last item of each key ends the comparison at one event time.
    let end = readings[readings.len() - 1].0 + 100;
    driven.release(0);
    driven.wait_until(end).await;
    for key in KEYS {
        driven.process(0, &[item(key, NOW + end.cast_signed(), 20)]).await;
    }
    driven.finish().await
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 0, ..ProptestConfig::with_cases(cases(8)) })]

    #[test]
    fn results_are_the_same_live_after_an_outage_and_from_a_file(
        readings in readings(),
        start: prop::sample::Index,
        end: prop::sample::Index,
        crashes: bool,
    ) {
        let last = readings[readings.len() - 1].0;
        let outage = (start.get(&readings).0, end.get(&readings).0);
        let mut items: Vec<Value> =
            readings.iter().map(|(second, key, value)| item(key, NOW + second.cast_signed(), *value)).collect();
        items.extend(KEYS.map(|key| item(key, NOW + last.cast_signed() + 100, 20)));

        for (type_name, config) in types_with_event_time() {
            let expected = block_on(live(type_name, &config, &readings, (0, 0), false));
            let interrupted = block_on(live(type_name, &config, &readings, outage, crashes));
            let filed = block_on(from_file(type_name, &config, &items));
            for key in KEYS {
                prop_assert_eq!(of_key(&interrupted, key), of_key(&expected, key), "{} {}", type_name, config);
                prop_assert_eq!(of_key(&filed, key), of_key(&expected, key), "{} {} from a file", type_name, config);
            }
        }
    }
}

#[tokio::test]
async fn no_timer_fires_while_items_wait_and_each_does_afterwards() {
    for (type_name, config) in [
        ("Alarm", value!({"when": "v > 80", "for": 10})),
        ("Alarm", value!({"silent": 10})),
        ("Throttle", value!({"quiet": 10})),
        ("Window", value!({"gap": 10})),
    ] {
        for config in [config.clone(), keyed(config)] {
            let mut driven = DrivenStage::start(type_name, &config).await;
            driven.process(0, &[item("a", NOW, 90)]).await;
            driven.hold_up(0);
            driven.wait_until(600).await;
            assert_eq!(driven.recording.items, [], "{type_name} {config}");

            driven.release(0);
            driven.wait_until(602).await;
            assert_eq!(driven.recording.items.len(), 1, "{type_name} {config}");
        }
    }
}

#[tokio::test]
async fn waiting_for_upstream_writes_no_checkpoint() {
    let mut driven = DrivenStage::start("Window", &keyed(value!({"length": 10}))).await;
    driven.process(0, &[item("a", NOW, 1)]).await;
    driven.checkpoint();
    driven.hold_up(0);
    assert_eq!(driven.wait_until(60).await, 0);
}

#[tokio::test]
async fn timers_without_event_time_run_again_if_the_input_never_catches_up() {
    let mut driven = DrivenStage::start("Alarm", &value!({"key": "k", "silent": 10})).await;
    driven.process(0, &[item("dead", 0, 1)]).await;
    driven.hold_up(0);
    for second in 1..=80 {
        driven.wait_until(second).await;
        driven.process(0, &[item("alive", 0, 1)]).await;
        if second == 60 {
            assert_eq!(driven.recording.items, []);
        }
    }
    assert_eq!(driven.recording.fields(0, &["key"]), value!([["dead"]]));
}

#[tokio::test]
async fn merged_sources_wait_for_the_slowest_until_it_is_idle() {
    let config = keyed(value!({"length": 10, "lateness": 0, "idle": 30}));
    let mut driven = DrivenStage::merging("Window", &config, &[("fast", true), ("slow", true)]).await;
    driven.hold_up(1);
    driven.process(0, &[item("a", 0, 1), item("a", 10, 1), item("a", 20, 1)]).await;
    driven.checkpoint();
    driven.crash().await;
    driven.wait_until(100).await;

    driven.process(1, &[item("a", 1, 1), item("a", 11, 1)]).await;
    driven.release(1);
    assert_eq!(driven.recording.fields(0, &["count"]), value!([[2]]));

    driven.wait_until(125).await;
    driven.process(0, &[item("a", 21, 1)]).await;
    assert_eq!(driven.recording.items.len(), 1);

    driven.wait_until(132).await;
    assert_eq!(driven.recording.fields(0, &["count"]), value!([[2], [2]]));
}

#[tokio::test]
async fn an_item_is_late_by_its_own_source_however_far_the_others_are() {
    let config = keyed(value!({"length": 10, "lateness": 0}));
    let mut driven = DrivenStage::merging("Window", &config, &[("one", true), ("other", true)]).await;
    driven.process(0, &[item("a", 20, 1), item("a", 5, 1)]).await;
    assert_eq!(driven.recording.fields(1, &["t"]), value!([[5]]));
}

#[tokio::test]
async fn an_item_that_a_replica_holds_back_is_not_late() {
    let mut driven =
        DrivenStage::merging("Window", &keyed(value!({"length": 10})), &[("replicas", false)]).await;
    driven.hold_up(0);
    driven.wait_until(1).await;
    driven.process(0, &[item("a", 0, 1), item("a", 50, 1)]).await;
    driven.wait_until(60).await;

    driven.process(0, &[item("a", 5, 1)]).await;
    driven.release(0);
    driven.wait_until(61).await;
    assert_eq!(driven.recording.fields(0, &["count"]), value!([[2]]));
}

#[tokio::test]
async fn keys_of_a_slower_source_are_not_silent() {
    let config = keyed(value!({"silent": 30}));
    let mut driven = DrivenStage::merging("Alarm", &config, &[("fast", true), ("slow", true)]).await;
    driven.hold_up(1);
    driven.wait_until(1).await;
    driven.process(1, &[item("b", 0, 1)]).await;
    for (lane, key) in [(0, "a"), (1, "b")] {
        let items: Vec<Value> = (1..20).map(|step| item(key, 10 * step, 1)).collect();
        driven.process(lane, &items).await;
        driven.wait_until(2).await;
    }
    assert_eq!(driven.finish().await.items, []);
}

#[tokio::test]
async fn a_pause_of_the_process_is_no_silence() {
    let readings: Vec<Value> =
        (0..).zip([90, 20, 20, 20, 20, 20]).map(|(step, v)| item("a", NOW + 20 * step, v)).collect();
    for (type_name, config) in types_with_event_time() {
        let mut driven = DrivenStage::start(type_name, &config).await;
        driven.process(0, &readings[..1]).await;
        driven.wait_until(5).await;
        driven.pause(95).await;
        driven.process(0, &readings[1..]).await;

        let expected = from_file(type_name, &config, &readings).await;
        assert_eq!(driven.finish().await, expected, "{type_name} {config}");
    }
}
