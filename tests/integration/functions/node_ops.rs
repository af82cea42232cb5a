//! The operations on the clock, on nodes and on the cluster as a whole.

use std::time::Duration;

use kailash::functions::{EdgeNode, EdgeNodeStatus};
use serde_json::{Value, json};

use crate::functions::world::{World, optional, seconds, text};

pub(crate) fn run(world: &World, op: &Value) -> Option<Value> {
    let cluster = &world.cluster;
    let id = || text(op, "node");
    Some(match text(op, "op") {
        "advance" => Value::Null,
        "clock" => json!(seconds(world.clock.now())),
        "node_statuses" => json!(EdgeNodeStatus::ALL),
        "register_node" => register_node(world, op),
        "deregister_node" => json!(cluster.deregister_node(id())),
        "node" => json!(cluster.node(id()).as_ref().map(describe)),
        "update_usage" => update_usage(world, op),
        "has_capability" => json!(cluster.node(id()).unwrap().has_capability(text(op, "capability"))),
        "heartbeat" => {
            cluster.heartbeat(id(), optional(op, "status"));
            Value::Null
        }
        "mark_offline" => json!(cluster.update_node(id(), |node| node.status = EdgeNodeStatus::Offline)),
        "list_nodes" => {
            cluster.list_nodes(optional(op, "status")).iter().map(|node| json!(node.id)).collect()
        }
        "detect_stale" => {
            json!(cluster.detect_stale_nodes(optional(op, "timeout_seconds").map(Duration::from_secs_f64)))
        }
        "auto_heal" => json!(cluster.auto_heal(None)),
        "cluster_health" => json!(cluster.health()),
        "drain" => json!(cluster.drain(id())),
        "undrain" => json!(cluster.undrain(id())),
        "is_draining" => json!(cluster.is_draining(id())),
        "rebalance" => json!(cluster.rebalance().len()),
        _ => return None,
    })
}

fn register_node(world: &World, op: &Value) -> Value {
    let id = text(op, "node");
    let mut node = EdgeNode::new(id, op["name"].as_str().unwrap_or(id));
    node.location = optional(op, "location").unwrap_or(node.location);
    node.status = optional(op, "status").unwrap_or(node.status);
    node.capabilities = optional(op, "capabilities").unwrap_or(node.capabilities);
    node.metadata = optional(op, "metadata").unwrap_or(node.metadata);
    node.max_functions = optional(op, "max_functions").unwrap_or(node.max_functions);
    node.resources = optional(op, "usage").unwrap_or(node.resources);
    world.cluster.register_node(node);
    Value::Null
}

fn describe(node: &EdgeNode) -> Value {
    let mut fields = json!(node);
    fields["usage"] = json!(node.resources);
    fields["usage"]["memory_percent"] = json!(node.resources.memory_percent());
    fields["usage"]["overloaded"] = json!(node.resources.is_overloaded());
    fields
}

fn update_usage(world: &World, op: &Value) -> Value {
    let [cpu, memory, disk] = ["cpu", "memory", "disk"].map(|field| op[field].as_f64());
    json!(world.cluster.update_node(text(op, "node"), |node| {
        node.resources.update_usage(cpu.unwrap(), memory.unwrap(), disk);
    }))
}
