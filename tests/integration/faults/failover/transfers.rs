//! A transfer whose bytes are damaged on the way.

use serde_json::json;

use super::scenario::{FlowScenario, SETTINGS, host_name, starts};
use crate::faults::harness::{Launcher, TestCluster};

/// The offset of the damaged byte in the stream, far behind its handshake.
const DAMAGED_BYTE: usize = 300_000;

#[tokio::test(flavor = "multi_thread")]
async fn damaged_chunk_rolls_the_migration_back_and_the_source_keeps_serving() {
    let scenario = FlowScenario::new(TestCluster::with(3, |_| Launcher::default(), &SETTINGS).await, 0).await;
    // With all parts on one host and no standbys, the transfer is the only large stream.
    let place = json!({ "*": { "prefer": [host_name(0)], "standbys": 0 } });
    let mut document = scenario.document(1, 100_000);
    document["connections"][2]["stream"]["capacity"] = 200.into();
    scenario.deploy(&document, &place).await;
    let before = scenario.settle().await;
    assert!(before.values().all(|part| part.owner() == 0));

    // A transfer skips records that are no longer needed, so the items must wait for their consumer.
    let held_responses = scenario.server.responses.write().await;
    let size = scenario.wait_for_parts("a host answers", |_| true).await["count"].state_bytes;
    let large = size + 2 * DAMAGED_BYTE as u64;
    scenario.wait_for_parts("the ledger is large", |parts| parts["count"].state_bytes > large).await;
    scenario.cluster.links.damage_stream((0, 1), DAMAGED_BYTE);
    let plan = scenario.plan("count", (0, 1), None).await;
    scenario.command(0, &plan, "execute").await.unwrap();
    let migration = scenario.wait_for_end(&plan).await;
    drop(held_responses);
    assert!(!scenario.cluster.links.is_damage_pending(), "the proxy has damaged a byte");
    assert_eq!(
        (&migration["phase"], &migration["error"]["code"], &migration["rolled_back"]),
        (&json!("failed"), &json!("transfer.damaged"), &json!(true))
    );
    assert_eq!(starts(&scenario.settle().await), starts(&before), "no part was interrupted");

    // The damaged copy does not affect the next attempt.
    scenario.migrate("count", (0, 1)).await;
    assert_eq!(scenario.repeats(), 0);
}
