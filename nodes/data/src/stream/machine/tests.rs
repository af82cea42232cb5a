//! Tests of state machines. [`play`] runs each script with and without crashes.

use kailash_core::{
    Registry, Value,
    validate::{Issue, Nesting},
    value,
};

use crate::keyed::testing::{DrivenStage, play};

fn mixer() -> Value {
    value!({"key": "id", "values": {"batches": 0}, "transitions": [
        {"from": "idle", "to": "fill", "when": "start"},
        {"from": "fill", "to": "hold", "when": "level >= 90"},
        {"from": "fill", "to": "fault", "after": "5m", "cause": "stuck"},
        {"from": "hold", "to": "idle", "after": "3m", "set": {"batches": "values.batches + 1"}},
        {"from": "*", "to": "idle", "when": "reset"}
    ]})
}

/// Returns the errors and the warnings of `config`.
fn issues(config: &Value) -> Vec<Issue> {
    let mut registry = Registry::new();
    crate::register(&mut registry).unwrap();
    let registered = registry.get("StateMachine").unwrap();
    match registered.configure(config.as_map().unwrap(), &registry, &Nesting::default()) {
        Ok(config) => config.warnings,
        Err(issues) => issues,
    }
}

#[tokio::test]
async fn keys_pass_their_states_by_items_and_by_time() {
    let script = value!([
        [0, {"id": 1, "level": 95}], [10, {"id": 1, "start": true}], [20, {"id": 2, "start": true}],
        [30, {"id": 2, "start": true}], [40, {"id": 1, "level": null}], [100, {"id": 1, "level": 92}],
        [400, {"id": 1, "reset": true}], [410, {"id": 2, "reset": true}]
    ]);

    let played = play("StateMachine", mixer(), script, 1000).await;

    let expected = value!([
        [1, "fill", "start", 10, {"batches": 0}],
        [2, "fill", "start", 0, {"batches": 0}],
        [1, "hold", "level >= 90", 90, {"batches": 0}],
        [1, "idle", "after 3m", 180, {"batches": 1}],
        [2, "fault", "stuck", 300, {"batches": 0}],
        [2, "idle", "reset", 90, {"batches": 0}]
    ]);
    assert_eq!(played.fields(0, &["key", "state", "cause", "seconds", "values"]), expected);
    assert!(played.errors.is_empty());
}

#[tokio::test]
async fn row_to_the_same_state_starts_its_time_again() {
    let config = value!({"transitions": [
        {"from": ["off", "on"], "to": "on", "when": "motion"}, {"from": "on", "to": "off", "after": 60}
    ]});

    let played = play(
        "StateMachine",
        config,
        value!([[10, {"motion": 1}], [50, {"motion": 1}], [90, {"motion": 0}]]),
        200,
    )
    .await;

    assert_eq!(
        played.fields(0, &["state", "since"]).as_list().unwrap()[2],
        value!(["off", "1970-01-01T00:01:50Z"])
    );
}

#[tokio::test]
async fn row_with_a_time_and_a_condition_applies_from_that_time_on() {
    let config = value!({"key": "id", "values": {"celsius": null}, "initial": "resting", "transitions": [
        {"from": "*", "set": {"celsius": "celsius"}},
        {"from": "resting", "to": "cooling", "after": 60, "when": "values.celsius > 8"}
    ]});
    let script = value!([
        [0, {"id": "warm", "celsius": 9}], [0, {"id": "cold", "celsius": 4}], [30, {"id": "warm", "door": "open"}],
        [100, {"id": "cold", "celsius": 9}]
    ]);

    let played = play("StateMachine", config, script, 200).await;

    assert_eq!(played.fields(0, &["key", "seconds"]), value!([["warm", 60], ["cold", 100]]));
}

#[tokio::test]
async fn circle_of_timed_states_skips_a_leap_of_the_time() {
    let config = value!({"time": "at", "transitions": [
        {"from": "red", "to": "green", "after": 1}, {"from": "green", "to": "red", "after": 1}
    ]});
    let mut driven = DrivenStage::start("StateMachine", &config).await;

    driven.process(0, &[value!({"at": 1_700_000_000}), value!({"at": 1_800_000_000})]).await;

    assert!(driven.recording.items.len() < 20_010, "{}", driven.recording.items.len());
    assert!(driven.warnings("state.skipped")[0].contains("skips the other"));
}

#[tokio::test]
async fn key_in_a_removed_state_needs_a_successor() {
    let mut before = DrivenStage::start("StateMachine", &mixer()).await;
    before.process(0, &[value!({"id": 1, "start": true})]).await;
    before.checkpoint();
    let renamed = mixer().to_json().unwrap().replace("fill", "load");
    let mut config = Value::from_json(&renamed).unwrap().into_map().unwrap();

    let refusal = before.changed_to("StateMachine", &config.clone().into()).await.err().unwrap();
    assert_eq!(refusal.message(), "the key 1 is in the state `fill`, which the table no longer has");

    config.insert("former_states", value!({"fill": "load"}));
    config.insert("values", value!({"batches": 9, "added": 7}));
    let mut after = before.changed_to("StateMachine", &config.into()).await.unwrap();
    after.wait_until(400).await;
    assert_eq!(
        after.recording.fields(0, &["previous", "state", "values"]),
        value!([["load", "fault", {"batches": 0, "added": 7}]])
    );
}

#[test]
fn state_that_cannot_be_reached_is_named() {
    let found = issues(&value!({"transitions": [
        {"from": "idle", "to": "haet", "when": "start"}, {"from": "heat", "to": "idle", "after": 5}
    ]}));

    assert_eq!(found.len(), 1);
    assert_eq!(found[0].message, "the state `heat` cannot be reached from `idle`");
    assert_eq!(found[0].hint.as_deref(), Some("is it the same as `haet`?"));
    assert_eq!(issues(&mixer()), []);
}

#[test]
fn misspelt_target_is_named_but_a_last_step_is_not() {
    let with_end = |end: &str| {
        issues(&value!({"transitions": [
            {"from": "idle", "to": "step1", "when": "start"}, {"from": "step1", "to": end, "after": 5}
        ]}))
    };

    assert_eq!(with_end("idel")[0].hint.as_deref(), Some("did you mean `idle`?"));
    assert_eq!(with_end("step2"), []);
    assert_eq!(with_end("done"), []);
}

#[test]
fn wrong_rows_are_refused_at_their_place() {
    for (row, place) in [
        (value!({"from": "a", "when": "x"}), "config.transitions[1]"),
        (value!({"from": "a", "to": "b", "when": "x >"}), "config.transitions[1].when"),
        (value!({"from": "a", "to": "b", "when": "values.n > 1"}), "config.transitions[1].when"),
        (value!({"from": "a", "to": "b", "set": {"n": 1}}), "config.transitions[1].set.n"),
        (value!({"from": "a", "to": "b", "after": 0}), "config.transitions[1].after"),
        (value!({"from": "a", "to": "b", "when": null}), "config.transitions[1].when"),
        (value!({"from": "a", "to": "b", "when": " "}), "config.transitions[1].when"),
        (value!({"from": "a", "to": "b", "after": null}), "config.transitions[1].after"),
        (value!({"from": "Total", "to": "", "when": "x"}), "config.transitions[1]"),
        (value!({"from": " ", "to": "b", "when": "x"}), "config.transitions[1]"),
    ] {
        let found = issues(&value!({"transitions": [{"from": "a", "to": "b"}, row]}));
        assert_eq!(found[0].place.as_deref(), Some(place), "{found:?}");
    }
}

#[tokio::test]
async fn empty_cells_beside_a_condition_or_a_time_count_as_omitted() {
    let config = value!({"transitions": [
        {"from": "off", "to": "on", "when": "motion", "after": null, "cause": ""},
        {"from": "on", "to": "off", "when": "", "after": 60, "cause": null}
    ]});

    let played = play("StateMachine", config, value!([[5, {}], [10, {"motion": 1}], [20, {}]]), 200).await;

    assert_eq!(played.fields(0, &["cause", "seconds"]), value!([["motion", 10], ["after 1m", 60]]));
}
