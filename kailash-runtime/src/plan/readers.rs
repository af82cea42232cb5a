//! Whether the workflow reads an output of a node, or only the results of the run hold it.

use kailash_core::{
    Path, Workflow,
    node::{Repeat, SagaPart, Scope, Tap},
    workflow::{ConnectionField, Edge},
};

use super::ScopePlan;

impl ScopePlan {
    /// Returns whether a connection, the condition of a cycle, a declared output or the enclosing node reads `output` of
    /// the node that names `unit`. `output` names an output or a field in it, such as `response.status_code`.
    pub(crate) fn reads(&self, unit: u32, output: &str) -> bool {
        let Some(workflow) = &self.workflow else { return false };
        let node = self.naming_member(unit).node as usize;
        let mut segments = output.split('.');
        let port = workflow.nodes()[node].config.ports.output(segments.next().unwrap_or_default());

        read_outputs(workflow, node, &self.taps).into_iter().any(|(output, path)| {
            let path = path.into_iter().flat_map(Path::segments);
            port == Some(output) && path.zip(segments.clone()).all(|(carried, wanted)| **carried == *wanted)
        })
    }
}

/// Returns what is read of the inner nodes of `scope`, which is the body of `node`. `taps` is the same for `workflow`.
pub(super) fn read_taps(scope: &Scope, workflow: &Workflow, node: usize, taps: &[Tap]) -> Vec<Tap> {
    let outer = match scope.repeat {
        Repeat::Once { error_at: None, .. } | Repeat::Saga(SagaPart::Whole) => {
            read_outputs(workflow, node, taps)
        }
        // An item fails as it does in a flow.
        Repeat::ForEach { .. } => Vec::new(),
        // A scope that catches errors taps every output, and only an error reaches its handler.
        Repeat::Once { .. } | Repeat::Saga(_) => return Vec::new(),
    };

    let mut read: Vec<Tap> = scope.taps.iter().filter(|tap| !tap.is_implied).cloned().collect();
    for (output, path) in outer {
        if let Some(tap) = scope.taps.get(output).filter(|tap| tap.is_implied) {
            read.push(Tap { path: path.cloned(), ..tap.clone() });
        }
    }
    read
}

/// Returns the outputs of `node` that are read, each with the path inside it.
fn read_outputs<'w>(workflow: &'w Workflow, node: usize, taps: &'w [Tap]) -> Vec<(usize, Option<&'w Path>)> {
    let definition = &workflow.nodes()[node];
    let mut read = Vec::new();

    for (edge, field) in workflow.edges_with_fields() {
        // `after` only waits for the node.
        if edge.from == node && field != ConnectionField::After {
            read.push((edge.output, edge.path.as_ref()));
            let variables = cycle_variables(workflow, edge);
            read.extend(variables.filter_map(|name| Some((definition.config.ports.output(name)?, None))));
        }
    }

    let declared = workflow.outputs().unwrap_or_default().iter().filter(|declared| declared.node == node);
    read.extend(declared.map(|declared| (declared.output, declared.path.as_ref())));
    let tapped = taps.iter().filter(|tap| tap.node == definition.id);
    read.extend(tapped.map(|tap| (tap.output, tap.path.as_ref())));
    read
}

/// Returns the variables in the conditions of the cycle that `edge` closes.
fn cycle_variables<'w>(workflow: &'w Workflow, edge: &Edge) -> impl Iterator<Item = &'w str> + use<'w> {
    let cycle = edge.cycle.map(|cycle| &workflow.cycles()[cycle]);
    let conditions = cycle.into_iter().flat_map(|cycle| cycle.convergence.iter().chain(&cycle.condition));
    conditions.flat_map(|condition| condition.variables()).map(|variable| variable.name.as_str())
}
