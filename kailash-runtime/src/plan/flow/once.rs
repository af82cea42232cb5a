//! Nodes of a flow that are called once: setup steps, and whole-value nodes at the start of a chain.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Workflow,
    node::{Context, Emit, Inputs, Outcome, Outputs, Progress, Source, Streaming, Whole},
    workflow::ConnectionField,
};

use super::{FlowLink, node_error};
use crate::run::{call_body, cannot_suspend_error};

/// Returns the nodes without links in the order in which they run, if the flow has other nodes.
///
/// # Errors
/// Code `flow.after` if `after` names any other node.
pub(super) fn setup_order(workflow: &Workflow, links: &[FlowLink]) -> Result<Vec<usize>> {
    let mut is_pending = vec![!links.is_empty(); workflow.nodes().len()];
    for link in links {
        is_pending[link.from] = false;
        is_pending[link.to] = false;
    }
    let waits = workflow.edges_with_fields().filter(|(_, field)| *field == ConnectionField::After);
    let waits: Vec<_> = waits.map(|(edge, _)| edge).collect();
    if let Some(edge) = waits.iter().find(|edge| !is_pending[edge.from]) {
        let awaited = &workflow.nodes()[edge.from].id;
        let message = format!("`{awaited}` has links, so it does not end before the flow does");
        let hint =
            format!("take its items with `from: {awaited}`; in a flow, `after` names nodes without links");
        return Err(node_error(&workflow.nodes()[edge.to], "flow.after", &message).with_hint(hint));
    }

    let mut followers = vec![Vec::new(); is_pending.len()];
    let mut awaited_counts = vec![0_usize; is_pending.len()];
    for edge in waits.iter().filter(|edge| is_pending[edge.to]) {
        followers[edge.from].push(edge.to);
        awaited_counts[edge.to] += 1;
    }

    // Validation has refused cycles, so each step becomes ready. The first in the document goes first.
    let mut ready: BTreeSet<usize> =
        (0..is_pending.len()).filter(|node| is_pending[*node] && awaited_counts[*node] == 0).collect();
    let mut order = Vec::new();
    while let Some(next) = ready.pop_first() {
        order.push(next);
        for follower in &followers[next] {
            awaited_counts[*follower] -= 1;
            if awaited_counts[*follower] == 0 {
                ready.insert(*follower);
            }
        }
    }
    Ok(order)
}

/// Returns a source that calls `body` once, and ends with its outputs.
pub(super) fn source_of(body: Whole) -> Streaming {
    Streaming::Source(Arc::new(move |inputs: Inputs, _: &Context| {
        Ok(Box::new(SingleCall { body: body.clone(), inputs, outputs: Outputs::default() })
            as Box<dyn Source>)
    }))
}

struct SingleCall {
    body: Whole,
    inputs: Inputs,
    outputs: Outputs,
}

#[async_trait]
impl Source for SingleCall {
    async fn pull(&mut self, cx: &Context, _: &mut dyn Emit) -> Result<Progress> {
        let inputs = self.inputs.clone();
        let outcome = match &self.body {
            Whole::Inline(body) | Whole::Compute(body) => call_body(&**body, inputs, cx)?,
            Whole::Future(body) => body.run(inputs, cx.clone()).await?,
            Whole::Scope(_) => return Err(Error::internal("a nested workflow was not prepared for a flow")),
        };
        let Outcome::Done(outputs) = outcome else { return Err(cannot_suspend_error()) };
        self.outputs = outputs;
        Ok(Progress::End)
    }

    fn has_backlog(&self) -> bool {
        true
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        Ok(std::mem::take(&mut self.outputs))
    }
}
