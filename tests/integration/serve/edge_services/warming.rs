//! Warming reaches the host that will run the work, and reports only what is warm.

use kailash::prelude::*;
use tempfile::TempDir;

use super::{ModelLoads, assert_cold, register, start, start_cluster, warm};

#[tokio::test(flavor = "multi_thread")]
async fn workflow_is_warmed_only_if_the_warmup_of_its_function_succeeds() {
    let folder = TempDir::new().unwrap();
    let loads = ModelLoads::default();
    let host = start(folder.path(), "edge-1", "", loads.registry()).await;
    register(&host, "classify", "Classify", value!({})).await;
    register(&host, "broken", "Broken", value!({})).await;

    let entry = warm(&host, "classify").await;
    assert_eq!(entry["what"], value!("version 1: plan of 1 nodes, the function `Classify`"), "{entry:?}");
    assert_eq!(loads.count(), 1);

    assert_cold(&warm(&host, "broken").await, "the function `Broken`: the weights are missing");
    assert_cold(&warm(&host, "edge-1").await, "`broken`: the function `Broken`");
    host.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn warming_reaches_the_members_that_will_run_the_work() {
    let folder = TempDir::new().unwrap();
    let loads: [ModelLoads; 3] = Default::default();
    let counts = || loads.each_ref().map(ModelLoads::count);
    let [one, two, three] = start_cluster(folder.path(), loads.each_ref().map(ModelLoads::registry)).await;
    assert_cold(&warm(&one, "edge-2").await, "has no workflow");

    // A member warms its own workflows.
    register(&two, "own", "Classify", value!({})).await;
    assert_eq!(warm(&one, "edge-2").await["warmed"], value!(true));
    assert_eq!(counts(), [0, 1, 0]);

    // Each member that may get a run warms a workflow that only edge-1 has registered.
    register(&one, "placed", "Classify", value!({"hosts": ["edge-2", "edge-3"]})).await;
    assert_eq!(warm(&one, "placed").await["warmed"], value!(true));
    assert_eq!(counts(), [0, 2, 1]);

    // That workflow is also part of the work of edge-3.
    assert_eq!(warm(&one, "edge-3").await["warmed"], value!(true));
    assert_eq!(counts(), [0, 2, 2]);

    register(&one, "broken", "Broken", value!({"hosts": "edge-2"})).await;
    assert_cold(
        &warm(&one, "broken").await,
        "on edge-2: `broken`: the function `Broken`: the weights are missing",
    );

    three.stop().await;
    drop(three);
    assert_cold(&warm(&one, "edge-3").await, "edge-3");
    tokio::join!(one.stop(), two.stop());
}
