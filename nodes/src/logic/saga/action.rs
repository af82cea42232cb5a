//! The config of a saga action or compensation: a single node or a workflow.

use std::collections::BTreeMap;

use kailash_core::{
    Map, Text, Value,
    exec::{BreakerPolicy, NodeOptions, RetryPolicy},
    from_value,
    node::Role,
    validate::Issue,
    value,
    workflow::NodeDraft,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The node type that runs a nested workflow.
const WORKFLOW: &str = "Workflow";

/// An action or a compensation of a step: a single node or a workflow.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StepAction {
    /// The node type.
    #[serde(default, rename = "type", alias = "node_type")]
    #[schemars(transform = Role::Data)]
    type_name: Option<String>,
    /// The config of the node.
    #[serde(default, alias = "parameters")]
    #[schemars(with = "Option<serde_json::Map<String, serde_json::Value>>")]
    #[schemars(transform = Role::Verbatim)]
    config: Option<Map>,
    /// A workflow, as a document in any form. An alternative to `type`.
    #[serde(default, alias = "workflow_dict")]
    #[schemars(with = "Option<serde_json::Map<String, serde_json::Value>>")]
    #[schemars(transform = Role::Verbatim)]
    workflow: Option<Value>,
    /// The inputs of the node, or `node.input` of the workflow, each mapped to its source. `inputs.NAME` is an input of
    /// the saga, and `STEP.OUTPUT` is an output of an earlier step's action. A compensation may also use
    /// `action.OUTPUT` (an output of its own action), `action` (all of them as a map) and `failure` (a map of
    /// `failed_step` and its `error`). A dot path may follow.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    inputs: Option<BTreeMap<String, String>>,
    /// The retry policy. The step fails when its retries are exhausted.
    #[serde(default)]
    retry: Option<RetryPolicy>,
    /// The circuit breaker, which stops calls during repeated failures. All runs of a runtime share it.
    #[serde(default)]
    breaker: Option<BreakerPolicy>,
    /// The timeout of one attempt, in milliseconds.
    #[serde(default)]
    timeout_ms: Option<u64>,
}

impl StepAction {
    /// Parses and validates `value`. The location of an issue is relative to `value`.
    pub(super) fn parse(value: &Value) -> Result<Self, Issue> {
        let act: Self = from_value(value).map_err(|error| {
            let issue = Issue::from_error(&error);
            Issue { code: "config.invalid".into(), ..issue }
        })?;
        let invalid = |message: &str| Err(Issue::error("saga.action", message));
        match (&act.type_name, &act.workflow) {
            (Some(_), None) => Ok(act),
            (None, Some(_)) if act.config.is_some() => {
                invalid("`config` does not apply to a workflow: set it on its nodes")
                    .map_err(|issue| issue.at("config"))
            }
            (None, Some(_)) if !act.options().is_default() => invalid(
                "`retry`, `breaker` and `timeout_ms` do not apply to a workflow: set them on its nodes",
            ),
            (None, Some(_)) => Ok(act),
            _ => invalid("exactly one of `type` and `workflow` is needed"),
        }
    }

    /// Returns the action that runs a node of the type `name` without a config or inputs.
    pub(super) fn of_type(name: &str) -> Self {
        Self { type_name: Some(name.to_owned()), ..Self::default() }
    }

    /// Returns the inputs, each with its source.
    pub(super) fn inputs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.inputs.iter().flatten().map(|(name, origin)| (name.as_str(), origin.as_str()))
    }

    /// Returns whether this is a nested workflow.
    pub(super) fn is_workflow(&self) -> bool {
        self.workflow.is_some()
    }

    fn options(&self) -> NodeOptions {
        let retry = self.retry.clone();
        let breaker = self.breaker.clone();
        NodeOptions { retry, breaker, timeout_ms: self.timeout_ms, ..NodeOptions::default() }
    }

    /// Returns the node that executes the action.
    pub(super) fn node(&self, id: &str) -> NodeDraft {
        let (type_name, config) = match &self.workflow {
            None => (self.type_name.as_deref().unwrap_or_default(), self.config.clone().unwrap_or_default()),
            Some(workflow) => {
                let mapping: Map = self.inputs().map(|(name, _)| (Text::from(name), name.into())).collect();
                let mut config = Map::new();
                config.insert("workflow", workflow.clone());
                config.insert("input_mapping", value!(mapping));
                (WORKFLOW, config)
            }
        };
        let id = id.into();
        let type_name = type_name.into();
        NodeDraft { id, type_name, config, options: self.options(), ..NodeDraft::default() }
    }

    /// Maps a location in the generated node to the location in this config.
    pub(super) fn place(&self, place: &str) -> String {
        if !self.is_workflow() {
            return place.to_owned();
        }
        let place = place.strip_prefix("config.").unwrap_or(place);
        match place.strip_prefix("input_mapping") {
            Some(input) => format!("inputs{input}"),
            None => place.to_owned(),
        }
    }
}
