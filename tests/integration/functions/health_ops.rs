//! The operations of the health monitor.

use std::time::Duration;

use kailash::functions::HealthMonitor;
use serde_json::{Value, json};

use crate::functions::world::{World, optional, text};

#[derive(Default)]
pub(crate) struct HealthOps(HealthMonitor);

impl HealthOps {
    pub(crate) fn run(&mut self, world: &World, op: &Value) -> Option<Value> {
        let node = || text(op, "node");
        Some(match text(op, "op") {
            "new_monitor" => self.new_monitor(op),
            "check_node" => self.check_node(world, node()),
            "check_cluster" => json!(self.0.check_cluster(&world.cluster)),
            "check_history" => {
                let history = self.0.history(node(), optional(op, "limit").unwrap_or(usize::MAX));
                history.iter().map(|check| check.healthy).collect()
            }
            "flapping" => json!(self.0.detect_flapping(node(), optional(op, "window"))),
            "recommendation" => json!(self.0.recommendation(node())),
            "monitor_summary" => json!(self.0.summary()),
            _ => return None,
        })
    }

    fn new_monitor(&mut self, op: &Value) -> Value {
        self.0 =
            HealthMonitor::new(Duration::from_secs_f64(optional(op, "heartbeat_timeout_seconds").unwrap()));
        Value::Null
    }

    fn check_node(&mut self, world: &World, node: &str) -> Value {
        let check = self.0.check_node(&world.cluster.node(node).unwrap());
        let age = check.heartbeat_age.as_secs_f64();
        // A check sends nothing, so it measures no latency.
        json!({"node_id": node, "healthy": check.healthy, "heartbeat_age_seconds": age, "latency_ms": null})
    }
}
