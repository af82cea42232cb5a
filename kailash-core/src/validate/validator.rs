//! The validation pass, which turns a document into a workflow or a list of issues.

use std::{collections::HashMap, sync::Arc};

use super::{Issue, Issues, Nesting, cycles, function_types};
use crate::{
    NodeConfig, RegisteredType, Registry, Text,
    computed::{ComputedInputs, ExpandedConfig, GuardedInputs, IncomingNames},
    exec::OnError,
    import::translate,
    subflow,
    workflow::{
        ConnectionDraft, Cycle, Dialect, Document, Edge, Node, NodeDraft, VariableSources, Workflow,
        place_errors,
    },
};

/// The maximum length of a node id.
pub(crate) const MAX_ID_BYTES: usize = 256;

/// The maximum number of reported issues, so that a document full of errors costs no more than a valid one.
const MAX_ISSUES: usize = 1000;

/// The maximum number of unknown names for which a similar name is searched.
const MAX_SUGGESTIONS: u32 = 50;

/// The position of a duplicate id. Connections that use such an id cannot be checked.
const AMBIGUOUS: usize = usize::MAX;

/// Validates `document` against the types of `registry`, at the nesting level `nesting`. `external_inputs` lists the
/// (node, input) pairs that receive a value from outside. A document that changes is copied first if it is shared.
pub(crate) fn validate(
    document: &mut Arc<Document>,
    registry: &Registry,
    nesting: &Nesting,
    external_inputs: &[(Text, Text)],
) -> Result<Workflow, Issues> {
    if subflow::is_used_in(document, registry) {
        subflow::expand_inline(Arc::make_mut(document), registry)?;
    }
    nesting.enter(document.nodes.len()).map_err(|issue| Issues(vec![issue]))?;
    let mut issues = translate_dialect(document, registry);
    if !document.short_form && document.needs_short_form() {
        let issue = Issue::error(
            "document.format",
            "`from`, `after`, `into`, `vars`, `links` and `folder` need format 2.0",
        );
        return Err(Issues(vec![issue.hint("set `short_form` of the document")]));
    }
    function_types::pass_structs_whole(document, registry);
    let nesting = &nesting.within(document, registry, &mut issues);
    let mut validator = Validator {
        document,
        is_translated: nesting.is_translated,
        issues,
        positions: HashMap::new(),
        cycles: Vec::new(),
        cycle_positions: HashMap::new(),
        suggestions_left: MAX_SUGGESTIONS,
        inferred: Vec::new(),
    };
    let mut nodes = validator.configure_nodes(registry, nesting, external_inputs);
    validator.check_former_ids();
    for (id, input) in external_inputs {
        let node = validator.positions.get(id.as_str()).and_then(|index| nodes.get_mut(*index)?.as_mut());
        if let Some(node) = node.filter(|node| node.config.ports.open_inputs && !node.inputs.contains(input))
        {
            node.inputs.push(input.clone());
        }
    }
    if document.nodes.is_empty() {
        validator.issues.push(Issue::error("workflow.empty", "the workflow has no nodes").at("nodes"));
    }
    if document.timeout_ms == Some(0) {
        let issue = Issue::error("timeout.zero", "timeout_ms is 0: the workflow could never run");
        validator.issues.push(issue.at("timeout_ms"));
    }
    if nesting.depth() > 0 && (document.timeout_ms.is_some() || document.on_failure.is_some()) {
        let message = "a nested workflow cannot set a timeout or failure policy: those of the run apply";
        validator.issues.push(Issue::warning("workflow.inner.policy", message));
    }
    let edges = validator.check_connections(&mut nodes);
    validator.check_cycle_parents();
    for path in cycles::unmarked_cycles(nodes.len(), &edges) {
        validator.issues.push(cycles::unmarked_issue(&path, document).at("connections"));
    }
    validator.warn_multiple_connections(&nodes, &edges);
    validator.warn_connected_code(&nodes, &edges);
    validator.check_url_templates(&nodes, &edges);
    validator.warn_literal_secrets(&nodes);
    validator.check_signal_links(&nodes, &edges, nesting);
    let inputs = validator.check_inputs(&mut nodes, &edges);
    let outputs = validator.check_outputs(&nodes, &edges);
    validator.check_place(nesting);
    let Validator { mut issues, cycles, mut inferred, .. } = validator;
    subflow::drop_repeated_issues(document, &mut issues);
    issues.sort_by_key(|issue| !issue.is_error());
    issues.truncate(MAX_ISSUES);
    if issues.iter().any(Issue::is_error) {
        return Err(Issues(issues));
    }
    // Journals store the document, so its `connections` name every port.
    inferred.retain(|(_, connection)| !connection.is_in_node());
    if !inferred.is_empty() {
        let connections = &mut Arc::make_mut(document).connections;
        inferred.into_iter().for_each(|(index, connection)| connections[index] = connection);
    }
    let nodes: Vec<Node> = nodes.into_iter().flatten().collect();
    let is_nested = nesting.depth() > 0;
    if is_nested || inputs.is_some() {
        let sources = VariableSources::new(document, &nodes, &edges, inputs.as_deref());
        issues.extend(sources.warnings(is_nested));
    }
    Ok(Workflow::new(Arc::clone(document), (nodes, edges, cycles), inputs, outputs, issues)
        .with_vars(&nesting.vars))
}

/// Translates `document` to the native dialect. Returns issues for what cannot be translated.
fn translate_dialect(document: &mut Arc<Document>, registry: &Registry) -> Vec<Issue> {
    if document.dialect == Dialect::Own { Vec::new() } else { translate(Arc::make_mut(document), registry) }
}

/// Returns what arrives at each node of a document in the short form, by id.
fn incoming_names<'d>(
    document: &'d Document,
    external: &'d [(Text, Text)],
) -> HashMap<&'d str, IncomingNames<'d>> {
    let mut incoming: HashMap<&str, IncomingNames<'_>> = HashMap::new();
    if !document.short_form {
        return incoming;
    }
    let connected = document.connections.iter().map(|connection| (&connection.to, &connection.input));
    let declared = document.inputs.iter().flatten().flat_map(|input| &input.to).chain(external);
    for (node, input) in connected.chain(declared.map(|(node, input)| (node, input))) {
        let names = incoming.entry(node).or_default();
        match input.as_str() {
            "" => names.has_unnamed = true,
            input => names.named.push(input),
        }
    }
    incoming
}

/// Configures a node of the short form from its expanded config.
fn configure_short(
    draft: &NodeDraft,
    registered: &RegisteredType,
    registry: &Registry,
    nesting: &Nesting,
    incoming: &IncomingNames<'_>,
) -> Result<NodeConfig, Vec<Issue>> {
    let with_own_vars = nesting.with_vars_of(draft, registry)?;
    let nesting = with_own_vars.as_ref().unwrap_or(nesting);

    let mut expanded = ExpandedConfig::new(&draft.config, registered, nesting)?;
    let of_node = nesting.for_node(expanded.constant_starts(), draft.into.clone());
    let mut config = registered.configure(&expanded.constants, registry, &of_node)?;

    let escaped = expanded.escape_for_scope(&draft.config, &config, nesting);
    escaped.map_err(|error| vec![Issue::from_error(&error).in_config()])?;

    let into = draft.into.as_ref().filter(|_| !registered.spec().places_answer);
    ComputedInputs::attach(&mut config, expanded, into, incoming).map_err(|issue| vec![issue])?;
    Ok(config)
}

pub(super) struct Validator<'d> {
    pub(super) document: &'d Document,
    /// Whether the document keeps the rules of the SDK.
    pub(super) is_translated: bool,
    pub(super) issues: Vec<Issue>,
    /// The position of each node id, or [`AMBIGUOUS`] for a duplicate id.
    pub(super) positions: HashMap<&'d str, usize>,
    pub(super) cycles: Vec<Cycle>,
    pub(super) cycle_positions: HashMap<Text, usize>,
    /// The number of unknown ids for which a similar id is still searched.
    pub(super) suggestions_left: u32,
    /// The connections that omit a port, by position, with the inferred ports.
    pub(super) inferred: Vec<(usize, ConnectionDraft)>,
}

impl<'d> Validator<'d> {
    /// Configures all nodes, in document order. A node with an invalid type or config is `None`.
    fn configure_nodes(
        &mut self,
        registry: &Registry,
        nesting: &Nesting,
        external_inputs: &[(Text, Text)],
    ) -> Vec<Option<Node>> {
        let document = self.document;
        let incoming = incoming_names(document, external_inputs);
        self.positions.reserve(document.nodes.len());
        (0..)
            .zip(&document.nodes)
            .map(|(index, draft)| {
                if draft.id.is_empty() || draft.id.len() > MAX_ID_BYTES {
                    let message = format!("a node id must have 1 to {MAX_ID_BYTES} bytes");
                    let issue = Issue::error("node.id.invalid", message);
                    self.issues.push(issue.at(document.node_place(index)));
                }
                if self.positions.insert(&draft.id, index).is_some() {
                    self.positions.insert(&draft.id, AMBIGUOUS);
                    let issue =
                        Issue::error("node.id.duplicate", format!("duplicate node id `{}`", draft.id));
                    self.issues.push(issue.in_node(&draft.id, &document.node_place(index)));
                }
                self.configure_node(index, registry, nesting, incoming.get(draft.id.as_str()))
            })
            .collect()
    }

    fn configure_node(
        &mut self,
        index: usize,
        registry: &Registry,
        nesting: &Nesting,
        incoming: Option<&IncomingNames<'_>>,
    ) -> Option<Node> {
        let draft = &self.document.nodes[index];
        let location = || self.document.node_place(index);
        let registered = match registry.get(&draft.type_name) {
            Ok(registered) => registered,
            Err(error) => {
                self.issues.push(Issue::from_error(&error).at("type").in_node(&draft.id, &location()));
                return None;
            }
        };
        if let Err(error) = draft.options.validate() {
            self.issues.push(Issue::from_error(&error).in_node(&draft.id, &location()));
        }
        let configured = match self.document.short_form {
            true => configure_short(
                draft,
                registered,
                registry,
                nesting,
                incoming.unwrap_or(&IncomingNames::default()),
            ),
            false => registered.configure(&draft.config, registry, nesting),
        };
        match configured {
            Ok(mut config) => {
                if draft.options.flow.as_ref().is_some_and(|flow| flow.on_error == OnError::Output)
                    && let Err(error) = config.ports.add_error_output()
                {
                    self.issues.push(Issue::from_error(&error).in_node(&draft.id, &location()));
                }
                config.guarded = GuardedInputs::of(registered, &config.ports, registry, nesting);
                let warnings = std::mem::take(&mut config.warnings);
                self.issues.extend(warnings.into_iter().map(|issue| issue.in_node(&draft.id, &location())));
                let inputs = config.ports.inputs.iter().map(|input| input.name.clone()).collect();
                let registered = Arc::clone(registered);
                let options = draft.options.clone();
                Some(Node { id: draft.id.clone(), registered, config, options, inputs })
            }
            Err(issues) => {
                let mut issues: Vec<_> =
                    issues.into_iter().map(|issue| issue.in_node(&draft.id, &location())).collect();
                // A key that the translation rejected is not also reported as unknown.
                issues.retain(|issue| {
                    issue.code != "config.unknown"
                        || self.issues.iter().all(|reported| reported.place != issue.place)
                });
                self.issues.extend(issues);
                None
            }
        }
    }

    /// Refuses a former id that another node has or claims, because both would continue with one state.
    fn check_former_ids(&mut self) {
        let mut claimants = HashMap::new();
        for (index, node) in self.document.nodes.iter().enumerate() {
            let Some(former) = node.options.flow.as_ref().and_then(|flow| flow.former_id.as_deref()) else {
                continue;
            };

            let issue = if self.positions.contains_key(former) {
                Issue::error("node.former_id", format!("the node `{former}` still exists"))
                    .hint("rename a node in one version, and use its former id again in a later one")
            } else if let Some(first) = claimants.get(former) {
                Issue::error(
                    "node.former_id",
                    format!("the node `{first}` has the same former id, `{former}`"),
                )
                .hint("only one node can continue with its state")
            } else {
                claimants.insert(former, &node.id);
                continue;
            };
            self.issues.push(issue.at("flow.former_id").in_node(&node.id, &self.document.node_place(index)));
        }
    }

    fn check_place(&mut self, nesting: &Nesting) {
        let Some(section) = &self.document.place else { return };
        let ids = self.positions.keys().copied().collect();
        self.issues.extend(place_errors(section, &ids).iter().map(Issue::from_error));
        if nesting.depth() > 0 {
            let message = "a nested workflow runs on the host of the enclosing node, so its `place` can only refuse that host";
            self.issues.push(Issue::warning("place.nested", message).at("place"));
        }
    }

    /// Warns about inputs of an SDK document with several entries in `connections`, of which the last value wins. That
    /// is correct for mutually exclusive branches, and otherwise a mistake.
    fn warn_multiple_connections(&mut self, nodes: &[Option<Node>], edges: &[Edge]) {
        if !self.is_translated {
            return;
        }

        let mut inputs = 0;
        let first_input: Vec<usize> = nodes
            .iter()
            .map(|node| {
                let first = inputs;
                inputs += node.as_ref().map_or(0, |node| node.inputs.len());
                first
            })
            .collect();
        // For each input, the number of forward connections and of back edges.
        let mut connection_counts = vec![[0_u32; 2]; inputs];
        for (edge, draft) in edges.iter().zip(&self.document.connections) {
            let count =
                &mut connection_counts[first_input[edge.to] + edge.input][usize::from(edge.cycle.is_some())];
            *count += 1;
            if *count == 2 && edge.stream.is_none() && !draft.is_in_node() {
                let Some(node) = &nodes[edge.to] else { continue };
                let message = format!(
                    "input `{}` has several connections; the last one that carries a value wins",
                    node.inputs[edge.input]
                );
                let issue = Issue::warning("connection.several", message);
                self.issues.push(issue.in_node(&node.id, &self.document.node_place(edge.to)));
            }
        }
    }
}
