//! Tests of a device in this process, with a scripted hub.

mod delivery;
mod host;
mod storage;

use std::path::Path;

use kailash_core::{Map, RunId, Value, value};
use kailash_host_base::config::{Config, Layers};
use kailash_nodes_pipeline::Includes;

use self::host::DeviceHost;
use super::{Device, ExecuteOptions, ResultFilter, StoredResult};

/// Starts a device that syncs only on request.
async fn start(data: &Path, settings: &[&str]) -> (DeviceHost, Device) {
    let layers = Layers::new().settings(["edge.auto_sync=false", "monitor.interval_s=0"]).unwrap();
    let mut config = layers.settings(settings.iter().copied()).unwrap().config().unwrap();
    config.host.data = data.into();
    DeviceHost::start(&config).await
}

async fn stop((host, device): (DeviceHost, Device)) {
    drop(device);
    host.services.drain(Config::default().drain()).await;
    host.services.stop().await;
}

/// Adds the pipeline `echo`, whose output contains its input `text`.
async fn cache_echo(device: &Device) {
    let stage = value!({"id": "copy", "component_type": "variable_set", "inputs": {"text": "$inputs.text"},
        "config": {"variables": {"text": "{{text}}"}}});
    let pipeline = value!({"name": "echo", "version": "1.0.0", "stages": [stage]});
    device.cache_pipeline("echo", pipeline, None, &Includes::new()).await.unwrap();
}

fn text_input(text: &str) -> Map {
    value!({"text": text}).into_map().unwrap()
}

async fn echo(device: &Device, text: &str) -> RunId {
    let run = device.execute("echo", text_input(text), ExecuteOptions::default()).await.unwrap();
    assert_eq!(run.result.output.get("text").and_then(Value::as_str), Some(text), "{:?}", run.result.error);
    run.result.run_id
}

/// Returns the stored results, oldest first.
async fn all_results(device: &Device) -> Vec<StoredResult> {
    let mut all = Vec::new();
    let mut filter = ResultFilter { limit: 7, ..ResultFilter::default() };
    loop {
        let page = device.results(filter.clone()).await.unwrap();
        all.extend(page.results);
        filter.before = page.next;
        if filter.before.is_none() {
            all.reverse();
            return all;
        }
    }
}

async fn all_ids(device: &Device) -> Vec<RunId> {
    all_results(device).await.iter().map(|result| result.run_id).collect()
}
