//! Lets a node that holds a workflow take part in a flow: each call is a run of that node alone.

use std::sync::Arc;

use kailash_core::{
    Result, RunId, Services, Text, Workflow,
    exec::NodeOptions,
    node::{Body, Context, INNER_NODE, Inputs, Outputs, Repeat, Whole},
    workflow::{ConnectionField, Params},
};

use crate::{LocalRuntime, Runtime, StartOptions};

/// Returns a body that runs the node of `flow` at `index`, whose own `body` is a nested workflow.
///
/// # Errors
/// The nested workflow cannot be planned with `services`.
pub(super) fn as_call(flow: &Workflow, index: usize, mut body: Body, services: &Services) -> Result<Body> {
    // The run of one call has none of the flow's links, which may read a report.
    if let Some(Whole::Scope(scope)) = &mut body.whole {
        for (edge, field) in flow.edges_from(index) {
            if let Some(tap) = Arc::make_mut(scope).taps.get_mut(edge.output) {
                tap.is_implied &= field == ConnectionField::After;
            }
        }
    }

    let node = &flow.nodes()[index];
    let workflow =
        node.alone(body, NodeOptions::default(), Repeat::Once { results_at: None, error_at: None }).workflow;
    let runtime = LocalRuntime::new(services.clone());
    runtime.plan(&workflow)?;
    let input_names: Arc<[Text]> = node.inputs.as_slice().into();
    let ports = node.config.ports.outputs.clone();
    let call = move |mut inputs: Inputs, cx: Context| {
        let mut params = Params::new();
        for (index, name) in input_names.iter().enumerate() {
            inputs.take(index).into_iter().for_each(|value| params.set(INNER_NODE, name.clone(), value));
        }
        // An item that is delivered again gives the inner nodes the same idempotency keys.
        let start =
            StartOptions { id: Some(RunId::derived_from(&cx.idempotency_key())), ..StartOptions::default() };
        let prepared = runtime.prepare(&workflow, params, start);
        let ports = Arc::clone(&ports);
        async move {
            let (results, _) = prepared?.drive().await?;
            Ok(ports
                .iter()
                .map(|port| results.get(INNER_NODE, &port.name).cloned())
                .collect::<Outputs>()
                .into())
        }
    };
    // The inner nodes compute on the thread that awaits the run.
    Ok(Body::future(call).blocking())
}
