//! Executes the operations of `EdgeWarming` on the host's warming service.

use std::time::Duration;

use kailash_core::{
    Map, Result, Text, Value,
    node::{Outputs, Ports},
    to_value, value,
};
use kailash_edge::warming::{
    WarmOutcome, Warming,
    predict::{Prediction, PredictionQuery, Usage},
};

use super::operation_inputs::OperationInputs;
use crate::{
    edge::{
        outputs::{OperationOutputs, failure, format_timestamp, success, to_port_outputs},
        sdk_outputs,
    },
    sdk::OutputForm,
};

/// Executes the operation that the inputs select.
///
/// # Errors
/// Fails on permanent errors, such as invalid inputs.
pub(super) async fn run(
    warming: &Warming,
    inputs: &OperationInputs,
    ports: &Ports,
    form: OutputForm,
) -> Result<Outputs> {
    let outputs = match inputs.operation.as_str() {
        "record_usage" => record(warming, inputs)?,
        "predict" => predict(warming, inputs).await?,
        "warm_nodes" if inputs.warms_predictions() => predict(warming, inputs).await?,
        "warm_nodes" => warm(warming, inputs.names()?).await,
        "evaluate" => {
            let (edge, used) = (inputs.edge()?, inputs.was_used()?);
            let confidence = warming.evaluate(edge, used);
            vec![
                ("edge_node", edge.into()),
                ("was_used", used.into()),
                ("evaluation_recorded", confidence.is_some().into()),
                ("confidence", confidence.into()),
            ]
        }
        "get_metrics" if form.is_sdk() => {
            vec![("metrics", sdk_outputs::warming_metrics(&to_value(&warming.metrics())?))]
        }
        "get_metrics" => vec![("metrics", to_value(&warming.metrics())?)],
        "start_auto" => {
            warming.start_auto(inputs.auto_settings()?)?;
            vec![("auto_warming_active", true.into())]
        }
        _ => {
            warming.stop_auto();
            vec![("auto_warming_active", false.into())]
        }
    };
    let outputs = if form.is_sdk() { to_sdk_form(outputs, &inputs.operation) } else { outputs };
    // A failure adds its own status later in the list, which overrides this one.
    Ok(to_port_outputs(ports, success(outputs)))
}

/// Removes the outputs that the SDK does not return for this operation.
fn to_sdk_form(outputs: OperationOutputs, operation: &str) -> OperationOutputs {
    let is_included = |name: &str| match operation {
        "predict" => ["status", "error", "predictions", "prediction_count"].contains(&name),
        "warm_nodes" => ["status", "error", "warmed_nodes", "warmed_count"].contains(&name),
        _ => name != "confidence",
    };
    let outputs = outputs.into_iter().filter(|(name, _)| is_included(name));
    // The SDK records every evaluation, even of a use that was not predicted.
    outputs
        .map(|(name, value)| if name == "evaluation_recorded" { (name, true.into()) } else { (name, value) })
        .collect()
}

fn record(warming: &Warming, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let usage = Usage {
        edge_node: inputs.edge()?,
        user_id: inputs.text("user_id"),
        location: inputs.location()?,
        workload_type: inputs.workload(),
        resource_usage: &inputs.resources(),
    };
    let patterns = warming.record(&usage, inputs.response_time())?;
    Ok(vec![("pattern_recorded", true.into()), ("patterns_total", patterns.into())])
}

async fn predict(warming: &Warming, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let (auto, limit) = (inputs.auto_settings()?, inputs.max_predictions()?);
    let query = PredictionQuery {
        strategy: inputs.strategy()?,
        user_id: inputs.text("user_id"),
        location: inputs.location()?,
        // `general` is the default workload type, so it must not filter out the other types.
        workload_type: Some(inputs.workload()).filter(|name| *name != "general"),
        horizon: micros(auto.prediction_horizon),
        history: micros(auto.history_window),
    };
    let predicted = warming.predict(&query, auto.confidence_threshold, limit);
    let predictions: Value = predicted.iter().map(prediction_to_value).collect();
    let mut outputs = vec![("predictions", predictions), ("prediction_count", predicted.len().into())];
    if inputs.flag("auto_execute").unwrap_or(false) {
        let top = predicted.iter().take(auto.max_prewarmed_nodes);
        outputs.extend(warm(warming, top.map(|prediction| prediction.edge_node.to_string()).collect()).await);
    }
    Ok(outputs)
}

/// Warms `names` and returns the result for each. The status is an error if `names` is not empty and all of them
/// failed.
async fn warm(warming: &Warming, names: Vec<String>) -> OperationOutputs {
    let results = warming.warm(names).await;
    let warmed: Vec<Value> = results
        .iter()
        .filter(|result| result.outcome.is_ok())
        .map(|result| result.edge_node.as_str().into())
        .collect();
    let first_error =
        results.iter().find_map(|result| result.outcome.as_ref().err()).filter(|_| warmed.is_empty());
    let mut outputs: OperationOutputs = Vec::new();
    if let Some(error) = first_error {
        outputs.extend(failure(error));
    }
    outputs.extend([
        ("warmed_count", warmed.len().into()),
        ("warmed_nodes", warmed.into()),
        ("warming", results.iter().map(result_to_value).collect()),
    ]);
    outputs
}

fn result_to_value(result: &WarmOutcome) -> Value {
    let name = result.edge_node.as_str();
    match &result.outcome {
        Ok(report) => value!({
            "edge_node": name,
            "warmed": true,
            "what": (report.what.as_str()),
            "took_seconds": (report.took.as_secs_f64()),
        }),
        Err(error) => value!({"edge_node": name, "warmed": false, "error": (error.to_string())}),
    }
}

fn prediction_to_value(prediction: &Prediction) -> Value {
    let resources = prediction.resources_needed.iter();
    let resources: Map =
        resources.map(|(name, amount)| (Text::from(&**name), Value::from(*amount))).collect();
    value!({
        "edge_node": (&*prediction.edge_node),
        "confidence": (prediction.confidence),
        "predicted_time": (format_timestamp(prediction.predicted_time)),
        "resources_needed": resources,
        "strategy": (prediction.strategy.name()),
        "reasoning": (prediction.reasoning.as_str()),
    })
}

fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}
