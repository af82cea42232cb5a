//! Validation of connections: both ends exist, the kinds match, and cycles terminate.

use std::sync::Arc;

use super::{
    Issue,
    default_ports::{self, NamedInputs},
    function_types::check_list_items,
    nesting::MAX_DEPTH,
    validator::Validator,
};
use crate::{
    Kind, Path, Text, Value,
    expr::{Expr, TextRules},
    import::sets_order,
    nearest,
    workflow::{AFTER, ConnectionDraft, ConnectionField, Cycle, CycleDraft, CycleLimits, Edge, Node},
};

/// The code of the warning about a connection into a misspelt input. Stored flows and open runs must still build, so
/// only a new run and a registration refuse it.
pub const MISSPELT_INPUT: &str = "connection.misspelt";

impl Validator<'_> {
    /// Checks all connections and returns the edges of the valid ones.
    pub(super) fn check_connections(&mut self, nodes: &mut [Option<Node>]) -> Vec<Edge> {
        let document = self.document;
        let mut edges = Vec::with_capacity(document.connections.len());
        let named = NamedInputs::of(document);
        for (index, draft) in document.connections.iter().enumerate() {
            self.warn_invalid_cycle_limits(index, draft);
            match self.resolve_edge(index, nodes, &named) {
                Ok(Some(edge)) => {
                    self.warn_order_only(index, draft, nodes[edge.to].as_ref(), edge.input);
                    self.warn_unknown_names(index, &edge);
                    if let (Some(source), Some(target)) = (&nodes[edge.from], &nodes[edge.to]) {
                        let issues = [
                            check_list_items(source, target, &edge),
                            misspelt_input_warning(target, &edge, self.is_translated),
                        ];
                        for issue in issues.into_iter().flatten() {
                            self.issues.push(issue.at(document.connection_place(index)));
                        }
                    }
                    edges.push(edge);
                }
                Ok(None) => {}
                Err(issues) => {
                    let location = document.connection_place(index);
                    self.issues.extend(issues.into_iter().map(|issue| issue.at(location.clone())));
                }
            }
        }
        edges
    }

    /// Warns about cycle limits that are not positive numbers. They are not errors, because release 0.1.0 stored such
    /// documents.
    fn warn_invalid_cycle_limits(&mut self, index: usize, draft: &ConnectionDraft) {
        for (field, expected) in CycleLimits::invalid_fields(draft) {
            let issue = Issue::warning(
                "cycle.limit",
                format!("`{field}` of a cycle is ignored: it must be {expected}"),
            );
            self.issues.push(issue.at(format!("connections[{index}].{field}")));
        }
    }

    /// Warns about unknown names in the conditions of the cycle that `edge` closes.
    fn warn_unknown_names(&mut self, index: usize, edge: &Edge) {
        let Some(cycle) = edge.cycle.map(|cycle| &self.cycles[cycle]) else { return };
        for condition in [&cycle.convergence, &cycle.condition].into_iter().flatten() {
            self.issues.extend(condition.warnings(&format!("connections[{index}]")));
        }
    }

    /// Warns about a connection whose value no node reads.
    fn warn_order_only(
        &mut self,
        index: usize,
        draft: &ConnectionDraft,
        target: Option<&Node>,
        input: usize,
    ) {
        let ports = target.map(|target| &target.config.ports);
        if !draft.is_in_node() && ports.is_some_and(|ports| input >= ports.inputs.len() && !ports.open_inputs)
        {
            let message =
                format!("`{}` has no input `{}`: the connection only sets the order", draft.to, draft.input);
            self.issues.push(Issue::warning("connection.order", message).at(format!("connections[{index}]")));
        }
    }

    /// Resolves connection `index` to an edge. Returns `None` if one of its nodes is invalid.
    fn resolve_edge(
        &mut self,
        index: usize,
        nodes: &mut [Option<Node>],
        named: &NamedInputs<'_>,
    ) -> Result<Option<Edge>, Vec<Issue>> {
        let connections = &self.document.connections;
        let mut draft = &connections[index];
        // Resolve both ends and the cycle before failing, so that all three errors are reported.
        let ends = (self.resolve_node(&draft.from), self.resolve_node(&draft.to));
        let cycle = draft.cycle.as_ref().map(|cycle| self.cycle(cycle, draft)).transpose();
        let (from, to, cycle) = match (ends, cycle) {
            ((Ok(from), Ok(to)), Ok(cycle)) => (from, to, cycle),
            ((from, to), cycle) => {
                return Err([from.err(), to.err(), cycle.err()].into_iter().flatten().collect());
            }
        };
        let (Some(Some(source)), Some(Some(target))) = (nodes.get(from), nodes.get(to)) else {
            return Ok(None);
        };
        let is_unnamed = draft.input.is_empty();
        if draft.output.is_empty() || is_unnamed {
            self.inferred.push((index, default_ports::complete(draft, source, target, named)?));
            draft = &self.inferred[self.inferred.len() - 1].1;
        }
        let source_port = nodes[from].as_ref().map(|source| resolve_output(source, draft));
        let target_port = nodes[to].as_mut().map(|target| resolve_input(target, draft, is_unnamed));
        let (output, path, input) = match (source_port, target_port) {
            (Some(Ok((output, path))), Some(Ok(input))) => (output, path, input),
            (source_port, target_port) => {
                let source_port = source_port.and_then(Result::err);
                return Err(source_port.into_iter().chain(target_port.and_then(Result::err)).collect());
            }
        };
        let (Some(source), Some(target)) = (&nodes[from], &nodes[to]) else { return Ok(None) };
        // A node that is called for each item delivers the list of its results, and `from` may carry items.
        let collects_items = |issue: &Issue| {
            let is_stream =
                || connections.iter().any(|other| other.to == draft.from && other.stream.is_some());
            let output = &source.config.ports.outputs[output];
            issue.code == "connection.kind"
                && match target.config.ports.inputs[input].kind {
                    Kind::List => {
                        draft.is_in_node() || source.item_input().is_some() || output.streams && is_stream()
                    }
                    _ => draft.is_in_node() && output.streams,
                }
        };
        match check_compatible(source, output, path.is_some(), target, input, draft) {
            Err(issue) if !collects_items(&issue) => return Err(vec![issue]),
            _ => {}
        }
        let joins = match draft.field {
            ConnectionField::From => true,
            ConnectionField::After => false,
            ConnectionField::Connections => !self.is_translated && draft.input != AFTER,
        };
        Ok(Some(Edge { from, output, path, to, input, cycle, stream: draft.stream, joins }))
    }

    fn resolve_node(&mut self, id: &str) -> Result<usize, Issue> {
        self.positions.get(id).copied().ok_or_else(|| {
            let issue = Issue::error("connection.node.unknown", format!("there is no node `{id}`"));
            self.suggestions_left = self.suggestions_left.saturating_sub(1);
            if self.suggestions_left == 0 {
                return issue;
            }
            match nearest(id, self.positions.keys().copied()) {
                Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
                None => issue,
            }
        })
    }

    /// Returns the index of the cycle that `draft` closes.
    fn cycle(&mut self, cycle: &CycleDraft, draft: &ConnectionDraft) -> Result<usize, Issue> {
        if cycle.max_iterations == 0 {
            return Err(Issue::error(
                "cycle.max_iterations",
                "max_iterations is 0: the cycle could never run",
            ));
        }
        let rules = if self.is_translated { TextRules::Python } else { TextRules::Own };
        let compile = |source: &Option<Text>| {
            let expr =
                source.as_deref().map(|source| Expr::compile_as(source, rules).map(Arc::new)).transpose();
            expr.map_err(|error| Issue::from_error(&error))
        };
        let id = cycle.id.clone().unwrap_or_else(|| format!("{}->{}", draft.from, draft.to).into());
        let convergence = compile(&cycle.convergence)?;
        let condition = compile(&cycle.condition)?;
        let max_iterations = cycle.max_iterations;
        let fails_at_limit = !self.is_translated && omits_max_iterations(cycle, draft);
        let parent = cycle.parent.clone();
        let next = self.cycles.len();
        let index = *self.cycle_positions.entry(id.clone()).or_insert(next);
        if index == next {
            self.cycles.push(Cycle { id, max_iterations, fails_at_limit, convergence, condition, parent });
            return Ok(index);
        }
        // Several connections close the same cycle. Each may set what the others omit.
        let existing = &mut self.cycles[index];
        let conflicts = !merge_expr(&mut existing.convergence, convergence)
            || !merge_expr(&mut existing.condition, condition)
            || matches!((&existing.parent, &parent), (Some(current), Some(other)) if current != other);
        existing.parent = existing.parent.take().or(parent);
        if conflicts {
            let message =
                format!("connections of the cycle `{id}` disagree on its conditions or its parent cycle");
            return Err(Issue::error("cycle.conflict", message)
                .hint("set them on only one connection, or identically on all"));
        }
        existing.fails_at_limit &= fails_at_limit;
        let default_iterations = CycleDraft::default().max_iterations;
        if existing.max_iterations == default_iterations {
            existing.max_iterations = max_iterations;
        } else if ![default_iterations, existing.max_iterations].contains(&max_iterations) {
            let message = format!(
                "connections of the cycle `{id}` disagree: max_iterations is {} and {max_iterations}",
                existing.max_iterations
            );
            return Err(Issue::error("cycle.conflict", message).hint("set it on only one connection"));
        }
        Ok(index)
    }

    /// Checks the parent of each cycle.
    pub(super) fn check_cycle_parents(&mut self) {
        let positions = &self.cycle_positions;
        for cycle in &self.cycles {
            let mut ancestor = cycle.parent.as_ref();
            if let Some(parent) = ancestor.filter(|parent| !positions.contains_key(*parent)) {
                let message = format!("the parent `{parent}` of cycle `{}` does not exist", cycle.id);
                let issue = Issue::error("cycle.parent.unknown", message).at("connections");
                let candidates = self.cycles.iter().map(|cycle| cycle.id.as_str());
                self.suggestions_left = self.suggestions_left.saturating_sub(1);
                let suggestion = (self.suggestions_left > 0).then(|| nearest(parent, candidates));
                self.issues.push(match suggestion.flatten() {
                    Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
                    None => issue.hint("parent_cycle must be the cycle_id of the enclosing cycle"),
                });
            }
            let mut depth = 0;
            while let Some(index) = ancestor.and_then(|parent| positions.get(parent))
                && depth <= MAX_DEPTH
            {
                depth += 1;
                ancestor = self.cycles[*index].parent.as_ref();
            }
            if depth > MAX_DEPTH {
                let message = format!(
                    "cycle `{}` is nested in itself or in more than {MAX_DEPTH} other cycles",
                    cycle.id
                );
                self.issues.push(Issue::error("cycle.depth", message).at("connections"));
            }
        }
    }
}

/// Returns whether the document leaves the limit of `cycle` to the default. `extra` then has the cycle as it was written.
fn omits_max_iterations(cycle: &CycleDraft, draft: &ConnectionDraft) -> bool {
    let written = draft.extra.get("cycle").and_then(Value::as_map);
    cycle.max_iterations == CycleDraft::default().max_iterations
        && written.is_some_and(|written| !written.contains_key("max_iterations"))
}

/// Warns about a connection into a misspelt input that `target` would ignore, as the SDK does.
fn misspelt_input_warning(target: &Node, edge: &Edge, is_translated: bool) -> Option<Issue> {
    let name = &target.inputs[edge.input];
    let intended = target.registered.misspelt_input(name)?;
    let message = format!("`{}` has no input `{name}`, and would ignore its value", target.id);
    let issue = match is_translated {
        true => Issue::warning("connection.order", message),
        false => Issue::error(MISSPELT_INPUT, message).tolerated_if_stored(),
    };
    Some(issue.hint(format!("did you mean `{intended}`?")))
}

/// Checks that output `output` of `source` can be connected to input `input` of `target`.
fn check_compatible(
    source: &Node,
    output: usize,
    has_path: bool,
    target: &Node,
    input: usize,
    draft: &ConnectionDraft,
) -> Result<(), Issue> {
    let output_port = &source.config.ports.outputs[output];
    let input_port = target.config.ports.inputs.get(input);
    let Some(link) = draft.stream else {
        return match input_port {
            Some(input_port) if !has_path && !input_port.kind.accepts_kind(output_port.kind) => {
                let from = &draft.from;
                let to = &draft.to;
                let actual = output_port.kind;
                let expected = input_port.kind;
                let message = format!(
                    "`{from}.{}` produces {actual}, but `{to}.{}` expects {expected}",
                    draft.output, draft.input
                );
                Err(Issue::error("connection.kind", message))
            }
            _ => Ok(()),
        };
    };
    link.validate().map_err(|error| Issue::from_error(&error))?;
    // In a flow every link fits every port. A run checks its streams when it is planned.
    match draft.cycle {
        Some(_) => Err(Issue::error("connection.stream", "a stream connection cannot close a cycle")),
        None => Ok(()),
    }
}

/// Merges an expression of a cycle into `existing`. Returns false if both are set and differ.
fn merge_expr(existing: &mut Option<Arc<Expr>>, other: Option<Arc<Expr>>) -> bool {
    match (existing.as_ref(), other) {
        (_, None) => true,
        (Some(existing), Some(other)) => existing.source() == other.source(),
        (None, other) => {
            *existing = other;
            true
        }
    }
}

/// Returns the source output of a connection and the path into it. A declared name that contains dots takes precedence
/// over a path.
fn resolve_output(source: &Node, draft: &ConnectionDraft) -> Result<(usize, Option<Path>), Issue> {
    let ports = &source.config.ports;
    if let Some(output) = ports.output(&draft.output) {
        return Ok((output, None));
    }
    if let Some((name, path)) = Path::parse(&draft.output).split_first()
        && let Some(output) = ports.output(name)
    {
        return Ok((output, Some(path)));
    }
    let names: Vec<&str> = ports.outputs.iter().map(|output| output.name.as_str()).collect();
    let message = format!("`{}` has no output `{}`", draft.from, draft.output);
    Err(Issue::error("connection.output.unknown", message).hint(format!("it has: {}", names.join(", "))))
}

/// `is_inferred` tells that the connection leaves its input out.
fn resolve_input(target: &mut Node, draft: &ConnectionDraft, is_inferred: bool) -> Result<usize, Issue> {
    if let Some(input) = target.inputs.iter().position(|name| *name == draft.input) {
        return Ok(input);
    }
    // A node that reads neither its item nor `after` is only triggered by it.
    let is_trigger = is_inferred || draft.field == ConnectionField::After;
    if is_trigger || target.config.ports.open_inputs && !draft.input.is_empty() {
        target.inputs.push(draft.input.clone());
        return Ok(target.inputs.len() - 1);
    }
    let names: Vec<&str> = target.config.ports.inputs.iter().map(|input| input.name.as_str()).collect();
    let schema = target.registered.schema();
    if schema["properties"].get(draft.input.as_str()).is_some() {
        let message =
            format!("`{}` of `{}` is a static parameter and cannot be connected", draft.input, draft.to);
        return Err(Issue::error("connection.input.static", message)
            .hint(format!("set it in the config; available inputs: {}", names.join(", "))));
    }
    if sets_order(&draft.input, &draft.extra) {
        target.inputs.push(draft.input.clone());
        return Ok(target.inputs.len() - 1);
    }
    let issue =
        Issue::error("connection.input.unknown", format!("`{}` has no input `{}`", draft.to, draft.input));
    Err(match nearest(&draft.input, names.iter().copied()) {
        Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
        None => issue.hint(format!("available inputs: {}", names.join(", "))),
    })
}
