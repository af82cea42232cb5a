//! Executes the operations of `EdgeWarming` on the host's warming service.

use kailash_core::{Error, ErrorKind, Map, Result, Text, Value, node::Context, to_value, value};
use kailash_edge::warming::{
    AutoWarmSettings, WarmOutcome, Warming,
    predict::{GeoPoint, Prediction, PredictionQuery, Strategy, Usage},
};

use crate::edge::{
    operation_inputs::{InputErrorCodes, OperationInputs, micros},
    operation_set::OperationSet,
    outputs::{OperationOutputs, failure, format_timestamp, success},
    sdk_outputs,
};

pub(super) const OPERATIONS: OperationSet = OperationSet {
    names: "record_usage predict warm_nodes evaluate get_metrics start_auto stop_auto",
    service: "warming",
    codes: &InputErrorCodes {
        not_integer: "warming.count",
        not_names: "warming.names",
        ..InputErrorCodes::new("warming.operation", "warming.input")
    },
};

/// Executes the operation that the inputs select.
///
/// # Errors
/// Fails on permanent errors, such as invalid inputs.
pub(super) async fn run(warming: Warming, inputs: OperationInputs, _: Context) -> Result<OperationOutputs> {
    let warming = &warming;
    let inputs = &inputs;
    let outputs = match inputs.operation.as_str() {
        "record_usage" => record(warming, inputs)?,
        "predict" => predict(warming, inputs).await?,
        "warm_nodes" if warms_predictions(inputs) => predict(warming, inputs).await?,
        "warm_nodes" => warm(warming, target_names(inputs)?).await,
        "evaluate" => {
            let edge = edge_name(inputs)?;
            let used = inputs
                .flag("was_used")
                .ok_or_else(|| inputs.missing_input("was_used", "set it to true or false"))?;
            let confidence = warming.evaluate(edge, used);
            vec![
                ("edge_node", edge.into()),
                ("was_used", used.into()),
                ("evaluation_recorded", confidence.is_some().into()),
                ("confidence", confidence.into()),
            ]
        }
        "get_metrics" if inputs.form.is_sdk() => {
            vec![("metrics", sdk_outputs::warming_metrics(&to_value(&warming.metrics())?))]
        }
        "get_metrics" => {
            let mut metrics = to_value(&warming.metrics())?.into_map().unwrap_or_default();
            metrics.insert("model", to_value(&warming.model())?);
            vec![("metrics", metrics.into())]
        }
        "start_auto" => start_auto(warming, inputs)?,
        _ => {
            warming.stop_auto();
            vec![("auto_warming_active", false.into())]
        }
    };
    let outputs = if inputs.form.is_sdk() { to_sdk_form(outputs, &inputs.operation) } else { outputs };
    // A failure adds its own status later in the list, which overrides this one.
    Ok(success(outputs))
}

fn start_auto(warming: &Warming, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let settings = auto_settings(inputs)?;
    if !warming.has_host() {
        let message =
            "cannot start automatic warming: this process is not a host; start one with `Host::builder`";
        let mut outputs = failure(&Error::new(ErrorKind::Unavailable, "warming.no_host", message));
        outputs.push(("auto_warming_active", false.into()));
        return Ok(outputs);
    }

    warming.start_auto(settings)?;
    Ok(vec![("auto_warming_active", true.into())])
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
        edge_node: edge_name(inputs)?,
        user_id: inputs.text("user_id"),
        location: parse_location(inputs)?,
        workload_type: workload(inputs),
        resource_usage: &resource_usage(inputs),
    };
    let patterns = warming.record(&usage, inputs.number("response_time").unwrap_or_default())?;
    Ok(vec![("pattern_recorded", true.into()), ("patterns_total", patterns.into())])
}

async fn predict(warming: &Warming, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let auto = auto_settings(inputs)?;
    let limit = max_predictions(inputs)?;
    let query = PredictionQuery {
        strategy: parse_strategy(inputs)?,
        user_id: inputs.text("user_id"),
        location: parse_location(inputs)?,
        // `general` is the default workload type, so it must not filter out the other types.
        workload_type: Some(workload(inputs)).filter(|name| *name != "general"),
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

fn edge_name(inputs: &OperationInputs) -> Result<&str> {
    inputs.required_text("edge_node", "name the edge")
}

fn workload(inputs: &OperationInputs) -> &str {
    inputs.text("workload_type").unwrap_or("general")
}

/// Returns the resource amounts. A non-numeric amount becomes NaN and is rejected later.
fn resource_usage(inputs: &OperationInputs) -> Vec<(&str, f64)> {
    let usage = inputs.get("resource_usage").and_then(Value::as_map).into_iter().flatten();
    usage.map(|(name, amount)| (name.as_str(), amount.as_f64().unwrap_or(f64::NAN))).collect()
}

fn parse_strategy(inputs: &OperationInputs) -> Result<Strategy> {
    let Some(name) = inputs.text("strategy") else { return Ok(Strategy::default()) };
    Strategy::from_name(name).ok_or_else(|| {
        Error::invalid("warming.strategy", format!("unknown strategy `{name}`"))
            .at("strategy")
            .with_hint(format!("one of: {}", Strategy::ALL.map(Strategy::name).join(" ")))
    })
}

fn parse_location(inputs: &OperationInputs) -> Result<Option<GeoPoint>> {
    let Some(coordinates) = inputs.get("location").and_then(Value::as_list) else { return Ok(None) };
    let [latitude, longitude] = coordinates else {
        let message = format!("a location must have two numbers, not {}", coordinates.len());
        return Err(Error::invalid("warming.location", message)
            .at("location")
            .with_hint("use latitude and longitude, such as [52.52, 13.4]"));
    };
    let [latitude, longitude] = [latitude, longitude].map(|degrees| degrees.as_f64().unwrap_or(f64::NAN));
    GeoPoint::new(latitude, longitude).map(Some)
}

/// Returns the names of the targets to warm.
fn target_names(inputs: &OperationInputs) -> Result<Vec<String>> {
    if inputs.get("nodes_to_warm").and_then(Value::as_list).is_none() {
        let hint = "list the names of workflows, or set `auto_execute` to warm the predicted ones";
        return Err(inputs.missing_input("nodes_to_warm", hint));
    }
    Ok(inputs.names("nodes_to_warm")?.into_iter().map(str::to_owned).collect())
}

/// Returns whether `warm_nodes` names no targets and may warm the predicted ones.
fn warms_predictions(inputs: &OperationInputs) -> bool {
    inputs.flag("auto_execute") == Some(true) && inputs.get("nodes_to_warm").is_none()
}

/// Returns the maximum number of predictions.
fn max_predictions(inputs: &OperationInputs) -> Result<usize> {
    match inputs.get("max_nodes") {
        Some(_) => inputs.integer("max_nodes"),
        None => inputs.integer("max_prewarmed_nodes"),
    }
}

/// Returns the settings for automatic warming.
fn auto_settings(inputs: &OperationInputs) -> Result<AutoWarmSettings> {
    let confidence_threshold = inputs.number("confidence_threshold").unwrap_or_default();
    if !(0.0..=1.0).contains(&confidence_threshold) {
        let message = format!("{confidence_threshold} is not a probability");
        return Err(Error::invalid("warming.confidence", message)
            .at("confidence_threshold")
            .with_hint("use a number from 0 to 1"));
    }
    Ok(AutoWarmSettings {
        confidence_threshold,
        max_prewarmed_nodes: inputs.integer("max_prewarmed_nodes")?,
        prediction_horizon: inputs.seconds("prediction_horizon")?,
        history_window: inputs.seconds("history_window")?,
    })
}
