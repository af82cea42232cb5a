//! Every value survives the stores and codecs of a host. The runtime's tests cover journals, links and workers.

use kailash_core::{Registry, Value, log::Folder, testing::NodeTest, value};
use kailash_edge::{
    coordination::{
        Consistency,
        state::{Command, Encoded, Expect},
    },
    data::{AccessOptions, CollectionSpec, DataConsistency},
    desired::{ClusterStore, DesiredRecord, DesiredStore, LocalStore, LocalStoreSettings, RecordKey},
    sync::{Change, MergeType, Write},
};
use kailash_host_devices::{
    device::ExecuteOptions,
    hub::{NewDevice, ResultQuery},
};
use kailash_host_runs::flows::NodePlacement;
use kailash_nodes::{ops::EdgeCache, pipeline::Includes};
use kailash_runtime::testing::{assert_unchanged, json_samples, value_samples};
use reqwest::Method;

use crate::testing::{TestServer, wait_until};

/// The samples for stores that refuse NaN.
fn finite_samples() -> Value {
    value_samples().into_iter().filter(|sample| sample.to_json().is_ok()).collect()
}

fn keyed_samples() -> impl Iterator<Item = (String, Value)> {
    value_samples().into_iter().enumerate().map(|(index, sample)| (format!("state/{index:02}"), sample))
}

#[test]
fn every_value_survives_json_and_the_file_of_a_cache() {
    for sample in json_samples() {
        let json = sample.to_json().unwrap();
        for read in [Value::from_json(&json), Value::from_external_json(json.as_bytes()), sample.read()] {
            assert_unchanged("JSON", &read.unwrap(), &sample);
        }
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    let cache = EdgeCache::default();
    cache.put("all", finite_samples(), None).unwrap();
    cache.persist_to_disk(file.path()).unwrap();
    cache.clear();
    cache.load_from_disk(file.path()).unwrap();
    assert_unchanged("cache", &cache.get("all").unwrap(), &finite_samples());
}

#[tokio::test(flavor = "multi_thread")]
async fn every_value_survives_collections_and_the_replicated_map() {
    let server = TestServer::new().await;
    let options = AccessOptions::new(DataConsistency::Strong);
    // The last sample exceeds the limit of a strong value.
    let samples_for =
        |name: &str| keyed_samples().take(value_samples().len() - usize::from(name == "strong"));
    for name in ["eventual", "strong"] {
        let mut spec = CollectionSpec::new(MergeType::LastWrite);
        spec.strong = name == "strong";
        server.host.data.define(name, spec).await.unwrap();
        for (key, sample) in samples_for(name) {
            server
                .host
                .data
                .write(name, vec![Write::new(key, Change::Put(sample))], &AccessOptions::default())
                .await
                .unwrap();
        }
    }
    let all = Value::list(value_samples());
    let value = Encoded::of(&all).unwrap();
    let put = Command::Put { key: "all".into(), value, expect: Expect::Any, ttl: None, fence: None };
    server.host.cluster.coordination().coordinator().await.unwrap().propose(put).await.unwrap();

    let server = server.restarted(&[]).await;
    for name in ["eventual", "strong"] {
        for (key, sample) in samples_for(name) {
            let read = server.host.data.read(name, &key, &options).await.unwrap();
            assert_unchanged(name, &read.entry.unwrap().value, &sample);
        }
    }
    let coordinator = server.host.cluster.coordination().coordinator().await.unwrap();
    let entry = coordinator.get("all", Consistency::Linearizable).await.unwrap().value.unwrap();
    assert_unchanged("map", &entry.value.value().unwrap(), &all);
    assert_eq!(server.get("/cluster/map?prefix=all").await.1["entries"][0]["key"], "all");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_value_survives_the_desired_state_and_a_stored_schedule() {
    let server = TestServer::new().await;
    let record = DesiredRecord::new(RecordKey::new("sample", "all"), finite_samples());
    let folder = tempfile::tempdir().unwrap();
    let local =
        LocalStore::open(Folder::open(folder.path()).unwrap(), LocalStoreSettings::default()).unwrap();
    local.put(&record, None).await.unwrap();
    drop(local);
    wait_until(|| Folder::open(folder.path()).is_ok()).await;
    let local =
        LocalStore::open(Folder::open(folder.path()).unwrap(), LocalStoreSettings::default()).unwrap();
    let cluster = ClusterStore::new(server.host.cluster.coordination().coordinator().await.unwrap().clone());
    cluster.put(&record, None).await.unwrap();
    for (state, _) in [local.load().await.unwrap(), cluster.load().await.unwrap()] {
        assert_unchanged("desired state", &state[&record.key].value.parameters, &record.parameters);
    }
    drop(cluster);

    let input = value!({"x": (Value::list(json_samples()))});
    let schedule = value!({"workflow": "count", "input": (input.clone()), "cron": "0 0 1 1 *"});
    server.request(Method::PUT, "/schedules/all").json(&schedule).send().await.unwrap();
    let server = server.restarted(&[]).await;
    assert_eq!(server.get("/schedules/all").await.1["input"], serde_json::to_value(&input).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn every_value_survives_the_way_from_a_device_to_its_hub() {
    let settings = ["devices.keep_days=90"];
    let server = TestServer::with(&settings).await;
    let added = server.host.hub.as_ref().unwrap().add_device(NewDevice::named("van")).await.unwrap();
    let url = format!("edge.cloud_url={}", server.url(""));
    let key = format!("edge.api_key={}", added.key);
    let van = TestServer::with(&[&url, &key, "edge.auto_sync=false", "journal.place=host"]).await;
    let device = van.host.device.as_ref().unwrap();
    let echo = value!({
        "format": "1.1", "name": "echo", "nodes": {"count": {"type": "Count"}},
        "inputs": {"x": {"required": true, "to": "count.x"}}, "outputs": {"x": "count.out"},
    });
    device.cache_pipeline("echo", echo, None, &Includes::new()).await.unwrap();
    let all = value!({"x": (Value::list(value_samples()))});
    let run =
        device.execute("echo", all.clone().into_map().unwrap(), ExecuteOptions::default()).await.unwrap();
    assert_unchanged("result log", &device.result(run.result.run_id).await.unwrap().unwrap().output, &all);
    for (key, sample) in keyed_samples() {
        device.set_shared(&key, Some(sample)).await.unwrap();
    }
    device.sync().await.unwrap();

    let server = server.restarted(&settings).await;
    let hub = server.host.hub.as_ref().unwrap();
    assert_unchanged("results", &hub.results(&ResultQuery::default()).await.unwrap().results[0].output, &all);
    let entries = hub.entries("van", "state/", "", 100).await.unwrap();
    let entries: Value = entries.into_iter().map(|entry| entry.value).collect();
    assert_unchanged("entries", &entries, &Value::list(value_samples()));
}

#[tokio::test(flavor = "multi_thread")]
async fn flow_refuses_a_parameter_that_a_restart_would_change() {
    let server = TestServer::new().await;
    let parameters = value!({"x": [{"$bytes": "AA=="}]}).into_map().unwrap();
    let deployed = server.host.flows.deploy("count", None, parameters, NodePlacement::default()).await;
    assert_eq!(deployed.unwrap_err().code(), "json.value");
}

/// Sends the samples through a node that returns its input `data` as `result`.
async fn assert_echoes(node_type: &str, config: Value, open_inputs: &[&str]) {
    let mut registry = Registry::new();
    kailash_nodes::register_all(&mut registry).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let services = kailash_nodes::default_services_in(folder.path().into()).unwrap();
    let node = NodeTest::from_registry(&registry, node_type, config, &services, open_inputs).unwrap();
    let all = Value::list(json_samples());
    let outputs = node.run(value!({"data": (all.clone())})).await.unwrap();
    assert_unchanged(node_type, outputs.get("result").unwrap(), &all);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_value_survives_python() {
    assert_echoes("PythonCode", value!({"code": "result = data"}), &["data"]).await;
}

#[cfg(feature = "wasm")]
mod needs_wasm {
    use kailash_core::value;

    const ECHO: &str = r#"(module (memory (export "memory") 1)
        (func (export "alloc") (param i32) (result i32) (i32.const 8))
        (func (export "call") (param i32 i32) (result i64)
          (i64.or (i64.const 0x800000000) (i64.extend_i32_u (local.get 1)))))"#;

    #[tokio::test(flavor = "multi_thread")]
    async fn every_value_survives_webassembly() {
        super::assert_echoes("WebAssembly", value!({"wat": ECHO}), &[]).await;
    }
}
