//! Tests of `EdgeAffinity` on described hosts. Those in `host/api/src/tests/serve/edge_nodes` use real ones.

use std::sync::Arc;

use kailash_core::{ErrorKind, Result, Services, Value, testing::NodeTest, value};
use kailash_edge::{orchestration::Orchestration, placement::Candidate};
use serde_json::{Value as Json, json};

use super::{EdgeAffinity, MAX_ITEMS};
use crate::edge::test_orchestrator::TestOrchestrator;

async fn run_with(services: &Services, inputs: Json) -> Result<Json> {
    let outputs = NodeTest::new::<EdgeAffinity>(value!({}), services).unwrap().run(inputs.into()).await?;
    Ok(serde_json::to_value(Value::from(outputs)).unwrap())
}

/// Runs the node outside of a host. `hosts` defaults to [`sites`].
async fn run(mut inputs: Json) -> Result<Json> {
    inputs.as_object_mut().unwrap().entry("hosts").or_insert_with(sites);
    run_with(&Services::builder().with(Orchestration::default()).unwrap().build(), inputs).await
}

/// Hosts of which each is best at something.
fn sites() -> Json {
    json!([
        {
            "id": "berlin", "location": {"latitude": 52.5, "longitude": 13.4}, "zones": ["GDPR"], "cost_per_hour": 3,
            "load": {"cpu": 0.6, "round_trips_ms": {"tokyo": 230, "virginia": 90}},
        },
        {
            "id": "tokyo", "location": {"latitude": 35.7, "longitude": 139.7}, "cost_per_hour": 3,
            "load": {"cpu": 0.1, "round_trips_ms": {"berlin": 230, "virginia": 150}},
        },
        {
            "id": "virginia", "location": {"latitude": 38.9, "longitude": -77.5}, "cost_per_hour": 1,
            "load": {"cpu": 0.6, "round_trips_ms": {"berlin": 90, "tokyo": 150}},
        },
    ])
}

#[tokio::test]
async fn each_strategy_chooses_the_host_that_is_best_at_it() {
    for (inputs, expected) in [
        (json!({"strategy": "geographic", "location": [48.9, 2.4]}), "berlin"),
        (json!({"strategy": "geographic", "location": [37.6, 127.0]}), "tokyo"),
        (json!({"strategy": "data_locality", "data_locations": {"berlin": 9000, "tokyo": 10}}), "berlin"),
        (json!({"strategy": "latency", "peers": ["berlin"]}), "berlin"),
        (json!({"strategy": "load"}), "tokyo"),
        (json!({"strategy": "cost"}), "virginia"),
        (json!({"strategy": "compliance", "compliance_zones": ["gdpr"]}), "berlin"),
        (json!({"strategy": "cost", "rules": {"hosts": ["tokyo"], "optimize": "load"}}), "tokyo"),
    ] {
        let outputs = run(inputs.clone()).await.unwrap();
        assert_eq!(outputs["host"], expected, "{inputs}: {outputs}");
        assert_eq!(outputs["verdicts"][0]["host"], expected);
        assert_eq!(outputs["verdicts"].as_array().unwrap().len(), 3);
    }
}

#[tokio::test]
async fn unsatisfiable_rules_are_an_error_with_the_verdict_on_each_host() {
    let outputs = run(json!({"compliance_zones": ["hipaa"]})).await.unwrap();
    assert_eq!((&outputs["status"], &outputs["code"]), (&json!("error"), &json!("place.unsatisfiable")));
    assert_eq!(outputs.get("host"), None);
    let rules: Vec<_> = outputs["verdicts"]
        .as_array()
        .unwrap()
        .iter()
        .map(|verdict| &verdict["rejections"][0]["rule"])
        .collect();
    assert_eq!(rules, ["zones"; 3]);
}

#[tokio::test]
async fn sdk_location_is_listed_as_a_host_that_can_be_passed_back() {
    let location = json!({
        "location_id": "fra", "name": "Frankfurt", "region": "eu-central", "status": "degraded", "provider": "own",
        "coordinates": {"latitude": 50.1, "longitude": 8.7}, "compliance_zones": ["gdpr"],
        "capabilities": {
            "cpu_cores": 8, "memory_gb": 2, "storage_gb": 0.5, "bandwidth_gbps": 1, "gpu_available": true,
            "gpu_type": "T4", "database_support": ["redis"], "container_runtime": "docker", "audit_logging": false,
            "encryption_at_rest": true,
        },
        "metrics": {"cpu_utilization": 0.5, "compute_cost_per_hour": 0.25, "latency_p95_ms": 12, "collected_at": null},
    });
    let outputs = run(json!({"operation": "list_hosts", "hosts": [location]})).await.unwrap();
    let host = &outputs["hosts"][0];
    let expected = json!({
        "id": "fra", "region": "eu-central", "zones": ["gdpr"], "gpu_type": "T4", "cost_per_hour": 0.25,
        "capacity": {"cpu": 8.0, "memory_mb": 2048.0, "storage_mb": 512.0, "network_mbps": 1000.0, "gpu": 1.0},
        "capabilities": ["container_runtime:docker", "database_support:redis", "encryption_at_rest", "gpu_available"],
        "is_available": true,
    });
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(&host[name], value, "{name}");
    }
    assert_eq!(host["load"]["cpu"], 0.5);
    assert_eq!(run(json!({"operation": "list_hosts", "hosts": [host]})).await.unwrap(), outputs);
}

#[tokio::test]
async fn status_and_health_decide_whether_a_host_is_available() {
    for (mut host, is_available) in [
        (json!({"status": "active", "health_check_failures": 3}), true),
        (json!({"status": "maintenance"}), false),
        (json!({"status": "offline"}), false),
        (json!({"status": "draining"}), false),
        (json!({"health_check_failures": 4}), false),
        (json!({"metrics": {"cpu_utilization": 0.96}}), false),
        (json!({"metrics": {"memory_utilization": 0.96}}), false),
        (json!({"metrics": {"error_rate": 0.2}}), false),
    ] {
        host["id"] = json!("a");
        let outputs = run(json!({"operation": "list_hosts", "hosts": [host]})).await.unwrap();
        assert_eq!(outputs["hosts"][0]["is_available"], is_available, "{host}: {outputs}");
    }
}

#[tokio::test]
async fn busy_host_is_chosen_only_if_the_load_is_ignored() {
    let hosts = json!([{"id": "a", "load": {"cpu": 0.8}}]);
    assert_eq!(run(json!({"hosts": hosts})).await.unwrap()["code"], "place.unsatisfiable");
    assert_eq!(run(json!({"hosts": hosts, "ignore_load": true})).await.unwrap()["host"], "a");
}

#[tokio::test]
async fn allocation_follows_the_policy_and_reports_what_does_not_fit() {
    let hosts = json!([{"id": "a", "capacity": {"cpu": 8}}, {"id": "b", "capacity": {"cpu": 4}}]);
    let request =
        |name, cpu| json!({"workload": name, "tenant": "lab", "rules": {"resources": {"cpu": cpu}}});
    for (policy, expected, count) in
        [("first_fit", json!(["a", null]), 1), ("best_fit", json!(["b", "a"]), 2)]
    {
        let requests = [request("small", 4), request("large", 8)];
        let inputs = json!({"operation": "allocate", "hosts": hosts, "requests": requests, "policy": policy});
        let outputs = run(inputs).await.unwrap();
        let allocations = outputs["allocations"].as_array().unwrap();
        let chosen: Json = allocations.iter().map(|allocation| allocation["host"].clone()).collect();
        assert_eq!((chosen, &outputs["count"]), (expected, &json!(count)), "{outputs}");
        assert!(
            allocations
                .iter()
                .all(|allocation| allocation["host"].is_string() || allocation["reason"].is_string())
        );
    }
}

#[tokio::test]
async fn hosts_come_from_the_orchestrator_unless_they_are_described() {
    let mut candidate = Candidate::default();
    candidate.profile.id = "member".into();
    candidate.workloads.insert("ticks/count".into(), Default::default());
    let orchestrator = Arc::new(TestOrchestrator { candidates: vec![candidate], ..Default::default() });
    let services = orchestrator.services();
    let outputs = run_with(&services, json!({"workload": "ticks/count"})).await.unwrap();
    assert_eq!(
        (&outputs["host"], &outputs["current_host"]),
        (&json!("member"), &json!("member")),
        "{outputs}"
    );
    assert_eq!(run_with(&services, json!({"hosts": [{"id": "other"}]})).await.unwrap()["host"], "other");

    let outputs = run_with(&Services::builder().with(Orchestration::default()).unwrap().build(), json!({}))
        .await
        .unwrap();
    assert_eq!(outputs["code"], "place.no_cluster");
    assert!(outputs["hint"].as_str().unwrap().contains("`hosts`"), "{outputs}");
}

#[tokio::test]
async fn invalid_input_is_rejected_with_its_place() {
    let host = |key: &str, value: Json| json!({"hosts": [{"id": "a", key: value}]});
    let allocate = |requests: Json| json!({"operation": "allocate", "requests": requests});
    let many_resources: Json = (0..257).map(|number| (format!("r{number}"), 1)).collect();
    for (inputs, place) in [
        (host("capacity", many_resources), "hosts"),
        (json!({"strategy": "magic"}), "strategy"),
        (json!({"strategy": "geographic"}), "strategy"),
        (json!({"strategy": "compliance"}), "strategy"),
        (json!({"location": [1]}), "location"),
        (json!({"location": [91, 0]}), "rules"),
        (json!({"rules": {"zone": ["gdpr"]}}), "rules"),
        (json!({"data_locations": {"berlin": -1}}), "data_locations"),
        (json!({"hosts": ["a"]}), "hosts[0]"),
        (json!({"hosts": [{"region": "uk"}]}), "hosts[0].id"),
        (json!({"hosts": [{"id": "a"}, {"id": "a"}]}), "hosts[1].id"),
        (json!({"hosts": vec![json!({}); MAX_ITEMS + 1]}), "hosts"),
        (host("status", json!("asleep")), "hosts[0].status"),
        (host("state", json!("offline")), "hosts[0]"),
        (host("metrics", json!({"cpu_utilization": 50})), "hosts[0].load.cpu"),
        (host("capacity", json!({"cpu": -1})), "hosts[0].capacity.cpu"),
        (host("capacity", json!({"gpu": 1e12})), "hosts[0].capacity.gpu"),
        (host("capabilities", json!({"models": [1]})), "hosts[0].capabilities"),
        (json!({"operation": "allocate"}), "requests"),
        (allocate(json!([{"rules": {}}])), "requests[0]"),
        (allocate(json!([{"workload": "a"}, {"workload": "a"}])), "requests[1].workload"),
        (json!({"operation": "allocate", "requests": [], "policy": "greedy"}), "policy"),
    ] {
        let error = run(inputs).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "affinity.input"), "{error}");
        assert!(error.place().unwrap().starts_with(place) && error.hint().is_some(), "{place}: {error}");
    }
    assert_eq!(run(json!({"operation": "guess"})).await.unwrap_err().code(), "affinity.operation");
}
