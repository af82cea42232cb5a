//! Tests of the rules that hold for all keyed node types.

mod clocks;
mod defaults;
mod gaps;
mod keys;
mod live_clocks;
mod memory;
mod outages;
mod plant;
mod simulation;

use kailash_core::{Value, value};

use super::testing::{DrivenStage, Recording};

/// Returns each type whose keys follow their own clocks, with settings under which its timers matter. Its items have the
/// key `k`, the time `t` and the value `v`.
fn types_with_key_clocks() -> Vec<(&'static str, Value)> {
    let rule = value!([{"rule": "hot", "field": "v", "limit": 80, "for": 45}]);
    let transitions = value!([
        {"from": "cold", "to": "hot", "when": "v > 80"}, {"from": "hot", "to": "cold", "when": "v < 20"},
        {"from": "hot", "to": "burnt", "after": 45}, {"from": "burnt", "to": "cold", "after": 15}
    ]);
    let types = [
        ("Alarm", value!({"when": "v > 80", "for": 45, "clear_after": 15, "repeat": 20})),
        ("Alarm", value!({"silent": 45})),
        ("Rules", value!({"table": rule})),
        ("Throttle", value!({"every": 45})),
        ("Throttle", value!({"every": 45, "last": true})),
        ("Throttle", value!({"quiet": 45})),
        ("Changes", value!({"value": "v", "expire": 45})),
        ("State", value!({"update": "state + v", "initial": 0, "expire": 45})),
        ("State", value!({"update": "v", "set_timer": "45 if v > 80 else none", "cancel_timer": "v < 20"})),
        ("StateMachine", value!({"transitions": transitions})),
        ("Window", value!({"length": 30})),
        ("Window", value!({"length": 30, "close_by": "key", "lateness": 0})),
        ("Window", value!({"gap": 25, "close_by": "key"})),
    ];
    types.into_iter().map(|(name, config)| (name, keyed(config))).collect()
}

/// Returns those types, and the ones whose keys share a watermark.
fn types_with_event_time() -> Vec<(&'static str, Value)> {
    let mut types = types_with_key_clocks();
    types.extend([value!({"length": 30}), value!({"gap": 25})].map(|config| ("Window", by_all(config))));
    types
}

/// Returns the settings of windows that the newest item of any key closes at once.
fn by_all(config: Value) -> Value {
    super::with_fields(keyed(config), [("close_by", "all".into()), ("lateness", 0.into())])
}

fn keyed(config: Value) -> Value {
    let mut config = config.into_map().unwrap();
    config.extend([("key".into(), "k".into()), ("time".into(), "t".into())]);
    config.into()
}

fn item(key: &str, time: i64, value: impl Into<Value>) -> Value {
    value!({"k": key, "t": time, "v": (value.into())})
}

/// Passes `items` through a stage a day after `NOW`, as a file would: all of them wait, and then the input ends.
async fn from_file(type_name: &str, config: &Value, items: &[Value]) -> Recording {
    let mut driven = DrivenStage::start(type_name, config).await;
    driven.set_clock_by(86_400);
    driven.hold_up(0);
    driven.process(0, items).await;
    driven.finish().await
}

/// Returns the emitted items of `key`, output by output. The order between two outputs depends on the batches.
fn of_key(recording: &Recording, key: &str) -> Vec<(usize, Value)> {
    let has_key = |item: &Value| item.get("k").or(item.get("key")).and_then(Value::as_str) == Some(key);
    let mut items: Vec<_> = recording.items.iter().filter(|(_, item)| has_key(item)).cloned().collect();
    items.sort_by_key(|(output, _)| *output);
    items
}

/// Returns the number of cases of a generated test, which `KAILASH_KEYED_CASES` can raise.
fn cases(usual: u32) -> u32 {
    std::env::var("KAILASH_KEYED_CASES").ok().and_then(|cases| cases.parse().ok()).unwrap_or(usual)
}

fn block_on<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(test)
}
