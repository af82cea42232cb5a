//! The operations and strategies of `EdgeMigration` on a cluster.

use std::path::PathBuf;

use kailash_core::{
    format::{self, Syntax},
    workflow::Dialect,
};
use reqwest::Method;
use serde_json::{Value as Json, json};

use super::{PlacedCluster, document, merged, poll};

const COUNT: &str = "ticks/count";
const READINGS: &str = "data:readings.bin";

impl PlacedCluster {
    async fn migration(&self, config: Json) -> Json {
        self.run("EdgeMigration", config).await
    }

    /// Runs an operation that must succeed.
    async fn expect(&self, operation: &str, config: Json) -> Json {
        let outputs = self.migration(merged(json!({"operation": operation}), config)).await;
        assert_eq!(outputs["status"], "success", "{operation}: {outputs}");
        outputs
    }

    /// Plans a migration, and returns the config that names it.
    async fn plan(&self, workloads: &[&str], target: &str, options: Json) -> Json {
        let config = merged(json!({"workloads": workloads, "target_edge": target}), options);
        json!({"migration_id": self.expect("plan_migration", config).await["plan"]["migration_id"]})
    }

    async fn progress(&self, id: &Json) -> Json {
        self.expect("get_progress", id.clone()).await["progress"].clone()
    }

    fn readings(&self, host: &str) -> PathBuf {
        self.data.path().join(host).join("datasets/readings.bin")
    }

    /// Gives edge-1 a data set of 1 MiB, and returns its content.
    fn write_readings(&self) -> Vec<u8> {
        let path = self.readings("edge-1");
        let content = (0..1_u32 << 18).flat_map(u32::to_le_bytes).collect();
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, &content).unwrap();
        content
    }

    #[track_caller]
    fn assert_readings_only_on(&self, owner: &str, content: &[u8]) {
        for host in ["edge-1", "edge-2", "edge-3"] {
            let stored = std::fs::read(self.readings(host)).ok();
            assert!(stored.as_deref() == (host == owner).then_some(content), "the data set on {host}");
        }
    }
}

fn without_waiting(id: &Json) -> Json {
    merged(id.clone(), json!({"wait": false}))
}

fn limited_to(mbps: f64) -> Json {
    json!({"bandwidth_limit_mbps": mbps, "enable_compression": false})
}

#[tokio::test(flavor = "multi_thread")]
async fn each_strategy_moves_a_running_node_without_losing_an_item() {
    let cluster = PlacedCluster::start(json!({}), json!({})).await;
    example_moves_the_counter(&cluster).await;
    let mut source = "edge-2";
    let moves = [
        ("live", "edge-3"),
        ("staged", "edge-1"),
        ("bulk", "edge-2"),
        ("incremental", "edge-3"),
        ("emergency", "edge-1"),
    ];
    for (strategy, target) in moves {
        let config =
            json!({"workloads": [COUNT], "source_edge": source, "target_edge": target, "strategy": strategy});
        let outputs = cluster.expect("plan_migration", config.clone()).await;
        for (name, value) in config.as_object().unwrap() {
            assert_eq!(&outputs["plan"][name], value, "{outputs}");
        }
        assert!(outputs["plan"]["data_size_estimate"].as_u64() > Some(0), "{outputs}");
        assert!(outputs["estimated_duration"].is_number(), "{outputs}");

        let id = json!({"migration_id": outputs["migration_id"]});
        let result = &cluster.expect("execute_migration", id.clone()).await["result"];
        assert_eq!((&result["status"], &result["workloads_migrated"]), (&json!("success"), &json!([COUNT])));
        assert!(result["moved"][0]["pause_ms"].is_number(), "{result}");
        assert_eq!(result["moved"][0]["content_hash"].is_string(), strategy != "emergency", "{result}");
        let progress = cluster.progress(&id).await;
        assert_eq!((&progress["phase"], &progress["progress_percent"]), (&json!("completed"), &json!(100.0)));
        cluster.assert_serves(target).await;
        source = target;
    }

    let history = cluster.expect("get_history", json!({})).await;
    let strategies: Json =
        history["migrations"].as_array().unwrap().iter().map(|entry| entry["strategy"].clone()).collect();
    assert_eq!(
        strategies,
        json!(["live", "live", "staged", "bulk", "incremental", "emergency"]),
        "{history}"
    );
    assert_eq!(history["count"], 6);
    assert_eq!(cluster.expect("get_active_migrations", json!({})).await["count"], 0);
    let metrics = &cluster.expect("get_metrics", json!({})).await["metrics"];
    assert_eq!(
        (&metrics["completed_migrations"], &metrics["success_rate"]),
        (&json!(6), &json!(1.0)),
        "{metrics}"
    );
    assert!(
        metrics["total_data_transferred"].as_u64() > Some(0) && metrics["max_pause_ms"].is_number(),
        "{metrics}"
    );
    cluster.stop().await;
}

async fn example_moves_the_counter(cluster: &PlacedCluster) {
    let example =
        format::read(kailash_nodes::examples::find("EdgeMigration").unwrap(), Syntax::Yaml).unwrap();
    let response = cluster.execute(json!(format::write(&example, Dialect::Own).unwrap())).await;
    assert_eq!(response["outputs"]["move"]["result"]["workloads_migrated"], json!([COUNT]), "{response}");
    cluster.assert_serves("edge-2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn migrations_can_be_held_and_undone() {
    let cluster = PlacedCluster::start(json!({}), json!({})).await;
    let content = cluster.write_readings();
    cancelled_run_leaves_a_transfer_that_can_be_rolled_back(&cluster, &content).await;
    rollback_to_a_checkpoint_keeps_the_finished_workloads(&cluster, &content).await;
    paused_transfer_resumes(&cluster, &content).await;
    stopped_migrator_holds_a_move_that_is_later_undone(&cluster).await;
    cluster.stop().await;
}

async fn cancelled_run_leaves_a_transfer_that_can_be_rolled_back(cluster: &PlacedCluster, content: &[u8]) {
    // This transfer would take 14 minutes.
    let id = cluster.plan(&[READINGS], "edge-2", limited_to(0.01)).await;
    let execute = document("EdgeMigration", &merged(json!({"operation": "execute_migration"}), id.clone()));
    cluster.expect_success(Method::POST, "/workflows", &merged(execute, json!({"name": "mover"}))).await;
    let started =
        cluster.expect_success(Method::POST, "/workflows/mover/execute", &json!({"mode": "async"})).await;
    let run = started["run_id"].as_str().unwrap();
    poll(async || cluster.progress(&id).await, |progress| progress["phase"] == "pre_sync").await;
    cluster.expect_success(Method::POST, &format!("/runs/{run}/cancel"), &json!({})).await;
    let status = async || cluster.expect_success(Method::GET, &format!("/status/{run}"), &Json::Null).await;
    poll(status, |run| run["status"] == "cancelled").await;

    let active = cluster.expect("get_active_migrations", json!({})).await;
    let entry = &active["migrations"][0];
    assert_eq!((&active["count"], &entry["migration_id"]), (&json!(1), &id["migration_id"]), "{active}");
    assert_eq!((&entry["state"], &entry["data_size_estimate"]), (&json!("running"), &json!(content.len())));
    assert_eq!(cluster.expect("rollback_migration", id).await["result"]["status"], "rolled_back");
    cluster.assert_readings_only_on("edge-1", content);
}

async fn rollback_to_a_checkpoint_keeps_the_finished_workloads(cluster: &PlacedCluster, content: &[u8]) {
    let id = cluster.plan(&[COUNT, READINGS], "edge-2", json!({"strategy": "staged"})).await;
    let result = &cluster.expect("execute_migration", id.clone()).await["result"];
    assert_eq!(result["workloads_migrated"], json!([COUNT, READINGS]));
    cluster.assert_readings_only_on("edge-2", content);

    let unknown = merged(id.clone(), json!({"operation": "rollback_migration", "checkpoint_id": "last"}));
    assert_eq!(cluster.migration(unknown).await["code"], "migration.checkpoint");
    let mut checkpoints = result["checkpoints"].as_array().unwrap().iter();
    let checkpoint =
        &checkpoints.find(|checkpoint| checkpoint["workloads_finished"] == 1).unwrap()["checkpoint_id"];
    let result = &cluster
        .expect("rollback_migration", merged(id, json!({"checkpoint_id": checkpoint})))
        .await["result"];
    assert_eq!((&result["checkpoint_used"], &result["workloads_migrated"]), (checkpoint, &json!([COUNT])));
    cluster.assert_readings_only_on("edge-1", content);
    cluster.assert_serves("edge-2").await;
}

async fn paused_transfer_resumes(cluster: &PlacedCluster, content: &[u8]) {
    // This transfer takes eight seconds.
    let id = cluster.plan(&[READINGS], "edge-3", limited_to(1.0)).await;
    cluster.expect("execute_migration", without_waiting(&id)).await;
    poll(async || cluster.progress(&id).await, |progress| progress["data_transferred"].as_u64() > Some(0))
        .await;
    let result = &cluster.expect("pause_migration", id.clone()).await["result"];
    assert_eq!((&result["status"], &result["can_resume"]), (&json!("paused"), &json!(true)), "{result}");
    assert!(result["checkpoint_id"].is_string(), "{result}");

    let outputs = cluster.migration(merged(id.clone(), json!({"operation": "execute_migration"}))).await;
    assert_eq!(
        (&outputs["code"], &outputs["result"]["status"]),
        (&json!("migration.held"), &json!("paused"))
    );
    cluster.assert_serves("edge-2").await;
    let progress = cluster.progress(&id).await;
    assert_eq!(
        (&progress["state"], &progress["phase"]),
        (&json!("paused"), &json!("pre_sync")),
        "{progress}"
    );
    cluster.assert_readings_only_on("edge-1", content);

    assert_eq!(cluster.expect("resume_migration", id.clone()).await["result"]["status"], "resumed");
    let result = &cluster.expect("execute_migration", id).await["result"];
    assert!(result["moved"][0]["content_hash"].is_string(), "{result}");
    cluster.assert_readings_only_on("edge-3", content);
}

async fn stopped_migrator_holds_a_move_that_is_later_undone(cluster: &PlacedCluster) {
    assert_eq!(cluster.expect("stop_migrator", json!({})).await["migrator_active"], false);
    let id = cluster.plan(&[COUNT], "edge-3", json!({})).await;
    let outputs = cluster.migration(merged(id.clone(), json!({"operation": "execute_migration"}))).await;
    assert_eq!(
        (&outputs["code"], &outputs["result"]["status"]),
        (&json!("migration.held"), &json!("queued"))
    );
    cluster.assert_serves("edge-2").await;

    assert_eq!(cluster.expect("start_migrator", json!({})).await["migrator_active"], true);
    cluster.expect("execute_migration", id.clone()).await;
    cluster.assert_serves("edge-3").await;
    let result = &cluster.expect("rollback_migration", id).await["result"];
    assert_eq!((&result["status"], &result["workloads_migrated"]), (&json!("rolled_back"), &json!([])));
    cluster.assert_serves("edge-2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_input_is_refused_with_its_reason_and_the_source_keeps_serving() {
    let cluster =
        PlacedCluster::start(json!({"zones": ["gdpr"]}), json!({"resources": {"licences": 1}})).await;
    let plan = |extra| {
        merged(json!({"operation": "plan_migration", "workloads": [COUNT], "target_edge": "edge-2"}), extra)
    };
    for (config, code, reason) in [
        (plan(json!({"target_edge": "edge-3"})), "place.rejected", "licences"),
        (plan(json!({"workloads": ["ticks/clock"], "target_edge": "edge-3"})), "place.rejected", "gdpr"),
        (plan(json!({"constraints": {"zones": ["hipaa"]}})), "place.rejected", "hipaa"),
        (plan(json!({"target_edge": "edge-9"})), "place.host", "edge-9"),
        (plan(json!({"workloads": ["ticks/sum"]})), "migration.unknown_workload", "ticks/sum"),
        (json!({"operation": "get_progress", "migration_id": "m0"}), "migration.unknown", "m0"),
    ] {
        let outputs = cluster.migration(config.clone()).await;
        assert_eq!(
            (&outputs["status"], &outputs["code"]),
            (&json!("error"), &json!(code)),
            "{config}: {outputs}"
        );
        assert!(outputs["error"].as_str().unwrap().contains(reason), "{config}: {outputs}");
    }
    let response = cluster.execute(document("EdgeMigration", &plan(limited_to(0.0)))).await;
    assert_eq!(response["code"], "migration.request", "{response}");

    assert_eq!(cluster.expect("get_metrics", json!({})).await["metrics"]["total_migrations"], 0);
    cluster.assert_serves("edge-1").await;
    cluster.stop().await;
}
