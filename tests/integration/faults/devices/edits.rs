//! Two people who edit one pipeline at the same time.

use reqwest::Method;
use serde_json::json;

use super::{
    client::{DeviceClient, PIPELINE, pipeline},
    scenario::{DEVICE, DeviceScenario},
};
use crate::faults::edge_data::scenario::succeeds;

/// Runs the pipeline, and returns the label by which its version is recognized.
async fn running_label(client: &DeviceClient) -> String {
    let run = client.try_run(10).await.unwrap();
    run["output"].as_object().unwrap().keys().find(|key| *key != "number").unwrap().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_edits_of_a_pipeline_are_reported_and_none_is_overwritten() {
    let scenario = DeviceScenario::new(&[]).await;
    let client = &scenario.client;
    scenario.relay.disconnect();
    let edit = json!({ "name": PIPELINE, "config": pipeline("technician") });
    succeeds(client.device(Method::POST, "/pipelines").json(&edit)).await;
    assert_eq!(running_label(client).await, "technician");

    // Two operators have opened version 1.
    client.publish(&pipeline("first_operator"), 2).await;
    let (status, problem) = client.push(&pipeline("second_operator"), 1).await;
    assert_eq!(status, 409, "{problem}");
    let latest = client.hub_get(&format!("/hub/pipelines/{PIPELINE}")).await;
    assert_eq!((&latest["latest"], &latest["document"]), (&json!(2), &pipeline("first_operator")));

    scenario.relay.connect();
    client.sync().await;
    let key = format!("pipelines/{PIPELINE}");
    let at_hub = format!("/devices/{DEVICE}/conflicts");
    for listed in [client.device_get("/conflicts").await, client.hub_get(&at_hub).await] {
        let [conflict] = &listed["conflicts"].as_array().unwrap()[..] else {
            panic!("one conflict: {listed}")
        };
        assert_eq!(conflict["key"], key);
        for (host, label) in [("device", "technician"), ("hub", "first_operator")] {
            let version =
                conflict["versions"].as_array().unwrap().iter().find(|version| version["host"] == host);
            assert_eq!(version.unwrap()["value"]["document"], pipeline(label));
        }
    }
    assert_eq!(running_label(client).await, "first_operator", "the hub's version applies meanwhile");

    succeeds(client.hub(Method::POST, &format!("{at_hub}/{key}")).json(&json!({ "keep": "device" }))).await;
    client.sync().await;
    assert_eq!((client.count("conflicts").await, &client.summary().await["conflicts"]), (0, &json!(0)));
    assert_eq!(running_label(client).await, "technician");
    client.check_exactly_once().await;
}
