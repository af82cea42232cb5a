//! The variables that nodes read by name, and those that only a run parameter can supply.

mod certainty;
mod input_set;
mod sources;

use self::sources::MAX_WARNINGS;
pub(crate) use self::sources::VariableSources;
use super::{Node, Params, Workflow};
use crate::{
    Map, Text,
    expr::{Variable, available_names},
    node::{Feed, Input, Repeat, SagaPart, Scope},
    validate::{Issue, Severity},
};

/// A variable of a node that has neither a connection nor a value in the config.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct UnconnectedVariable {
    /// The index of the node.
    pub node: usize,
    /// The name of the variable. For a nested workflow, the name of the node's input that feeds it.
    pub name: Text,
    /// The index in the node's `inputs`, if it is among them.
    pub input: Option<usize>,
    /// The declared input that targets it.
    pub declared: Option<Text>,
    /// Whether no run succeeds unless a run parameter sets it: the node always runs and always needs it, and the
    /// document has no value for it.
    pub required: bool,
    /// The error of every run, if the variable is inside a nested workflow and no input of the node feeds it.
    unreachable: Option<Box<Issue>>,
}

impl UnconnectedVariable {
    /// Returns whether a run parameter for the node can reach the variable.
    #[must_use]
    pub fn is_settable(&self, workflow: &Workflow) -> bool {
        self.unreachable.is_none() && (self.input.is_some() || workflow.nodes()[self.node].takes(&self.name))
    }

    /// Returns whether the variable is inside a nested workflow, where no input of the node feeds it.
    #[must_use]
    pub fn is_enclosed(&self) -> bool {
        self.unreachable.is_some()
    }

    /// Returns the issue for a run that has no value for the variable. `supplied` names the inputs of the node that do
    /// have a value without a connection.
    #[must_use]
    pub fn missing(&self, workflow: &Workflow, supplied: &[&str]) -> Issue {
        if let Some(declared) = self.declared.as_ref().and_then(|name| workflow.input(name)) {
            return declared.missing();
        }
        let remedy = match self.is_settable(workflow) {
            true if workflow.inputs().is_some() => "connect it, or declare an input for it".to_owned(),
            true => format!(
                "connect it, or pass the run parameter {}.{}",
                workflow.nodes()[self.node].id,
                self.name
            ),
            false => "connect it".to_owned(),
        };
        let id = &workflow.nodes()[self.node].id;
        self.issue(workflow, supplied, &remedy).in_node(id, &workflow.document().node_place(self.node))
    }

    /// Returns the issue without a location.
    fn issue(&self, workflow: &Workflow, supplied: &[&str], remedy: &str) -> Issue {
        if let Some(issue) = &self.unreachable {
            return Issue::clone(issue);
        }
        let node = &workflow.nodes()[self.node];
        let incoming = workflow.edges().iter().filter(|edge| edge.to == self.node);
        let connected = incoming.map(|edge| node.inputs[edge.input].as_str());
        let mut available: Vec<&str> = connected.chain(supplied.iter().copied()).collect();
        available.sort_unstable();
        available.dedup();
        let names = available_names("variables", &self.name, &available);
        Issue::error("input.missing", format!("the variable `{}` has no value", self.name))
            .hint(format!("{names}; {remedy}"))
    }
}

impl Node {
    /// Returns the inputs that the node reads by name, such as the free variables of an `Expression`.
    #[must_use]
    pub fn variables(&self) -> &[Variable] {
        self.config
            .computed
            .as_ref()
            .map_or_else(|| self.config.node.variables(), |computed| &computed.variables)
    }

    fn input_index(&self, name: &str) -> Option<usize> {
        self.inputs.iter().position(|input| input == name)
    }
}

impl Workflow {
    /// Returns the variables that have neither a connection nor a value in the config, in the order of their nodes.
    /// Of the variables of nested workflows, it includes those that the nested workflow always needs.
    #[must_use]
    pub fn unconnected_variables(&self) -> Vec<UnconnectedVariable> {
        // A run without a required input is rejected anyway.
        unconnected_variables(self, &|_, _| true)
    }

    /// Returns whether the workflow declares its inputs or outputs. A run of such a workflow is refused if a required
    /// variable has no value. In any other workflow only that node fails, as in release 0.1.0.
    #[must_use]
    pub fn has_signature(&self) -> bool {
        self.inputs().is_some() || self.outputs().is_some()
    }

    /// Returns a warning for each required variable that `params` do not set, unless the run is refused for them.
    #[must_use]
    pub fn variable_warnings(&self, params: &Params) -> Vec<Issue> {
        if self.has_signature() {
            return Vec::new();
        }
        let params = self.translate_params(params);
        let supplied = |variable: &UnconnectedVariable| -> Vec<&str> {
            let of_node = params.of_node(&self.nodes()[variable.node].id).into_iter().flat_map(Map::keys);
            of_node.chain(params.everywhere().keys()).map(Text::as_str).collect()
        };
        let mut variables = self.unconnected_variables();
        variables.retain(|variable| {
            variable.required
                && (variable.is_enclosed() || !supplied(variable).contains(&variable.name.as_str()))
        });
        let issues =
            variables.iter().take(MAX_WARNINGS).map(|variable| variable.missing(self, &supplied(variable)));
        issues.map(|issue| Issue { severity: Severity::Warning, ..issue }).collect()
    }
}

/// `is_supplied` tells whether a required, unconnected (node, input) is sure to have a value.
fn unconnected_variables(
    workflow: &Workflow,
    is_supplied: &dyn Fn(usize, usize) -> bool,
) -> Vec<UnconnectedVariable> {
    let nodes = workflow.nodes();
    if nodes.iter().all(|node| node.variables().is_empty() && node.config.scope().is_none()) {
        return Vec::new();
    }
    let sources = VariableSources::new(workflow.document(), nodes, workflow.edges(), workflow.inputs());
    let mut found = Vec::new();
    for (index, node) in nodes.iter().enumerate() {
        let (fed, unreachable) =
            node.config.scope().map(|scope| nested_needs(node, scope)).unwrap_or_default();
        for variable in node.variables().iter().chain(&fed) {
            let input = node.input_index(&variable.name);
            // A required port is checked as such.
            let is_port =
                |input| node.config.ports.inputs.get(input).is_some_and(|port: &Input| port.required);
            if input.is_some_and(|input| sources.is_bound(index, input) || is_port(input)) {
                continue;
            }
            found.push(UnconnectedVariable {
                node: index,
                name: variable.name.clone(),
                input,
                declared: sources.declaration(index, input).map(|input| input.draft.name.clone()),
                required: variable.required && !sources.has_default(index, &variable.name),
                unreachable: None,
            });
        }
        found.extend(unreachable.map(|(name, issue)| {
            let unreachable = Some(Box::new(issue));
            UnconnectedVariable {
                node: index,
                name,
                input: None,
                declared: None,
                required: true,
                unreachable,
            }
        }));
    }
    if found.iter().any(|variable| variable.required) {
        let certain = certainty::certain_nodes(workflow, &sources.connected, is_supplied);
        for variable in &mut found {
            variable.required &= certain[variable.node];
        }
    }
    found
}

/// Returns the inputs of `node` that its nested workflow always needs, and the first such variable that no input feeds.
fn nested_needs(node: &Node, scope: &Scope) -> (Vec<Variable>, Option<(Text, Issue)>) {
    // A foreach may have no items, and an error output makes a failure harmless.
    if !matches!(scope.repeat, Repeat::Once { error_at: None, .. } | Repeat::Saga(SagaPart::Whole)) {
        return (Vec::new(), None);
    }
    let inner = &scope.workflow;
    let feeds_of = |index: usize| scope.feeds.iter().filter(move |feed| feed.node == inner.nodes()[index].id);
    let feed =
        |index: usize, name: &Text| -> Option<&Feed> { feeds_of(index).rfind(|feed| feed.input == *name) };
    let is_supplied = |index: usize, input: usize| {
        let outer = feed(index, &inner.nodes()[index].inputs[input]);
        outer.and_then(|feed| node.config.ports.inputs.get(feed.outer)).is_some_and(|port| port.required)
    };
    let mut fed = Vec::new();
    let mut unreachable = None;
    for variable in unconnected_variables(inner, &is_supplied).iter().filter(|variable| variable.required) {
        match feed(variable.node, &variable.name).filter(|_| !variable.is_enclosed()) {
            Some(feed) => fed.extend(node.inputs.get(feed.outer).cloned().map(Variable::required)),
            None if unreachable.is_none() => {
                let supplied: Vec<&str> = feeds_of(variable.node).map(|feed| feed.input.as_str()).collect();
                let mut issue = variable.issue(inner, &supplied, "connect it, or map an input to it");
                issue.message =
                    format!("inner node `{}`: {}", inner.nodes()[variable.node].id, issue.message);
                unreachable = Some((variable.name.clone(), issue));
            }
            None => {}
        }
    }
    fed.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    fed.dedup();
    (fed, unreachable)
}

/// Whether the config or the default of its port gives `input` of `node` a value.
fn has_config_value(node: &Node, input: usize) -> bool {
    node.config.inputs.get(input).is_some_and(Option::is_some)
        || node.config.ports.inputs.get(input).is_some_and(|port| port.default.is_some())
}
