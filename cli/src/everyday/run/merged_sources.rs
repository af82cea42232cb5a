//! Warns of `from: [a, b]` in a run, which takes only the last value, where a flow takes the items of both.

use std::collections::BTreeSet;

use kailash_core::{Workflow, subflow, validate::Issue, workflow::Edge};

/// Returns a warning for each input of a short document that gets a value from two nodes in every run.
pub(super) fn warnings(workflow: &Workflow) -> Vec<Issue> {
    let mut issues = Vec::new();
    // Validation warns of all such inputs in other documents.
    if !workflow.document().short_form {
        return issues;
    }

    let mut edges: Vec<&Edge> =
        workflow.edges().iter().filter(|edge| edge.cycle.is_none() && edge.stream.is_none()).collect();
    edges.sort_by_key(|edge| (edge.to, edge.input));
    for into_one in edges.chunk_by(|one, other| (one.to, one.input) == (other.to, other.input)) {
        let [.., dropped, last] = into_one else { continue };
        let is_branch = !origins(workflow, dropped.from).is_disjoint(&origins(workflow, last.from));
        let [dropped, taken, target] =
            [dropped.from, last.from, last.to].map(|node| &workflow.nodes()[node].id);
        // Branches that have a node in common may exclude each other, but every instance of a sub-flow gets its input.
        if is_branch && !subflow::are_in_sibling_instances(workflow.document(), dropped, taken) {
            continue;
        }

        let message =
            format!("in a run, `{target}` gets only the value of `{taken}`, and not that of `{dropped}`");
        let issue = Issue::warning("connection.several", message);
        issues.push(
            issue.hint("use `kailash flow run`, which takes the items of all, or join them with `Merge`"),
        );
    }
    issues
}

/// Returns `node` and all nodes before it.
fn origins(workflow: &Workflow, node: usize) -> BTreeSet<usize> {
    let mut found = BTreeSet::new();
    let mut pending = vec![node];
    while let Some(node) = pending.pop() {
        if found.insert(node) {
            pending.extend(workflow.edges().iter().filter(|edge| edge.to == node).map(|edge| edge.from));
        }
    }
    found
}
