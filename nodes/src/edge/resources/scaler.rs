//! `ResourceScaler`: how much of each resource will be needed.

use std::sync::Arc;

use kailash_core::{
    ErrorKind, Kind, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Effect, Input, NodeType, Output, Setup, Spec},
    value,
};
use kailash_edge::resources::{
    Allocation, Routine,
    scaling::{Action, Decision, Forecast, Horizon, Outcome, ScalerSettings, ScalingError, Strategy},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{given::Given, work};
use crate::{
    edge::told::{Told, readable, time},
    sdk::OutputForm,
};

const OPERATIONS: &str =
    "record_usage predict_scaling get_forecast evaluate_decision start_scaler stop_scaler";
const STRATEGIES: &str = "reactive predictive scheduled hybrid aggressive conservative";
const HORIZONS: &str = "immediate short medium long";
const OUTCOMES: &str = "too_little right too_much";

/// Learns how much of its resources an edge needs, forecasts it up to a day ahead, and says how much to provide.
///
/// All nodes of a host share its scaler: what one workflow records, the next one sees.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ResourceScaler {
    /// Which form the outputs have: `own`, or `sdk` as the Kailash SDK for Python gives them.
    outputs: OutputForm,
}

impl NodeType for ResourceScaler {
    fn spec() -> Spec {
        let told = |name: &'static str, kind, doc: &'static str| Output::new(name, kind, doc);
        let number = |name, default: Value, doc| Input::with_default(name, Kind::Number, default, doc);
        let whole = |name, default: i64, doc| Input::with_default(name, Kind::Int, default, doc);
        Spec::new("ResourceScaler", "edge", "Forecasts what resources of edges will be needed and how much to provide.")
            .inputs([
                Input::required(
                    "operation",
                    Kind::Text,
                    "One of record_usage, predict_scaling, get_forecast, evaluate_decision, start_scaler and stop_scaler.",
                ),
                Input::optional(
                    "edge_node",
                    Kind::Text,
                    "The edge; `local` for record_usage and get_forecast if it is not named, all for the others.",
                ),
                Input::optional(
                    "resource_type",
                    Kind::Text,
                    "The resource, such as cpu; record_usage and get_forecast need it, the others mean all without it.",
                ),
                Input::optional("usage", Kind::Number, "How much is in use, in any unit; for record_usage."),
                Input::optional("capacity", Kind::Number, "How much is there, in the same unit; for record_usage."),
                Input::with_default(
                    "strategy",
                    Kind::Text,
                    "hybrid",
                    "How capacity is found: reactive (by the thresholds), predictive (by the forecast), scheduled (as yesterday), hybrid \
                     (by the forecast once there is one), aggressive (with more in reserve) or conservative (with fewer changes).",
                ),
                Input::optional(
                    "horizons",
                    Kind::List,
                    "How far ahead to decide: immediate (5 minutes), short (15), medium (an hour), long (a day); immediate if it is not \
                     given.",
                ),
                whole("forecast_minutes", 60, "How far ahead get_forecast looks, in minutes, at most a day."),
                Input::optional("decision_id", Kind::Int, "Which decision is evaluated: one of the last eight of a resource."),
                Input::optional("actual_usage", Kind::Number, "How much was needed in the end; for evaluate_decision."),
                Input::optional(
                    "feedback",
                    Kind::Text,
                    "How the decision was: too_little, right or too_much. Without it the figures say so; for evaluate_decision.",
                ),
                whole("prediction_window", 3600, "For how long the newest record counts as current, in seconds."),
                number("update_interval", 60.into(), "How often the host decides by itself, in seconds; for start_scaler."),
                number(
                    "confidence_threshold",
                    0.7.into(),
                    "How likely present capacity must suffice for the strategy conservative to leave it, from 0 to 1.",
                ),
                number("scale_up_threshold", 0.8.into(), "The share in use above which a resource is short."),
                number("scale_down_threshold", 0.3.into(), "The share in use below which a resource is idle."),
                whole("min_data_points", 30, "How far back records must go for the strategy hybrid to trust forecasts, in steps of five minutes."),
            ])
            .open_inputs()
            .outputs([
                told("status", Kind::Text, "`success`, or `error` if the host cannot do it now."),
                told("usage_recorded", Kind::Bool, "True; for record_usage."),
                told("edge_node", Kind::Text, "The edge of what was recorded."),
                told("resource_type", Kind::Text, "The resource of what was recorded."),
                told("utilization", Kind::Number, "How much of the capacity is in use, in percent; for record_usage."),
                told(
                    "decisions",
                    Kind::List,
                    "What to do: decision_id, action (scale_up, scale_down or maintain), current_capacity, recommended_capacity, \
                     confidence and reasoning; for predict_scaling.",
                ),
                told("predictions", Kind::List, "What each decision expects: median, low and high (4 of 5 times it is between)."),
                told("decision_count", Kind::Int, "How many decisions these are."),
                told("prediction_count", Kind::Int, "How many predictions these are."),
                told("actions_required", Kind::Int, "How many of the decisions change something."),
                told(
                    "forecast",
                    Kind::Map,
                    "What will be needed: edge_node, resource_type and points, one every five minutes, each with median, low and high.",
                ),
                told("evaluation_result", Kind::Map, "How the decision was: outcome, utilization and forecast_error."),
                told("scaler_active", Kind::Bool, "Whether the host decides by itself; for start_scaler and stop_scaler."),
                told("latest", Kind::Map, "What the host decided by itself last, as predict_scaling tells it; for stop_scaler."),
                told("error", Kind::Text, "Why it could not be done."),
            ])
            // A record that is there twice after a crash changes a mean a little at most.
            .effect(Effect::Idempotent)
            .requires::<Allocation>("allocation")
            .host_local()
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk").rewrite(crate::edge::sdk_config::scaler)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        work::check(setup, OPERATIONS)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        work::body(Self::spec().ports, self.outputs, cx, OPERATIONS, run)
    }
}

fn run(allocation: &Allocation, given: &Given) -> Result<Told> {
    match given.operation.as_str() {
        "record_usage" => {
            let (key, usage, capacity) = (given.key()?, given.needed("usage")?, given.needed("capacity")?);
            let utilization =
                allocation.scaler(|scaler, now| scaler.record_usage(&key, now, usage, capacity))?;
            Ok(vec![
                ("usage_recorded", true.into()),
                ("edge_node", key.edge_node().into()),
                ("resource_type", key.resource_type().into()),
                ("utilization", (utilization * 100.0).into()),
            ])
        }
        "predict_scaling" => predict(allocation, given),
        "get_forecast" => match forecast(allocation, given) {
            Err(error) if given.form.is_sdk() && error.kind() == ErrorKind::Missing => too_few(given),
            forecast => forecast,
        },
        "evaluate_decision" => {
            let (decision, actual) = (given.whole("decision_id")?, given.needed("actual_usage")?);
            let feedback = given.choice::<Outcome>("feedback", OUTCOMES)?;
            let evaluation = allocation.scaler(|scaler, _| -> Result<_> {
                scaler.set_settings(settings(given, scaler.settings())?)?;
                Ok(scaler.evaluate_decision(decision, actual, feedback)?)
            })?;
            Ok(vec![("evaluation_result", readable(&evaluation)?)])
        }
        "start_scaler" => {
            work::start(allocation, given, Routine::Scaling, "update_interval", predict)?;
            Ok(vec![("scaler_active", true.into())])
        }
        _ => Ok(work::stop(allocation, Routine::Scaling, "scaler_active")),
    }
}

/// What the SDK says where a forecast has nothing to go by.
fn too_few(given: &Given) -> Result<Told> {
    let required: u64 = given.whole("min_data_points")?;
    let forecast = value!({
        "error": "Insufficient data for forecast", "data_points": 0, "required": required
    });
    Ok(vec![("forecast", forecast)])
}

/// What the scaler is told, with the thresholds and windows of this node; they count for what it asks alone.
fn settings(given: &Given, told: &ScalerSettings) -> Result<ScalerSettings> {
    Ok(ScalerSettings {
        scale_up_threshold: given.needed("scale_up_threshold")?,
        scale_down_threshold: given.needed("scale_down_threshold")?,
        confidence_threshold: given.needed("confidence_threshold")?,
        min_data_points: given.whole("min_data_points")?,
        prediction_window: given.whole("prediction_window")?,
        ..told.clone()
    })
}

fn predict(allocation: &Allocation, given: &Given) -> Result<Told> {
    let strategy = given.choice::<Strategy>("strategy", STRATEGIES)?.unwrap_or_default();
    let mut horizons = given.choices::<Horizon>("horizons", HORIZONS)?;
    if horizons.is_empty() {
        horizons.push(Horizon::Immediate);
    }
    horizons.sort();
    horizons.dedup();
    // Of one resource it is told why there is no decision; of all, those are decided upon that have a current record.
    let one = match (given.text("edge_node"), given.text("resource_type")) {
        (Some(_), Some(_)) => Some(given.key()?),
        _ => None,
    };
    let (settings, keys) = allocation.scaler(|scaler, _| -> Result<_> {
        let settings = settings(given, scaler.settings())?;
        settings.validate()?;
        let keys = match &one {
            Some(key) => vec![key.clone()],
            None => scaler.keys().filter(|key| given.includes(key)).cloned().collect(),
        };
        Ok((settings, keys))
    })?;
    let mut decisions: Vec<Decision> = Vec::new();
    for key in &keys {
        // Others can record between two resources.
        let of_key = allocation.scaler(|scaler, now| {
            scaler.set_settings(settings.clone())?;
            let decide = |horizon: &Horizon| scaler.decide(key, now, strategy, *horizon);
            horizons.iter().map(decide).collect::<Result<Vec<_>, ScalingError>>()
        });
        match of_key {
            Ok(of_key) => decisions.extend(of_key),
            Err(error) if one.is_some() => return Err(error.into()),
            Err(_) => {}
        }
    }
    let told = decisions.iter().map(decided).collect::<Result<Vec<Value>>>()?;
    let predictions: Vec<Value> = decisions.iter().map(predicted).collect();
    let actions = decisions.iter().filter(|decision| decision.action != Action::Maintain).count();
    Ok(vec![
        ("decision_count", told.len().into()),
        ("decisions", told.into()),
        ("prediction_count", predictions.len().into()),
        ("predictions", predictions.into()),
        ("actions_required", actions.into()),
    ])
}

/// A decision without its forecast, which stands among the predictions.
fn decided(decision: &Decision) -> Result<Value> {
    let mut told = readable(decision)?;
    if let Value::Map(fields) = &mut told {
        Arc::make_mut(fields).remove("forecast");
    }
    Ok(told)
}

fn predicted(decision: &Decision) -> Value {
    let (median, low, high) = interval(&decision.forecast);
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

/// The median, and what demand stays below one time in ten and nine times in ten.
fn interval(forecast: &Forecast) -> (f64, f64, f64) {
    (forecast.median(), forecast.quantile(0.1), forecast.quantile(0.9))
}

fn forecast(allocation: &Allocation, given: &Given) -> Result<Told> {
    let (key, minutes) = (given.key()?, given.whole::<u32>("forecast_minutes")?);
    let (now, newest, forecasts) = allocation.scaler(|scaler, now| {
        let newest = scaler.recorded_at(&key).unwrap_or(now);
        // Forecasts count from the newest record, which may be a while ago.
        let passed = u32::try_from(now.saturating_sub(newest) / 60_000_000).unwrap_or_default();
        let forecasts = scaler.forecast(&key, minutes.saturating_add(passed))?;
        Ok::<_, ScalingError>((now, newest, forecasts))
    })?;
    let at = |forecast: &Forecast| newest.saturating_add(i64::from(forecast.ahead_seconds) * 1_000_000);
    let coming = forecasts.iter().filter(|forecast| at(forecast) > now).map(|forecast| {
        let (median, low, high) = interval(forecast);
        value!({"timestamp": (time(at(forecast))), "median": (median), "low": (low), "high": (high)})
    });
    let points: Vec<Value> = coming.collect();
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
