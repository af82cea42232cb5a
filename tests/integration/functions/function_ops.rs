//! The operations that deploy and call functions, and read their metrics.

use kailash::functions::{EdgeDeployment, InvocationRecord};
use serde_json::{Value, json};

use crate::functions::{
    bodies::function,
    world::{World, failure, input, optional, outcome, text, with_time},
};

pub(crate) async fn run(world: &World, op: &Value) -> Option<Value> {
    let cluster = &world.cluster;
    let node = || text(op, "node");
    let id = || text(op, "function");
    let runtime = || cluster.runtime(node()).unwrap();
    let metrics = || cluster.metrics().stats(op["function"].as_str(), op["node"].as_str());
    Some(match text(op, "op") {
        "function_record" => json!(*function(op).spec),
        "can_run_on" => json!(function(op).spec.can_run_on(&cluster.node(node()).unwrap().capabilities)),
        "deployment_record" => deployment_record(world, op),
        "deploy" => deploy(world, op),
        "undeploy" if node() == "all" => json!(cluster.undeploy_from_all(id())),
        "undeploy" => json!(u8::from(cluster.undeploy(node(), id()))),
        "list_functions" => json!(cluster.list_functions(node())),
        "invoke" => invoke(world, op).await,
        "warm_up" => outcome(runtime().warm_up(id()).await),
        "is_warm" => json!(runtime().is_warm(id())),
        "function_stats" => function_stats(world, op),
        "runtime_summary" => json!(runtime().summary()),
        "stored_measurements" => json!(count_numbers(&json!(cluster.metrics().series()))),
        "record_call" => record_call(world, op),
        "total_invocations" => json!(metrics().calls),
        "success_rate" => json!(metrics().success_rate()),
        "avg_latency_ms" => json!(metrics().avg_duration_ms()),
        "error_count" => json!(metrics().errors),
        "metrics_summary" => metrics_summary(world),
        _ => return None,
    })
}

fn deployment_record(world: &World, op: &Value) -> Value {
    let mut record = EdgeDeployment::new(text(op, "function"), text(op, "node"), world.clock.now());
    for _ in 0..op["calls"].as_u64().unwrap_or(0) {
        record.record_invocation();
    }
    with_time(record, "deployed_at")
}

fn deploy(world: &World, op: &Value) -> Value {
    let cluster = &world.cluster;
    let function = function(op);
    let deployment = match text(op, "to") {
        "all" => return outcome(cluster.deploy_to_all(&function).map(|count| json!({"count": count}))),
        "least_loaded" => cluster.deploy_least_loaded(&function),
        node => cluster.deploy(node, &function),
    };
    match deployment {
        Ok(deployment) => json!({"count": 1, "node": deployment.node_id}),
        Err(error) if matches!(error.code(), "fleet.node_refuses" | "fleet.no_node") => json!({"count": 0}),
        Err(error) => failure(&error),
    }
}

async fn invoke(world: &World, op: &Value) -> Value {
    let mut last = Value::Null;
    for _ in 0..op["times"].as_u64().unwrap_or(1) {
        last = outcome(world.cluster.invoke(text(op, "node"), text(op, "function"), input(op)).await);
    }
    last
}

fn function_stats(world: &World, op: &Value) -> Value {
    let stats = world.cluster.runtime(text(op, "node")).unwrap().stats(text(op, "function"));
    json!({
        "calls": stats.calls,
        "successes": stats.successes(),
        "errors": stats.errors,
        "avg_latency_ms": stats.avg_latency_ms(),
        "cold_starts": stats.cold_starts,
    })
}

fn count_numbers(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.iter().map(count_numbers).sum(),
        Value::Object(fields) => fields.values().map(count_numbers).sum(),
        other => other.is_number().into(),
    }
}

fn record_call(world: &World, op: &Value) -> Value {
    let duration_ms = optional(op, "duration_ms").unwrap();
    let success = optional(op, "success").unwrap();
    let mut record = InvocationRecord::new(
        text(op, "function"),
        text(op, "node"),
        duration_ms,
        success,
        world.clock.now(),
    );
    record.error = optional(op, "error").unwrap_or(record.error);
    world.cluster.metrics().record(&record);
    with_time(record, "timestamp")
}

fn metrics_summary(world: &World) -> Value {
    let stats = world.cluster.metrics().stats(None, None);
    json!({
        "total": stats.calls,
        "success_rate": stats.success_rate(),
        "avg_latency": stats.avg_duration_ms(),
        "error_count": stats.errors,
    })
}
