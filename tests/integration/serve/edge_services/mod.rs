//! The edge services as a program uses them: monitoring, warming and migration, on hosts in the process of the test.

mod migration;
mod monitoring;
mod needs_redis;
mod warming;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use kailash::{
    host::{Host, config::Layers},
    prelude::*,
};
use kailash_test_support::{free_address, wait::Wait};

/// Starts the host `id`. `sections` are added to its config.
async fn start(folder: &Path, id: &str, sections: &str, registry: Registry) -> Host {
    let text = format!("[identity]\nid = '{id}'\n[monitor]\ninterval_s = 0\n{sections}");
    let mut config = Layers::new().text(&text).unwrap().config().unwrap();
    config.host.data = folder.join(id);
    config.placement.report_cpu = false;
    config.placement.rebalance = false;
    Host::start_with(config, registry).await.unwrap()
}

/// Starts edge-1, edge-2 and edge-3, and waits until each votes and the first can place work on all.
async fn start_cluster(folder: &Path, [first, second, third]: [Registry; 3]) -> [Host; 3] {
    let address = free_address();
    let joining = || format!("[cluster]\nlisten = '{}'\njoin = ['{address}']", free_address());
    let hosts = [
        start(folder, "edge-1", &format!("[cluster]\nlisten = '{address}'"), first).await,
        start(folder, "edge-2", &joining(), second).await,
        start(folder, "edge-3", &joining(), third).await,
    ];

    let coordinator = hosts[0].cluster.coordination().coordinator().await.unwrap();
    let all_vote = async || coordinator.status().members.iter().filter(|member| member.voter).count() == 3;
    Wait::new("three voters").until(all_vote).await;

    let are_available = async || {
        let outputs = operate(&hosts[0], "EdgeAffinity", value!({"operation": "list_hosts"})).await;
        let listed = outputs["hosts"].as_list().unwrap_or_default();
        listed.iter().filter(|host| host["unavailable"].is_null()).count() == 3
    };
    Wait::new("three available hosts").until(are_available).await;
    hosts
}

/// Runs one edge node on `host`, and returns its outputs, which also report a failure.
async fn operate(host: &Host, node_type: &str, config: Value) -> Value {
    let mut config = config.into_map().unwrap();
    config.insert("fail_on_error", false);
    let mut builder = WorkflowBuilder::new(node_type);
    builder.add_node(node_type, "n", config);

    let (results, _) = host.execute_async(&builder.build(&catalog()).unwrap(), Params::new()).await.unwrap();
    results.to_map().get("n").cloned().unwrap()
}

/// Has `host` warm `name`, and returns the entry that reports it.
async fn warm(host: &Host, name: &str) -> Value {
    let outputs =
        operate(host, "EdgeWarming", value!({"operation": "warm_nodes", "nodes_to_warm": [name]})).await;
    outputs["warming"][0].clone()
}

/// Asserts that `entry` reports a cold target, with `reason` in its error.
#[track_caller]
fn assert_cold(entry: &Value, reason: &str) {
    assert_eq!(entry["warmed"], value!(false), "{entry:?}");
    assert!(entry["error"].as_str().unwrap().contains(reason), "{entry:?}");
}

/// Registers the workflow `name`, which has one node of `node_type`, under the rules `place`.
async fn register(host: &Host, name: &str, node_type: &str, place: Value) {
    let document =
        value!({"format": "2.0", "name": name, "place": {"*": place}, "nodes": {"n": {"type": node_type}}});
    let builder = WorkflowBuilder::from_json(&document.to_json().unwrap()).unwrap();
    host.workflows.register(builder.build(host.workflows.registry()).unwrap()).await.unwrap();
}

/// Counts how often one process has warmed its function `Classify`.
#[derive(Clone, Default)]
struct ModelLoads(Arc<AtomicUsize>);

impl ModelLoads {
    /// Returns the catalog with `Classify`, with `Local`, which stays on its host, and with `Broken`.
    fn registry(&self) -> Registry {
        let loads = Arc::clone(&self.0);
        let load = move || loads.fetch_add(1, Ordering::SeqCst);
        let fail = async || -> NodeResult<()> { Err("the weights are missing".into()) };

        let mut registry = catalog();
        registry.function("Classify", || "cat").unwrap().warmup(load.clone());
        registry.function("Local", || "cat").unwrap().host_local().warmup(load);
        registry.function("Broken", || "cat").unwrap().warmup(fail);
        registry
    }

    fn count(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }
}
