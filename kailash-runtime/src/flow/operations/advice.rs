//! Warnings about a valid document that would not do, as a flow, what its author expects.

use std::collections::BTreeSet;

use kailash_core::{Value, Workflow, validate::Issue, workflow::Node};

use super::runtime::FlowRuntime;

impl FlowRuntime {
    /// Returns the warnings that apply only if `workflow` runs as a flow.
    #[must_use]
    pub fn warnings(workflow: &Workflow) -> Vec<Issue> {
        let document = workflow.document();
        let mut warnings = Vec::new();
        for (index, (node, draft)) in workflow.nodes().iter().zip(&document.nodes).enumerate() {
            let topic = draft.config.get("topic").and_then(Value::as_str).filter(|_| document.short_form);
            let gets_items = workflow.edges_to(index).next().is_some();
            let found = [nested_state(node).filter(|_| gets_items), topic.and_then(topic_in_a_level)];
            warnings.extend(
                found.into_iter().flatten().map(|issue| issue.in_node(&node.id, &document.node_place(index))),
            );
        }
        warnings
    }
}

/// A nested workflow runs from its start for each item, so a node in it remembers nothing from one item to the next.
fn nested_state(node: &Node) -> Option<Issue> {
    let inner = stateful_node_within(node)?;
    let message = format!("the state of the nested node `{}` is lost after each item of the flow", inner.id);
    let hint = "move that node out, or use a sub-flow; if each item holds a series of its own, put a `Split` before it";
    Some(Issue::error("flow.nested_state", message).tolerated_if_stored().hint(hint))
}

/// Returns a node with state that gets the item of `outer`. A series that is made of that item needs no lasting state.
fn stateful_node_within(outer: &Node) -> Option<&Node> {
    let scope = outer.config.scope()?;
    let workflow = &scope.workflow;
    let mut pending: Vec<usize> =
        scope.feeds.iter().filter_map(|feed| workflow.position(&feed.node)).collect();
    let mut visited = BTreeSet::new();

    while let Some(index) = pending.pop() {
        let node = &workflow.nodes()[index];
        if !visited.insert(index) || makes_series(node) {
            continue;
        }
        if is_stateful(node) {
            return Some(node);
        }
        if let Some(inner) = stateful_node_within(node) {
            return Some(inner);
        }
        pending.extend(workflow.edges_from(index).map(|(edge, _)| edge.to));
    }
    None
}

fn is_stateful(node: &Node) -> bool {
    let spec = node.registered.spec();
    spec.category == "stream" && spec.state.as_ref().is_some_and(|state| state.key.is_some())
}

/// Returns whether `node` makes many items of one, as a reader does of the name of a file.
fn makes_series(node: &Node) -> bool {
    let spec = node.registered.spec();
    let takes_items = spec.ports.inputs.iter().any(|input| input.streams);
    spec.name == "Split" || !takes_items && spec.ports.outputs.iter().any(|output| output.streams)
}

/// The topic of a message nearly always has several levels, and a tag without `safe` stands for only one.
fn topic_in_a_level(topic: &str) -> Option<Issue> {
    let tags = topic.split("{{").skip(1).filter_map(|rest| Some(rest.split_once("}}")?.0.trim()));
    let tag = tags.into_iter().find(|tag| matches!(*tag, "topic" | "item.topic"))?;
    let message = format!("`{{{{ {tag} }}}}` fails for each topic that has a `/`");
    Some(
        Issue::warning("flow.topic", message)
            .at("config.topic")
            .hint(format!("write `{{{{ {tag}|safe }}}}`")),
    )
}
