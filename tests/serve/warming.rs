//! A host makes workflows ready, and measures what their next runs gain by it.

use std::path::Path;

use kailash::{
    Params, Value, WorkflowBuilder,
    exec::Priority,
    host::{Host, config::Layers, runs::Request},
    value,
};

/// Registers a workflow of one node, called `n`.
async fn register(host: &Host, name: &str, node: &str, config: Value) {
    let mut builder = WorkflowBuilder::new(name);
    builder.add_node(node, "n", config.into_map().unwrap());
    let workflow = host.workflows.build(builder.document().clone()).unwrap();
    host.workflows.register(workflow).await.unwrap();
}

/// What the node of a workflow gives.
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
    let folder = format!("host.data={}", data.display());
    let config = Layers::new().settings([folder.as_str()]).unwrap().config().unwrap();
    Host::start(config).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_warms_by_itself_does_so_after_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let host = start(data.path()).await;
    register(&host, "auto", "EdgeWarming", value!({"operation": "start_auto"})).await;
    register(&host, "gains", "EdgeWarming", value!({"operation": "get_metrics"})).await;
    assert_eq!(run(&host, "auto").await.get("auto_warming_active"), Some(&value!(true)));
    host.shutdown().await;
    host.stop().await;
    drop(host);
    let host = start(data.path()).await;
    let told = run(&host, "gains").await;
    let active = told.get("metrics").and_then(|metrics| metrics.get("auto_warming_active"));
    assert_eq!(active, Some(&value!(true)), "{told:?}");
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

    let told = run(&host, "prepare").await;
    assert_eq!((told.get("status"), told.get("warmed_count")), (Some(&value!("success")), Some(&value!(3))));
    let each = told.get("warming").and_then(Value::as_list).unwrap();
    let text = |index: usize, name: &str| each[index].get(name).and_then(Value::as_str).unwrap().to_owned();
    assert!(text(0, "what").contains("1 Python process"), "{told:?}");
    assert!(text(1, "what").ends_with(", 1 of at most 5 connections to sqlite::memory:"), "{told:?}");
    assert!(
        text(2, "what").contains(", without 1 of at most 5 connections to sqlite:/away/shop.db"),
        "{told:?}"
    );
    assert!(text(3, "error").contains("there is no workflow `nothing`"), "{told:?}");
    assert_eq!(run(&host, "report").await.get("result"), Some(&value!(1)));

    // The host records its runs itself, and lets none of them wait for that.
    loop {
        let told = run(&host, "gains").await;
        let uses = told.get("metrics").and_then(|metrics| metrics.get("warm_uses")).unwrap();
        if uses == &value!(1) {
            break;
        }
        assert_eq!(uses, &value!(0));
    }
    host.shutdown().await;
    host.stop().await;
}
