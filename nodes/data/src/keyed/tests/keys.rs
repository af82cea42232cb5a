//! One rule for keys, also for a state that has several spellings of one.

use kailash_core::{Value, value};

use super::{from_file, item, keyed, types_with_event_time};
use crate::keyed::{
    testing::{DrivenStage, NOW},
    with_fields,
};

#[tokio::test]
async fn spellings_of_a_number_are_one_key() {
    let spelled = |spellings: &[Value]| -> Vec<Value> {
        let steps = (0..12).zip(spellings.iter().cycle());
        steps
            .map(|(step, key)| with_fields(item("", NOW + 10 * step, 90 + step), [("k", key.clone())]))
            .collect()
    };
    let fields = ["v", "count", "state", "previous", "since", "start"];
    for (type_name, config) in types_with_event_time() {
        let expected = from_file(type_name, &config, &spelled(&[value!(1)])).await;
        let mixed = from_file(type_name, &config, &spelled(&[value!(1), value!("1"), value!(1.0)])).await;
        assert_eq!(mixed.fields(0, &fields), expected.fields(0, &fields), "{type_name} {config}");
    }
}

#[tokio::test]
async fn a_key_that_returns_in_another_spelling_has_one_entry() {
    let mut driven = DrivenStage::start("State", &value!({"key": "k", "update": "v or none"})).await;
    driven.process(0, &[value!({"k": 1, "v": 5})]).await;
    driven.checkpoint();
    driven.process(0, &[value!({"k": 1, "v": 0}), value!({"k": "1", "v": 7})]).await;
    driven.checkpoint();
    assert_eq!(driven.saved_names("key/"), [r#"key/"1""#]);
}

#[tokio::test]
async fn stored_windows_of_several_spellings_become_one() {
    let mut driven = DrivenStage::start("Window", &keyed(value!({"length": 60}))).await;
    driven.process(0, &[item("a", 1, 1)]).await;
    driven.checkpoint();
    let entry = driven.saved(r#"key/"a""#);
    driven
        .resume_from(
            &value!({"key/1": (entry.clone()), "key/1 ": (entry.clone()), "key/\"1\"": entry, "progress": [1_000_000, 1_000_000]}),
        )
        .await;

    driven.crash().await;

    assert_eq!(driven.saved_names("key/").len(), 1);
    assert_eq!(driven.finish().await.fields(0, &["count"]), value!([[3]]));
}

#[tokio::test]
async fn of_two_states_that_cannot_be_merged_the_newer_continues_and_the_other_is_kept() {
    let mut driven = DrivenStage::start("State", &value!({"key": "k", "update": "state + v"})).await;
    driven.resume_from(&value!({"key/1": [5, 100], "key/\"1\"": [9, 20]})).await;
    driven.process(0, &[value!({"k": 1, "v": 3})]).await;

    assert_eq!(driven.recording.fields(0, &["state"]), value!([[23]]));
    assert_eq!(driven.saved_names("replaced/"), ["replaced/key/1"]);
    assert!(driven.warnings("state.spellings")[0].ends_with("that of 1 was `100`"));
}

async fn sums_by_key() -> DrivenStage {
    DrivenStage::start("State", &value!({"key": "k", "update": "state + v", "initial": 0})).await
}

fn ones(keys: &[&str]) -> Vec<Value> {
    keys.iter().map(|key| value!({"k": (*key), "v": 1})).collect()
}

#[tokio::test]
async fn texts_that_differ_are_two_keys_also_after_a_restart() {
    let mut driven = sums_by_key().await;
    driven.process(0, &ones(&["1.1", "2.1", "2.10"])).await;
    driven.checkpoint();

    driven.crash().await;
    driven.process(0, &ones(&["1.10", "1.1", "2.1", "2.10"])).await;

    assert_eq!(driven.recording.fields(0, &["state"]), value!([[1], [1], [1], [1], [2], [2], [2]]));
}

#[tokio::test]
async fn first_spelling_inherits_the_state_of_a_former_key() {
    let mut driven = sums_by_key().await;
    driven.resume_from(&value!({"key/\"1.1\"": [5, 100], "key/\"2.10\"": [5, 200]})).await;
    // A start without an item decides nothing.
    driven.crash().await;

    driven.process(0, &ones(&["1.10", "2.10", "2.1"])).await;
    driven.checkpoint();
    driven.crash().await;
    driven.process(0, &ones(&["1.1", "1.10"])).await;

    assert_eq!(driven.recording.fields(0, &["state"]), value!([[101], [201], [1], [1], [102]]));
}

#[tokio::test]
async fn former_key_keeps_its_clock_under_either_spelling() {
    for heir in ["1.10", "1.100"] {
        let config = keyed(value!({"update": "state + v", "initial": 0, "expire": 45}));
        let mut driven = DrivenStage::start("State", &config).await;
        driven.process(0, &[item("1.1", NOW, 100)]).await;
        driven.checkpoint();

        // 0.2.0 has stored the key as it was written, and its clock under the number.
        let mut stored = value!({"key/\"1.10\"": (driven.saved(r#"key/"1.1""#))}).into_map().unwrap();
        for name in ["clock/1.1", "progress", "timeline", "timeline-meaning"] {
            stored.insert(name, driven.saved(name));
        }
        driven.resume_from(&stored.into()).await;
        assert_eq!(driven.saved_names("clock/"), [r#"clock/"1.10""#]);

        driven.process(0, &[item(heir, NOW + 1, 1)]).await;
        driven.checkpoint();
        assert_eq!(driven.recording.fields(0, &["state"]), value!([[100], [101]]));
        assert_eq!(driven.saved_names("clock/"), [format!("clock/\"{heir}\"")]);
        assert_eq!(driven.saved_names("key/"), [format!("key/\"{heir}\"")]);
    }
}

#[tokio::test]
async fn a_stored_alarm_without_a_clock_is_raised_on_time_and_ignores_old_items() {
    let mut driven = DrivenStage::start("Alarm", &keyed(value!({"when": "v > 80", "for": 45}))).await;
    let pending = value!({"item": {"v": 90}, "since": 10_000_000, "raised_at": null, "clearing_since": null});
    driven
        .resume_from(&value!({"key/\"a\"": [20_000_000, pending], "progress": [20_000_000, 20_000_000]}))
        .await;
    driven.process(0, &[item("a", 15, 20)]).await;

    driven.wait_until(34).await;
    assert_eq!(driven.recording.items, []);
    driven.wait_until(35).await;
    assert_eq!(driven.recording.fields(0, &["key", "seconds"]), value!([["a", 45]]));
}

#[tokio::test]
async fn an_item_without_a_key_is_reported_unless_it_is_a_tick() {
    for (type_name, config) in types_with_event_time() {
        let mut driven = DrivenStage::start(type_name, &config).await;
        driven.process(0, &[value!({"k": null, "t": NOW, "v": 1})]).await;
        assert_eq!(driven.warnings("state.key").len(), 1, "{type_name} {config}");
    }

    let sums = keyed(value!({"length": 60, "metrics": {"sum": {"op": "sum", "field": "v"}}}));
    let mut driven = DrivenStage::start("Window", &sums).await;
    driven.process(0, &[value!({"k": null, "t": NOW})]).await;
    assert_eq!(driven.warnings("state.key"), Vec::<String>::new());
}

#[tokio::test]
async fn a_new_ledger_gets_the_keys_and_clocks_that_an_earlier_one_had() {
    for (type_name, config) in types_with_event_time() {
        let mut driven = DrivenStage::start(type_name, &config).await;
        driven.process(0, &[item("a", NOW, 90), item("b", NOW, 95)]).await;
        driven.checkpoint();
        let names = driven.saved_names("").join(" ");

        driven.get_new_ledger();

        assert_eq!(driven.saved_names("").join(" "), names, "{type_name} {config}");
    }
}
