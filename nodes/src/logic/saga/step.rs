//! Parses and validates the steps of a saga config.

use std::collections::HashSet;

use kailash_core::{Text, Value, from_value, node::Role, validate::Issue};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    action::StepAction,
    origin::{ACTION, FAILURE, INPUTS},
};

/// The maximum length of a step id.
const MAX_ID_BYTES: usize = 128;

/// A step of a saga.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StepConfig {
    /// The id, unique among the steps.
    #[serde(alias = "step_id", alias = "name")]
    #[schemars(transform = Role::Data)]
    id: String,
    /// The action of the step.
    #[schemars(with = "StepAction")]
    action: Value,
    /// The compensation that undoes the step when a later one fails. Without it, the step is not undone.
    #[serde(default)]
    #[schemars(with = "Option<StepAction>")]
    compensation: Option<Value>,
}

/// A parsed step, possibly incomplete.
pub(super) struct SagaStep {
    pub(super) id: Text,
    /// Its location in the config.
    pub(super) location: String,
    /// `None` if the action is invalid.
    pub(super) action: Option<StepAction>,
    pub(super) compensation: Option<StepAction>,
}

/// Parses the steps. Reports problems to `issues`.
pub(super) fn parse_steps(steps: &[Value], issues: &mut Vec<Issue>) -> Vec<SagaStep> {
    let mut ids = HashSet::new();
    let mut parsed = Vec::with_capacity(steps.len());
    for (index, value) in steps.iter().enumerate() {
        let location = format!("config.steps[{index}]");
        let config: StepConfig = match from_value(value) {
            Ok(config) => config,
            Err(error) => {
                let issue = Issue::from_error(&error);
                issues.push(nest_location(Issue { code: "config.invalid".into(), ..issue }, &location));
                // Keep the id, because later steps may refer to it.
                let id = value.get("id").and_then(Value::as_str).map(Text::from);
                parsed.extend(id.map(|id| SagaStep { id, location, action: None, compensation: None }));
                continue;
            }
        };
        let mut id = Text::from(&config.id);
        if let Err(issue) = check_id(&id, &mut ids) {
            issues.push(issue.at(format!("{location}.id")));
            // Make the id unique, so that its issues are not attributed to another step.
            id = format!("{id}#{index}").into();
        }
        let mut parse_action = |value: &Value, part: &str| match StepAction::parse(value) {
            Ok(act) => Some(act),
            Err(issue) => {
                let issue = Issue { message: format!("step `{}`: {}", config.id, issue.message), ..issue };
                issues.push(nest_location(issue, &format!("{location}.{part}")));
                None
            }
        };
        let action = parse_action(&config.action, "action");
        let compensation = config.compensation.as_ref().filter(|value| !value.is_null());
        let compensation = compensation.and_then(|value| parse_action(value, "compensation"));
        parsed.push(SagaStep { id, location, action, compensation });
    }
    parsed
}

/// Prefixes the location of `issue` with `location`.
fn nest_location(issue: Issue, location: &str) -> Issue {
    let location = match &issue.place {
        Some(inner) => format!("{location}.{inner}"),
        None => location.to_owned(),
    };
    issue.at(location)
}

fn check_id(id: &str, ids: &mut HashSet<String>) -> Result<(), Issue> {
    if id.is_empty() || id.len() > MAX_ID_BYTES || id.contains(['.', ':', '/']) {
        let message = format!("a step id must have 1 to {MAX_ID_BYTES} bytes and no `.`, `:` or `/`");
        return Err(Issue::error("saga.step.id", message));
    }
    if [INPUTS, ACTION, FAILURE].contains(&id) {
        return Err(Issue::error("saga.step.id", format!("step id `{id}` is reserved"))
            .hint("`inputs`, `action` and `failure` are reserved for input sources"));
    }
    if !ids.insert(id.to_owned()) {
        return Err(Issue::error("saga.step.duplicate", format!("duplicate step id `{id}`")));
    }
    Ok(())
}
