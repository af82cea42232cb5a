//! Loads and validates the nested workflow of a `Workflow` or `ForEach` node, and maps its ports.

use std::{
    collections::{HashMap, HashSet},
    fs::File,
    io::Read,
};

use kailash_core::{
    Error, Kind, Path, Registry, Text, Value, Workflow, WorkflowBuilder,
    format::{self, Syntax},
    nearest,
    node::{Effect, Feed, Input, Output, Setup, Tap, TextSyntax},
    subflow::{self, SubflowFiles},
    validate::{Issue, Issues},
    workflow::{DeclaredOutput, Dialect, Document, InputDraft, InputType, Node, Params},
};

use super::mapping::PortRef;

/// An input of the outer node and the inner inputs that receive its value.
pub(super) struct MappedInput {
    pub(super) name: Text,
    pub(super) ends: Vec<PortRef>,
}

/// Loads the inner document from the config or a file. Reports issues to `setup`.
pub(super) fn load_document(
    inline: Option<&Value>,
    file: Option<&str>,
    setup: &mut Setup<'_>,
) -> Option<Document> {
    let read = match (inline, file) {
        // The enclosing document determines the defaults.
        (Some(inline), None) => {
            format::document_of(&with_enclosing_format(inline, setup)).map(|mut inner| {
                inner.dialect = Dialect::Own;
                inner
            })
        }
        (None, Some(file)) => setup.nesting.document_in(file, |path| read_file(path, setup.registry)),
        _ => {
            let message = "exactly one of `workflow` and `workflow_file` is needed";
            setup.issues.push(Issue::error("workflow.source", message).in_config());
            return None;
        }
    };
    read.map_err(|issues| report(issues.0, file, setup)).ok()
}

/// Returns the syntax of a parameter of a node whose author names its inputs. A `code` is then data, such as a zip code.
pub(super) fn syntax(parameter: &str) -> TextSyntax {
    if parameter == "code" { TextSyntax::Plain } else { TextSyntax::of_name(parameter) }
}

/// Gives an inline document without a `format` that of an enclosing one in the short form.
fn with_enclosing_format(inline: &Value, setup: &mut Setup<'_>) -> Value {
    let fields =
        inline.as_map().filter(|fields| setup.nesting.is_short_form() && !fields.contains_key("format"));
    let Some(mut fields) = fields.cloned() else { return without_unversioned_outputs(inline, setup) };
    fields.insert("format", format::SHORT_FORMAT.to_string());
    fields.into()
}

/// Removes `outputs` from an inline document without a `format`, with a warning. It is not an error, because release
/// 0.1.0 stored such documents verbatim inside their enclosing ones.
fn without_unversioned_outputs(inline: &Value, setup: &mut Setup<'_>) -> Value {
    let fields =
        inline.as_map().filter(|fields| fields.contains_key("outputs") && !fields.contains_key("format"));
    let Some(mut fields) = fields.cloned() else { return inline.clone() };
    fields.remove("outputs");
    let issue =
        Issue::warning("workflow.inner.outputs", "`outputs` has no effect without the field `format`");
    let hint = "write the inner document in the native format with `format: \"1.1\"`, or remove `outputs`";
    setup.issues.push(issue.hint(hint).at("config.workflow.outputs"));
    fields.into()
}

fn read_file(path: &std::path::Path, registry: &Registry) -> Result<Document, Issues> {
    registry.check_file(path)?;

    let failed = |error| Error::io(path, error);
    let mut text = String::new();
    // Read one byte more than the limit, regardless of the size that the file reports.
    let max_bytes = format::MAX_TEXT as u64 + 1;
    File::open(path).and_then(|file| file.take(max_bytes).read_to_string(&mut text)).map_err(failed)?;
    let mut document = format::read(&text, Syntax::of_path(path))?;
    subflow::expand(&mut document, path, registry, &mut SubflowFiles::default())?;
    document.set_file(path);
    Ok(document)
}

/// Validates the inner document and reports errors and warnings to `setup`. `fed` lists the inputs that the outer node
/// provides. `file` is the source file, if any.
pub(super) fn build_workflow(
    document: Document,
    fed: &[PortRef],
    file: Option<&str>,
    setup: &mut Setup<'_>,
) -> Option<Workflow> {
    let built = WorkflowBuilder::from(document).build_inner(setup.registry, &setup.nesting.inner(), fed);
    match built {
        Ok(workflow) => {
            report(workflow.warnings().to_vec(), file, setup);
            setup.effect = effect(&workflow);
            Some(workflow)
        }
        Err(issues) => {
            report(issues.0, file, setup);
            None
        }
    }
}

/// Reports issues of the inner workflow as issues of the outer node. A location in a separate file does not exist in
/// the outer document, so it moves into the message.
fn report(issues: Vec<Issue>, file: Option<&str>, setup: &mut Setup<'_>) {
    for mut issue in issues {
        if let Some(node) = issue.node.take() {
            issue.message = format!("inner node `{node}`: {}", issue.message);
        }
        issue.place = Some(match (file, issue.place) {
            (Some(file), inner) => {
                let inner = inner.map(|inner| format!(" {inner}")).unwrap_or_default();
                issue.message = format!("{file}{inner}: {}", issue.message);
                "config.workflow_file".to_owned()
            }
            (None, Some(inner)) => format!("config.workflow.{inner}"),
            (None, None) => "config.workflow".to_owned(),
        });
        setup.issues.push(issue);
    }
}

/// Returns the strongest effect of the workflow's nodes.
pub(super) fn effect(workflow: &Workflow) -> Effect {
    let has = |effect| workflow.nodes().iter().any(|node| node.config.effect == effect);
    if has(Effect::Effectful) {
        Effect::Effectful
    } else if has(Effect::Idempotent) {
        Effect::Idempotent
    } else {
        Effect::Pure
    }
}

/// An inner workflow with lookup tables for its nodes and connections.
pub(super) struct NestedWorkflowIndex<'w> {
    workflow: &'w Workflow,
    positions: HashMap<&'w str, usize>,
    parameters: Params,
    /// The inputs, as (node, input), that a forward connection feeds.
    connected: HashSet<(usize, usize)>,
    /// The inputs that a back edge feeds.
    fed_back: HashSet<(usize, usize)>,
    /// The nodes that have a successor.
    has_successor: HashSet<usize>,
}

impl<'w> NestedWorkflowIndex<'w> {
    pub(super) fn new(workflow: &'w Workflow) -> Self {
        let positions: HashMap<&str, usize> = workflow
            .nodes()
            .iter()
            .enumerate()
            .map(|(position, node)| (node.id.as_str(), position))
            .collect();
        let values = workflow.document().parameters.clone();
        let parameters = Params::from_map(values, |name| positions.contains_key(name));
        let (forward, back): (Vec<_>, Vec<_>) =
            workflow.edges().iter().partition(|edge| edge.cycle.is_none());
        Self {
            workflow,
            positions,
            parameters,
            connected: forward.iter().map(|edge| (edge.to, edge.input)).collect(),
            fed_back: back.iter().map(|edge| (edge.to, edge.input)).collect(),
            has_successor: forward.iter().map(|edge| edge.from).collect(),
        }
    }

    /// Returns whether the input requires a value from the outer node.
    pub(super) fn needs_value(&self, position: usize, input: usize) -> bool {
        let node = &self.workflow.nodes()[position];
        let Some(declared) = node.config.ports.inputs.get(input) else { return false };
        let of_node = self.parameters.of_node(&node.id).and_then(|values| values.get(&declared.name));
        declared.required
            && declared.default.is_none()
            && node.config.inputs[input].is_none()
            && of_node.or_else(|| self.parameters.everywhere().get(&declared.name)).is_none()
            && ![&self.connected, &self.fed_back].iter().any(|fed| fed.contains(&(position, input)))
    }

    fn node(&self, id: &str, location: &str, setup: &mut Setup<'_>) -> Option<(usize, &'w Node)> {
        let position = self.positions.get(id).copied();
        if position.is_none() {
            let message = format!("the inner workflow has no node `{id}`");
            let candidates = self.workflow.nodes().iter().map(|node| node.id.as_str());
            setup.issues.push(
                with_nearest(Issue::error("workflow.node.unknown", message), id, candidates).at(location),
            );
        }
        position.map(|position| (position, &self.workflow.nodes()[position]))
    }
}

/// Returns the inputs that the inner document declares. Without a declaration, returns every unconnected inner input as
/// an outer input named `{node}_{input}`.
pub(super) fn all_inputs(nested: &NestedWorkflowIndex<'_>) -> Vec<MappedInput> {
    if let Some(declared) = nested.workflow.inputs() {
        let drafts = declared.iter().map(|input| &input.draft);
        return drafts
            .map(|draft| MappedInput { name: draft.name.clone(), ends: draft.to.clone() })
            .collect();
    }
    let mut mapped = Vec::new();
    for (position, node) in nested.workflow.nodes().iter().enumerate() {
        for (index, name) in node.inputs.iter().enumerate() {
            if !nested.connected.contains(&(position, index)) {
                let outer = format!("{}_{name}", node.id).into();
                mapped.push(MappedInput { name: outer, ends: vec![(node.id.clone(), name.clone())] });
            }
        }
    }
    mapped
}

/// Returns the outer input for `mapped` and its feeds from position `outer`. Reports an unknown target as an issue at
/// `location`.
pub(super) fn map_input(
    nested: &NestedWorkflowIndex<'_>,
    mapped: &MappedInput,
    outer: usize,
    location: &str,
    setup: &mut Setup<'_>,
) -> (Input, Vec<Feed>) {
    let mut port = None;
    let mut feeds = Vec::with_capacity(mapped.ends.len());
    for (id, name) in &mapped.ends {
        let Some((position, node)) = nested.node(id, location, setup) else { continue };
        let Some(index) = node.inputs.iter().position(|input| input == name) else {
            let candidates = node.inputs.iter().map(Text::as_str);
            let issue =
                Issue::error("workflow.input.unknown", format!("inner node `{id}` has no input `{name}`"));
            setup.issues.push(with_nearest(issue, name, candidates).at(location));
            continue;
        };
        if nested.connected.contains(&(position, index)) {
            let message = format!("input `{name}` of inner node `{id}` is already connected");
            setup.issues.push(Issue::error("workflow.input.connected", message).at(location));
        }
        feeds.push(Feed { outer, node: id.clone(), input: name.clone() });
        let required = nested.needs_value(position, index);
        let declared = node.config.ports.inputs.get(index);
        let port = port.get_or_insert_with(|| match declared {
            Some(declared) => Input { default: None, streams: false, required, ..declared.clone() },
            None => Input::optional(&mapped.name, Kind::Any, "a variable of the inner node"),
        });
        port.required |= required;
    }
    let mut port = port.unwrap_or_else(|| Input::optional(&mapped.name, Kind::Any, ""));
    port.name = mapped.name.clone();
    if let Some(declared) = nested.workflow.input(&mapped.name).filter(|input| input.draft.to == mapped.ends)
    {
        let InputDraft { kind, default, description, .. } = &declared.draft;
        port.required = declared.required;
        port.default = default.clone();
        port.doc = description.clone().unwrap_or(port.doc);
        if *kind != InputType::Any {
            port.kind = kind.kind();
        }
    }
    (port, feeds)
}

/// Reports required inner inputs that get no value from `feeds` or from the inner workflow.
pub(super) fn check_fed(nested: &NestedWorkflowIndex<'_>, feeds: &[Feed], setup: &mut Setup<'_>) {
    let fed: HashSet<_> = feeds.iter().map(|feed| (feed.node.as_str(), feed.input.as_str())).collect();
    for input in nested.workflow.inputs().unwrap_or_default().iter().filter(|input| input.required) {
        let is_fed = |(node, name): &(Text, Text)| fed.contains(&(node.as_str(), name.as_str()));
        if !input.draft.to.iter().all(is_fed) {
            let issue = input.missing().at("config.input_mapping");
            setup.issues.push(issue.hint("map an input to each of its targets"));
        }
    }
    for (position, node) in nested.workflow.nodes().iter().enumerate() {
        for (index, name) in node.inputs.iter().enumerate() {
            if !fed.contains(&(node.id.as_str(), name.as_str())) && nested.needs_value(position, index) {
                let message = format!("inner node `{}` needs `{name}`", node.id);
                let issue = Issue::error("input.missing", message).at("config.input_mapping");
                setup
                    .issues
                    .push(issue.hint("map an input to it, connect it, or set it in the inner config"));
            }
        }
    }
}

/// Returns the outer output for a declared output of `workflow`, and its tap.
pub(super) fn declared_port(workflow: &Workflow, declared: &DeclaredOutput) -> (Output, Tap) {
    let draft = &declared.draft;
    let doc =
        draft.description.clone().unwrap_or_else(|| format!("`{}` of the inner workflow", draft.from).into());
    let node = workflow.nodes()[declared.node].id.clone();
    (
        Output::new(&draft.name, declared.kind, &doc),
        Tap { node, output: declared.output, path: declared.path.clone(), is_implied: false },
    )
}

/// Returns the tap of an inner output, or of a declared output if `end` is only its name. Reports an unknown output as
/// an issue at `location`.
pub(super) fn map_output(
    nested: &NestedWorkflowIndex<'_>,
    end: &PortRef,
    location: &str,
    setup: &mut Setup<'_>,
) -> Option<Tap> {
    let (id, name) = end;
    if let Some(declared) = nested.workflow.output(id).filter(|_| name.is_empty()) {
        return Some(declared_port(nested.workflow, declared).1);
    }
    let (_, node) = nested.node(id, location, setup)?;
    let ports = &node.config.ports;
    let parsed = Path::parse(name);
    let (head, path) = match parsed.split_first() {
        Some((head, path)) if ports.output(name).is_none() && !path.is_empty() => (head.as_str(), Some(path)),
        _ => (name.as_str(), None),
    };
    if let Some(output) = ports.output(head) {
        return Some(Tap { node: id.clone(), output, path, is_implied: false });
    }
    let issue = Issue::error("workflow.output.unknown", format!("inner node `{id}` has no output `{head}`"));
    let candidates = ports.outputs.iter().map(|output| output.name.as_str());
    setup.issues.push(with_nearest(issue, head, candidates).at(location));
    None
}

fn with_nearest<'n>(issue: Issue, name: &str, candidates: impl Iterator<Item = &'n str> + Clone) -> Issue {
    match nearest(name, candidates.clone()) {
        Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
        None => issue.hint(format!("there are: {}", candidates.collect::<Vec<_>>().join(", "))),
    }
}

/// Returns the outputs that the inner document declares. Without a declaration, returns every output of the nodes
/// without successors, named `{node}_{output}`.
pub(super) fn exit_outputs(nested: &NestedWorkflowIndex<'_>) -> Vec<(Text, PortRef)> {
    if let Some(declared) = nested.workflow.outputs() {
        let ends = declared.iter().map(|output| {
            let node = &nested.workflow.nodes()[output.node];
            let only_port = &node.config.ports.outputs[output.output].name;
            let port =
                output.draft.from.get(node.id.len() + 1..).map_or_else(|| only_port.clone(), Text::from);
            (output.draft.name.clone(), (node.id.clone(), port))
        });
        return ends.collect();
    }
    let nodes = nested.workflow.nodes().iter().enumerate();
    let exits = nodes.filter(|(position, _)| !nested.has_successor.contains(position));
    exits
        .flat_map(|(_, node)| {
            node.config.ports.outputs.iter().map(|output| {
                let outer = Text::from(format!("{}_{}", node.id, output.name));
                (outer, (node.id.clone(), output.name.clone()))
            })
        })
        .collect()
}

/// Reports config keys that are neither static parameters nor inputs.
pub(super) fn check_names<'n>(
    keys: impl Iterator<Item = &'n String>,
    inputs: &[Input],
    static_params: &[&str],
    setup: &mut Setup<'_>,
) {
    for name in keys.filter(|name| inputs.iter().all(|input| input.name != name.as_str())) {
        let candidates = inputs.iter().map(|input| input.name.as_str()).chain(static_params.iter().copied());
        let issue = Issue::error("config.unknown", format!("there is no parameter `{name}`"));
        setup.issues.push(with_nearest(issue, name, candidates).at(format!("config.{name}")));
    }
    for input in inputs.iter().filter(|input| static_params.contains(&input.name.as_str())) {
        let message = format!("input name `{}` conflicts with a parameter of this node type", input.name);
        setup.issues.push(Issue::error("workflow.input.name", message).at("config.input_mapping"));
    }
}

/// The remaining config keys, which are input values or typos.
pub(super) type ExtraKeys = std::collections::BTreeMap<String, serde::de::IgnoredAny>;
