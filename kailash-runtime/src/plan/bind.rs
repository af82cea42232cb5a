//! Run parameters: checked against a plan before anything runs, then resolved to one value for each input.

use std::{collections::HashMap, sync::Arc};

use kailash_core::{
    Text, Value, Workflow, nearest,
    validate::{Issue, Issues},
    workflow::{DeclaredInput, Node, Params},
};

use super::{Plan, compile::position};

/// A run parameter's name and value.
type Named = (Text, Value);

/// Run parameters that go by name to nodes with open inputs, by node.
pub(crate) type Extra = Option<Arc<HashMap<u32, Arc<[Named]>>>>;

/// The value of each input that no connection feeds, for one run.
#[derive(Clone)]
pub(crate) struct Bound {
    pub(crate) values: Arc<[Option<Value>]>,
    extra: Extra,
    /// The positions in `values` that replace what a connection brings.
    replacing: Vec<u32>,
}

impl Bound {
    /// Whether any run parameter replaces the value of a connection.
    #[inline]
    pub(crate) fn replaces_any(&self) -> bool {
        !self.replacing.is_empty()
    }

    /// Whether the value at position `at` replaces the value of a connection.
    #[inline]
    pub(crate) fn replaces(&self, at: u32) -> bool {
        self.replacing.contains(&at)
    }

    /// The parameters that go by name to node `node` of the workflow.
    pub(crate) fn extra(&self, node: u32) -> Option<&Arc<[Named]>> {
        self.extra.as_ref()?.get(&node)
    }
}

impl Plan {
    /// Checks run parameters and resolves them: parameter > config > default.
    ///
    /// # Errors
    /// Every unknown node or name, value of a wrong kind, static parameter, and required input that nothing gives.
    pub(crate) fn bind(&self, params: &Params) -> Result<Bound, Issues> {
        if params.is_empty() {
            self.check_supplied(&self.template)?;
            let (values, extra) = (Arc::clone(&self.template), self.extra.clone());
            return Ok(Bound { values, extra, replacing: Vec::new() });
        }
        let mut values = self.template.to_vec();
        let mut replacing = Vec::new();
        let mut binding = Binding::new(&self.workflow, &self.bound_at, &mut values);
        binding.replacing = Some(&mut replacing);
        binding.start_with(&self.extra);
        let (extra, mut issues) = binding.take(params);
        if let Err(missing) = self.check_supplied(&values) {
            issues.extend(missing.0);
        }
        if issues.is_empty() {
            Ok(Bound { values: values.into(), extra, replacing })
        } else {
            Err(Issues(issues))
        }
    }

    fn check_supplied(&self, values: &[Option<Value>]) -> Result<(), Issues> {
        let is_missing =
            |(node, input): &&(u32, u32)| values[(self.bound_at[*node as usize] + input) as usize].is_none();
        let missing: Vec<_> = self.unsupplied.iter().filter(is_missing).copied().collect();
        let issues = missing_inputs(&self.workflow, &missing, values, &self.bound_at);
        if issues.is_empty() { Ok(()) } else { Err(Issues(issues)) }
    }
}

/// The problems of required inputs that nothing gives a value: those in `missing`, and those that the document declares.
pub(super) fn missing_inputs(
    workflow: &Workflow,
    missing: &[(u32, u32)],
    values: &[Option<Value>],
    bound_at: &[u32],
) -> Vec<Issue> {
    let has_value = |(node, input): &(usize, usize)| values[bound_at[*node] as usize + input].is_some();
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

/// What is wrong where nothing gives a required input its value.
fn missing_input(workflow: &Workflow, node: u32, input: u32) -> Issue {
    let index = node as usize;
    let described = &workflow.nodes()[index];
    let name = &described.inputs[input as usize];
    let issue = Issue::error("input.missing", format!("required input `{name}` has no value"));
    let hint = format!("connect it, set it in the config, or give the run parameter {}.{name}", described.id);
    issue.hint(hint).in_node(&described.id, &workflow.document().node_place(index))
}

/// Puts the run parameters that a document carries into `values`, as if its nodes' configs had them.
pub(super) fn document_parameters(
    workflow: &Workflow,
    bound_at: &[u32],
    values: &mut [Option<Value>],
) -> (Extra, Vec<Issue>) {
    let given = &workflow.document().parameters;
    if given.is_empty() && workflow.inputs().is_none() {
        return (None, Vec::new());
    }
    let mut binding = Binding::new(workflow, bound_at, values);
    binding.origin = "the document's parameters";
    for input in workflow.inputs().unwrap_or_default() {
        if let Some(default) = &input.draft.default {
            binding.declared(input, default);
        }
    }
    binding.take(&workflow.params(given.clone()))
}

/// Puts what a document and then a run give into `values`.
pub(super) fn parameters(
    workflow: &Workflow,
    bound_at: &[u32],
    values: &mut [Option<Value>],
    params: &Params,
) -> (Extra, Vec<Issue>) {
    let (extra, mut issues) = document_parameters(workflow, bound_at, values);
    let mut binding = Binding::new(workflow, bound_at, values);
    binding.start_with(&extra);
    let (extra, more) = binding.take(params);
    issues.extend(more);
    (extra, issues)
}

struct Binding<'p> {
    workflow: &'p Workflow,
    bound_at: &'p [u32],
    values: &'p mut [Option<Value>],
    positions: HashMap<&'p str, usize>,
    extra: HashMap<u32, Vec<Named>>,
    issues: Vec<Issue>,
    /// Where the parameters come from, as a place in messages.
    origin: &'static str,
    /// Collects the values that replace a connection; a flow has no such values.
    replacing: Option<&'p mut Vec<u32>>,
}

impl<'p> Binding<'p> {
    fn new(workflow: &'p Workflow, bound_at: &'p [u32], values: &'p mut [Option<Value>]) -> Self {
        let positions =
            workflow.nodes().iter().enumerate().map(|(at, node)| (node.id.as_str(), at)).collect();
        let (extra, issues) = (HashMap::new(), Vec::new());
        Self { workflow, bound_at, values, positions, extra, issues, origin: "parameters", replacing: None }
    }

    fn start_with(&mut self, extra: &Extra) {
        let known = extra.iter().flat_map(|extra| extra.iter());
        self.extra.extend(known.map(|(node, named)| (*node, named.to_vec())));
    }

    fn take(mut self, params: &Params) -> (Extra, Vec<Issue>) {
        let params = self.workflow.translate_params(params);
        self.everywhere(&params);
        self.nodes(&params);
        let extra: HashMap<_, _> = self.extra.into_iter().map(|(node, named)| (node, named.into())).collect();
        ((!extra.is_empty()).then(|| Arc::new(extra)), self.issues)
    }

    fn everywhere(&mut self, params: &Params) {
        let workflow = self.workflow;
        for (name, value) in params.everywhere() {
            if let Some(input) = workflow.input(name) {
                self.declared(input, value);
                continue;
            }
            let mut known = false;
            for (at, node) in workflow.nodes().iter().enumerate() {
                if node.inputs.contains(name) || node.config.ports.open_inputs && !is_static(node, name) {
                    known = true;
                    self.set(at, node, name, value);
                }
            }
            if !known {
                let issue = self.unknown_everywhere(name);
                self.issues.push(issue);
            }
        }
    }

    /// Gives the value of a declared input to its targets; null stands for none.
    fn declared(&mut self, input: &DeclaredInput, value: &Value) {
        if value.is_null() {
            return;
        }
        if let Err(error) = input.draft.check(value) {
            self.issues.push(Issue::from_error(&error).at(format!("inputs.{}", input.draft.name)));
            return;
        }
        for (at, index) in &input.ends {
            let node = &self.workflow.nodes()[*at];
            self.set(*at, node, &node.inputs[*index], value);
        }
    }

    fn unknown_everywhere(&self, name: &Text) -> Issue {
        let nodes = self.workflow.nodes();
        if nodes.iter().any(|node| is_static(node, name)) {
            return read_at_build(name).at(self.origin);
        }
        let issue = Issue::error("param.unknown", format!("no node has an input `{name}`")).at(self.origin);
        let ids = nodes.iter().map(|node| node.id.as_str());
        let names = nodes.iter().flat_map(|node| node.inputs.iter().map(Text::as_str));
        match nearest(name, ids.chain(names)) {
            Some(near) => issue.hint(format!("did you mean `{near}`?")),
            None => issue.hint("write node.name=value for one node, name=value for all that have it"),
        }
    }

    fn nodes(&mut self, params: &Params) {
        let workflow = self.workflow;
        for (id, inputs) in params.nodes() {
            let Some(at) = self.positions.get(id.as_str()).copied() else {
                let issue =
                    Issue::error("param.node.unknown", format!("there is no node `{id}`")).at(self.origin);
                let ids = workflow.nodes().iter().map(|node| node.id.as_str());
                self.issues.push(match nearest(id, ids) {
                    Some(near) => issue.hint(format!("did you mean `{near}`?")),
                    None => issue,
                });
                continue;
            };
            for (name, value) in inputs {
                self.set(at, &workflow.nodes()[at], name, value);
            }
        }
    }

    /// Lets a run parameter replace the connections into an input, as the SDK does in a workflow without cycles. Returns
    /// false if it cannot, because items flow over them.
    fn replace_connections(&mut self, at: usize, input: usize) -> bool {
        let workflow = self.workflow;
        if self.origin != "parameters"
            || !workflow.document().is_translated()
            || !workflow.cycles().is_empty()
        {
            return true;
        }
        let mut entering =
            workflow.edges().iter().filter(|edge| (edge.to, edge.input) == (at, input)).peekable();
        if entering.peek().is_none() {
            return true;
        }
        match &mut self.replacing {
            Some(replacing) if entering.all(|edge| edge.stream.is_none()) => {
                replacing.push(self.bound_at[at] + position(input));
                true
            }
            _ => false,
        }
    }

    fn set(&mut self, at: usize, node: &Node, name: &Text, value: &Value) {
        let ports = &node.config.ports;
        let Some(input) = node.inputs.iter().position(|input| input == name) else {
            if ports.open_inputs && !is_static(node, name) {
                let extra = self.extra.entry(position(at)).or_default();
                extra.retain(|(known, _)| known != name);
                extra.push((name.clone(), value.clone()));
            } else {
                self.issues.push(unknown(node, name).in_node(&node.id, self.origin));
            }
            return;
        };
        if !self.replace_connections(at, input) {
            let message =
                format!("items flow into `{name}` over a connection, which a run parameter cannot replace");
            let issue =
                Issue::error("param.connected", message).hint("leave out the connection or the parameter");
            self.issues.push(issue.in_node(&node.id, self.origin));
            return;
        }
        if let Some(declared) = ports.inputs.get(input)
            && !declared.kind.accepts(value)
            && (declared.required || !value.is_null())
        {
            let message = format!("`{name}` wants {}, not {}", declared.kind, value.kind());
            self.issues.push(Issue::error("param.kind", message).in_node(&node.id, self.origin));
            return;
        }
        self.values[self.bound_at[at] as usize + input] = Some(value.clone());
    }
}

fn is_static(node: &Node, name: &str) -> bool {
    !node.inputs.iter().any(|input| input == name)
        && node.registered.schema()["properties"].get(name).is_some()
}

fn read_at_build(name: &Text) -> Issue {
    let message = format!("`{name}` is read when the workflow is built, not at each run");
    Issue::error("param.static", message).hint("set it in the node's config")
}

fn unknown(node: &Node, name: &Text) -> Issue {
    if is_static(node, name) {
        return read_at_build(name);
    }
    let issue = Issue::error("param.unknown", format!("there is no input `{name}`"));
    match nearest(name, node.inputs.iter().map(Text::as_str)) {
        Some(near) => issue.hint(format!("did you mean `{near}`?")),
        None => issue,
    }
}
