//! Runs a workflow from a JSON or YAML document.

use std::{collections::BTreeSet, error::Error, path::Path};

use kailash::{Map, Params, Results, Value, WorkflowBuilder, validate::Issues};

/// Runs the document at `path`, and returns its outputs as text.
pub async fn run(path: &Path) -> Result<String, Box<dyn Error>> {
    let workflow = WorkflowBuilder::from_file(path)
        .and_then(|builder| builder.build(&kailash::catalog()))
        .map_err(|issues| explain(&issues, path))?;
    let (results, _run_id) = kailash::runtime()?.execute_async(&workflow, Params::new()).await?;

    for warning in results.warnings() {
        eprintln!("node `{}`: {} ({} cases)", warning.node, warning.example, warning.count);
    }
    let mut sections = Vec::new();
    for (name, value) in results.outputs().unwrap_or_else(|| final_outputs(&results)) {
        sections.push(match value {
            Value::Str(text) => format!("{name}:\n{text}"),
            other => format!("{name}: {other:?}"),
        });
    }
    Ok(sections.join("\n"))
}

/// Returns the outputs of the nodes that feed no later node.
fn final_outputs(results: &Results) -> Map {
    let workflow = results.workflow();
    let forward_edges = workflow.edges().iter().filter(|edge| edge.cycle.is_none());
    let producers: BTreeSet<_> = forward_edges.map(|edge| &workflow.nodes()[edge.from].id).collect();
    let mut values = Map::new();
    for (node, outputs) in results.done().filter(|(node, _)| !producers.contains(node)) {
        for (output, value) in outputs {
            values.insert(format!("{node}.{output}"), value.clone());
        }
    }
    values
}

/// Describes `issues`. For node types outside the feature `library`, adds the command that has them.
fn explain(issues: &Issues, path: &Path) -> String {
    let mut lines = Vec::new();
    let mut features = BTreeSet::new();
    for issue in issues.errors() {
        lines.push(issue.to_string());
        let hint = issue.hint.as_deref().unwrap_or_default();
        features.extend(hint.strip_prefix("build with the feature ").map(|name| name.trim_matches('`')));
    }
    if !features.is_empty() {
        let features = Vec::from_iter(features).join(",");
        lines.push(format!("\nThis builds the whole program, and runs the document:\n  cargo run --features {features} -- run {path:?}"));
    }
    lines.join("\n")
}
