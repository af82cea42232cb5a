//! Code shared by the three resource nodes: operation dispatch, common inputs and periodic background operations.

use kailash_core::{Error, ErrorKind, Map, Result, Text, from_value, node::Context};
use kailash_edge::{
    monitor::LOCAL,
    resources::{Allocation, ResourceKey, Routine},
};
use serde::de::DeserializeOwned;

use crate::edge::{
    operation_inputs::{InputErrorCodes, OperationInputs},
    operation_set::OperationSet,
    outputs::{OperationOutputs, failure, format_timestamp, success},
};

const ERROR_CODES: InputErrorCodes = InputErrorCodes {
    not_finite: "resources.number",
    not_integer: "resources.number",
    not_names: "resources.names",
    ..InputErrorCodes::new("resources.operation", "resources.input")
};

/// Executes an operation. Blocks while it computes.
pub(super) type OperationHandler = fn(&Allocation, &OperationInputs) -> Result<OperationOutputs>;

/// Returns the operation set of a resource node. `names` is separated by spaces.
pub(super) const fn operation_set(names: &'static str) -> OperationSet {
    OperationSet { names, service: "allocation", codes: &ERROR_CODES }
}

/// Runs `handler` and adds the status to its outputs.
pub(super) async fn execute(
    allocation: Allocation,
    inputs: OperationInputs,
    cx: Context,
    handler: OperationHandler,
) -> Result<OperationOutputs> {
    let result = if inputs.operation.starts_with("record_") {
        handler(&allocation, &inputs)
    } else {
        // An operation over thousands of resources is too slow for the async executor.
        cx.blocking(move || handler(&allocation, &inputs)).await
    };
    with_status(result)
}

/// Adds the status to a result. A temporary failure, such as a full store or a resource without data, is reported in
/// the outputs and does not fail the run.
fn with_status(result: Result<OperationOutputs>) -> Result<OperationOutputs> {
    match result {
        Ok(outputs) => Ok(success(outputs)),
        Err(error)
            if matches!(error.kind(), ErrorKind::Limit | ErrorKind::Missing | ErrorKind::Unavailable) =>
        {
            Ok(failure(&error))
        }
        Err(error) => Err(error),
    }
}

/// Runs `handler` with these inputs now, and then periodically on the host. `interval` names the input that holds the
/// period.
pub(super) fn start(
    allocation: &Allocation,
    inputs: &OperationInputs,
    routine: Routine,
    interval: &str,
    handler: OperationHandler,
) -> Result<()> {
    // `seconds` alone would cap an infinite period instead of rejecting it.
    inputs.required_number(interval)?;
    let period = inputs.seconds(interval)?;
    // Run once now to validate the inputs. Otherwise every background run would fail silently.
    with_status(handler(allocation, inputs))?;
    let inputs = inputs.clone();
    allocation.start_routine(routine, period, move |allocation| {
        let mut outputs = with_status(handler(allocation, &inputs)).unwrap_or_else(|error| failure(&error));
        outputs.push(("timestamp", format_timestamp(allocation.now())));
        outputs.into_iter().map(|(name, value)| (Text::from(name), value)).collect::<Map>().into()
    })
}

/// Stops a background routine and returns its last result.
pub(super) fn stop(
    allocation: &Allocation,
    routine: Routine,
    active_output: &'static str,
) -> OperationOutputs {
    let latest = allocation.stop_routine(routine).map(|latest| ("latest", latest));
    latest.into_iter().chain([(active_output, false.into())]).collect()
}

/// Returns the key of the resource that the operation applies to.
pub(super) fn resource_key(inputs: &OperationInputs) -> Result<ResourceKey> {
    let resource = inputs.required_text("resource_type", "name the resource, such as cpu")?;
    Ok(ResourceKey::new(inputs.text("edge_node").unwrap_or(LOCAL), resource)?)
}

/// Returns whether `key` matches the `edge_node` and `resource_type` filters. An omitted filter matches everything.
pub(super) fn matches_filters(inputs: &OperationInputs, key: &ResourceKey) -> bool {
    inputs.text("edge_node").is_none_or(|name| name == key.edge_node())
        && inputs.text("resource_type").is_none_or(|name| name == key.resource_type())
}

/// Parses an optional input that must be one of the `allowed` names.
pub(super) fn choice<T: DeserializeOwned>(
    inputs: &OperationInputs,
    name: &str,
    allowed: &str,
) -> Result<Option<T>> {
    inputs.text(name).map(|chosen| parse_choice(name, chosen, allowed)).transpose()
}

/// Parses a list input whose items must be among the `allowed` names.
pub(super) fn choices<T: DeserializeOwned>(
    inputs: &OperationInputs,
    name: &str,
    allowed: &str,
) -> Result<Vec<T>> {
    inputs.names(name)?.into_iter().map(|chosen| parse_choice(name, chosen, allowed)).collect()
}

fn parse_choice<T: DeserializeOwned>(name: &str, chosen: &str, allowed: &str) -> Result<T> {
    // Horizons also accept a `_term` suffix, as in `short_term`.
    let plain = chosen.strip_suffix("_term").unwrap_or(chosen);
    from_value(&plain.into()).map_err(|_| {
        let message = format!("unknown value `{chosen}` for `{name}`");
        Error::invalid("resources.choice", message).at(name).with_hint(format!("one of: {allowed}"))
    })
}

/// Sums `values`. Returns 0 for none, where `Iterator::sum` would return -0.
pub(super) fn total(values: impl Iterator<Item = f64>) -> f64 {
    values.fold(0.0, |sum, value| sum + value)
}

/// Returns the mean of `values`, or 0 for none.
pub(super) fn mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = values.len().max(1);
    total(values) / count as f64
}
