//! Tests of the inputs and reports of `EdgeMigration`. Those in `host/api/src/tests/serve/edge_nodes` move real workloads.

use std::sync::Arc;

use kailash_core::{
    ErrorKind, Registry, Result, Services, Value, node::Effect, testing::NodeTest, validate::Nesting,
};
use kailash_edge::orchestration::{MigrationStep, Orchestration};
use serde_json::{Value as Json, json};

use super::EdgeMigration;
use crate::edge::test_orchestrator::{BYTES, TestOrchestrator};

async fn run(services: &Services, form: &str, inputs: Json) -> Result<Json> {
    let node = NodeTest::new::<EdgeMigration>(json!({"outputs": form}).into(), services).unwrap();
    Ok(serde_json::to_value(Value::from(node.run(inputs.into()).await?)).unwrap())
}

fn plan_with(extra: &Json) -> Json {
    let mut inputs = json!({"operation": "plan_migration", "source_edge": "a", "target_edge": "b", "workloads": ["ticks/count"]});
    inputs.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    inputs
}

struct MigrationFixture {
    orchestrator: Arc<TestOrchestrator>,
    form: &'static str,
}

impl MigrationFixture {
    fn new(form: &'static str, failing_step: Option<MigrationStep>) -> Self {
        Self { orchestrator: Arc::new(TestOrchestrator { failing_step, ..Default::default() }), form }
    }

    async fn run(&self, inputs: Json) -> Json {
        run(&self.orchestrator.services(), self.form, inputs).await.unwrap()
    }

    /// Plans a migration and returns its id.
    async fn plan(&self, extra: Json) -> Json {
        self.run(plan_with(&extra)).await["plan"]["migration_id"].clone()
    }

    async fn apply(&self, operation: &str, id: &Json) -> Json {
        self.run(json!({"operation": operation, "migration_id": id})).await
    }

    async fn start(&self, id: &Json) -> Json {
        self.run(json!({"operation": "execute_migration", "migration_id": id, "wait": false})).await
    }
}

#[track_caller]
fn assert_keys(map: &Json, expected: &str) {
    let mut keys: Vec<_> = map.as_object().unwrap().keys().map(String::as_str).collect();
    let mut expected: Vec<_> = expected.split_whitespace().collect();
    keys.sort_unstable();
    expected.sort_unstable();
    assert_eq!(keys, expected);
}

#[tokio::test]
async fn plan_has_the_defaults_or_the_inputs() {
    let fixture = MigrationFixture::new("own", None);
    let expected = json!({
        "status": "success", "migration_id": "m9", "estimated_duration": 2.5,
        "plan": {
            "migration_id": "m9", "source_edge": "a", "target_edge": "b", "strategy": "live",
            "workloads": ["ticks/count"], "data_size_estimate": BYTES, "priority": 5, "constraints": {},
            "created_at": "2027-01-15T08:00:00Z", "bandwidth_limit_mbps": null, "enable_compression": true,
            "sync_batch_size": 1000, "checkpoint_interval": 60,
        },
    });
    assert_eq!(fixture.run(plan_with(&json!({}))).await, expected);
    let options = json!({
        "strategy": "incremental", "priority": 9, "constraints": {"zones": ["gdpr"]}, "bandwidth_limit_mbps": 2.5,
        "enable_compression": false, "sync_batch_size": 10, "checkpoint_interval": 1,
    });
    let outputs = fixture.run(plan_with(&options)).await;
    for (name, value) in options.as_object().unwrap() {
        assert_eq!(&outputs["plan"][name], value, "{name}");
    }
}

#[tokio::test]
async fn sdk_form_has_exactly_the_keys_of_the_sdk() {
    const PLAN: &str = "migration_id source_edge target_edge strategy workloads data_size_estimate priority constraints created_at";
    let fixture = MigrationFixture::new("sdk", None);
    let outputs = fixture.run(plan_with(&json!({}))).await;
    assert_keys(&outputs, "status plan estimated_duration");
    assert_keys(&outputs["plan"], PLAN);
    let id = &outputs["plan"]["migration_id"];
    assert_keys(&fixture.apply("get_active_migrations", id).await["migrations"][0], PLAN);
    fixture.start(id).await;
    for (operation, pointer, keys) in [
        ("pause_migration", "/result", "status migration_id checkpoint_id can_resume"),
        ("resume_migration", "/result", "status migration_id phase"),
        ("execute_migration", "/result", "status migration_id duration data_transferred workloads_migrated"),
        (
            "get_progress",
            "/progress",
            "migration_id phase progress_percent data_transferred workloads_migrated start_time \
             estimated_completion errors metrics",
        ),
        ("get_history", "/migrations/0", "migration_id completed_at duration data_transferred workloads"),
        (
            "get_metrics",
            "/metrics",
            "total_migrations active_migrations completed_migrations failed_migrations total_data_transferred \
             success_rate",
        ),
        ("rollback_migration", "/result", "status migration_id checkpoint_used"),
    ] {
        assert_keys(fixture.apply(operation, id).await.pointer(pointer).unwrap(), keys);
    }
    assert_eq!(fixture.apply("get_history", id).await["count"], 0, "it lists only completed migrations");
}

#[tokio::test]
async fn execution_reports_pause_hash_and_checkpoints() {
    let fixture = MigrationFixture::new("own", None);
    let id = fixture.plan(json!({})).await;
    let progress = &fixture.apply("get_progress", &id).await["progress"];
    assert_eq!((&progress["state"], &progress["start_time"]), (&json!("planned"), &Json::Null));
    let result = &fixture.apply("execute_migration", &id).await["result"];
    assert_eq!((&result["status"], &result["duration"]), (&json!("success"), &json!(5.0)), "{result}");
    assert_eq!(result["moved"], json!([{"workload": "ticks/count", "pause_ms": 3.0, "content_hash": "abc"}]));
    let first = json!({
        "checkpoint_id": "m9:1", "phase": "pre_sync", "timestamp": "2027-01-15T08:00:10Z", "workloads_finished": 0
    });
    assert_eq!(result["checkpoints"][0], first);
    let progress = &fixture.apply("get_progress", &id).await["progress"];
    assert_eq!(progress["progress_percent"], 100.0);
    assert_eq!(progress["estimated_completion"], "2027-01-15T08:00:15Z");
}

#[tokio::test]
async fn failed_migration_is_an_error_with_its_reason_and_result() {
    let fixture = MigrationFixture::new("own", Some(MigrationStep::Synchronize));
    let id = fixture.plan(json!({})).await;
    let outputs = fixture.apply("execute_migration", &id).await;
    assert_eq!(
        (&outputs["status"], &outputs["code"]),
        (&json!("error"), &json!("migration.hash")),
        "{outputs}"
    );
    let result = &outputs["result"];
    assert_eq!((&result["status"], &result["rollback_completed"]), (&json!("failed"), &json!(true)));
    assert_eq!(fixture.apply("get_progress", &id).await["progress"]["errors"], json!(["the hashes differ"]));
}

#[tokio::test]
async fn incomplete_rollback_is_an_error() {
    let fixture = MigrationFixture::new("own", Some(MigrationStep::MoveBack));
    let id = fixture.plan(json!({})).await;
    fixture.apply("execute_migration", &id).await;
    let outputs = fixture.apply("rollback_migration", &id).await;
    assert_eq!((&outputs["status"], &outputs["result"]["status"]), (&json!("error"), &json!("failed")));
    assert!(outputs["error"].as_str().unwrap().contains("the rollback is incomplete"), "{outputs}");
}

#[tokio::test]
async fn waiting_for_a_held_migration_is_an_error_that_names_the_way_out() {
    let fixture = MigrationFixture::new("own", None);
    let id = fixture.plan(json!({})).await;
    let outputs = fixture.start(&id).await;
    assert_eq!((&outputs["status"], &outputs["result"]["status"]), (&json!("success"), &json!("queued")));
    for (hold, release) in [("pause_migration", "resume_migration"), ("stop_migrator", "start_migrator")] {
        fixture.apply(hold, &id).await;
        let outputs = fixture.apply("execute_migration", &id).await;
        assert_eq!(outputs["code"], "migration.held", "{outputs}");
        assert!(outputs["hint"].as_str().unwrap().contains(release), "{outputs}");
        fixture.apply(release, &id).await;
    }
    assert_eq!(fixture.apply("execute_migration", &id).await["status"], "success");
}

#[tokio::test]
async fn lists_and_metrics_come_from_the_stored_migrations() {
    let fixture = MigrationFixture::new("own", None);
    let metrics = &fixture.run(json!({"operation": "get_metrics"})).await["metrics"];
    assert_eq!((&metrics["success_rate"], &metrics["max_pause_ms"]), (&json!(0.0), &Json::Null));
    let completed = fixture.plan(json!({})).await;
    fixture.apply("execute_migration", &completed).await;
    let undone = fixture.plan(json!({})).await;
    fixture.apply("rollback_migration", &undone).await;
    let planned = fixture.plan(json!({})).await;
    for (operation, expected) in [
        ("get_history", json!([[completed, "completed"], [undone, "rolled_back"]])),
        ("get_active_migrations", json!([[planned, "planned"]])),
    ] {
        let outputs = fixture.run(json!({"operation": operation})).await;
        let listed = outputs["migrations"].as_array().unwrap();
        let states: Json =
            listed.iter().map(|entry| json!([entry["migration_id"], entry["state"]])).collect();
        assert_eq!((states, &outputs["count"]), (expected, &json!(listed.len())));
    }
    let expected = json!({
        "total_migrations": 3, "active_migrations": 1, "completed_migrations": 1, "failed_migrations": 1,
        "rolled_back_migrations": 1, "success_rate": 0.5, "total_data_transferred": BYTES, "total_wire_bytes": BYTES / 2,
        "mean_duration": 5.0, "mean_pause_ms": 3.0, "max_pause_ms": 3.0, "migrator_active": true,
    });
    assert_eq!(fixture.run(json!({"operation": "get_metrics"})).await["metrics"], expected);
}

#[tokio::test]
async fn execution_rejects_a_bandwidth_limit_that_the_plan_lacks() {
    let fixture = MigrationFixture::new("own", None);
    let id = fixture.plan(json!({"bandwidth_limit_mbps": 10})).await;
    let execute =
        |limit| json!({"operation": "execute_migration", "migration_id": id, "bandwidth_limit_mbps": limit});
    let error = run(&fixture.orchestrator.services(), "own", execute(1)).await.unwrap_err();
    assert_eq!((error.code(), error.place()), ("migration.input", Some("bandwidth_limit_mbps")));
    assert_eq!(fixture.apply("get_progress", &id).await["progress"]["state"], "planned");
    assert_eq!(fixture.run(execute(10)).await["status"], "success");
}

#[tokio::test]
async fn invalid_input_fails_and_valid_input_needs_a_cluster() {
    let services = Services::builder().with(Orchestration::default()).unwrap().build();
    for (extra, code) in [
        (json!({"operation": "teleport"}), "migration.operation"),
        (json!({"operation": "execute_migration"}), "migration.input"),
        (json!({"workloads": null}), "input.kind"),
        (json!({"workloads": [7]}), "migration.input"),
        (json!({"workloads": []}), "migration.request"),
        (json!({"workloads": ["data:a/b"]}), "migration.workload"),
        (json!({"strategy": "magic"}), "migration.input"),
        (json!({"target_edge": "a"}), "migration.request"),
        (json!({"priority": 11}), "migration.request"),
        (json!({"priority": 261}), "migration.request"),
        (json!({"bandwidth_limit_mbps": 0}), "migration.request"),
        (json!({"sync_batch_size": -1}), "migration.input"),
        (json!({"checkpoint_interval": 0}), "migration.request"),
    ] {
        let error = run(&services, "own", plan_with(&extra)).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, code), "{extra}");
    }
    let outputs = run(&services, "own", plan_with(&json!({}))).await.unwrap();
    assert_eq!((&outputs["status"], &outputs["code"]), (&json!("error"), &json!("place.no_cluster")));
}

#[test]
fn only_a_node_that_may_plan_is_effectful() {
    let mut registry = Registry::new();
    registry.register::<EdgeMigration>().unwrap();
    for (config, effect) in [
        (json!({}), Effect::Effectful),
        (json!({"operation": "plan_migration"}), Effect::Effectful),
        (json!({"operation": "execute_migration"}), Effect::Idempotent),
    ] {
        let config = Value::from(config).into_map().unwrap();
        let node = registry.get("EdgeMigration").unwrap().configure(&config, &registry, &Nesting::default());
        assert_eq!(node.unwrap().effect, effect, "{config:?}");
    }
}
