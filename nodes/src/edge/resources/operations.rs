//! Code shared by the three resource nodes: operation dispatch and periodic background operations.

use kailash_core::{
    ErrorKind, Map, Result, Text,
    node::{Body, BuildContext, Ports, Setup},
};
use kailash_edge::resources::{Allocation, Routine};

use super::operation_inputs::OperationInputs;
use crate::{
    edge::{
        outputs::{OperationOutputs, failure, format_timestamp, success, to_port_outputs},
        unread_failure,
    },
    operation,
    sdk::OutputForm,
};

/// Executes an operation. Blocks while it computes.
pub(super) type OperationHandler = fn(&Allocation, &OperationInputs) -> Result<OperationOutputs>;

/// Rejects a config whose operation is not in `supported`.
pub(super) fn validate_config(setup: &Setup<'_>, supported: &'static str) -> Result<()> {
    operation::validate_configured(setup, |name| validate_operation(name, supported))
}

fn validate_operation(name: &str, supported: &str) -> Result<()> {
    operation::validate("resources.operation", name, supported)
}

/// Builds the body of a node with these ports that executes the `supported` operations.
pub(super) fn body(
    ports: Ports,
    form: OutputForm,
    cx: &BuildContext<'_>,
    supported: &'static str,
    handler: OperationHandler,
) -> Result<Body> {
    let allocation = cx.services.require::<Allocation>("allocation")?.clone();
    Ok(Body::future(move |inputs, cx| {
        let (allocation, ports) = (allocation.clone(), ports.clone());
        async move {
            let operation_inputs = OperationInputs::parse(&ports, form, inputs)?;
            validate_operation(&operation_inputs.operation, supported)?;
            let result = if operation_inputs.operation.starts_with("record_") {
                handler(&allocation, &operation_inputs)
            } else {
                // An operation over thousands of resources is too slow for the async executor.
                cx.blocking(move || handler(&allocation, &operation_inputs)).await
            };
            unread_failure::outcome(&ports, to_port_outputs(&ports, with_status(result)?), &cx)
        }
    }))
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
    let period = inputs.interval(interval)?;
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

/// Sums `values`. Returns 0 for none, where `Iterator::sum` would return -0.
pub(super) fn total(values: impl Iterator<Item = f64>) -> f64 {
    values.fold(0.0, |sum, value| sum + value)
}

/// Returns the mean of `values`, or 0 for none.
pub(super) fn mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = values.len().max(1);
    total(values) / count as f64
}
