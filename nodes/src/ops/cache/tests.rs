//! Tests of the `Cache` node.

use std::sync::Arc;

use kailash_core::{
    Services,
    exec::{Clock, ManualClock, Monotonic, Timestamp},
    testing::NodeTest,
    value,
};

use super::{super::CacheSettings, *};

struct SharedClock(Arc<ManualClock>);

impl Clock for SharedClock {
    fn now(&self) -> Timestamp {
        self.0.now()
    }

    fn monotonic(&self) -> Monotonic {
        self.0.monotonic()
    }
}

fn services(cache: Cache) -> Services {
    Services::builder().with(cache).unwrap().build()
}

async fn run(services: &Services, config: Value, inputs: Value) -> Result<Value> {
    NodeTest::new::<CacheNode>(config, services)?.run(inputs).await.map(Value::from)
}

#[tokio::test]
async fn value_is_shared_between_nodes_and_hit_and_miss_have_branches() {
    let services = services(Cache::default());
    let config = || value!({"namespace": "n"});
    let get = || value!({"operation": "get", "key": "k"});
    let missed = run(&services, config(), get()).await.unwrap();
    assert_eq!(missed, value!({"value": null, "hit": false, "success": true, "count": 0, "on_miss": "k"}));
    run(&services, config(), value!({"operation": "set", "key": "k", "value": [1]})).await.unwrap();
    let found = run(&services, config(), get()).await.unwrap();
    let expected = value!({"value": [1], "hit": true, "success": true, "count": 1, "on_hit": [1]});
    assert_eq!(found, expected);
    let other = run(&services, value!({}), get()).await.unwrap();
    assert_eq!(other.get("hit"), Some(&value!(false)), "another namespace");
}

#[tokio::test]
async fn bulk_operations_set_get_and_clear_several_keys() {
    let services = services(Cache::default());
    let op = |inputs: Value| run(&services, value!({}), inputs);
    let set = op(value!({"operation": "set_many", "items": {"a": 1, "b": null}})).await.unwrap();
    assert_eq!(set, value!({"success": true, "count": 2}));
    let outputs = op(value!({"operation": "get_many", "keys": ["a", "b", "c"]})).await.unwrap();
    let expected =
        value!({"hit": false, "success": true, "values": {"a": 1, "b": null}, "missing": ["c"], "count": 2});
    assert_eq!(outputs, expected);
    let exists = op(value!({"operation": "exists", "key": "b"})).await.unwrap();
    assert_eq!(exists, value!({"hit": true, "success": true}));
    let deleted = op(value!({"operation": "delete", "key": "b"})).await.unwrap();
    assert_eq!(deleted, value!({"hit": true, "success": true, "count": 1}));
    let cleared = op(value!({"operation": "clear"})).await.unwrap();
    assert_eq!(cleared, value!({"success": true, "count": 1}));
}

#[tokio::test]
async fn value_expires_after_its_ttl() {
    let clock = Arc::new(ManualClock::default());
    let services = services(Cache::with_clock(CacheSettings::default(), SharedClock(Arc::clone(&clock))));
    let set = value!({"operation": "set", "key": "k", "value": 1});
    run(&services, value!({"ttl": 10}), set).await.unwrap();
    for (elapsed, hit) in [(9, true), (1, false)] {
        clock.advance(Duration::from_secs(elapsed));
        let found = run(&services, value!({}), value!({"key": "k"})).await.unwrap();
        assert_eq!(found.get("hit"), Some(&value!(hit)));
    }
}

#[tokio::test]
async fn bad_input_is_rejected() {
    let services = services(Cache::new(CacheSettings { max_entries: 10, max_bytes: 1000 }));
    for (inputs, code) in [
        (value!({"operation": "steal", "key": "k"}), "cache.operation"),
        (value!({}), "cache.key"),
        (value!({"operation": "set", "key": "k"}), "cache.input"),
        (value!({"operation": "get_many"}), "cache.input"),
        (value!({"operation": "get_many", "keys": [1]}), "cache.key"),
        (value!({"operation": "set_many"}), "cache.input"),
        (value!({"operation": "set", "key": "k", "value": ("x".repeat(2000))}), "cache.too_large"),
    ] {
        assert_eq!(run(&services, value!({}), inputs).await.unwrap_err().code(), code);
    }
    for (config, code) in
        [(value!({"ttl_s": 0}), "config.seconds"), (value!({"operation": "steal"}), "cache.operation")]
    {
        let error = run(&services, config, value!({})).await.unwrap_err();
        assert!(error.message().contains(&format!("[{code}]")), "{error}");
    }
}
