//! A device and a hub whose disks fill up and are freed again.

use std::{fs, io::ErrorKind, path::PathBuf};

use reqwest::Method;
use serde_json::{Value as Json, json};
use tokio_util::sync::CancellationToken;

use super::scenario::{DEVICE, DeviceScenario};
use crate::faults::{
    disks::{data_path_in_namespace, with_small_folder},
    edge_data::scenario::succeeds,
    harness::HostProcess,
};

/// The size of the results that use up the space that logs and databases have preallocated.
const FILLER_BYTES: usize = 16 << 10;

/// Fills the small disk of `host`, and returns the file that does so.
fn fill_disk(host: &HostProcess) -> PathBuf {
    let ballast = data_path_in_namespace(host).join("ballast");
    let error = fs::write(&ballast, vec![1; 16 << 20]).expect_err("the disk is small");
    assert_eq!(error.kind(), ErrorKind::StorageFull);
    ballast
}

/// Returns a running hub, and a device with a small disk that has the pipeline from it.
async fn device_on_small_disk() -> DeviceScenario {
    let mut scenario = DeviceScenario::prepare(&[]).await;
    let client = scenario.client.clone();
    scenario.start_hub().await;
    // Only the device's process sees its folder, so the key is in its settings.
    let added = succeeds(client.hub(Method::POST, "/devices").json(&json!({ "name": DEVICE }))).await;
    let key = added["key"].as_str().unwrap();
    scenario
        .device
        .settings
        .extend([format!("edge.cloud_url={}", scenario.relay.url), format!("edge.api_key={key}")]);
    scenario.device.launcher = with_small_folder(&scenario.device.data);
    scenario.start_device().await;
    scenario.distribute_pipeline().await;
    scenario
}

#[tokio::test(flavor = "multi_thread")]
async fn device_frees_delivered_results_when_its_disk_is_full() {
    let scenario = device_on_small_disk().await;
    let client = &scenario.client;
    client.run(20, 4 * FILLER_BYTES).await;
    client.sync().await;

    fill_disk(&scenario.device);
    client.run(8, 4 * FILLER_BYTES).await;
    client.check_exactly_once().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_wait_while_the_disk_of_the_device_is_full_and_continue_once_it_is_freed() {
    let scenario = device_on_small_disk().await;
    let client = scenario.client.clone();
    client.run(3, 10).await;

    let ballast = fill_disk(&scenario.device);
    let stop = CancellationToken::new();
    let runs = client.spawn_runs(FILLER_BYTES, &stop);
    let is_full = |status: &Json| status["executor_ready"] == false;
    scenario.wait_until("the device to report its full disk", async || client.status().await, is_full).await;
    stop.cancel();
    assert!(!runs.is_finished(), "a run waits for the disk");
    assert_eq!(client.device(Method::GET, "/ready").send().await.unwrap().status(), 503);
    let acknowledged = client.count_acknowledged();
    // An upload needs no disk space.
    client.sync().await;
    assert!(client.count_at_hub().await >= acknowledged);

    fs::remove_file(ballast).unwrap();
    assert_eq!(runs.await.unwrap(), None);
    assert!(client.count_acknowledged() > acknowledged, "the waiting run has ended");
    client.run(3, FILLER_BYTES).await;
    assert_eq!(client.status().await["executor_ready"], true);
    client.check_exactly_once().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hub_with_a_full_disk_acknowledges_nothing_and_catches_up_once_it_is_freed() {
    let mut scenario = DeviceScenario::prepare(&[]).await;
    let client = scenario.client.clone();
    scenario.hub.launcher = with_small_folder(&scenario.hub.data);
    scenario.start().await;
    client.run(3, 10).await;
    client.sync().await;

    let ballast = fill_disk(&scenario.hub);
    for round in 0.. {
        assert!(round < 30, "a full disk cannot hold {} results", client.count_at_hub().await);
        client.run(4, FILLER_BYTES).await;
        if client.try_sync().await.is_err() {
            break;
        }
    }
    let status = client.status().await;
    assert_eq!(status["sync"]["connection"], "connected", "the hub answers with an error: {status}");
    let pending = client.count("pending_results").await;
    let at_hub = client.count_at_hub().await;
    assert!(pending > 0 && pending + at_hub == client.count_acknowledged(), "{pending} and {at_hub}");
    assert_eq!(client.count("dead_letters").await, 0, "a full disk is no reason to reject a result");

    fs::remove_file(ballast).unwrap();
    client.check_exactly_once().await;
}
