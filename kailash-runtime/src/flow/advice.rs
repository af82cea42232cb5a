//! Warnings about a valid document that would not do, as a flow, what its author expects.

use kailash_core::{Value, Workflow, validate::Issue, workflow::Node};

use super::FlowRuntime;

impl FlowRuntime {
    /// Returns the warnings that apply only if `workflow` runs as a flow.
    #[must_use]
    pub fn warnings(workflow: &Workflow) -> Vec<Issue> {
        let document = workflow.document();
        let mut warnings = Vec::new();
        for (index, (node, draft)) in workflow.nodes().iter().zip(&document.nodes).enumerate() {
            let topic = draft.config.get("topic").and_then(Value::as_str).filter(|_| document.short_form);
            let found = [nested_state(node), topic.and_then(topic_in_a_level)];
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
    Some(Issue::warning("flow.nested_state", message).hint("move that node out of the nested workflow"))
}

fn stateful_node_within(node: &Node) -> Option<&Node> {
    let is_stateful = |inner: &Node| {
        let spec = inner.registered.spec();
        spec.category == "stream" && spec.state.as_ref().is_some_and(|state| state.key.is_some())
    };
    let nodes = node.config.scope()?.workflow.nodes();
    nodes.iter().find(|inner| is_stateful(inner)).or_else(|| nodes.iter().find_map(stateful_node_within))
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
