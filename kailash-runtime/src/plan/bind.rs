//! Validates run parameters against a plan before the run starts and resolves one value per input.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use kailash_core::{
    Text, Value, Workflow, nearest,
    validate::{Issue, Issues, MISSPELT_INPUT, Severity},
    workflow::{DeclaredInput, Node, Params},
};

use super::{Plan, misspelt::misspelt_params, positions::position};

/// A run parameter's name and value.
type NamedParam = (Text, Value);

/// Run parameters that are passed by name to nodes with open inputs, keyed by node.
pub(crate) type ExtraParams = Option<Arc<HashMap<u32, Arc<[NamedParam]>>>>;

/// The value of each input that no connection feeds, for one run.
#[derive(Clone)]
pub(crate) struct BoundParams {
    pub(crate) values: Arc<[Option<Value>]>,
    extra: ExtraParams,
    /// The positions in `values` that override the value of a connection.
    overrides: Vec<u32>,
    /// Whether the run keeps two rules of earlier releases: no input joins its sources, and a cycle ends quietly at the
    /// default limit.
    pub(crate) began_before_0_3: bool,
}

impl BoundParams {
    /// Returns whether any run parameter overrides the value of a connection.
    #[inline]
    pub(crate) fn has_overrides(&self) -> bool {
        !self.overrides.is_empty()
    }

    /// Returns whether the value at position `index` overrides the value of a connection.
    #[inline]
    pub(crate) fn is_override(&self, index: u32) -> bool {
        self.overrides.contains(&index)
    }

    /// Returns the parameters that are passed by name to node `node` of the workflow.
    pub(crate) fn extra(&self, node: u32) -> Option<&Arc<[NamedParam]>> {
        self.extra.as_ref()?.get(&node)
    }
}

impl Plan {
    /// Checks run parameters and resolves them: parameter > config > default.
    ///
    /// # Errors
    /// Every unknown node or name, value of the wrong kind, static parameter, and required input or variable without a
    /// value.
    pub(crate) fn bind(&self, params: &Params) -> Result<BoundParams, Issues> {
        let (bound, mut issues) = self.resolve(params);
        if bound.extra.is_some() {
            issues.extend(misspelt_params(&self.workflow, params));
        }
        let misspelt = self.workflow.warnings().iter().filter(|issue| issue.code == MISSPELT_INPUT);
        for mut issue in misspelt.cloned() {
            issue.severity = Severity::Error;
            issues.push(issue);
        }
        // A rejected parameter may be the one that a variable lacks.
        let checks_variables = issues.is_empty();
        issues.extend(self.check_supplied(&bound.values));
        if checks_variables {
            self.check_variables(&bound, &mut issues);
        }
        if issues.is_empty() { Ok(bound) } else { Err(Issues(issues)) }
    }

    /// As [`Plan::bind`], for a run from a journal. Variables and spelling are not checked, because earlier releases
    /// started runs without those checks.
    pub(crate) fn bind_recorded(
        &self,
        params: &Params,
        began_before_0_3: bool,
    ) -> Result<BoundParams, Issues> {
        let (mut bound, mut issues) = self.resolve(params);
        bound.began_before_0_3 = began_before_0_3;
        issues.extend(self.check_supplied(&bound.values));
        if issues.is_empty() { Ok(bound) } else { Err(Issues(issues)) }
    }

    fn resolve(&self, params: &Params) -> (BoundParams, Vec<Issue>) {
        if params.is_empty() {
            let values = Arc::clone(&self.template);
            let extra = self.extra.clone();
            return (
                BoundParams { values, extra, overrides: Vec::new(), began_before_0_3: false },
                Vec::new(),
            );
        }
        let mut values = self.template.to_vec();
        let mut overrides = Vec::new();
        let mut binder = ParamBinder::new(&self.workflow, &self.input_offsets, &mut values);
        binder.overrides = Some(&mut overrides);
        binder.extend_extra(&self.extra);
        let (extra, issues) = binder.bind(params);
        (BoundParams { values: values.into(), extra, overrides, began_before_0_3: false }, issues)
    }

    fn check_supplied(&self, values: &[Option<Value>]) -> Vec<Issue> {
        let is_missing = |(node, input): &&(u32, u32)| {
            values[(self.input_offsets[*node as usize] + input) as usize].is_none()
        };
        let missing: Vec<_> = self.unsupplied.iter().filter(is_missing).copied().collect();
        missing_inputs(&self.workflow, &missing, values, &self.input_offsets)
    }
}

/// Reports required inputs without a value: those in `missing`, and those that the document declares.
pub(super) fn missing_inputs(
    workflow: &Workflow,
    missing: &[(u32, u32)],
    values: &[Option<Value>],
    input_offsets: &[u32],
) -> Vec<Issue> {
    let has_value = |(node, input): &(usize, usize)| values[input_offsets[*node] as usize + input].is_some();
    let declared = workflow.inputs().unwrap_or_default().iter();
    let declared: Vec<_> =
        declared.filter(|input| input.required && !input.ends.iter().all(has_value)).collect();
    let is_declared = |(node, input): &(u32, u32)| {
        declared.iter().any(|declared| declared.ends.contains(&(*node as usize, *input as usize)))
    };
    let others = missing.iter().filter(|end| !is_declared(end));
    let others = others.map(|(node, input)| missing_input(workflow, *node, *input));
    declared.iter().map(|input| input.missing()).chain(others).collect()
}

/// Returns the issue for a required input without a value.
fn missing_input(workflow: &Workflow, node: u32, input: u32) -> Issue {
    let index = node as usize;
    let definition = &workflow.nodes()[index];
    let name = &definition.inputs[input as usize];
    let issue = Issue::error("input.missing", format!("required input `{name}` has no value"));
    let hint =
        format!("connect it, set it in the config, or pass the run parameter {}.{name}", definition.id);
    issue.hint(hint).in_node(&definition.id, &workflow.document().node_place(index))
}

/// Writes the document's own run parameters into `values`, as if they were part of the node configs.
pub(super) fn bind_document_params(
    workflow: &Workflow,
    input_offsets: &[u32],
    values: &mut [Option<Value>],
) -> (ExtraParams, Vec<Issue>) {
    let supplied = &workflow.document().parameters;
    if supplied.is_empty() && workflow.inputs().is_none() {
        return (None, Vec::new());
    }
    let mut binder = ParamBinder::new(workflow, input_offsets, values);
    binder.origin = "the document's parameters";
    for input in workflow.inputs().unwrap_or_default() {
        if let Some(default) = &input.draft.default {
            binder.bind_declared(input, default);
        }
    }
    binder.bind(&workflow.params(supplied.clone()))
}

/// Writes the document's parameters and then the run's parameters into `values`.
pub(super) fn bind_params(
    workflow: &Workflow,
    input_offsets: &[u32],
    values: &mut [Option<Value>],
    params: &Params,
) -> (ExtraParams, Vec<Issue>) {
    let (extra, mut issues) = bind_document_params(workflow, input_offsets, values);
    let mut binder = ParamBinder::new(workflow, input_offsets, values);
    binder.extend_extra(&extra);
    let (extra, run_issues) = binder.bind(params);
    issues.extend(run_issues);
    (extra, issues)
}

struct ParamBinder<'p> {
    workflow: &'p Workflow,
    input_offsets: &'p [u32],
    values: &'p mut [Option<Value>],
    positions: HashMap<&'p str, usize>,
    extra: HashMap<u32, Vec<NamedParam>>,
    issues: Vec<Issue>,
    /// The source of the parameters, used as the location in issues.
    origin: &'static str,
    /// Collects the values that override a connection. A flow has no such values.
    overrides: Option<&'p mut Vec<u32>>,
}

impl<'p> ParamBinder<'p> {
    fn new(workflow: &'p Workflow, input_offsets: &'p [u32], values: &'p mut [Option<Value>]) -> Self {
        let positions = workflow
            .nodes()
            .iter()
            .enumerate()
            .map(|(node_index, node)| (node.id.as_str(), node_index))
            .collect();
        let extra = HashMap::new();
        let issues = Vec::new();
        Self {
            workflow,
            input_offsets,
            values,
            positions,
            extra,
            issues,
            origin: "parameters",
            overrides: None,
        }
    }

    fn extend_extra(&mut self, extra: &ExtraParams) {
        let existing = extra.iter().flat_map(|extra| extra.iter());
        self.extra.extend(existing.map(|(node, named)| (*node, named.to_vec())));
    }

    fn bind(mut self, params: &Params) -> (ExtraParams, Vec<Issue>) {
        if let Err(error) = params.check_conversions() {
            self.issues.push(Issue::from_error(&error).at(self.origin));
        }

        let params = self.workflow.translate_params(params);
        self.bind_global(&params);
        self.bind_per_node(&params);
        let extra: HashMap<_, _> =
            self.extra.into_iter().map(|(node, named)| (node, last_of_each(named))).collect();
        ((!extra.is_empty()).then(|| Arc::new(extra)), self.issues)
    }

    fn wants_issues(&self) -> bool {
        self.issues.len() < Issues::ENOUGH
    }

    fn bind_global(&mut self, params: &Params) {
        let workflow = self.workflow;
        for (name, value) in params.everywhere() {
            if let Some(input) = workflow.input(name) {
                self.bind_declared(input, value);
                continue;
            }
            let mut matched = false;
            for (node_index, node) in workflow.nodes().iter().enumerate() {
                if node.inputs.contains(name) || node.config.ports.open_inputs && !is_static(node, name) {
                    matched = true;
                    self.set(node_index, node, name, value);
                }
            }
            if !matched && self.wants_issues() {
                let issue = self.unknown_global_issue(name);
                self.issues.push(issue);
            }
        }
    }

    /// Assigns the value of a declared input to its targets. Null means no value.
    fn bind_declared(&mut self, input: &DeclaredInput, value: &Value) {
        if value.is_null() {
            return;
        }
        if let Err(error) = input.draft.check(value) {
            self.issues.push(Issue::from_error(&error).at(format!("inputs.{}", input.draft.name)));
            return;
        }
        for (node_index, index) in &input.ends {
            let node = &self.workflow.nodes()[*node_index];
            self.set(*node_index, node, &node.inputs[*index], value);
        }
    }

    fn unknown_global_issue(&self, name: &Text) -> Issue {
        let nodes = self.workflow.nodes();
        if nodes.iter().any(|node| is_static(node, name)) {
            return static_param_issue(name).at(self.origin);
        }
        let issue = Issue::error("param.unknown", format!("no node has an input `{name}`")).at(self.origin);
        let ids = nodes.iter().map(|node| node.id.as_str());
        let names = nodes.iter().flat_map(|node| node.inputs.iter().map(Text::as_str));
        match nearest(name, ids.chain(names)) {
            Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
            None => issue.hint("write node.name=value for one node, name=value for all that have it"),
        }
    }

    fn bind_per_node(&mut self, params: &Params) {
        let workflow = self.workflow;
        for (id, inputs) in params.nodes() {
            if !self.wants_issues() {
                return;
            }
            let Some(node_index) = self.positions.get(id.as_str()).copied() else {
                let issue =
                    Issue::error("param.node.unknown", format!("there is no node `{id}`")).at(self.origin);
                let ids = workflow.nodes().iter().map(|node| node.id.as_str());
                self.issues.push(match nearest(id, ids) {
                    Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
                    None => issue,
                });
                continue;
            };
            for (name, value) in inputs {
                self.set(node_index, &workflow.nodes()[node_index], name, value);
            }
        }
    }

    /// Lets a run parameter override the connections into an input, as the SDK does in a workflow without cycles.
    /// Returns `false` if the connections carry streams and cannot be overridden.
    fn replace_connections(&mut self, node_index: usize, input: usize) -> bool {
        let workflow = self.workflow;
        if self.origin != "parameters"
            || !workflow.document().is_translated()
            || !workflow.cycles().is_empty()
        {
            return true;
        }
        let mut incoming =
            workflow.edges().iter().filter(|edge| (edge.to, edge.input) == (node_index, input)).peekable();
        if incoming.peek().is_none() {
            return true;
        }
        match &mut self.overrides {
            Some(overrides) if incoming.all(|edge| edge.stream.is_none()) => {
                overrides.push(self.input_offsets[node_index] + position(input));
                true
            }
            _ => false,
        }
    }

    fn set(&mut self, node_index: usize, node: &Node, name: &Text, value: &Value) {
        let ports = &node.config.ports;
        let Some(input) = node.inputs.iter().position(|input| input == name) else {
            if ports.open_inputs && !is_static(node, name) {
                let extra = self.extra.entry(position(node_index)).or_default();
                extra.push((name.clone(), value.clone()));
            } else if self.wants_issues() {
                self.issues.push(unknown_input_issue(node, name).in_node(&node.id, self.origin));
            }
            return;
        };
        if !self.replace_connections(node_index, input) {
            let message = format!(
                "`{name}` receives a stream of items over a connection, which a run parameter cannot replace"
            );
            let issue =
                Issue::error("param.connected", message).hint("remove the connection or the parameter");
            self.issues.push(issue.in_node(&node.id, self.origin));
            return;
        }
        if let Some(declared) = ports.inputs.get(input)
            && !node.accepted_kind(input).accepts(value)
            && (declared.required || !value.is_null())
        {
            let message = format!("`{name}` expects {}, not {}", declared.kind, value.kind());
            self.issues.push(Issue::error("param.kind", message).in_node(&node.id, self.origin));
            return;
        }
        self.values[self.input_offsets[node_index] as usize + input] = Some(value.clone());
    }
}

/// Keeps the last value of each name.
fn last_of_each(mut params: Vec<NamedParam>) -> Arc<[NamedParam]> {
    if params.len() > 1 {
        let mut names = HashSet::with_capacity(params.len());
        params.reverse();
        params.retain(|(name, _)| names.insert(name.clone()));
        params.reverse();
    }
    params.into()
}

fn is_static(node: &Node, name: &str) -> bool {
    !node.inputs.iter().any(|input| input == name)
        && node.registered.schema()["properties"].get(name).is_some()
}

fn static_param_issue(name: &Text) -> Issue {
    let message = format!("`{name}` is read when the workflow is built, not at each run");
    Issue::error("param.static", message).hint("set it in the node's config")
}

fn unknown_input_issue(node: &Node, name: &Text) -> Issue {
    if is_static(node, name) {
        return static_param_issue(name);
    }
    let issue = Issue::error("param.unknown", format!("there is no input `{name}`"));
    match nearest(name, node.inputs.iter().map(Text::as_str)) {
        Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
        None => issue,
    }
}
