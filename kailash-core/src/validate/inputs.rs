//! Validation of declared inputs: every target exists and is unconnected, and every default has the right type.

use std::collections::{HashMap, HashSet};

use super::{Issue, validator::Validator};
use crate::{
    Error, Text, nearest,
    workflow::{DeclaredInput, Edge, InputDraft, InputType, Node},
};

/// The state of the nodes' inputs while declared inputs are checked.
struct InputTargets<'c> {
    nodes: &'c mut [Option<Node>],
    /// The (node, input) pairs that a forward connection feeds.
    connected: HashSet<(usize, usize)>,
    /// The inputs that a back edge feeds.
    back_edges: HashSet<(usize, usize)>,
    /// The declared input that each target belongs to.
    claimed: HashMap<(usize, usize), Text>,
}

impl Validator<'_> {
    /// Checks the declared inputs and resolves their targets. Returns `None` if the document has no such declaration.
    pub(super) fn check_inputs(
        &mut self,
        nodes: &mut [Option<Node>],
        edges: &[Edge],
    ) -> Option<Vec<DeclaredInput>> {
        let drafts = self.document.inputs.as_deref()?;
        let (back, forward): (Vec<_>, Vec<_>) = edges.iter().partition(|edge| edge.cycle.is_some());
        let targets_of = |edges: Vec<&Edge>| edges.iter().map(|edge| (edge.to, edge.input)).collect();
        let connected = targets_of(forward);
        let back_edges = targets_of(back);
        let mut targets = InputTargets { nodes, connected, back_edges, claimed: HashMap::new() };
        let mut names = HashSet::new();
        let declared = drafts.iter().map(|draft| {
            let mut issues = check_declaration(draft);
            if !names.insert(&draft.name) {
                let message = format!("duplicate input name `{}`", draft.name);
                issues.push(Issue::error("input.duplicate", message));
            }
            let mut resolved = Vec::with_capacity(draft.to.len());
            let mut needed = false;
            let mut configured = true;
            for to in &draft.to {
                match self.resolve_target(draft, to, &mut targets) {
                    Ok(Some(end)) => {
                        needed |= self.is_needed(end, &targets);
                        configured &= is_configured(end, &targets);
                        resolved.push(end);
                    }
                    Ok(None) => {}
                    Err(issue) => issues.push(issue.at("to")),
                }
            }
            if draft.required && configured && !resolved.is_empty() {
                issues.push(redundant_required(draft, "its targets have a value in the config"));
            }
            let location = format!("inputs.{}", draft.name);
            self.issues.extend(issues.into_iter().map(|issue| {
                let inner = issue.place.clone();
                issue.at(inner.map_or_else(|| location.clone(), |inner| format!("{location}.{inner}")))
            }));
            let has_fallback =
                draft.default.is_some() || configured || self.document.parameters.contains_key(&draft.name);
            DeclaredInput {
                draft: draft.clone(),
                ends: resolved,
                required: !has_fallback && (draft.required || needed),
            }
        });
        let declared: Vec<_> = declared.collect();
        self.warn_unsettable_inputs(&targets);
        Some(declared)
    }

    /// Resolves a target to the indices of its node and input. Returns `None` if the node is invalid.
    fn resolve_target(
        &mut self,
        draft: &InputDraft,
        (id, input): &(Text, Text),
        targets: &mut InputTargets<'_>,
    ) -> Result<Option<(usize, usize)>, Issue> {
        let Some(node_index) = self.positions.get(id.as_str()).copied() else {
            let issue = Issue::error("input.node.unknown", format!("there is no node `{id}`"));
            self.suggestions_left = self.suggestions_left.saturating_sub(1);
            let suggestion = (self.suggestions_left > 0).then(|| nearest(id, self.positions.keys().copied()));
            return Err(match suggestion.flatten() {
                Some(suggestion) => issue.hint(format!("did you mean `{suggestion}.{input}`?")),
                None => issue,
            });
        };
        let Some(node) = targets.nodes.get_mut(node_index).and_then(Option::as_mut) else { return Ok(None) };
        let Some(index) = input_index(node, input) else { return Err(unknown_target(node, input)) };
        let end = (node_index, index);
        if targets.connected.contains(&end) {
            let message = format!("`{id}.{input}` has a connection, which would override the caller's value");
            let hint = "remove the connection, or target an unconnected input";
            return Err(Issue::error("input.target.connected", message).hint(hint));
        }
        if let Some(other) = targets.claimed.insert(end, draft.name.clone()) {
            let message = match other == draft.name {
                true => format!("`{id}.{input}` is listed twice"),
                false => format!("`{id}.{input}` is already a target of `{other}`"),
            };
            return Err(Issue::error("input.target.duplicate", message).hint("list each target only once"));
        }
        let expected = node.accepted_kind(index);
        if !expected.accepts_kind(draft.kind.kind()) {
            let kind = draft.kind.as_str();
            let name = &draft.name;
            let message = format!("`{name}` has the type {kind}, but `{id}.{input}` expects {expected}");
            let matching = InputType::ALL.into_iter().find(|kind| kind.kind() == expected);
            let hint = match matching {
                Some(matching) => format!("write `type: {}`, or name another target", matching.as_str()),
                None => "name another target".to_owned(),
            };
            return Err(Issue::error("input.kind", message).hint(hint));
        }
        Ok(Some(end))
    }

    /// Returns whether a run is rejected unless the caller provides a value for this input.
    fn is_needed(&self, (node_index, index): (usize, usize), targets: &InputTargets<'_>) -> bool {
        let Some(Some(node)) = targets.nodes.get(node_index) else { return false };
        let Some(port) = node.config.ports.inputs.get(index) else { return false };
        let parameters = &self.document.parameters;
        let node_param = parameters.get(&node.id).and_then(|inputs| inputs.get(&port.name));
        port.required
            && port.default.is_none()
            && !is_configured((node_index, index), targets)
            && node_param.or_else(|| parameters.get(&port.name)).is_none()
            && !targets.back_edges.contains(&(node_index, index))
    }

    /// Warns about required inputs that callers cannot set.
    fn warn_unsettable_inputs(&mut self, targets: &InputTargets<'_>) {
        for node_index in 0..targets.nodes.len() {
            let Some(node) = &targets.nodes[node_index] else { continue };
            for (index, port) in node.config.ports.inputs.iter().enumerate() {
                let end = (node_index, index);
                let has_source = targets.connected.contains(&end) || targets.claimed.contains_key(&end);
                if !has_source && self.is_needed(end, targets) {
                    let message =
                        format!("`{}` needs a value, but no declared input provides one", port.name);
                    let issue = Issue::warning("input.out_of_reach", message);
                    let hint = format!(
                        "add `{}.{}` to the targets of an input, or set it in the config",
                        node.id, port.name
                    );
                    self.issues
                        .push(issue.hint(hint).in_node(&node.id, &self.document.node_place(node_index)));
                }
            }
        }
    }
}

/// Returns the index of input `name`. Adds the input if the node has open inputs.
fn input_index(node: &mut Node, name: &Text) -> Option<usize> {
    if let Some(index) = node.inputs.iter().position(|input| input == name) {
        return Some(index);
    }
    node.takes(name).then(|| {
        node.inputs.push(name.clone());
        node.inputs.len() - 1
    })
}

fn unknown_target(node: &Node, name: &Text) -> Issue {
    let id = &node.id;
    if node.registered.schema()["properties"].get(name.as_str()).is_some() {
        let message = format!("`{id}.{name}` is a static parameter, which callers cannot set");
        return Issue::error("input.target.static", message).hint("set it in the config");
    }
    let issue = Issue::error("input.target.unknown", format!("`{id}` has no input `{name}`"));
    let names: Vec<&str> = node.inputs.iter().map(Text::as_str).collect();
    match nearest(name, names.iter().copied()) {
        Some(suggestion) => issue.hint(format!("did you mean `{id}.{suggestion}`?")),
        None if names.is_empty() => issue.hint("this node has no inputs"),
        None => issue.hint(format!("available inputs: {}", names.join(", "))),
    }
}

/// Checks a declaration independently of its targets.
fn check_declaration(draft: &InputDraft) -> Vec<Issue> {
    let mut issues = Vec::new();
    if draft.name.is_empty() || draft.name.contains('.') || draft.name.starts_with('$') {
        let message = format!("an input cannot be called `{}`", draft.name);
        issues.push(
            Issue::error("input.name", message)
                .hint("use a name that has no dots and does not start with `$`"),
        );
    }
    if draft.to.is_empty() {
        let issue = Issue::error("input.target.none", format!("`{}` has no target", draft.name));
        issues.push(issue.at("to").hint("name the input that receives the value: `to: node.input`"));
    }
    let problem = |code: &str, error: &Error| {
        Issue::error(code, error.message()).hint(error.hint().unwrap_or("change the value"))
    };
    let typed = InputDraft { one_of: Vec::new(), ..draft.clone() };
    for (index, value) in draft.one_of.iter().enumerate() {
        if let Err(error) = typed.check(value) {
            issues.push(problem("input.enum", &error).at(format!("enum[{index}]")));
        }
    }
    if let Some(Err(error)) = draft.default.as_ref().map(|value| draft.check(value)) {
        issues.push(problem("input.default", &error).at("default"));
    }
    if draft.required && draft.default.is_some() {
        issues.push(redundant_required(draft, "it has a default"));
    }
    issues
}

/// Returns the warning for a required input that always has a value.
fn redundant_required(draft: &InputDraft, reason: &str) -> Issue {
    let message = format!("`required` of `{}` has no effect: {reason}", draft.name);
    Issue::warning("input.required", message).at("required").hint("remove one of the two")
}

/// Returns whether the config sets a value for an input.
fn is_configured((node_index, index): (usize, usize), targets: &InputTargets<'_>) -> bool {
    let node = targets.nodes.get(node_index).and_then(Option::as_ref);
    node.and_then(|node| node.config.inputs.get(index)).is_some_and(Option::is_some)
}
