//! A state machine whose buttons and sensors are two sources.

use kailash_core::{Value, value};

use crate::keyed::testing::{DrivenStage, NOW};

const BUTTONS: usize = 0;
const SENSORS: usize = 1;

fn oven() -> Value {
    value!({"key": "oven", "time": "at", "transitions": [
        {"from": "idle", "to": "heat", "when": "start"},
        {"from": "heat", "to": "bake", "when": "celsius >= 200"},
        {"from": "bake", "to": "idle", "when": "stop"},
        {"from": "heat", "to": "fault", "after": "10m"}
    ]})
}

async fn merged_oven() -> DrivenStage {
    DrivenStage::merging("StateMachine", &oven(), &[("buttons", true), ("sensors", true)]).await
}

fn press(second: i64, button: &str) -> Value {
    crate::keyed::with_fields(value!({"oven": "a", "at": (NOW + second)}), [(button, true.into())])
}

fn temperature(second: i64, celsius: i64) -> Value {
    value!({"oven": "a", "at": (NOW + second), "celsius": celsius})
}

#[tokio::test]
async fn two_files_count_in_the_order_of_time_whichever_comes_first() {
    let start = -86_400;
    let buttons: Vec<Value> = (0..)
        .zip(["start", "stop", "start", "stop"])
        .map(|(step, name)| press(start + 600 * step, name))
        .collect();
    let sensors: Vec<Value> =
        (0..40).map(|minute| temperature(start + 60 * minute + 1, 40 * (minute % 20))).collect();
    let files = [buttons, sensors];

    for [first, second] in [[BUTTONS, SENSORS], [SENSORS, BUTTONS]] {
        let mut driven = merged_oven().await;
        driven.hold_up(second);
        driven.process(first, &files[first]).await;
        driven.wait_until(60).await;
        for batch in files[second].chunks(3) {
            driven.checkpoint();
            driven.crash().await;
            driven.process(second, batch).await;
        }

        let recording = driven.finish().await;
        let expected = value!([["heat"], ["bake"], ["idle"], ["heat"], ["bake"], ["idle"]]);
        assert_eq!(recording.fields(0, &["state"]), expected, "{first}");
        assert_eq!(recording.errors, [""; 0], "{first}");
    }
}

#[tokio::test]
async fn press_does_not_wait_for_a_silent_source() {
    let mut driven = merged_oven().await;

    driven.process(BUTTONS, &[press(0, "start")]).await;
    driven.checkpoint();
    driven.wait_until(1).await;

    assert_eq!(driven.recording.fields(0, &["state"]), value!([["heat"]]));
    assert_eq!(driven.saved_names("waiting/"), [""; 0]);
}

#[tokio::test]
async fn press_of_the_only_source_counts_at_once() {
    let mut driven = DrivenStage::start("StateMachine", &oven()).await;

    driven.process(0, &[press(0, "start")]).await;

    assert_eq!(driven.recording.fields(0, &["state"]), value!([["heat"]]));
}

#[tokio::test]
async fn press_counts_although_a_newer_reading_has_overtaken_it() {
    let mut driven = merged_oven().await;

    driven.process(SENSORS, &[temperature(0, 220)]).await;
    driven.process(BUTTONS, &[press(-1, "start")]).await;
    driven.wait_until(1).await;

    assert_eq!(driven.recording.fields(0, &["state"]), value!([["heat"], ["bake"]]));
}

#[tokio::test]
async fn sensor_that_is_some_seconds_behind_loses_nothing() {
    let mut driven = merged_oven().await;
    driven.process(BUTTONS, &[press(0, "start")]).await;
    driven.wait_until(1).await;

    driven.process(SENSORS, &[temperature(-3, 220)]).await;
    driven.wait_until(2).await;

    assert_eq!(driven.recording.fields(0, &["state"]), value!([["heat"], ["bake"]]));
}

#[tokio::test]
async fn items_wait_for_a_source_that_has_yet_to_reconnect() {
    let mut driven = merged_oven().await;
    driven.cut_off(SENSORS);
    driven.wait_until(60).await;
    driven.process(BUTTONS, &[press(10, "start"), press(50, "stop")]).await;
    driven.wait_until(63).await;

    driven.release(SENSORS);
    driven.process(SENSORS, &[temperature(30, 220)]).await;
    driven.wait_until(64).await;

    assert_eq!(driven.recording.fields(0, &["state"]), value!([["heat"], ["bake"], ["idle"]]));
}

#[tokio::test]
async fn item_that_comes_long_after_its_turn_fails() {
    let mut driven = merged_oven().await;
    driven.process(SENSORS, &[temperature(0, 20)]).await;
    driven.wait_until(1).await;

    driven.process(BUTTONS, &[press(-60, "start")]).await;
    driven.wait_until(2).await;

    assert_eq!(driven.recording.errors, ["state.time"]);
}

#[tokio::test]
async fn items_beyond_the_memory_budget_do_not_wait() {
    let mut driven = merged_oven().await;
    let budget = driven.restart_with_memory(50_000).await;
    driven.hold_up(BUTTONS);

    let sensors: Vec<Value> = (-5000..0).map(|second| temperature(second, 20)).collect();
    driven.process(SENSORS, &sensors).await;

    assert!(budget.reserved() <= 50_000, "{}", budget.reserved());
    assert_eq!(driven.recording.errors, [""; 0]);
}
