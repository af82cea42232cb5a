//! Tests with three real hosts and separate exporters: the peer requests of a node appear in its trace.

use std::{
    sync::mpsc::{Receiver, Sender, channel},
    thread::{self, JoinHandle},
};

use kailash_core::{
    RunStatus, Value,
    exec::Priority,
    format::{Syntax, read},
    workflow::Params,
};
use kailash_host_base::{
    config::{Config, Layers},
    trace::{TraceParent, export},
};
use kailash_host_runs::runs::Request;
use kailash_test_support::otlp::{ExportRequest, ExportedSpan, collector};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tracing_subscriber::layer::SubscriberExt;

use crate::lifecycle::Host;

const FLOW: &str = r#"{
  "format": "1.0", "name": "count",
  "nodes": {"n": {"type": "EdgeStateMachine", "config": {"state_id": "door", "operation": "increment", "key": "opened"}}}
}"#;

/// A host on a separate thread, with a subscriber that sees only this host.
struct TracedHost {
    requests: UnboundedSender<TraceParent>,
    /// For each run, the host that served the state operation.
    responses: Receiver<Value>,
    thread: JoinHandle<()>,
}

impl TracedHost {
    fn start(name: &str, settings: &[String]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let own = [
            format!("host.data={}", folder.path().display()),
            format!("identity.id={name}"),
            format!("telemetry.service_name={name}"),
            "runs.runtime=local".to_owned(),
        ];
        let settings = own.iter().chain(settings).map(String::as_str);
        let config = Layers::new().settings(settings).unwrap().config().unwrap();
        let (requests, request_receiver) = unbounded_channel();
        let (response_sender, responses) = channel();
        let thread = thread::spawn(move || {
            let endpoint = config.telemetry.otlp_endpoint.clone().unwrap();
            let (layer, exporter) = export(&endpoint, &config.telemetry).unwrap();
            let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
            let executor = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            executor.block_on(serve_requests(config, request_receiver, response_sender));
            drop(executor);
            exporter.shut_down().unwrap();
            drop(folder);
        });
        Self { requests, responses, thread }
    }

    /// Runs the workflow under `parent`. Returns the host that served the state operation.
    fn run(&self, parent: TraceParent) -> Value {
        self.requests.send(parent).unwrap();
        self.responses.recv().unwrap()
    }
}

/// Starts a host that runs the workflow for each request, until the channel closes.
async fn serve_requests(
    config: Config,
    mut requests: UnboundedReceiver<TraceParent>,
    responses: Sender<Value>,
) {
    let host = Host::start(config).await.unwrap();
    while let Some(parent) = requests.recv().await {
        let workflow = host.workflows.build(read(FLOW, Syntax::Json).unwrap()).unwrap();
        let params = Params::new();
        let priority = Priority::Normal;
        let parent = Some(parent);
        let request = Request { workflow, version: 0, params, priority, key: None, listened: false, parent };
        let outcome = host.runs.submit(request).await.unwrap().ended().await.unwrap();
        assert_eq!(outcome.status, RunStatus::Completed, "{outcome:?}");
        responses.send(outcome.results.as_ref().unwrap().get("n", "served_by").unwrap().clone()).unwrap();
    }
    host.shutdown().await;
    host.stop().await;
}

#[test]
fn the_peer_requests_of_a_node_appear_in_its_trace() {
    let (url, received) = collector();
    let address = kailash_core::testing::reserve_address();
    let endpoint_setting = format!("telemetry.otlp_endpoint={url}");
    let first = TracedHost::start("edge-1", &[endpoint_setting.clone(), format!("cluster.listen={address}")]);
    let joins =
        [endpoint_setting, "cluster.listen=127.0.0.1:0".to_owned(), format!("cluster.join=[\"{address}\"]")];
    let owner = TracedHost::start("edge-2", &joins);
    let other = TracedHost::start("edge-3", &joins);
    let parent_in = |trace| TraceParent { trace, span: 0xdef, sampled: true };
    assert_eq!(owner.run(parent_in(1)), Value::from("edge-2"));
    assert_eq!(other.run(parent_in(2)), Value::from("edge-2"));
    let threads = [first, owner, other].map(|TracedHost { thread, .. }| thread);
    threads.into_iter().for_each(|thread| thread.join().unwrap());
    let spans = received.try_iter().flat_map(|ExportRequest { resource, spans, .. }| {
        spans.into_iter().map(move |span| (resource["service.name"].clone(), span))
    });
    let spans: Vec<(String, ExportedSpan)> =
        spans.filter(|(_, span)| span.trace == 2_u128.to_be_bytes()).collect();
    let named = |host: &str, name: &str| -> &ExportedSpan {
        let found = spans.iter().find(|(at, span)| at == host && span.name == name);
        &found.unwrap_or_else(|| panic!("{host} {name}: {spans:#?}")).1
    };
    let run = named("edge-3", "count");
    let node = named("edge-3", "n");
    let lookup = named("edge-1", "read_index");
    let state = named("edge-2", "state.increment");
    let change = named("edge-1", "propose");
    assert_eq!(node.parent, run.id);
    for (span, parent, from) in [(lookup, node, "edge-3"), (state, node, "edge-3"), (change, state, "edge-2")]
    {
        assert_eq!((&span.parent, span.attributes["from"].as_str()), (&parent.id, from), "{span:?}");
        assert_eq!((span.attributes["outcome"].as_str(), span.status), ("answered", 0));
        assert!(parent.started <= span.started && span.started <= span.ended && span.ended <= parent.ended);
    }
    assert!(!format!("{spans:?}").contains("opened"), "no key and no value is in a trace");
}
