//! A host warms workflows, and measures the benefit for their next runs.

use std::path::Path;

use kailash_core::{Value, WorkflowBuilder, exec::Priority, value, workflow::Params};
use kailash_host::lifecycle::Host;
use kailash_host_runs::runs::Request;

use crate::testing::start_host;

/// Registers a workflow of one node, called `n`.
async fn register(host: &Host, name: &str, node: &str, config: Value) {
    let mut builder = WorkflowBuilder::new(name);
    builder.add_node(node, "n", config.into_map().unwrap());
    let workflow = host.workflows.build(builder.document().clone()).unwrap();
    host.workflows.register(workflow).await.unwrap();
}

/// Runs a workflow and returns the outputs of its node.
async fn run(host: &Host, name: &str) -> Value {
    let version = host.workflows.newest(name).unwrap();
    let request = Request {
        workflow: version.workflow,
        version: version.number,
        params: Params::new(),
        priority: Priority::default(),
        key: None,
        listened: false,
        parent: None,
    };
    let ended = host.runs.execute(request).await.unwrap().ended;
    let results = ended.results.as_ref().unwrap_or_else(|| panic!("{:?}", ended.error));
    results.to_map().get("n").cloned().unwrap()
}

async fn start(data: &Path) -> Host {
    start_host(&[format!("host.data={}", data.display())]).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn automatic_warming_stays_active_after_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let host = start(data.path()).await;
    register(&host, "auto", "EdgeWarming", value!({"operation": "start_auto"})).await;
    register(&host, "gains", "EdgeWarming", value!({"operation": "get_metrics"})).await;
    assert_eq!(run(&host, "auto").await.get("auto_warming_active"), Some(&value!(true)));
    host.shutdown().await;
    host.stop().await;
    drop(host);
    let host = start(data.path()).await;
    let outputs = run(&host, "gains").await;
    let active = outputs.get("metrics").and_then(|metrics| metrics.get("auto_warming_active"));
    assert_eq!(active, Some(&value!(true)), "{outputs:?}");
    host.shutdown().await;
    host.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_run_of_a_warmed_workflow_is_measured() {
    let data = tempfile::tempdir().unwrap();
    let host = start(data.path()).await;
    register(&host, "report", "PythonCode", value!({"code": "result = 1"})).await;
    let query = value!({"connection_string": "sqlite::memory:", "query": "SELECT 1"});
    register(&host, "orders", "SQLDatabase", query).await;
    let query = value!({"connection_string": "sqlite:/away/shop.db", "query": "SELECT 1"});
    register(&host, "away", "SQLDatabase", query).await;
    let names = value!({"operation": "warm_nodes", "nodes_to_warm": ["report", "orders", "away", "nothing"]});
    register(&host, "prepare", "EdgeWarming", names).await;
    register(&host, "gains", "EdgeWarming", value!({"operation": "get_metrics"})).await;

    let outputs = run(&host, "prepare").await;
    assert_eq!(
        (outputs.get("status"), outputs.get("warmed_count")),
        (Some(&value!("success")), Some(&value!(2)))
    );
    let entries = outputs.get("warming").and_then(Value::as_list).unwrap();
    let text =
        |index: usize, name: &str| entries[index].get(name).and_then(Value::as_str).unwrap().to_owned();
    assert!(text(0, "what").contains("1 Python process"), "{outputs:?}");
    assert!(text(1, "what").ends_with(", 1 of at most 5 connections to sqlite::memory:"), "{outputs:?}");
    assert!(text(2, "error").contains("1 of at most 5 connections to sqlite:/away/shop.db: "), "{outputs:?}");
    assert!(text(3, "error").contains("there is no workflow `nothing`"), "{outputs:?}");
    assert_eq!(run(&host, "report").await.get("result"), Some(&value!(1)));

    // The host records its runs asynchronously, so poll until the use is counted.
    loop {
        let outputs = run(&host, "gains").await;
        let uses = outputs.get("metrics").and_then(|metrics| metrics.get("warm_uses")).unwrap();
        if uses == &value!(1) {
            break;
        }
        assert_eq!(uses, &value!(0));
    }
    host.shutdown().await;
    host.stop().await;
}
