//! The operations of rollouts.

use std::collections::BTreeMap;

use kailash::{
    Text,
    functions::{DeploymentManager, DeploymentPlan, RolloutOptions},
};
use serde_json::{Value, json};

use crate::functions::{
    bodies::function,
    world::{World, optional, outcome, text},
};

/// More steps than any plan of the cases needs.
const MAX_STEPS: usize = 100;

/// The plans by name, each with the id of its function.
#[derive(Default)]
pub(crate) struct PlanOps(BTreeMap<String, (Text, DeploymentPlan)>);

impl PlanOps {
    pub(crate) async fn run(&mut self, world: &World, op: &Value) -> Option<Value> {
        let manager = DeploymentManager::new(&world.cluster);
        Some(match text(op, "op") {
            "create_plan" => self.create_plan(&manager, op),
            "execute_plan" => self.execute_plan(world, &manager, op).await,
            "rollback_plan" => outcome(manager.rollback(&mut self.0.get_mut(text(op, "plan")).unwrap().1)),
            "deployment_status" => json!(manager.deployment_status(text(op, "function"))),
            _ => return None,
        })
    }

    fn create_plan(&mut self, manager: &DeploymentManager, op: &Value) -> Value {
        let options = RolloutOptions {
            strategy: optional(op, "strategy"),
            canary_percent: optional(op, "canary_percent"),
            // The clock of a case does not move during a rollout.
            observe_s: Some(0.0),
            ..RolloutOptions::default()
        };
        let function = function(op);
        let id = function.spec.id.clone();
        let plan = manager.create_plan(function, options, optional(op, "target_nodes")).unwrap();
        let fields = json!({
            "strategy": plan.options().strategy(),
            "state": plan.state(),
            "target_nodes": plan.target_nodes(),
            "canary_percent": plan.options().canary_percent(),
            "rollback_on_error": plan.options().rollback_on_error(),
        });
        self.0.insert(text(op, "plan").to_owned(), (id, plan));
        fields
    }

    async fn execute_plan(&mut self, world: &World, manager: &DeploymentManager, op: &Value) -> Value {
        let (function, plan) = self.0.get_mut(text(op, "plan")).unwrap();
        let mut is_mixed = false;
        if let Some(probe) = op.get("probe") {
            for _ in 0..MAX_STEPS {
                let state = manager.step(plan).await.unwrap();
                let mut answers = Vec::new();
                for node in plan.target_nodes() {
                    answers.push(outcome(world.cluster.invoke(node, function, probe.clone().into()).await));
                }
                is_mixed |= answers.windows(2).any(|pair| pair[0] != pair[1]);
                if state.has_ended() {
                    break;
                }
            }
        } else {
            manager.execute(plan).await.unwrap();
        }
        json!({
            "state": plan.state(),
            "failed_nodes": plan.failed_nodes(),
            "canary_nodes": plan.canary_nodes(),
            "mixed": is_mixed,
        })
    }
}
