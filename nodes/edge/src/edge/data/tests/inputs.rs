//! Invalid inputs and configs, the declared effect, and documents of the SDK.

use kailash_core::{
    ErrorKind, Registry, Value,
    format::{Syntax, read},
    import::translate,
    node::Effect,
    testing::NodeTest,
    validate::Nesting,
};
use serde_json::json;

use super::{DataFixture, EdgeData, merged};

fn registry() -> Registry {
    let mut registry = Registry::new();
    registry.register::<EdgeData>().unwrap();
    registry
}

#[tokio::test]
async fn invalid_input_fails_the_node_and_creates_nothing() {
    let fixture = DataFixture::new();
    for (extra, place) in [
        (json!({"action": "put"}), "action"),
        (json!({"key": null}), "key"),
        (json!({"key": ""}), "key"),
        (json!({"data": null}), "data"),
        (json!({"action": "add", "data": 0.5}), "data"),
        (json!({"action": "update"}), "data"),
        (json!({"action": "insert"}), "data"),
        (json!({"action": "resolve", "keep": "local"}), "keep"),
        (json!({"action": "list", "limit": 0}), "limit"),
        (json!({"action": "sync", "keys": vec!["k"; 1001]}), "keys"),
        (json!({"action": "replicate", "target_edges": [1]}), "target_edges"),
        (json!({"consistency": "quorum"}), "consistency"),
        (json!({"replication_factor": 0}), "replication_factor"),
        (json!({"timeout_ms": 60_001}), "timeout_ms"),
        (json!({"staleness_threshold_ms": -1}), "staleness_threshold_ms"),
        (json!({"token": "1f.3"}), "token"),
    ] {
        let inputs = merged(json!({"action": "write", "key": "k", "data": 1}), extra);
        let error = fixture.try_run(inputs).await.unwrap_err();
        assert_eq!((error.kind(), error.place()), (ErrorKind::Invalid, Some(place)), "{error}");
    }
    let zoned = json!({"action": "write", "key": "k", "data": 1, "consistency": "strong", "compliance_zones": ["gdpr"]});
    assert_eq!(fixture.try_run(zoned).await.unwrap_err().code(), "data.definition");
    assert_eq!(fixture.collection_names(), [""; 0]);
}

#[tokio::test]
async fn unknown_conflict_resolution_is_refused_with_the_choices() {
    let error =
        DataFixture::new().try_run(json!({"key": "k", "conflict_resolution": "vote"})).await.unwrap_err();
    assert_eq!(error.message(), "`conflict_resolution` cannot be `vote`");
    assert_eq!(error.hint(), Some("one of: last_write_wins, latest_wins, local_wins, remote_wins"));
}

#[test]
fn invalid_config_is_rejected_before_a_run() {
    let fixture = DataFixture::new();
    for input in
        ["action", "consistency", "conflict_resolution", "merge", "edge_strategy", "collection", "function"]
    {
        assert!(NodeTest::new::<EdgeData>(json!({input: "(?"}).into(), &fixture.0).is_err(), "{input}");
    }
}

#[test]
fn node_that_may_add_is_effectful() {
    let registry = registry();
    for (config, effect) in [
        (json!({}), Effect::Effectful),
        (json!({"action": "add"}), Effect::Effectful),
        (json!({"action": "read"}), Effect::Idempotent),
        (json!({"action": "write"}), Effect::Idempotent),
    ] {
        let config = Value::from(config).into_map().unwrap();
        let node = registry.get("EdgeData").unwrap().configure(&config, &registry, &Nesting::default());
        assert_eq!(node.unwrap().effect, effect, "{config:?}");
    }
}

#[tokio::test]
async fn idempotent_node_refuses_add_from_a_run_parameter() {
    let fixture = DataFixture::new();
    let node = NodeTest::new::<EdgeData>(json!({"action": "read", "key": "k"}).into(), &fixture.0).unwrap();
    let error = node.run(json!({"action": "add", "data": 1}).into()).await.unwrap_err();
    assert_eq!((error.code(), error.place()), ("edge_data.input", Some("action")));
    fixture.refused(json!({"key": "k"}), "sync.missing").await;
}

#[test]
fn sdk_document_loses_the_public_zone_and_the_migration_flag() {
    let config = json!({"key": "k", "compliance_zones": ["public", "gdpr"], "enable_migration": true});
    let text = json!({"nodes": [{"id": "n", "type": "EdgeDataNode", "config": config}]}).to_string();
    let mut document = read(&text, Syntax::Json).unwrap();
    assert!(translate(&mut document, &registry()).is_empty());
    let translated = serde_json::to_value(Value::from(document.nodes[0].config.clone())).unwrap();
    assert_eq!(translated, json!({"key": "k", "compliance_zones": ["gdpr"], "fail_on_error": false}));
}
