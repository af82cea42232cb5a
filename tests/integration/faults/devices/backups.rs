//! A hub and a device whose data is replaced with an earlier backup.

use std::{fs, process::Command};

use reqwest::Method;
use serde_json::json;

use super::scenario::DeviceScenario;
use crate::faults::edge_data::scenario::succeeds;

#[tokio::test(flavor = "multi_thread")]
async fn restored_hub_gets_back_the_results_and_the_state_since_its_backup() {
    let mut scenario = DeviceScenario::new(&[]).await;
    let client = scenario.client.clone();
    client.run(5, 10).await;
    client.sync().await;
    let backup = succeeds(client.hub(Method::POST, "/hub/backup")).await;
    client.run(7, 10).await;
    succeeds(client.device(Method::PUT, "/state/valve").json(&json!("open"))).await;
    client.sync().await;
    assert_eq!((client.count_at_hub().await, client.count("pending_results").await), (12, 0));

    // The device may notice it with an empty outbox, or with the upload of new results.
    for new_results in [0, 3] {
        scenario.hub.terminate().await;
        let database = scenario.hub.data.join("hub/hub.db");
        for file in ["db-wal", "db-shm"].map(|extension| database.with_extension(extension)) {
            if file.exists() {
                fs::remove_file(file).unwrap();
            }
        }
        fs::copy(backup["path"].as_str().unwrap(), &database).unwrap();
        scenario.start_hub().await;
        assert_eq!(client.count_at_hub().await, 5, "the hub has lost results that it had acknowledged");
        assert_eq!(client.entry_at_hub("state/valve").await, json!(null));

        client.run(new_results, 10).await;
        client.check_exactly_once().await;
        assert_eq!(client.entry_at_hub("state/valve").await, "open");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_device_delivers_new_results_that_take_the_places_of_delivered_ones() {
    let mut scenario = DeviceScenario::new(&[]).await;
    let client = scenario.client.clone();
    let backup = scenario.root.path().join("backup");
    client.run(3, 10).await;
    client.sync().await;
    // These are undelivered in the backup, and delivered before it is restored.
    client.run(2, 10).await;
    scenario.device.terminate().await;
    fs::rename(&scenario.device.data, &backup).unwrap();

    // Each history is as long as the one before, shorter, or longer.
    for (history, new_results) in [4, 4, 1, 6].into_iter().enumerate() {
        assert!(
            Command::new("cp").arg("-a").arg(&backup).arg(&scenario.device.data).status().unwrap().success()
        );
        scenario.start_device().await;
        assert_eq!((client.count("stored_results").await, client.count("pending_results").await), (5, 2));
        client.run(new_results, 10).await;
        succeeds(client.device(Method::PUT, &format!("/state/history-{history}")).json(&json!(history)))
            .await;
        client.check_exactly_once().await;
        for earlier in 0..=history {
            assert_eq!(client.entry_at_hub(&format!("state/history-{earlier}")).await, earlier);
            assert_eq!(client.device_get(&format!("/state/history-{earlier}")).await["value"], earlier);
        }
        scenario.device.kill().await;
        fs::remove_dir_all(&scenario.device.data).unwrap();
    }
    assert_eq!(client.count_at_hub().await, 20);
}
