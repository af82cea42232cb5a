//! A log of the side effects of saga steps, and the test node type `Deed` that writes to it.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicU32, Ordering},
};

use kailash::{
    Error, Kind, Registry, Result, Services, Value, Workflow, WorkflowBuilder,
    node::{Body, BuildContext, Effect, Input, NodeType, Output, Outputs, Setup, Spec},
    value,
};
use schemars::JsonSchema;
use serde::Deserialize;

/// The actions that were performed, in order, each with its idempotency key.
#[derive(Clone, Default)]
pub(crate) struct ActionLog {
    actions: Arc<Mutex<Vec<(String, String)>>>,
    /// Counts the calls of flaky actions, which fail every second time.
    flaky_calls: Arc<AtomicU32>,
}

impl ActionLog {
    fn record(&self, action: &str, key: String) {
        self.actions.lock().expect("no panic").push((action.to_owned(), key));
    }

    /// Returns whether an action was performed with `key`.
    fn has_key(&self, key: &str) -> bool {
        self.actions.lock().expect("no panic").iter().any(|(_, recorded)| recorded == key)
    }

    /// Returns the actions in order, including repetitions.
    pub(crate) fn actions(&self) -> Vec<String> {
        self.actions.lock().expect("no panic").iter().map(|(action, _)| action.clone()).collect()
    }

    /// Returns each distinct action in order of first occurrence, with the number of keys that it used.
    pub(crate) fn key_counts(&self) -> Vec<(String, usize)> {
        let actions = self.actions.lock().expect("no panic");
        let mut keys_by_action: Vec<(String, Vec<&str>)> = Vec::new();
        for (action, key) in actions.iter() {
            let index = keys_by_action
                .iter()
                .position(|(recorded, _)| recorded == action)
                .unwrap_or(keys_by_action.len());
            if index == keys_by_action.len() {
                keys_by_action.push((action.clone(), Vec::new()));
            }
            if !keys_by_action[index].1.contains(&key.as_str()) {
                keys_by_action[index].1.push(key);
            }
        }
        keys_by_action.into_iter().map(|(action, keys)| (action, keys.len())).collect()
    }

    pub(crate) fn services(&self) -> Services {
        Services::builder().with(self.clone()).expect("one service").build()
    }
}

/// Records an action with its idempotency key, and outputs the action and its input.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RecordingNode {
    /// The name of the action.
    what: String,
    /// The number of initial attempts that fail.
    #[serde(default)]
    fails: u32,
    /// Whether every second call fails, across all runs. A call whose key is already recorded succeeds.
    #[serde(default)]
    whim: bool,
    /// Whether the node declares that it honours its idempotency key.
    #[serde(default = "default_keyed")]
    keyed: bool,
}

fn default_keyed() -> bool {
    true
}

impl NodeType for RecordingNode {
    fn spec() -> Spec {
        Spec::new("Deed", "test", "Records an action.")
            .inputs([Input::optional("of", Kind::Any, "The subject of the action.")])
            .outputs([
                Output::new("done", Kind::Text, "The name of the action."),
                Output::new("of", Kind::Any, "The subject of the action."),
            ])
            .requires::<ActionLog>("world")
            .effect(Effect::Effectful)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        setup.honours_key = self.keyed;
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let log = cx.services.require::<ActionLog>("world")?.clone();
        let action = self.what.clone();
        let fails = self.fails;
        let flaky = self.whim;
        Ok(Body::future(move |mut inputs, cx| {
            let log = log.clone();
            let action = action.clone();
            async move {
                let input = inputs.take(0).unwrap_or_default();
                let entry = if input.is_null() { action.clone() } else { format!("{action} of {input:?}") };
                let flaky = flaky && !log.has_key(&cx.idempotency_key());
                let flaky = flaky && log.flaky_calls.fetch_add(1, Ordering::SeqCst).is_multiple_of(2);
                if flaky || cx.attempt() <= fails {
                    return Err(Error::node("deed.refused", format!("{action} is refused")));
                }
                log.record(&entry, cx.idempotency_key());
                tokio::task::yield_now().await;
                Ok([Some(Value::from(action)), Some(input)].into_iter().collect::<Outputs>().into())
            }
        }))
    }
}

pub(crate) fn registry() -> Registry {
    let mut registry = Registry::new();
    kailash::register_all(&mut registry).expect("the catalog registers");
    registry.register::<RecordingNode>().expect("its name is free");
    registry
}

/// Returns the config of an action that succeeds.
pub(crate) fn action_config(action: &str) -> Value {
    value!({"type": "Deed", "config": {"what": action}})
}

/// Returns the config of an action that always fails.
pub(crate) fn failing_action(action: &str) -> Value {
    value!({"type": "Deed", "config": {"what": action, "fails": 1000000}})
}

/// Returns a step that books `action`. Its compensation receives the output of the booking.
pub(crate) fn booking(action: &str) -> Value {
    let undo = value!({"type": "Deed", "config": {"what": "cancel"}, "inputs": {"of": "action.done"}});
    value!({"id": action, "action": (action_config(action)), "compensation": undo})
}

/// Builds a saga of `steps`, with a separate node connected to each of its outputs.
pub(crate) fn saga(steps: Vec<Value>, on_failure: &str) -> Workflow {
    let mut builder = WorkflowBuilder::new("trip");
    let config = value!({"steps": (Value::list(steps)), "on_failure": on_failure});
    builder.add_node("SagaCoordinator", "saga", config);
    builder.add_node("Expression", "well", value!({"expression": "x"}));
    builder.add_node("Expression", "ill", value!({"expression": "x"}));
    builder.connect("saga.completed", "well.x").connect("saga.compensated", "ill.x");
    builder.build(&registry()).unwrap_or_else(|issues| panic!("the saga must be valid: {issues}"))
}
