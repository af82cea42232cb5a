//! The coordination node types on three hosts.

use kailash_test_support::free_address;
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, listen, start_three, stop};

#[tokio::test(flavor = "multi_thread")]
async fn three_hosts_agree_on_leaders_and_proposals() {
    let data = tempfile::tempdir().unwrap();
    let mut members = start_three(&data).await;
    let group = "edge_cluster";
    let elect = json!({"operation": "elect_leader", "coordination_group": group});
    let outputs = members[1].coordinate(elect.clone()).await;
    assert_eq!(
        (&outputs["success"], &outputs["leader"], &outputs["term"]),
        (&json!(true), &json!("edge-2"), &json!(1))
    );
    let mut last = 0;
    for member in &members {
        let outputs =
            member.coordinate(json!({"operation": "get_leader", "coordination_group": group})).await;
        assert_eq!(outputs["leader"], "edge-2", "{outputs}");
        let propose = json!({"operation": "propose", "coordination_group": group, "proposal": {"set": 1}});
        let outputs = member.coordinate(propose).await;
        let log_index = outputs["log_index"].as_u64().unwrap();
        assert!(outputs["accepted"] == true && log_index > last, "{outputs}");
        last = log_index;
    }
    // A host stops, and rejoins as the same member.
    let stopped = members.remove(2);
    let host = stopped.close();
    let member_id = host.cluster.coordination().coordinator().await.unwrap().member();
    host.shutdown().await;
    drop(members[0].coordinate(elect).await);
    stop(host).await;
    let restarted = TestServer::member(&data, "edge-3", &[listen(&free_address())]).await;
    let member = restarted.host.cluster.coordination().coordinator().await.unwrap().member();
    assert_eq!(member, member_id);
    let outputs = restarted.coordinate(json!({"operation": "get_leader", "coordination_group": group})).await;
    assert_eq!(outputs["leader"], "edge-2", "{outputs}");
}

#[tokio::test(flavor = "multi_thread")]
async fn state_is_served_by_its_owner_and_taken_over_when_the_owner_stops() {
    let data = tempfile::tempdir().unwrap();
    let mut members = start_three(&data).await;
    let state = |operation: Json| {
        let mut config = json!({"state_id": "door/1"});
        config.as_object_mut().unwrap().extend(operation.as_object().unwrap().clone());
        config
    };
    let count = || state(json!({"operation": "increment", "key": "opened"}));
    for (index, expected) in [(2, 1), (0, 2), (1, 3)] {
        let outputs = members[index].run("EdgeStateMachine", count()).await;
        assert_eq!(
            (&outputs["new_value"], &outputs["served_by"]),
            (&json!(expected), &json!("edge-3")),
            "{outputs}"
        );
    }
    let stopped = members.remove(2);
    stopped.stop_host().await;
    let outputs = members[0].run("EdgeStateMachine", count()).await;
    assert_eq!((&outputs["success"], &outputs["redirect"]), (&json!(false), &json!(true)), "{outputs}");
    assert_eq!(outputs["primary_edge"], "edge-3", "{outputs}");
    // Its lease expires, and the next host that receives a request takes over the state unchanged.
    let started = std::time::Instant::now();
    loop {
        let outputs = members[0].run("EdgeStateMachine", count()).await;
        if outputs["success"] == true {
            assert_eq!(
                (&outputs["new_value"], &outputs["served_by"]),
                (&json!(4), &json!("edge-1")),
                "{outputs}"
            );
            break;
        }
        assert!(started.elapsed().as_secs() < 30, "no host took over the state: {outputs}");
    }
}
