//! Alarms follow a table that changes, also across restarts.

use std::sync::Arc;

use kailash_core::{
    RunId, UnitId, Value,
    event::EventKind,
    exec::{Clock, ManualClock},
    node::{Context, Item, RunScope, Streaming, UnitKey},
    value,
};

use super::rules_node;
use crate::keyed::testing::{DrivenStage, Recording};

/// Plays `script`, in which text is a new table, a number is a value of oven `a`, and null is a wait of 70 seconds.
/// Ten seconds pass before each step. Returns the event and the limit of each alarm, which no crash may change.
async fn play_edits(script: Value) -> Value {
    let mut results = Vec::new();
    for crashes in [false, true] {
        let file = tempfile::NamedTempFile::new().unwrap();
        let config = value!({"table": (file.path().to_str()), "key": "oven", "settle": 0});
        let mut driven = DrivenStage::start("Rules", &config).await;

        let mut second = 0;
        for step in script.as_list().unwrap() {
            second += if step.is_null() { 70 } else { 10 };
            driven.wait_until(second).await;
            if let Some(table) = step.as_str() {
                // A new file differs from the old one even if the clock of the file system has not advanced.
                let new = tempfile::NamedTempFile::new().unwrap();
                std::fs::write(&new, table).unwrap();
                new.persist(file.path()).unwrap();
            } else if !step.is_null() {
                driven.process(0, &[value!({"oven": "a", "c": (step.clone())})]).await;
            }
            driven.checkpoint();
            if crashes {
                driven.crash().await;
            }
        }
        results.push(alarms(&driven.recording));
    }

    assert_eq!(results[0], results[1], "a crash has changed the result");
    results.remove(0)
}

fn alarms(recording: &Recording) -> Value {
    let alarm = |(port, item): &(usize, Value)| {
        let event = if item.get("removed").is_some() { "removed" } else { ["raised", "cleared"][*port] };
        let rule = item.get("limit").or(item.get("rule")).unwrap().as_str().unwrap();
        Value::from(format!("{event} {rule}"))
    };

    // Only the items of one output have an order.
    let mut items = recording.items.clone();
    items.sort_by_key(|(port, _)| *port);
    items.iter().map(alarm).collect()
}

#[tokio::test]
async fn alarm_stays_raised_when_its_limit_is_corrected() {
    for [before, after] in [
        ["field,limit\nc,80\n", "field,limit\nc,85\n"],
        ["field,limit,for\nc,80,\n", "field,limit,for\nc,85,1m\n"],
        ["rule,oven,field,limit\nhot,,c,80\n", "rule,oven,field,limit\nhot,a,c,85\n"],
    ] {
        let alarms = play_edits(value!([before, 95, after, 95, 83])).await;

        assert_eq!(alarms, value!(["raised 80", "cleared 85"]), "{after}");
    }
}

#[tokio::test]
async fn unnamed_rules_of_one_field_keep_their_own_alarms() {
    let two = "field,limit\nc,80\nc,100\n";

    let corrected = play_edits(value!([two, 110, "field,limit\nc,105\nc,98\n", 110, 99, 20])).await;
    assert_eq!(corrected, value!(["raised 80", "raised 100", "cleared 105", "cleared 98"]));

    let removed = play_edits(value!([two, 90, "field,limit\nc,100\n", 110])).await;
    assert_eq!(removed, value!(["raised 80", "raised 100", "removed 80"]));
}

#[tokio::test]
async fn alarm_of_a_removed_rule_is_cleared_with_or_without_an_item() {
    for next in [value!(95), Value::Null] {
        let script = value!(["rule,field,limit\nhot,c,80\n", 95, "rule,field,limit\n", next]);

        assert_eq!(play_edits(script).await, value!(["raised 80", "removed 80"]));
    }
}

#[tokio::test]
async fn pending_alarm_follows_the_corrected_limit() {
    let before = "field,limit,for\nc,80,1m\n";

    assert_eq!(
        play_edits(value!([before, 95, "field,limit,for\nc,90,1m\n", null])).await,
        value!(["raised 90"])
    );
    assert_eq!(play_edits(value!([before, 95, "field,limit,for\nc,99,1m\n", null])).await, value!([]));
}

#[derive(Default)]
struct StoppedClock(ManualClock);

impl RunScope for StoppedClock {
    fn unit_id(&self, _: UnitKey) -> UnitId {
        UnitId { run: RunId::from_u128(0), path: Vec::new() }
    }

    fn is_cancelled(&self) -> bool {
        false
    }

    fn clock(&self) -> &dyn Clock {
        &self.0
    }

    fn emit(&self, _: UnitKey, _: u32, _: EventKind) {}

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }
}

#[tokio::test]
async fn stored_alarms_without_name_and_row_open_and_clear() {
    let table = value!([
        {"rule": "hot", "oven": "a", "field": "c", "limit": "70"}, {"oven": "a", "field": "c", "limit": "75"},
        {"field": "c", "when": "Above", "limit": "85"}
    ]);
    let raised = value!({"value": 95, "since": 0, "due": null});
    let ids = ["hot", "a c  75 0", "null c above 80 0", "gone"];
    let breaches: kailash_core::Map = ids.into_iter().map(|id| (id.into(), raised.clone())).collect();
    let stored = value!({"settings": ["rules", false, 1], "key/\"a\"": [0, breaches]});

    let node = rules_node(value!({"table": table, "key": "oven"}));
    let Some(Streaming::Stage(factory)) = &node.body().streaming else { panic!("`Rules` has no stage") };
    let cx = Context::new(Arc::new(StoppedClock::default()), UnitKey::default(), 1, None);
    let mut stage = factory.open(node.inputs(value!({})).unwrap(), &cx).unwrap();
    *stage.state().unwrap() = stored.into_map().unwrap().into_iter().collect();
    stage.resume(&cx).await.unwrap();

    let mut recording = Recording::default();
    let items = Item::all(vec![value!({"oven": "a", "c": 95}), value!({"oven": "a", "c": 20})]);
    stage.process(0, items, &cx, &mut recording).await.unwrap();

    assert_eq!(alarms(&recording), value!(["removed gone", "cleared 70", "cleared 75", "cleared 85"]));
}
