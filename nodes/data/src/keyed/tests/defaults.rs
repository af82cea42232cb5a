//! What windows by time do without `lateness`, `idle` and `close_by`.

use kailash_core::{Registry, Services, Value, testing::NodeTest, value};
use proptest::prelude::*;

use super::{block_on, by_all, cases, from_file, item, keyed};
use crate::keyed::testing::{DrivenStage, NOW};

#[tokio::test]
async fn a_window_waits_for_the_next_upload() {
    for config in [value!({"length": 4, "time": "t"}), keyed(value!({"length": 4}))] {
        let mut driven = DrivenStage::start("Window", &config).await;
        driven.process(0, &[item("a", NOW, 1)]).await;
        driven.wait_until(7).await;
        driven.process(0, &[item("a", NOW + 1, 1), item("a", NOW + 2, 1), item("a", NOW + 7, 1)]).await;

        driven.wait_until(23).await;
        assert_eq!(driven.recording.fields(0, &["count"]), value!([[3]]), "{config}");
    }
}

#[tokio::test]
async fn idle_does_not_hold_back_a_window_whose_end_its_items_have_reached() {
    let config = value!({"length": 60, "time": "t", "idle": "1h"});
    for config in [config.clone(), keyed(config)] {
        let mut driven = DrivenStage::start("Window", &config).await;
        driven.process(0, &[item("a", 0, 1), item("a", 20, 1), item("a", 60, 1)]).await;

        driven.wait_until(14).await;
        assert_eq!(driven.recording.items, [], "{config}");
        driven.wait_until(3000).await;
        assert_eq!(driven.recording.fields(0, &["count"]), value!([[2]]), "{config}");
    }
}

#[tokio::test]
async fn a_longer_lateness_opens_no_window_again() {
    let mut before = DrivenStage::start("Window", &keyed(value!({"length": 60, "lateness": 0}))).await;
    before.process(0, &[item("a", 0, 1), item("b", 600, 1), item("a", 70, 1), item("b", 670, 1)]).await;
    before.checkpoint();

    let mut after = before.changed_to("Window", &keyed(value!({"length": 60}))).await.unwrap();
    after.process(0, &[item("a", 10, 1), item("b", 610, 1)]).await;

    assert_eq!(after.finish().await.fields(0, &["count"]), value!([[1], [1]]));
}

#[tokio::test]
async fn a_tick_closes_the_windows_of_all_keys() {
    let mut driven = DrivenStage::start("Window", &keyed(value!({"length": 60}))).await;
    driven.process(0, &[item("a", 0, 1), item("b", 5, 1), value!({"k": null, "t": 7200})]).await;
    assert_eq!(driven.recording.fields(0, &["k"]), value!([["a"], ["b"]]));
}

#[tokio::test]
async fn a_key_that_comes_from_two_sources_waits_for_the_slower() {
    let config = keyed(value!({"length": 60}));
    let mut driven = DrivenStage::merging("Window", &config, &[("one", true), ("other", true)]).await;
    for lane in 0..2 {
        driven.process(lane, &[item("a", 0, 1), item("a", 600, 1)]).await;
        driven.checkpoint();
        driven.crash().await;
    }
    assert_eq!(driven.finish().await.fields(0, &["count"]), value!([[2], [2]]));
}

#[tokio::test]
async fn a_late_item_fails_if_no_link_takes_it() {
    let mut driven = DrivenStage::start("Window", &keyed(value!({"length": 60}))).await;
    driven.unlink_late();
    driven.process(0, &[item("a", 0, 1), item("a", 600, 1), item("a", 10, 1)]).await;

    assert_eq!(driven.recording.errors, ["state.late"]);
    assert_eq!(driven.recording.fields(1, &["t"]), value!([]));
}

#[tokio::test]
async fn a_run_takes_its_items_in_any_order() {
    let mut registry = Registry::new();
    crate::register(&mut registry).unwrap();
    let data: Value = [7200, 0, 3600, 10, 7210].into_iter().map(|time| item("a", time, 1)).collect();

    for config in [value!({"length": 60, "time": "t"}), keyed(value!({"length": 60}))] {
        let node = NodeTest::from_registry(&registry, "Window", config, &Services::default(), &[]).unwrap();
        let outputs = node.run(value!({"data": (data.clone())})).await.unwrap();

        let windows = outputs.get("windows").unwrap().as_list().unwrap();
        let counts: Value = windows.iter().map(|window| window.get("count").unwrap().clone()).collect();
        assert_eq!(counts, value!([2, 1, 2]));
    }
}

#[tokio::test]
async fn keys_that_share_the_time_of_the_stream_store_no_clock() {
    for lateness in [Value::Null, 0.into()] {
        let mut driven =
            DrivenStage::start("Window", &keyed(value!({"length": 60, "idle": "1h", "lateness": lateness})))
                .await;
        let items: Vec<Value> = (0..3000).map(|n| item(&(n % 100).to_string(), n / 10, 1)).collect();
        driven.process(0, &items).await;
        driven.process(0, &[item("behind", 0, 1)]).await;
        driven.checkpoint();

        assert_eq!(driven.recording.items.len(), 400);
        assert_eq!(driven.saved_names("clock/"), [r#"clock/"behind""#]);
    }
}

#[tokio::test]
async fn a_key_that_returns_after_long_gets_all_its_windows() {
    let mut driven =
        DrivenStage::start("Window", &keyed(value!({"length": 1, "emit_empty": true, "idle": "1d"}))).await;
    driven.process(0, &[item("a", 0, 1), item("a", 5015, 1)]).await;
    assert_eq!(driven.recording.items.len(), 5000);
}

#[tokio::test]
async fn stored_windows_that_have_closed_by_all_keys_continue_so() {
    let mut before = DrivenStage::start("Window", &by_all(value!({"length": 60}))).await;
    before.process(0, &[item("a", 0, 1), item("b", 600, 1)]).await;
    before.checkpoint();

    let mut after = before.changed_to("Window", &keyed(value!({"length": 60}))).await.unwrap();
    after.checkpoint();
    after.crash().await;
    after.process(0, &[item("a", 10, 1), item("b", 610, 1)]).await;

    let recording = after.finish().await;
    assert_eq!(recording.fields(0, &["k", "count"]), value!([["b", 2]]));
    assert_eq!(recording.fields(1, &["t"]), value!([[10]]));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(64)))]

    #[test]
    fn no_item_is_late_that_is_within_the_lateness_of_the_newest(
        steps in prop::collection::vec((0..6_usize, prop_oneof![4 => 0..12_i64, 1 => 12..2000_i64], 0..15_i64), 1..60),
    ) {
        let mut newest = 0;
        let mut items = Vec::new();
        for (key, step, delay) in steps {
            newest += step;
            items.push(item(&key.to_string(), newest - delay, 1));
        }

        let recording = block_on(from_file("Window", &keyed(value!({"length": 10})), &items));
        prop_assert_eq!(recording.fields(1, &["t"]), value!([]));
    }
}
