//! The state of every keyed type counts in the budget of its flow.

use kailash_core::{Value, value};

use crate::keyed::testing::{DrivenStage, NOW};

const BUDGET_BYTES: u64 = 200_000;

/// Returns each keyed type, with settings under which an item of the key `k` and the value `v` leaves a state.
fn types() -> [(&'static str, Value); 12] {
    [
        ("Alarm", value!({"when": "v > 80", "for": 45})),
        ("Changes", value!({"value": "v"})),
        ("Counter", value!({})),
        ("Detect", value!({"value": "v"})),
        ("Forecast", value!({"value": "v", "horizon": "1h", "step": "10m"})),
        ("Fuse", value!({"streams": ["a", "b"], "within": 60})),
        ("Rules", value!({"table": [{"rule": "hot", "field": "v", "limit": 80}]})),
        ("State", value!({"update": "v"})),
        ("Throttle", value!({"every": 60})),
        ("Window", value!({"size": 10})),
        ("Window", value!({"length": "1m", "every": "10s"})),
        ("Window", value!({"length": "1m", "metrics": {"newest": {"op": "last", "field": "v"}}})),
    ]
}

async fn start(type_name: &str, config: Value) -> DrivenStage {
    let mut fields = config.into_map().unwrap();
    fields.insert("key", "k");
    DrivenStage::start(type_name, &fields.into()).await
}

fn items(keys: std::ops::Range<u32>) -> Vec<Value> {
    keys.map(|key| value!({"k": key, "v": 90})).collect()
}

#[tokio::test]
async fn keys_beyond_the_budget_fail_and_the_node_keeps_working() {
    for (type_name, config) in types() {
        let mut stage = start(type_name, config).await;
        let budget = stage.restart_with_memory(BUDGET_BYTES).await;

        stage.process(0, &items(0..2000)).await;
        let reserved = budget.reserved();
        assert!(reserved > BUDGET_BYTES / 2, "{type_name} counts only {reserved} bytes");
        assert!(reserved < BUDGET_BYTES * 2, "{type_name} holds {reserved} bytes");

        let errors = stage.finish().await.errors;
        assert!(!errors.is_empty(), "{type_name} took all keys");
        assert!(errors.iter().all(|code| code == "flow.memory"), "{type_name}: {errors:?}");
        assert_eq!(budget.reserved(), 0, "{type_name}");
    }
}

#[tokio::test]
async fn stored_state_opens_beyond_the_budget_and_its_windows_stay_right() {
    let mut stage = start("Window", value!({"length": "1m", "time": "t"})).await;
    let at = |key: u32, second: i64| value!({"k": key, "t": (NOW - 600 + second)});
    let first: Vec<Value> = (0..100).map(|key| at(key, 1)).collect();
    stage.process(0, &first).await;

    stage.checkpoint();
    stage.restart_with_memory(1000).await;
    stage.process(0, &[at(7, 2), at(100, 2)]).await;

    let recording = stage.finish().await;
    assert_eq!(recording.errors, ["flow.memory"]);
    assert_eq!(recording.items.len(), 100);
    assert_eq!(recording.items[7].1.get("count"), Some(&value!(2)));
}

#[tokio::test]
async fn closed_windows_return_their_memory() {
    let metrics = value!({"all": {"op": "list"}});
    let mut stage =
        start("Window", value!({"length": "1m", "time": "t", "lateness": 0, "metrics": metrics})).await;
    stage.restart_with_memory(BUDGET_BYTES).await;

    for minute in 0..20 {
        let item = value!({"k": 1, "t": (NOW - 3600 + 60 * minute), "text": ("a".repeat(1000))});
        stage.process(0, &vec![item; 100]).await;
    }
    assert_eq!(stage.finish().await.errors, [""; 0]);
}

/// Returns configs whose state grows with the size of `text`, although there are few keys.
fn keepers_of_values() -> [(&'static str, Value); 6] {
    let metric = |op: &str| value!({"kept": {"op": op, "field": "text"}});
    [
        ("Aggregate", value!({"group_by": ["k"], "metrics": (metric("first"))})),
        ("Aggregate", value!({"group_by": ["k"], "metrics": (metric("last"))})),
        ("Aggregate", value!({"metrics": (metric("list"))})),
        ("Aggregate", value!({"group_by": ["k", "text"], "metrics": {"n": {"op": "count"}}})),
        ("Window", value!({"size": 1000})),
        ("Window", value!({"length": "1m", "key": "k", "metrics": (metric("first"))})),
    ]
}

#[tokio::test]
async fn large_values_count_in_the_budget_also_after_a_restart() {
    let large = |key: u32| value!({"k": key, "text": ("a".repeat(10_000))});
    for (type_name, config) in keepers_of_values() {
        let mut stage = DrivenStage::start(type_name, &config).await;
        stage.restart_with_memory(BUDGET_BYTES).await;

        stage.process(0, &(0..40).map(large).collect::<Vec<_>>()).await;
        let refused = stage.recording.errors.len();
        assert!((20..=31).contains(&refused), "{config:?} refused {refused} items");

        stage.checkpoint();
        stage.restart_with_memory(BUDGET_BYTES / 2).await;
        stage.process(0, &[large(40)]).await;

        let errors = stage.finish().await.errors;
        assert_eq!(errors, vec!["flow.memory"; refused + 1], "{config:?}");
    }
}

#[tokio::test]
async fn replaced_values_and_emitted_windows_return_their_memory() {
    let last = value!({"metrics": {"kept": {"op": "last", "field": "text"}}});
    for (type_name, config) in [("Aggregate", last), ("Window", value!({"size": 5, "step": 2}))] {
        let mut stage = DrivenStage::start(type_name, &config).await;
        stage.restart_with_memory(BUDGET_BYTES).await;

        stage.process(0, &vec![value!({"text": ("a".repeat(10_000))}); 100]).await;
        assert_eq!(stage.finish().await.errors, [""; 0], "{type_name}");
    }
}

#[tokio::test]
async fn existing_keys_cannot_grow_beyond_the_budget() {
    let types = [
        ("Alarm", value!({"when": "v > 80", "for": 45})),
        ("Changes", value!({"value": "text"})),
        ("Fuse", value!({"streams": ["a", "b"], "within": 60, "max_waiting": 1})),
        ("State", value!({"update": "text"})),
        ("Throttle", value!({"quiet": 60})),
        ("Window", value!({"length": "1m", "metrics": {"kept": {"op": "last", "field": "text"}}})),
    ];
    let with_text = |bytes: usize| -> Vec<Value> {
        (0..40).map(|key| value!({"k": key, "v": 90, "text": ("a".repeat(bytes))})).collect()
    };

    for (type_name, config) in types {
        let mut stage = start(type_name, config).await;
        let budget = stage.restart_with_memory(BUDGET_BYTES).await;
        stage.process(0, &with_text(1)).await;
        stage.process(0, &with_text(20_000)).await;

        assert!(budget.reserved() < BUDGET_BYTES + 1000, "{type_name} holds {}", budget.reserved());
        assert!(stage.recording.errors.len() >= 30, "{type_name}");
    }
}

#[tokio::test]
async fn one_large_item_counts_only_once() {
    let sliding =
        value!({"length": "1m", "every": "1s", "metrics": {"kept": {"op": "last", "field": "text"}}});
    let fuse = value!({"streams": ["a", "b"], "within": 60});
    for (type_name, config) in [("Window", value!({"size": 1000})), ("Window", sliding), ("Fuse", fuse)] {
        let mut stage = start(type_name, config).await;
        stage.restart_with_memory(BUDGET_BYTES).await;

        let mut items = vec![value!({"k": 1, "text": "a"}); 60];
        items[50] = value!({"k": 1, "text": ("a".repeat(50_000))});
        stage.process(0, &items).await;
        assert_eq!(stage.recording.errors, [""; 0], "{type_name}");
    }
}

#[tokio::test]
async fn large_item_clears_an_alarm_although_the_budget_is_full() {
    let mut stage = start("Alarm", value!({"when": "v > 80"})).await;
    stage.process(0, &items(0..1)).await;
    stage.checkpoint();

    stage.restart_with_memory(1).await;
    stage.process(0, &[value!({"k": 0, "v": 0, "note": ("a".repeat(5000))})]).await;
    assert_eq!(stage.recording.errors, [""; 0]);
    assert_eq!(stage.recording.items.len(), 2);
}
