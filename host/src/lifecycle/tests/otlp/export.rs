//! Tests of the span export from a real host to a mock collector.

use kailash_core::{
    RunStatus,
    exec::Priority,
    format::{Syntax, read},
    workflow::Params,
};
use kailash_host_base::{
    config::{Config, Layers},
    trace::{RUNS, TraceParent, export},
};
use kailash_host_runs::runs::Request;
use kailash_test_support::otlp::{ExportedSpan, collector};
use tracing_subscriber::layer::SubscriberExt;

use crate::lifecycle::Host;

const FLOW: &str = r#"{
  "format": "1.0", "name": "ingest",
  "nodes": {
    "read": {"type": "Expression", "config": {"expression": "1 + 1"}},
    "fail": {"type": "Expression", "config": {"expression": "item.nothing.there", "item": "hunter2"}}},
  "connections": [{"from": "read.result", "to": "fail.x"}]
}"#;

pub(super) fn config(url: &str) -> Config {
    let settings = [format!("telemetry.otlp_endpoint={url}"), "telemetry.service_name=pump-7".to_owned()];
    let settings = settings.iter().map(String::as_str).chain(["journal.enabled=false", "runs.runtime=local"]);
    Layers::new().settings(settings).unwrap().config().unwrap()
}

#[test]
fn the_collector_receives_the_spans_of_a_run_under_its_remote_parent() {
    let (url, received) = collector();
    let folder = tempfile::tempdir().unwrap();
    let mut config = config(&url);
    config.host.data = folder.path().join("data");
    let endpoint = config.telemetry.otlp_endpoint.clone().unwrap();
    let (layer, exporter) = export(&endpoint, &config.telemetry).unwrap();
    let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
    let parent = TraceParent { trace: 0xabc, span: 0xdef, sampled: true };
    // Use one thread, because the subscriber is thread-local.
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    executor.block_on(async {
        let host = Host::start(config).await.unwrap();
        let workflow = host.workflows.build(read(FLOW, Syntax::Json).unwrap()).unwrap();
        let request = Request {
            workflow,
            version: 0,
            params: Params::new(),
            priority: Priority::Normal,
            key: None,
            listened: false,
            parent: Some(parent),
        };
        let outcome = host.runs.submit(request).await.unwrap().ended().await.unwrap();
        assert_eq!(outcome.status, RunStatus::Failed, "{outcome:?}");
        host.shutdown().await;
        host.stop().await;
    });
    drop(executor);
    exporter.shut_down().unwrap();
    // The host sends its metrics before its spans.
    let request = received.iter().find(|request| request.metrics.is_empty()).unwrap();
    assert_eq!(
        (request.path.as_str(), request.content_type.as_str()),
        ("/v1/traces", "application/x-protobuf")
    );
    assert_eq!(request.resource["service.name"], "pump-7");
    let named = |name: &str| -> &ExportedSpan {
        let found = request.spans.iter().find(|span| span.name == name);
        found.unwrap_or_else(|| panic!("{name}: {:?}", request.spans))
    };
    let run = named("ingest");
    let node = named("read");
    let fail = named("fail");
    assert_eq!(request.spans.len(), 3);
    assert_eq!(
        (run.trace.as_slice(), run.parent.as_slice()),
        (&0xabc_u128.to_be_bytes()[..], &0xdef_u64.to_be_bytes()[..])
    );
    assert_eq!(
        (run.attributes["workflow"].as_str(), run.attributes["status"].as_str()),
        ("ingest", "failed")
    );
    assert_eq!((run.attributes["nodes"].as_str(), run.status), ("2", 2));
    for child in [node, fail] {
        assert_eq!((&child.trace, &child.parent), (&run.trace, &run.id));
        assert!(
            run.started <= child.started && child.started <= child.ended && child.ended <= run.ended,
            "{child:?}"
        );
        assert_eq!(child.attributes["attempt"], "1");
    }
    assert_eq!(
        (node.attributes["unit"].as_str(), node.attributes["outcome"].as_str(), node.status),
        ("read", "finished", 0)
    );
    assert_eq!((fail.attributes["outcome"].as_str(), fail.status), ("failed", 2));
    assert!(fail.attributes.contains_key("error.type") && fail.attributes.contains_key("duration_ms"));
    assert!(!format!("{:?}", request.spans).contains("hunter2"));
}

#[test]
fn an_unreachable_collector_is_reported_at_shutdown() {
    let config = config(&format!("http://{}", kailash_core::testing::reserve_address()));
    let (layer, exporter) =
        export(&config.telemetry.otlp_endpoint.clone().unwrap(), &config.telemetry).unwrap();
    let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
    drop(tracing::debug_span!(target: RUNS, "run"));
    let error = exporter.shut_down().unwrap_err();
    assert_eq!(error.code(), "otlp.flush", "{error}");
}
