//! Whether the workflow reads an output of a node, or only the results of the run hold it.

use kailash_core::{
    Path, Workflow,
    workflow::{ConnectionField, Edge},
};

use super::ScopePlan;

impl ScopePlan {
    /// Returns whether a connection, the condition of a cycle, a declared output or the enclosing node reads `output` of
    /// the node that names `unit`. `output` names an output or a field in it, such as `response.status_code`.
    pub(crate) fn reads(&self, unit: u32, output: &str) -> bool {
        let Some(workflow) = &self.workflow else { return false };
        let member = self.naming_member(unit);
        let node = member.node as usize;
        let mut segments = output.split('.');
        let name = segments.next().unwrap_or_default();
        let port = workflow.nodes()[node].config.ports.output(name);
        let carries = |output: usize, path: Option<&Path>| {
            let path = path.into_iter().flat_map(Path::segments);
            port == Some(output) && path.zip(segments.clone()).all(|(carried, wanted)| **carried == *wanted)
        };

        // `after` only waits for the node.
        let mut edges = workflow
            .edges_with_fields()
            .filter(|(edge, field)| edge.from == node && *field != ConnectionField::After);
        let mut declared =
            workflow.outputs().unwrap_or_default().iter().filter(|declared| declared.node == node);
        let mut taps = self.taps.iter().filter(|tap| tap.node == member.id);

        edges.any(|(edge, _)| carries(edge.output, edge.path.as_ref()) || cycle_reads(workflow, edge, name))
            || declared.any(|declared| carries(declared.output, declared.path.as_ref()))
            || taps.any(|tap| carries(tap.output, tap.path.as_ref()))
    }
}

/// Returns whether `edge` closes a cycle whose conditions read the output `name` of the edge's source.
fn cycle_reads(workflow: &Workflow, edge: &Edge, name: &str) -> bool {
    let Some(cycle) = edge.cycle else { return false };
    let cycle = &workflow.cycles()[cycle];
    let conditions = cycle.convergence.iter().chain(&cycle.condition);
    conditions.flat_map(|condition| condition.variables()).any(|variable| variable.name == name)
}
