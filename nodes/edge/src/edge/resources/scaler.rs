//! `ResourceScaler`: forecasts the demand for each resource.

use std::sync::Arc;

use kailash_core::{
    ErrorKind, Kind, Result, Value,
    import::SdkNode,
    node::{Effect, NodeType, Output, Spec},
    ports, value,
};
use kailash_edge::resources::{
    Allocation, Routine,
    scaling::{Action, Decision, Forecast, Horizon, Outcome, ScalerSettings, ScalingError, Strategy},
};
use kailash_nodes_kit::output_form::OutputForm;
use schemars::JsonSchema;
use serde::Deserialize;

use super::operations::{self, choice, choices, execute, matches_filters, resource_key};
use crate::edge::{
    operation_inputs::OperationInputs,
    operation_set::{OperationSet, configure_and_build},
    outputs::{OperationOutputs, format_timestamp, readable},
};

const OPERATIONS: OperationSet = operations::operation_set(
    "record_usage predict_scaling get_forecast evaluate_decision start_scaler stop_scaler",
);
const STRATEGIES: &str = "reactive predictive scheduled hybrid aggressive conservative";
const HORIZONS: &str = "immediate short medium long";
const OUTCOMES: &str = "too_little right too_much";

/// Learns the resource demand of edges, forecasts it up to a day ahead, and recommends capacity.
///
/// All nodes of a host share its scaler, so one workflow sees what another has recorded.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ResourceScaler {
    /// Output format: `own`, or `sdk` to match the Kailash SDK for Python.
    outputs: OutputForm,
    /// Whether a failed or refused operation fails the node. By default it does, unless a connection or a declared output
    /// reads its report. With false, the results of a run may hold the report.
    fail_on_error: Option<bool>,
}

ports! {
    inputs In {
        OPERATION as Data: required(
            Kind::Text,
            "One of record_usage, predict_scaling, get_forecast, evaluate_decision, start_scaler and stop_scaler.",
        ),
        EDGE_NODE as Data: optional(
            Kind::Text,
            "The edge. If omitted, record_usage and get_forecast use `local`, and the others cover all edges.",
        ),
        RESOURCE_TYPE as Data: optional(
            Kind::Text,
            "The resource, such as cpu. Required by record_usage and get_forecast; the others default to all.",
        ),
        USAGE: optional(Kind::Number, "The amount in use, in any unit; for record_usage."),
        CAPACITY: optional(Kind::Number, "The capacity, in the same unit; for record_usage."),
        STRATEGY as Data: with_default(
            Kind::Text,
            "hybrid",
            "The sizing strategy: reactive (thresholds), predictive (forecast), scheduled (same as yesterday), hybrid \
             (forecast once there is one), aggressive (more headroom) or conservative (fewer changes).",
        ),
        HORIZONS as Data: optional(
            Kind::List,
            "The decision horizons: immediate (5 minutes), short (15 minutes), medium (an hour) or long (a day). \
             Defaults to immediate.",
        ),
        FORECAST_MINUTES: with_default(
            Kind::Int,
            60,
            "The horizon of get_forecast, in minutes; at most a day.",
        ),
        DECISION_ID: optional(Kind::Int, "The decision to evaluate: one of the last eight for a resource."),
        ACTUAL_USAGE: optional(Kind::Number, "The actual demand; for evaluate_decision."),
        FEEDBACK as Data: optional(
            Kind::Text,
            "The outcome: too_little, right or too_much. If omitted, it is derived from the usage; for evaluate_decision.",
        ),
        PREDICTION_WINDOW: with_default(
            Kind::Int,
            3600,
            "How long the newest record counts as current, in seconds.",
        ),
        UPDATE_INTERVAL: with_default(
            Kind::Number,
            60,
            "Interval between background decisions, in seconds; for start_scaler.",
        ),
        CONFIDENCE_THRESHOLD: with_default(
            Kind::Number,
            0.7,
            "Minimum probability that the current capacity suffices for the conservative strategy to keep it, from 0 to 1.",
        ),
        SCALE_UP_THRESHOLD: with_default(
            Kind::Number,
            0.8,
            "The utilization fraction above which a resource is scarce.",
        ),
        SCALE_DOWN_THRESHOLD: with_default(
            Kind::Number,
            0.3,
            "The utilization fraction below which a resource is idle.",
        ),
        MIN_DATA_POINTS: with_default(
            Kind::Int,
            30,
            "History that the hybrid strategy needs before it trusts forecasts, in five-minute steps.",
        ),
    }
}

impl NodeType for ResourceScaler {
    fn spec() -> Spec {
        let output = |name: &'static str, kind, doc: &'static str| Output::new(name, kind, doc);
        Spec::new("ResourceScaler", "edge", "Forecasts the resource demand of edges and recommends capacity.")
            .ports(In)
            .open_inputs()
            .outputs([
                output("status", Kind::Text, "`success`, or `error` if the operation is currently not possible."),
                output("usage_recorded", Kind::Bool, "True; for record_usage."),
                output("edge_node", Kind::Text, "The edge of the record."),
                output("resource_type", Kind::Text, "The resource of the record."),
                output("utilization", Kind::Number, "The share of the capacity in use, in percent; for record_usage."),
                output(
                    "decisions",
                    Kind::List,
                    "The decisions: decision_id, action (scale_up, scale_down or maintain), current_capacity, recommended_capacity, \
                     confidence and reasoning; for predict_scaling.",
                ),
                output("predictions", Kind::List, "The expected demand for each decision: median, low and high (an 80 % interval)."),
                output("decision_count", Kind::Int, "The number of decisions."),
                output("prediction_count", Kind::Int, "The number of predictions."),
                output("actions_required", Kind::Int, "The number of decisions that change the capacity."),
                output(
                    "forecast",
                    Kind::Map,
                    "The demand forecast: edge_node, resource_type and points five minutes apart, each with median, low and high.",
                ),
                output("evaluation_result", Kind::Map, "The evaluation of the decision: outcome, utilization and forecast_error."),
                output("scaler_active", Kind::Bool, "Whether background scaling is running; for start_scaler and stop_scaler."),
                output("latest", Kind::Map, "The last background result, in the format of predict_scaling; for stop_scaler."),
                output("error", Kind::Text, "The reason for a failure."),
            ])
            // A record that is stored twice after a crash shifts a mean only slightly.
            .effect(Effect::Idempotent)
            .requires::<Allocation>("allocation")
            .host_local()
            .reports_failures(crate::edge::FAILURE_REPORT)
            .seconds(&["prediction_window", "update_interval"])
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk").rewrite(crate::edge::sdk_config::scaler)
    }

    configure_and_build!(OPERATIONS, |allocation, inputs, cx| execute(allocation, inputs, cx, run));
}

fn run(allocation: &Allocation, inputs: &OperationInputs) -> Result<OperationOutputs> {
    match inputs.operation.as_str() {
        "record_usage" => {
            let key = resource_key(inputs)?;
            let usage = inputs.required_number("usage")?;
            let capacity = inputs.required_number("capacity")?;
            let utilization =
                allocation.scaler(|scaler, now| scaler.record_usage(&key, now, usage, capacity))?;
            Ok(vec![
                ("usage_recorded", true.into()),
                ("edge_node", key.edge_node().into()),
                ("resource_type", key.resource_type().into()),
                ("utilization", (utilization * 100.0).into()),
            ])
        }
        "predict_scaling" => predict(allocation, inputs),
        "get_forecast" => match forecast(allocation, inputs) {
            Err(error) if inputs.form.is_sdk() && error.kind() == ErrorKind::Missing => {
                insufficient_data(inputs)
            }
            forecast => forecast,
        },
        "evaluate_decision" => {
            let decision = inputs.required_integer("decision_id")?;
            let actual = inputs.required_number("actual_usage")?;
            let feedback = choice::<Outcome>(inputs, "feedback", OUTCOMES)?;
            let evaluation = allocation.scaler(|scaler, _| -> Result<_> {
                scaler.set_settings(settings_from_inputs(inputs, scaler.settings())?)?;
                Ok(scaler.evaluate_decision(decision, actual, feedback)?)
            })?;
            Ok(vec![("evaluation_result", readable(&evaluation)?)])
        }
        "start_scaler" => {
            operations::start(allocation, inputs, Routine::Scaling, "update_interval", predict)?;
            Ok(vec![("scaler_active", true.into())])
        }
        _ => Ok(operations::stop(allocation, Routine::Scaling, "scaler_active")),
    }
}

/// Returns the SDK's output for a forecast without data.
fn insufficient_data(inputs: &OperationInputs) -> Result<OperationOutputs> {
    let required: u64 = inputs.required_integer("min_data_points")?;
    let forecast = value!({
        "error": "Insufficient data for forecast", "data_points": 0, "required": required
    });
    Ok(vec![("forecast", forecast)])
}

/// Returns `base` with this node's thresholds and windows, which apply only to this node's requests.
fn settings_from_inputs(inputs: &OperationInputs, base: &ScalerSettings) -> Result<ScalerSettings> {
    Ok(ScalerSettings {
        scale_up_threshold: inputs.required_number("scale_up_threshold")?,
        scale_down_threshold: inputs.required_number("scale_down_threshold")?,
        confidence_threshold: inputs.required_number("confidence_threshold")?,
        min_data_points: inputs.required_integer("min_data_points")?,
        prediction_window: inputs.required_integer("prediction_window")?,
        ..base.clone()
    })
}

fn predict(allocation: &Allocation, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let strategy = choice::<Strategy>(inputs, "strategy", STRATEGIES)?.unwrap_or_default();
    let mut horizons = choices::<Horizon>(inputs, "horizons", HORIZONS)?;
    if horizons.is_empty() {
        horizons.push(Horizon::Immediate);
    }
    horizons.sort();
    horizons.dedup();
    // For a single resource, report why there is no decision. Otherwise skip resources without a current record.
    let single_key = match (inputs.text("edge_node"), inputs.text("resource_type")) {
        (Some(_), Some(_)) => Some(resource_key(inputs)?),
        _ => None,
    };
    let (settings, keys) = allocation.scaler(|scaler, _| -> Result<_> {
        let settings = settings_from_inputs(inputs, scaler.settings())?;
        settings.validate()?;
        let keys = match &single_key {
            Some(key) => vec![key.clone()],
            None => scaler.keys().filter(|key| matches_filters(inputs, key)).cloned().collect(),
        };
        Ok((settings, keys))
    })?;
    let mut decisions: Vec<Decision> = Vec::new();
    for key in &keys {
        // The lock is released between resources, so that other nodes can record.
        let result = allocation.scaler(|scaler, now| {
            scaler.set_settings(settings.clone())?;
            let decide = |horizon: &Horizon| scaler.decide(key, now, strategy, *horizon);
            horizons.iter().map(decide).collect::<Result<Vec<_>, ScalingError>>()
        });
        match result {
            Ok(key_decisions) => decisions.extend(key_decisions),
            Err(error) if single_key.is_some() => return Err(error.into()),
            Err(_) => {}
        }
    }
    let values = decisions.iter().map(decision_to_value).collect::<Result<Vec<Value>>>()?;
    let predictions: Vec<Value> = decisions.iter().map(prediction_to_value).collect();
    let actions = decisions.iter().filter(|decision| decision.action != Action::Maintain).count();
    Ok(vec![
        ("decision_count", values.len().into()),
        ("decisions", values.into()),
        ("prediction_count", predictions.len().into()),
        ("predictions", predictions.into()),
        ("actions_required", actions.into()),
    ])
}

/// Converts a decision without its forecast, which is listed under the predictions.
fn decision_to_value(decision: &Decision) -> Result<Value> {
    let mut value = readable(decision)?;
    if let Value::Map(fields) = &mut value {
        Arc::make_mut(fields).remove("forecast");
    }
    Ok(value)
}

fn prediction_to_value(decision: &Decision) -> Value {
    let (median, low, high) = prediction_interval(&decision.forecast);
    value!({
        "decision_id": (decision.decision_id),
        "edge_node": (decision.key.edge_node()),
        "resource_type": (decision.key.resource_type()),
        "ahead_seconds": (decision.forecast.ahead_seconds),
        "median": (median),
        "low": (low),
        "high": (high),
    })
}

/// Returns the median and the 10th and 90th percentiles of demand.
fn prediction_interval(forecast: &Forecast) -> (f64, f64, f64) {
    (forecast.median(), forecast.quantile(0.1), forecast.quantile(0.9))
}

fn forecast(allocation: &Allocation, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let key = resource_key(inputs)?;
    let minutes = inputs.required_integer::<u32>("forecast_minutes")?;
    let (now, newest, forecasts) = allocation.scaler(|scaler, now| {
        let newest = scaler.recorded_at(&key).unwrap_or(now);
        // Forecasts start at the newest record, which may be in the past.
        let elapsed_minutes = u32::try_from(now.saturating_sub(newest) / 60_000_000).unwrap_or_default();
        let forecasts = scaler.forecast(&key, minutes.saturating_add(elapsed_minutes))?;
        Ok::<_, ScalingError>((now, newest, forecasts))
    })?;
    let time_of = |forecast: &Forecast| newest.saturating_add(i64::from(forecast.ahead_seconds) * 1_000_000);
    let upcoming = forecasts.iter().filter(|forecast| time_of(forecast) > now).map(|forecast| {
        let (median, low, high) = prediction_interval(forecast);
        value!({"timestamp": (format_timestamp(time_of(forecast))), "median": (median), "low": (low), "high": (high)})
    });
    let points: Vec<Value> = upcoming.collect();
    if points.is_empty() {
        let seconds = now.saturating_sub(newest) / 1_000_000;
        return Err(ScalingError::Stale { key, seconds }.into());
    }
    let forecast = value!({
        "edge_node": (key.edge_node()),
        "resource_type": (key.resource_type()),
        "points": (points),
    });
    Ok(vec![("forecast", forecast)])
}
