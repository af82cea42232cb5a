//! A hub that rejects the key of a device, or one of its results.

use reqwest::Method;
use serde_json::json;

use super::{
    relay::StallPoint,
    scenario::{DEVICE, DeviceScenario},
};
use crate::faults::edge_data::scenario::succeeds;

#[tokio::test(flavor = "multi_thread")]
async fn revoked_device_keeps_its_results_and_delivers_them_after_a_new_enrolment() {
    let scenario = DeviceScenario::new(&[]).await;
    let client = &scenario.client;
    client.run(2, 10).await;
    client.sync().await;

    succeeds(client.hub(Method::POST, &format!("/devices/{DEVICE}/revoke"))).await;
    // FlowMason gives up a result after five failed uploads.
    for _ in 0..6 {
        client.run(1, 10).await;
        let error = client.try_sync().await.unwrap_err();
        assert!(error.contains("401") && error.contains("kailash edge enrol"), "{error}");
    }
    let status = client.status().await;
    assert_eq!(status["sync"]["status"], "error", "{status}");
    assert_eq!((&status["pending_results"], &status["dead_letters"]), (&json!(6), &json!(0)));
    assert_eq!(client.count_at_hub().await, 2);

    scenario.enrol().await;
    client.check_exactly_once().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_result_waits_in_the_dead_letters_and_blocks_no_other() {
    let mut scenario = DeviceScenario::prepare(&[]).await;
    let client = scenario.client.clone();
    scenario.hub.settings.push("devices.max_result_kb=4".into());
    scenario.start().await;
    client.run(2, 10).await;
    let large = client.run(1, 16_000).await.remove(0);
    client.run(2, 10).await;

    // The first reply that names the rejected result is lost.
    scenario.relay.disconnect();
    scenario.relay.connect_until(Some(StallPoint { sent: 4000, reply: Some(0) }));
    let sync = client.spawn_sync();
    scenario.relay.wait_for("the link to stall", |link| link.is_stalled).await;
    scenario.relay.disconnect();
    assert!(sync.await.unwrap().is_err());
    assert_eq!((client.count_at_hub().await, client.count("dead_letters").await), (4, 0));

    scenario.relay.connect();
    client.sync().await;
    scenario.restart_device().await;
    client.run(1, 10).await;
    client.sync().await;
    assert_eq!((client.count_at_hub().await, client.count("pending_results").await), (5, 0));
    let listed = client.device_get("/dead-letters").await;
    let [letter] = &listed["dead_letters"].as_array().unwrap()[..] else {
        panic!("one dead letter: {listed}")
    };
    assert_eq!(letter["id"], large);
    assert!(letter["reason"].as_str().unwrap().contains("max_result_kb"), "{letter}");

    scenario.hub.terminate().await;
    scenario.hub.settings.push("devices.max_result_kb=64".into());
    scenario.start_hub().await;
    succeeds(client.device(Method::POST, "/dead-letters/retry")).await;
    client.check_exactly_once().await;
    assert_eq!(client.count("dead_letters").await, 0);
}
