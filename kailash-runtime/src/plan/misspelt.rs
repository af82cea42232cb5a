//! Finds run parameters that misspell an input of a node which accepts any name, and would ignore them.

use std::collections::BTreeMap;

use kailash_core::{
    Workflow,
    validate::{Issue, Issues},
    workflow::{Node, Params},
};

/// Returns an issue for each such parameter.
pub(super) fn misspelt_params(workflow: &Workflow, params: &Params) -> Vec<Issue> {
    let tolerant = workflow.nodes().iter().filter(|node| !node.registered.reads_open_inputs());
    let tolerant: BTreeMap<&str, &Node> = tolerant.map(|node| (node.id.as_str(), node)).collect();
    if tolerant.is_empty() {
        return Vec::new();
    }

    let params = workflow.translate_params(params);
    let mut issues = Vec::new();

    for (id, inputs) in params.nodes() {
        let Some(node) = tolerant.get(id.as_str()) else { continue };
        for (name, _) in inputs {
            issues.extend(misspelling(node, name));
        }
        if issues.len() >= Issues::ENOUGH {
            return issues;
        }
    }

    // A parameter without a node goes to all nodes, so it is right if any of them has a use for it.
    for (name, _) in params.everywhere() {
        let is_used =
            workflow.input(name).is_some() || workflow.nodes().iter().any(|node| may_read(node, name));
        if !is_used {
            issues.extend(tolerant.values().find_map(|node| misspelling(node, name)));
        }
        if issues.len() >= Issues::ENOUGH {
            break;
        }
    }
    issues
}

fn may_read(node: &Node, name: &str) -> bool {
    node.inputs.iter().any(|input| input == name)
        || node.config.ports.open_inputs && node.registered.reads_open_inputs()
}

fn misspelling(node: &Node, name: &str) -> Option<Issue> {
    if may_read(node, name) {
        return None;
    }
    let intended = node.registered.misspelt_input(name)?;
    let issue = Issue::error("param.unknown", format!("there is no input `{name}`"));
    Some(issue.hint(format!("did you mean `{intended}`?")).in_node(&node.id, "parameters"))
}
