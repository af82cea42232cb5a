//! An outbox that reaches its limit, under each policy.

use serde_json::json;

use super::{
    client::RunFailure,
    scenario::{DEVICE, DeviceScenario},
};

/// The limit of 1 MiB, and the segment to which the last result was added.
const LIMIT_BYTES: u64 = (1 << 20) + (64 << 10);

/// About 32 such results fill the outbox.
const NOTE_BYTES: usize = 32_000;

fn log_bytes(scenario: &DeviceScenario) -> u64 {
    let files = std::fs::read_dir(scenario.device.data.join("results/log")).unwrap();
    files.map(|file| file.unwrap().metadata().unwrap().len()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn full_outbox_drops_the_oldest_results_and_reports_how_many() {
    let scenario = DeviceScenario::new(&["edge.outbox_mb=1", "edge.when_full=drop_oldest"]).await;
    let client = &scenario.client;
    let ids = client.run(50, NOTE_BYTES).await;
    assert!(log_bytes(&scenario) <= LIMIT_BYTES, "{} bytes", log_bytes(&scenario));
    // Until the sync, the warning about a drop can cause another one.
    client.sync().await;
    let dropped = client.count("dropped_results").await;
    assert!((17..30).contains(&dropped), "{dropped} of 50 results were dropped");

    client.expect_dropped(&ids[..dropped]);
    client.check_exactly_once().await;
    assert_eq!(client.summary().await["report"]["dropped_results"], dropped);
    let alerts = client.hub_get(&format!("/devices/{DEVICE}/events?kind=alert")).await;
    let mut contents = alerts["events"].as_array().unwrap().iter().map(|event| &event["content"]);
    let newest = contents.find(|content| content["event"] == "results_dropped");
    assert_eq!(newest.map(|content| &content["total"]), Some(&json!(dropped)), "{alerts}");
}

#[tokio::test(flavor = "multi_thread")]
async fn full_outbox_rejects_runs_until_a_sync_and_drops_nothing() {
    let mut scenario = DeviceScenario::new(&["edge.outbox_mb=1", "edge.when_full=reject_runs"]).await;
    let client = scenario.client.clone();
    let rejection = RunFailure::Rejected(503, "outbox.full".into());
    let failure = loop {
        match client.try_run(NOTE_BYTES).await {
            Ok(_) => assert!(client.count_acknowledged() < 40, "the outbox has no limit"),
            Err(failure) => break failure,
        }
    };
    assert_eq!(failure, rejection);
    assert!(client.count_acknowledged() > 25, "only {} results fit", client.count_acknowledged());
    scenario.restart_device().await;
    assert_eq!(client.try_run(NOTE_BYTES).await, Err(rejection));

    // Delivered results make room.
    client.sync().await;
    client.run(20, NOTE_BYTES).await;
    assert!(log_bytes(&scenario) <= LIMIT_BYTES, "{} bytes", log_bytes(&scenario));
    assert_eq!(client.count("dropped_results").await, 0);
    client.check_exactly_once().await;
}
