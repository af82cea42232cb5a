//! Distributed tracing across a real host and a real worker, exported to a fake collector.

use std::collections::{BTreeMap, BTreeSet};

use kailash_test_support::{
    host::{HostProcess, SERVE},
    otlp::{ExportRequest, ExportedSpan, collector},
    redis::RedisServer,
};
use serde_json::json;

use crate::{
    cli::{
        redis::{WorkerProcess, start_host},
        support::Folder,
    },
    http_client,
};

/// The parent span of the requests. Each run has a separate trace.
const PARENT: u64 = 0xdef;

/// Number of runs. Nodes are chained into one task only while they are fast, so not every run chains them.
const RUNS: u128 = 5;

/// The spans of one trace, by service and name.
type Trace = BTreeMap<(String, String), ExportedSpan>;

#[tokio::test(flavor = "multi_thread")]
async fn worker_spans_belong_to_the_trace_of_the_caller() {
    let folder = Folder::new();
    let redis = RedisServer::start();
    let (url, received) = collector();
    let worker = WorkerProcess::start(&folder, &redis, &["--otlp-endpoint", &url, "--service-name", "far"]);
    let settings = [format!("telemetry.otlp_endpoint={url}"), "telemetry.service_name=near".to_owned()];
    let host = start_host(&folder, &redis, &settings);
    let host_url = host.url.clone();
    let workflow = json!({"format": "1.0", "name": "share", "on_failure": "continue", "nodes": {
        "one": {"type": "Sort", "config": {"data": ["hunter2", "hunter1"]}},
        "two": {"type": "Sort"},
        "bad": {"type": "Expression", "config": {"expression": "item.none.there", "item": "hunter2"}}},
        "connections": [{"from": "one.sorted_data", "to": "two.data"}]});
    for trace in 1..=RUNS {
        let request = http_client::new().post(format!("{host_url}/execute"));
        let request = request.header("traceparent", format!("00-{trace:032x}-{PARENT:016x}-01"));
        let response = request.json(&json!({ "workflow": workflow })).send().await.unwrap();
        assert!(response.text().await.unwrap().contains("\"two\""));
    }
    host.stop().await;
    assert_eq!(worker.stop(), Some(0));

    let mut traces: BTreeMap<Vec<u8>, Trace> = BTreeMap::new();
    let mut has_metrics = false;
    for ExportRequest { path, content_type: media, resource, spans, metrics } in received.try_iter() {
        let expected = if metrics.is_empty() { "/v1/traces" } else { "/v1/metrics" };
        assert_eq!((path.as_str(), media.as_str()), (expected, "application/x-protobuf"));
        has_metrics |= metrics.iter().any(|metric| metric.text(1) == "kailash_runs_total");
        for span in spans {
            assert!(!format!("{span:?}").contains("hunter"), "traces contain no values");
            let key = (resource["service.name"].clone(), span.name.clone());
            traces.entry(span.trace.clone()).or_default().insert(key, span);
        }
    }
    assert!(has_metrics, "the host sends its metrics too");
    assert!(traces.keys().cloned().eq((1..=RUNS).map(|trace| trace.to_be_bytes().to_vec())), "{traces:#?}");
    let chained = traces.values().filter(|trace| check_trace(trace)).count();
    println!("two nodes were chained in {chained} of {RUNS} runs");
    assert!(chained > 0);
}

/// Checks a trace. Returns whether the second node was chained to the task of the first.
fn check_trace(trace: &Trace) -> bool {
    let span = |service: &str, name: &str| -> &ExportedSpan {
        let found = trace.get(&(service.to_owned(), name.to_owned()));
        found.unwrap_or_else(|| panic!("{service} {name}: {trace:#?}"))
    };
    let inside = |inner: &ExportedSpan, outer: &ExportedSpan| {
        assert_eq!(inner.parent, outer.id, "{inner:?} in {outer:?}");
        assert!(outer.started <= inner.started && inner.ended <= outer.ended, "{inner:?} in {outer:?}");
    };
    let run = span("near", "share");
    assert_eq!(run.parent, PARENT.to_be_bytes());
    for (name, outcome, status) in [("one", "finished", 0), ("bad", "failed", 2)] {
        let node = span("near", name);
        let task = span("far", name);
        inside(node, run);
        inside(task, node);
        assert_eq!((task.attributes["outcome"].as_str(), task.status), (outcome, status), "{task:?}");
        assert_eq!(
            (task.attributes["queue"].as_str(), task.attributes["attempt"].as_str()),
            ("default", "1")
        );
    }
    let chained = span("far", "two").parent == span("far", "one").id;
    inside(span("near", "two"), run);
    inside(span("far", "two"), if chained { span("far", "one") } else { span("near", "two") });
    assert_eq!(trace.len(), 7);
    chained
}

#[tokio::test]
async fn the_standard_variables_name_the_collector() {
    let (url, received) = collector();
    for (traces_path, expected) in [(None, "/otlp/v1/traces"), (Some("/v2/spans"), "/v2/spans")] {
        let folder = Folder::new();
        let mut command = folder.command(&SERVE);
        command.env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("{url}/otlp"));
        command.envs(traces_path.map(|path| ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", format!("{url}{path}"))));
        let mut host = HostProcess::spawn(&folder, &command);
        let workflow =
            json!({"format": "1.0", "nodes": {"a": {"type": "Expression", "config": {"expression": "1"}}}});
        host.api().await.post("/execute", json!({ "workflow": workflow })).await;
        host.stop().await;
        let paths: BTreeSet<String> = received.try_iter().map(|request| request.path).collect();
        assert_eq!(Vec::from_iter(paths), ["/otlp/v1/metrics", expected]);
    }
}
