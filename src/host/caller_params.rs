//! What a caller sends for the inputs of a run, checked against what the caller may set.

use kailash_core::{
    ErrorKind, Map, Text, Value, Workflow,
    validate::{Issue, Issues},
    workflow::{Closed, OpenInputs, Params},
};

/// Which inputs a caller may set of a workflow that does not declare them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InputRights {
    /// All of them: whoever may change the document gains nothing by overriding it.
    All,
    /// All but those that are run as code.
    AllButCode,
    /// Those that the document neither connects nor configures, and that are not run as code.
    Open,
}

/// The run parameters that `given` stands for: `{node: {input: value}}`, or `{name: value}` for every node that has the input.
///
/// # Errors
/// Kind `Denied`, code `param.closed`, for each input that the caller may not set; where the document declares its inputs,
/// also code `param.unknown` for names that it does not know.
pub(crate) fn params(workflow: &Workflow, given: Map, rights: InputRights) -> Result<Params, Issues> {
    if rights != InputRights::All {
        check_connected_code(workflow)?;
    }
    if workflow.inputs().is_some() {
        let params = workflow.declared_params(given)?;
        return if rights == InputRights::All { Ok(params) } else { without_code(workflow, params) };
    }
    let params = workflow.params(given);
    if rights == InputRights::All || params.is_empty() {
        return Ok(params);
    }
    // The run translates the SDK's names of inputs, so the check must see them as the run will.
    let params = workflow.translate_params(&params);
    if rights == InputRights::AllButCode {
        return without_code(workflow, params.into_owned());
    }
    let mut check = Check { workflow, open: OpenInputs::of(workflow), issues: Vec::new() };
    for (id, inputs) in params.nodes() {
        // A node or an input that does not exist is reported with all other problems when the run is prepared.
        let Some(node) = workflow.position(id) else { continue };
        for name in inputs.keys() {
            if let Some(closed) = check.open.closed(node, name) {
                check.refuse(node, name, &closed, WAY_OUT);
            }
        }
    }
    let mut allowed = Params::new();
    for (name, value) in params.everywhere() {
        check.everywhere(name, value, &mut allowed);
    }
    for (id, inputs) in params.nodes() {
        for (name, value) in inputs {
            allowed.set(id.clone(), name.clone(), value.clone());
        }
    }
    if check.issues.is_empty() { Ok(allowed) } else { Err(Issues(check.issues)) }
}

/// Refuses a workflow in which the data of a caller could become code.
///
/// # Errors
/// Kind `Denied`, code `param.closed`.
pub(crate) fn check_connected_code(workflow: &Workflow) -> Result<(), Issues> {
    let Some(input) = workflow.connected_code() else { return Ok(()) };
    let message = format!(
        "this API key cannot give data to this workflow: `{input}` is code and arrives over a connection"
    );
    Err(Issues(vec![closed_issue(message).hint(CODE_WAY_OUT)]))
}

/// `params`, unless one of them is run as code.
fn without_code(workflow: &Workflow, params: Params) -> Result<Params, Issues> {
    let mut issues = Vec::new();
    for (at, node) in workflow.nodes().iter().enumerate() {
        for (index, name) in node.inputs.iter().enumerate().filter(|(_, name)| node.runs_as_code(name)) {
            let sets = |given: &Text| {
                workflow.input(given).map_or(given == name, |input| input.ends.contains(&(at, index)))
            };
            if params.everywhere().keys().any(sets)
                || params.of_node(&node.id).is_some_and(|given| given.contains_key(name))
            {
                issues.push(refusal(name, &Closed::Code, CODE_WAY_OUT).in_node(&node.id, "inputs"));
            }
        }
    }
    if issues.is_empty() { Ok(params) } else { Err(Issues(issues)) }
}

/// What a caller can do about an input that is run as code.
const CODE_WAY_OUT: &str = "write the code in the config of its node, or use a key with the scope `manage`";

/// What a caller can do about a closed input.
const WAY_OUT: &str = "leave it out, or use a key with the scope `manage`; the author of the document can open it under \
                       `inputs`";

struct Check<'w> {
    workflow: &'w Workflow,
    open: OpenInputs<'w>,
    issues: Vec<Issue>,
}

impl Check<'_> {
    /// Adds a value for every node that has the input. Connected inputs are left out: their value comes from the connection.
    fn everywhere(&mut self, name: &Text, value: &Value, allowed: &mut Params) {
        let nodes = self.workflow.nodes().iter().enumerate().filter(|(_, node)| node.takes(name));
        let reached: Vec<_> = nodes.map(|(at, _)| (at, self.open.closed(at, name))).collect();
        let is_connected = |closed: &Option<Closed>| *closed == Some(Closed::Connected);
        let only_connected = reached.iter().all(|(_, closed)| is_connected(closed));
        let open = reached.iter().find(|(_, closed)| closed.is_none());
        let hint = match open {
            Some((at, _)) => {
                let id = &self.workflow.nodes()[*at].id;
                format!(
                    "send `{{\"{id}\": {{\"{name}\": ...}}}}` to set it only where the document leaves it open"
                )
            }
            None => WAY_OUT.to_owned(),
        };
        for (at, closed) in &reached {
            match closed {
                Some(Closed::Connected) if !only_connected => {}
                Some(closed) => self.refuse(*at, name, closed, &hint),
                None => allowed.set(self.workflow.nodes()[*at].id.clone(), name.clone(), value.clone()),
            }
        }
        if reached.is_empty() {
            allowed.set_everywhere(name.clone(), value.clone());
        }
    }

    fn refuse(&mut self, node: usize, name: &str, closed: &Closed, hint: &str) {
        let id = &self.workflow.nodes()[node].id;
        let hint = if *closed == Closed::Code { CODE_WAY_OUT } else { hint };
        self.issues.push(refusal(name, closed, hint).in_node(id, "inputs"));
    }
}

fn refusal(name: &str, closed: &Closed, hint: &str) -> Issue {
    let reason = match closed {
        Closed::Connected => "a connection feeds it".to_owned(),
        Closed::ConfiguredInside { input } => format!("the workflow inside sets `{input}` in its config"),
        Closed::Overrides { input } => format!("it would replace `{input}`, which the document sets"),
        Closed::Code => "it is run as code".to_owned(),
        Closed::SecretDestination => "a secret in the config of the node would be sent there".to_owned(),
        _ => "the document sets it in the config".to_owned(),
    };
    closed_issue(format!("this API key cannot set `{name}`: {reason}")).hint(hint)
}

fn closed_issue(message: String) -> Issue {
    Issue { kind: ErrorKind::Denied, ..Issue::error("param.closed", message) }
}
