//! Executes the operations of `EdgeAffinity` with the placer.

use kailash_core::{Result, Value, from_value, node::Context, to_value, workflow::AllocationPolicy};
use kailash_edge::{
    orchestration::{Orchestration, Workload, part_request},
    placement::{self, Candidate, PlacementRequest},
};

use super::{hosts, requests, within};
use crate::edge::{
    operation_inputs::{InputErrorCodes, OperationInputs},
    operation_set::OperationSet,
    outputs::{OperationOutputs, coded_failure, success, with_refusal},
};

pub(super) const OPERATIONS: OperationSet = OperationSet {
    names: "select_host list_hosts allocate",
    service: "orchestration",
    codes: &InputErrorCodes::new("affinity.operation", "affinity.input"),
};

/// Executes the operation that the inputs select. What the cluster refuses is reported in the outputs.
///
/// # Errors
/// Fails on permanent errors, such as invalid inputs.
pub(super) async fn run(
    orchestration: Orchestration,
    inputs: OperationInputs,
    cx: Context,
) -> Result<OperationOutputs> {
    with_refusal(decide(&orchestration, inputs, &cx).await)
}

async fn decide(
    orchestration: &Orchestration,
    inputs: OperationInputs,
    cx: &Context,
) -> Result<OperationOutputs> {
    let (known_hosts, deployed) = match inputs.get("hosts") {
        Some(_) => (Vec::new(), None),
        None => read_cluster(orchestration, &inputs).await?,
    };
    // Thousands of hosts or requests are too slow for the async executor.
    cx.blocking(move || {
        let mut candidates =
            inputs.get("hosts").and_then(Value::as_list).map_or(Ok(known_hosts), hosts::parse)?;
        if inputs.flag("ignore_load") == Some(true) {
            for candidate in &mut candidates {
                candidate.load.cpu = None;
                candidate.load.memory = None;
            }
        }
        match inputs.operation.as_str() {
            "select_host" => select_host(&candidates, &requests::of_inputs(&inputs, deployed)?),
            "list_hosts" => {
                Ok(success([("hosts", hosts::describe(&candidates)?), ("count", candidates.len().into())]))
            }
            _ => allocate(&candidates, &inputs),
        }
    })
    .await
}

/// Returns the hosts that this host knows, and the request of the workload if that is a node of a placed flow.
async fn read_cluster(
    orchestration: &Orchestration,
    inputs: &OperationInputs,
) -> Result<(Vec<Candidate>, Option<PlacementRequest>)> {
    let orchestrator = orchestration.orchestrator().map_err(|error| {
        error.with_hint("describe the hosts in the input `hosts`, or run the workflow on a host")
    })?;
    let candidates = orchestrator.candidates().await?;
    let Some(Ok(Workload::Node { flow, node })) = inputs.text("workload").map(str::parse) else {
        return Ok((candidates, None));
    };
    let deployed = match orchestrator.view(false).await {
        Ok(view) => view.part_of(&flow, &node).and_then(|part| part_request(&view, &part)),
        Err(error) if error.code() == "place.no_cluster" => None,
        Err(error) => return Err(error),
    };
    Ok((candidates, deployed))
}

fn select_host(candidates: &[Candidate], request: &PlacementRequest) -> Result<OperationOutputs> {
    let explanation = placement::explain(candidates, request);
    let mut outputs = match explanation.require() {
        Ok(host) => success([("host", host.clone().into())]),
        Err(error) => coded_failure(&error),
    };
    outputs.push(("verdicts", to_value(&explanation.hosts)?));
    let current = candidates.iter().find(|candidate| candidate.workloads.contains_key(&request.workload));
    outputs.extend(current.map(|candidate| ("current_host", candidate.profile.id.clone().into())));
    Ok(outputs)
}

fn allocate(candidates: &[Candidate], inputs: &OperationInputs) -> Result<OperationOutputs> {
    let policy = inputs.get("policy").map(from_value::<AllocationPolicy>).transpose();
    let policy = policy.map_err(|error| within("policy", &error))?.unwrap_or_default();
    let requests = inputs.get("requests").and_then(Value::as_list).ok_or_else(|| {
        inputs
            .missing_input("requests", "list maps such as {workload: train, rules: {resources: {gpu: 0.5}}}")
    })?;
    let outcomes = placement::allocate_all(candidates, &requests::parse_batch(requests)?, policy);
    let count = outcomes.iter().filter(|outcome| outcome.host.is_some()).count();
    Ok(success([("allocations", to_value(&outcomes)?), ("count", count.into())]))
}
