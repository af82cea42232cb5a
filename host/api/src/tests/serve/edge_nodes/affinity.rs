//! The operations of `EdgeAffinity` on the members of a cluster.

use serde_json::{Value as Json, json};

use super::{PlacedCluster, poll};

#[tokio::test(flavor = "multi_thread")]
async fn affinity_lists_chooses_and_allocates_the_members_of_a_cluster() {
    let cluster =
        PlacedCluster::start(json!({"zones": ["gdpr"]}), json!({"resources": {"licences": 1}})).await;
    lists_the_members(&cluster).await;
    chooses_for_runs_and_data(&cluster).await;
    judges_a_placed_node_by_its_rules(&cluster).await;
    allocates_what_the_flow_has_left(&cluster).await;
    chosen_host_can_be_the_target_of_a_migration(&cluster).await;
    cluster.stop().await;
}

fn find<'a>(list: &'a Json, key: &str, host: &str) -> &'a Json {
    let entry = list.as_array().unwrap().iter().find(|entry| entry[key] == host);
    entry.unwrap_or_else(|| panic!("no {host} in {list}"))
}

async fn lists_the_members(cluster: &PlacedCluster) {
    let outputs = cluster.affinity(json!({"operation": "list_hosts"})).await;
    assert_eq!((&outputs["status"], &outputs["count"]), (&json!("success"), &json!(3)), "{outputs}");
    let first = find(&outputs["hosts"], "id", "edge-1");
    assert_eq!((&first["zones"], &first["capacity"]["licences"]), (&json!(["gdpr"]), &json!(2.0)), "{first}");
    assert_eq!(first["workloads"]["ticks/count"]["licences"], 1.0, "{first}");
    assert_eq!(find(&outputs["hosts"], "id", "edge-3")["zones"], json!([]));
    let measured = async || cluster.run("EdgeAffinity", json!({"operation": "list_hosts"})).await;
    poll(measured, |outputs| {
        let load = &find(&outputs["hosts"], "id", "edge-1")["load"];
        load["memory"].is_number() && load["round_trips_ms"]["edge-2"].is_number()
    })
    .await;
}

async fn chooses_for_runs_and_data(cluster: &PlacedCluster) {
    let seoul = [37.6, 127.0];
    for (config, expected) in [
        (json!({"workload": "report", "strategy": "geographic", "location": seoul}), "edge-3"),
        (
            json!({"workload": "data:readings", "strategy": "data_locality", "data_locations": {"edge-2": 1_000_000}}),
            "edge-2",
        ),
        (json!({"compliance_zones": ["gdpr"], "rules": {"apart_from": ["ticks/count"]}}), "edge-2"),
    ] {
        let outputs = cluster.affinity(config.clone()).await;
        assert_eq!(outputs["host"], expected, "{config}: {outputs}");
    }
    let outputs = cluster.affinity(json!({"compliance_zones": ["hipaa"]})).await;
    assert_eq!((&outputs["status"], &outputs["code"]), (&json!("error"), &json!("place.unsatisfiable")));
}

async fn judges_a_placed_node_by_its_rules(cluster: &PlacedCluster) {
    for (workload, rule) in [("ticks/clock", "zones"), ("ticks/count", "capacity")] {
        let outputs = cluster.affinity(json!({"operation": "select_host", "workload": workload})).await;
        assert_eq!(
            (&outputs["host"], &outputs["current_host"]),
            (&json!("edge-1"), &json!("edge-1")),
            "{outputs}"
        );
        let rejected = find(&outputs["verdicts"], "host", "edge-3");
        assert!(
            rejected["rejections"].as_array().unwrap().iter().any(|rejection| rejection["rule"] == rule),
            "{outputs}"
        );
    }
}

async fn allocates_what_the_flow_has_left(cluster: &PlacedCluster) {
    let requests =
        ["a", "b", "c", "d"].map(|name| json!({"workload": name, "rules": {"resources": {"licences": 1}}}));
    let outputs =
        cluster.affinity(json!({"operation": "allocate", "policy": "first_fit", "requests": requests})).await;
    let hosts: Json =
        outputs["allocations"].as_array().unwrap().iter().map(|outcome| outcome["host"].clone()).collect();
    assert_eq!(
        (hosts, &outputs["count"]),
        (json!(["edge-1", "edge-2", "edge-2", null]), &json!(3)),
        "{outputs}"
    );
}

async fn chosen_host_can_be_the_target_of_a_migration(cluster: &PlacedCluster) {
    let choose =
        json!({"workload": "ticks/count", "ignore_load": true, "rules": {"prefer": ["edge-3", "edge-2"]}});
    let document = json!({
        "format": "1.0",
        "nodes": {
            "choose": {"type": "EdgeAffinity", "config": choose},
            "plan": {"type": "EdgeMigration", "config": {"operation": "plan_migration", "workloads": ["ticks/count"]}},
            "move": {"type": "EdgeMigration", "config": {"operation": "execute_migration"}},
        },
        "connections": [
            {"from": "choose.host", "to": "plan.target_edge"},
            {"from": "plan.migration_id", "to": "move.migration_id"},
        ],
    });
    let response = cluster.execute(document).await;
    assert_eq!(response["outputs"]["move"]["status"], "success", "{response}");
    // Edge-3 is preferred, but has no licence.
    cluster.assert_serves("edge-2").await;
}
