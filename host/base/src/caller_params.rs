//! Checks the run inputs that a caller sends against the caller's rights.

use kailash_core::{
    ErrorKind, Map, Text, Value, Workflow,
    validate::{Issue, Issues},
    workflow::{Closed, OpenInputs, Params},
};
use kailash_nodes_pipeline as pipeline;

/// The maximum number of inputs of one run.
const MAX_INPUTS: usize = 10_000;
/// The maximum product of nodes and inputs without a node, each of which is offered to every node.
const MAX_BINDINGS: usize = 1_000_000;

/// The inputs that a caller may set in a workflow that declares no inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InputRights {
    /// All inputs. A caller that may change the document gains nothing by overriding it.
    All,
    /// Inputs that the document neither connects nor configures, and that are not run as code. These are the rights of
    /// the host's own callers, such as a `StartRun` node, and are never stored.
    #[serde(skip)]
    Open,
    /// Those among the open inputs that choose no target, such as a file. These are the rights of a key without the scope
    /// `manage`, which stored schedules have under both names.
    #[serde(rename = "open", alias = "all_but_code")]
    OnlyData,
}

impl InputRights {
    /// Returns the inputs of `workflow` that a caller may set, unless that is all.
    #[must_use]
    pub fn open_inputs(self, workflow: &Workflow) -> Option<OpenInputs<'_>> {
        match self {
            Self::All => None,
            Self::Open => Some(OpenInputs::of(workflow)),
            Self::OnlyData => Some(OpenInputs::of(workflow).only_data()),
        }
    }
}

/// Converts `inputs` to run parameters. The forms are `{node: {input: value}}`, and `{name: value}` for every node that
/// has the input.
///
/// # Errors
/// Kind `Denied`, code `param.closed`, for each input that the caller may not set. If the document declares its inputs,
/// also code `param.unknown` for undeclared names.
pub fn params(workflow: &Workflow, inputs: Map, rights: InputRights) -> Result<Params, Issues> {
    if rights != InputRights::All {
        check_connected_code(workflow)?;
    }
    if pipeline::is_translated(workflow) {
        return reject_code_inputs(workflow, pipeline::params(workflow, inputs));
    }
    if workflow.inputs().is_some() {
        let params = workflow.declared_params(inputs)?;
        return if rights == InputRights::All { Ok(params) } else { reject_code_inputs(workflow, params) };
    }
    let params = workflow.params(inputs);
    check_count(workflow, &params)?;
    if params.is_empty() {
        return Ok(params);
    }
    let Some(open) = rights.open_inputs(workflow) else { return Ok(params) };

    // The run translates the SDK's names of inputs, so the check must see them as the run will.
    let params = workflow.translate_params(&params);
    let mut checker = InputChecker { workflow, open, issues: Vec::new() };
    for (id, inputs) in params.nodes() {
        // A node or an input that does not exist is reported with all other problems when the run is prepared.
        let Some(node) = workflow.position(id) else { continue };
        for name in inputs.keys() {
            if let Some(closed) = checker.open.closed(node, name) {
                checker.reject(node, name, &closed, CLOSED_INPUT_HINT);
            }
        }
    }
    let mut allowed = Params::new();
    for (name, value) in params.everywhere() {
        checker.add_to_all_nodes(name, value, &mut allowed);
    }
    for (id, inputs) in params.nodes() {
        for (name, value) in inputs {
            allowed.set(id.clone(), name.clone(), value.clone());
        }
    }
    if checker.issues.is_empty() { Ok(allowed) } else { Err(Issues(checker.issues)) }
}

fn check_count(workflow: &Workflow, params: &Params) -> Result<(), Issues> {
    let shared = params.everywhere().len();
    let total = shared + params.nodes().map(|(_, inputs)| inputs.len()).sum::<usize>();
    let max_shared = MAX_BINDINGS / workflow.nodes().len().max(1);
    let message = if total > MAX_INPUTS {
        format!("the run has {total} inputs, and the fixed limit is {MAX_INPUTS}")
    } else if shared > max_shared {
        format!("{shared} inputs name no node, and the fixed limit for this workflow is {max_shared}")
    } else {
        return Ok(());
    };
    Err(Issues(vec![Issue::error("param.count", message).at("inputs").hint("send them as one map or list")]))
}

/// Rejects a workflow in which a caller's data could become code.
///
/// # Errors
/// Kind `Denied`, code `param.closed`.
pub fn check_connected_code(workflow: &Workflow) -> Result<(), Issues> {
    let Some(input) = workflow.connected_code() else { return Ok(()) };
    let message = format!(
        "this API key cannot send data to this workflow: `{input}` is code and arrives over a connection"
    );
    Err(Issues(vec![closed_issue(message).hint(CODE_INPUT_HINT)]))
}

/// Returns `params`, or an issue for each parameter that is run as code.
fn reject_code_inputs(workflow: &Workflow, params: Params) -> Result<Params, Issues> {
    let mut issues = Vec::new();
    for (position, node) in workflow.nodes().iter().enumerate() {
        for (index, name) in node.inputs.iter().enumerate().filter(|(_, name)| node.runs_as_code(name)) {
            let sets = |param: &Text| {
                workflow.input(param).map_or(param == name, |input| input.ends.contains(&(position, index)))
            };
            if params.everywhere().keys().any(sets)
                || params.of_node(&node.id).is_some_and(|inputs| inputs.contains_key(name))
            {
                issues.push(rejection(name, &Closed::Code, CODE_INPUT_HINT).in_node(&node.id, "inputs"));
            }
        }
    }
    if issues.is_empty() { Ok(params) } else { Err(Issues(issues)) }
}

/// The hint for an input that is run as code.
const CODE_INPUT_HINT: &str =
    "write the code in the config of its node, or use a key with the scope `manage`";

/// The hint for a closed input.
const CLOSED_INPUT_HINT: &str = "leave it out, or use a key with the scope `manage`; the author of the document can open it under \
                       `inputs`";

struct InputChecker<'w> {
    workflow: &'w Workflow,
    open: OpenInputs<'w>,
    issues: Vec<Issue>,
}

impl InputChecker<'_> {
    /// Adds a value for every node that has the input. Skips connected inputs, whose value comes from the connection.
    fn add_to_all_nodes(&mut self, name: &Text, value: &Value, allowed: &mut Params) {
        let nodes = self.workflow.nodes().iter().enumerate().filter(|(_, node)| node.takes(name));
        let targets: Vec<_> =
            nodes.map(|(position, _)| (position, self.open.closed(position, name))).collect();
        let is_connected = |closed: &Option<Closed>| *closed == Some(Closed::Connected);
        let only_connected = targets.iter().all(|(_, closed)| is_connected(closed));
        let open = targets.iter().find(|(_, closed)| closed.is_none());
        let hint = match open {
            Some((position, _)) => {
                let id = &self.workflow.nodes()[*position].id;
                format!(
                    "send `{{\"{id}\": {{\"{name}\": ...}}}}` to set it only where the document leaves it open"
                )
            }
            None => CLOSED_INPUT_HINT.to_owned(),
        };
        for (position, closed) in &targets {
            match closed {
                Some(Closed::Connected) if !only_connected => {}
                Some(closed) => self.reject(*position, name, closed, &hint),
                None => allowed.set(self.workflow.nodes()[*position].id.clone(), name.clone(), value.clone()),
            }
        }
        if targets.is_empty() {
            allowed.set_everywhere(name.clone(), value.clone());
        }
    }

    fn reject(&mut self, node: usize, name: &str, closed: &Closed, hint: &str) {
        let id = &self.workflow.nodes()[node].id;
        let hint = if *closed == Closed::Code { CODE_INPUT_HINT } else { hint };
        self.issues.push(rejection(name, closed, hint).in_node(id, "inputs"));
    }
}

fn rejection(name: &str, closed: &Closed, hint: &str) -> Issue {
    let reason = match closed {
        Closed::Connected => "a connection feeds it".to_owned(),
        Closed::ConfiguredInside { input } => format!("the workflow inside sets `{input}` in its config"),
        Closed::Overrides { input } => format!("it would replace `{input}`, which the document sets"),
        Closed::Code => "it is run as code".to_owned(),
        Closed::SecretDestination => "a secret in the config of the node would be sent there".to_owned(),
        Closed::ChoosesTarget { role } => format!("it chooses the {}", role.noun().unwrap_or("target")),
        _ => "the document sets it in the config".to_owned(),
    };
    closed_issue(format!("this API key cannot set `{name}`: {reason}")).hint(hint)
}

fn closed_issue(message: String) -> Issue {
    Issue { kind: ErrorKind::Denied, ..Issue::error("param.closed", message) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_rights_of_an_execute_key_are_read_as_only_data() {
        for stored in ["open", "all_but_code"] {
            let rights: InputRights = serde_json::from_value(stored.into()).unwrap();
            assert_eq!(rights, InputRights::OnlyData, "{stored}");
        }
        assert_eq!(serde_json::to_value(InputRights::OnlyData).unwrap(), "open");
    }
}
