//! Tests of importing documents of the Kailash SDK for Python, and of the compatibility nodes.

use kailash_core::{
    Map, Registry, Result, Value, WorkflowBuilder,
    format::{document_of, write},
    testing::NodeTest,
    validate::Issues,
    value,
    workflow::{Dialect, Document, Workflow},
};

fn registry() -> Registry {
    let mut registry = Registry::new();
    crate::register_all(&mut registry).unwrap();
    registry
}

fn document(type_name: &str, config: Value) -> Document {
    document_of(&value!({"nodes": [{"id": "a", "type": type_name, "config": config}], "connections": []}))
        .unwrap()
}

fn build(type_name: &str, config: Value) -> Result<Workflow, Issues> {
    WorkflowBuilder::from(document(type_name, config)).build(&registry())
}

#[test]
fn sdk_nodes_with_different_semantics_import_as_sdk_types() {
    for (sdk_type, config, imported_type) in [
        ("AuditLogNode", value!({"event_data": {}, "user_id": "u", "log_level": "INFO"}), "SDKAuditLog"),
        ("BatchProcessorNode", value!({"data_items": [1], "operation": "process_data"}), "SDKBatchProcessor"),
        (
            "CacheNode",
            value!({"operation": "get", "key": "k", "backend": "memory", "redis_url": null}),
            "SDKCache",
        ),
        ("HealthCheckNode", value!({"services": []}), "SDKHealthCheck"),
        ("MetricsCollectorNode", value!({"format": "statsd"}), "SDKMetricsCollector"),
        ("SagaCoordinatorNode", value!({"operation": "create_saga", "node_id": null}), "SDKSagaCoordinator"),
    ] {
        let source = document(sdk_type, config.clone());
        let text = write(&source, Dialect::Builder).unwrap();
        let workflow = build(sdk_type, config).unwrap_or_else(|issues| panic!("{sdk_type}: {issues}"));
        assert_eq!(workflow.document().nodes[0].type_name, imported_type);
        assert_eq!(write(workflow.document(), Dialect::Builder).unwrap(), text, "{sdk_type}");
    }
}

#[test]
fn native_nodes_keep_their_type() {
    for (name, config) in [
        ("Cache", value!({"operation": "get", "key": "k"})),
        ("CacheNode", value!({"operation": "get", "key": "k", "ttl_s": 5})),
        ("HealthCheckNode", value!({"targets": [{"address": "a:1"}]})),
    ] {
        assert_eq!(build(name, config).unwrap().document().nodes[0].type_name, name);
    }
}

#[test]
fn unsupported_options_are_rejected_with_their_path() {
    for (name, config, key) in [
        ("CacheNode", value!({"operation": "get", "key": "k", "backend": "redis"}), "backend"),
        (
            "BatchProcessorNode",
            value!({"data_items": [1], "processing_function": "f"}),
            "processing_function",
        ),
    ] {
        let issues = build(name, config).unwrap_err();
        let paths: Vec<_> = issues.errors().filter_map(|issue| issue.place.clone()).collect();
        assert_eq!(paths, [format!("nodes[0].config.{key}")], "{issues}");
    }
}

#[cfg(feature = "http")]
#[test]
fn requests_get_explicit_options() {
    use kailash_core::import::translate;

    let mut source =
        document("AsyncHTTPRequestNode", value!({"url": "http://a", "verify_ssl": false, "timeout": 3}));
    assert_eq!(translate(&mut source, &registry()), []);
    let expected = value!({"url": "http://a", "timeout": 3, "raise_for_status": true, "outputs": "sdk"});
    assert_eq!(Value::from(source.nodes[0].config.clone()), expected);
    let pages = value!({"paginate": true, "pagination_params": {"type": "cursor", "cursor_param": "c"}});
    let mut source = document("RESTClientNode", pages);
    assert_eq!(translate(&mut source, &registry()), []);
    let expected = value!({
        "type": "cursor", "items_path": "data", "max_pages": 10, "cursor_param": "c", "cursor_path": "meta.next"
    });
    assert_eq!(source.nodes[0].config.get("pagination"), Some(&expected));
}

/// Runs a single node of this family.
async fn run(name: &str, inputs: Value) -> Result<Map> {
    let services = crate::default_services()?;
    NodeTest::from_registry(&registry(), name, value!({}), &services, &[])?.run(inputs).await
}

#[tokio::test]
async fn batch_that_exhausts_its_retries_fails_the_node() {
    let inputs = |code: &str| {
        value!({"data_items": [1, 2, 3], "batch_size": 2, "processing_code": code, "rate_limit_per_second": 1000,
                "retry_delay": 0.001})
    };
    let outputs = run("SDKBatchProcessor", inputs("result = [v * 2 for v in batch]")).await.unwrap();
    assert_eq!(outputs.get("results"), Some(&value!([2, 4, 6])));
    assert_eq!(outputs.get("total_batches"), Some(&value!(2)));
    let error = run("SDKBatchProcessor", inputs("result = 1 / 0")).await.unwrap_err();
    assert!(error.message().contains("ZeroDivisionError"), "{error}");
}

#[tokio::test]
async fn sdk_cache_is_scoped_to_its_node_and_run() {
    let services = crate::default_services().unwrap();
    let node =
        NodeTest::from_registry(&registry(), "SDKCache", value!({"namespace": "n"}), &services, &[]).unwrap();
    let set = node.run(value!({"operation": "set", "key": "k", "value": 1})).await.unwrap();
    assert_eq!((set.get("key"), set.get("version")), (Some(&value!("n:k")), Some(&value!(1))));
    let got = node.run(value!({"operation": "get", "key": "k"})).await.unwrap();
    assert_eq!((got.get("hit"), got.get("value")), (Some(&value!(true)), Some(&value!(1))));
    let found = node.run(value!({"operation": "get_pattern", "pattern": "*"})).await.unwrap();
    assert_eq!(found.get("values"), Some(&value!({"n:k": 1})));
    let cleared = node.run(value!({"operation": "clear"})).await.unwrap();
    assert_eq!(cleared.get("cleared_count"), Some(&value!(1)));
    let error = run("SDKCache", value!({"operation": "get"})).await.unwrap_err();
    assert_eq!(error.code(), "cache.input");
}
