//! The operations, carried out by the warming of the host.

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

use super::given::Given;
use crate::{
    edge::{
        sdk_outputs,
        told::{Told, done, failed, outputs, time},
    },
    sdk::OutputForm,
};

/// Carries the operation out that the inputs ask for.
///
/// # Errors
/// What could never be done.
pub(super) async fn run(
    warming: &Warming,
    given: &Given,
    ports: &Ports,
    form: OutputForm,
) -> Result<Outputs> {
    let told = match given.operation.as_str() {
        "record_usage" => record(warming, given)?,
        "predict" => predict(warming, given).await?,
        "warm_nodes" if given.leaves_choice() => predict(warming, given).await?,
        "warm_nodes" => warm(warming, given.names()?).await,
        "evaluate" => {
            let (edge, used) = (given.edge()?, given.was_used()?);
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
            warming.start_auto(given.auto()?)?;
            vec![("auto_warming_active", true.into())]
        }
        _ => {
            warming.stop_auto();
            vec![("auto_warming_active", false.into())]
        }
    };
    let told = if form.is_sdk() { in_sdk_form(told, &given.operation) } else { told };
    // What went wrong says so itself, later in the list.
    Ok(outputs(ports, done(told)))
}

/// Without what the SDK does not tell of this operation.
fn in_sdk_form(told: Told, operation: &str) -> Told {
    let is_told = |name: &str| match operation {
        "predict" => ["status", "error", "predictions", "prediction_count"].contains(&name),
        "warm_nodes" => ["status", "error", "warmed_nodes", "warmed_count"].contains(&name),
        _ => name != "confidence",
    };
    let told = told.into_iter().filter(|(name, _)| is_told(name));
    // The SDK takes note of every use, also of one that nobody predicted.
    told.map(|(name, value)| if name == "evaluation_recorded" { (name, true.into()) } else { (name, value) })
        .collect()
}

fn record(warming: &Warming, given: &Given) -> Result<Told> {
    let usage = Usage {
        edge_node: given.edge()?,
        user_id: given.text("user_id"),
        location: given.location()?,
        workload_type: given.workload(),
        resource_usage: &given.resources(),
    };
    let patterns = warming.record(&usage, given.response_time())?;
    Ok(vec![("pattern_recorded", true.into()), ("patterns_total", patterns.into())])
}

async fn predict(warming: &Warming, given: &Given) -> Result<Told> {
    let (auto, most) = (given.auto()?, given.most()?);
    let question = PredictionQuery {
        strategy: given.strategy()?,
        user_id: given.text("user_id"),
        location: given.location()?,
        // Everything is `general` that nobody says more of: no reason to leave out the rest.
        workload_type: Some(given.workload()).filter(|name| *name != "general"),
        horizon: micros(auto.prediction_horizon),
        history: micros(auto.history_window),
    };
    let found = warming.predict(&question, auto.confidence_threshold, most);
    let predictions: Value = found.iter().map(told).collect();
    let mut all = vec![("predictions", predictions), ("prediction_count", found.len().into())];
    if given.truth("auto_execute").unwrap_or(false) {
        let likeliest = found.iter().take(auto.max_prewarmed_nodes);
        all.extend(warm(warming, likeliest.map(|found| found.edge_node.to_string()).collect()).await);
    }
    Ok(all)
}

/// Warms `names`, and tells what came of each. It is an error if there are some and none is warm.
async fn warm(warming: &Warming, names: Vec<String>) -> Told {
    let all = warming.warm(names).await;
    let warmed: Vec<Value> =
        all.iter().filter(|one| one.outcome.is_ok()).map(|one| one.edge_node.as_str().into()).collect();
    let first = all.iter().find_map(|one| one.outcome.as_ref().err()).filter(|_| warmed.is_empty());
    let mut told: Told = Vec::new();
    if let Some(error) = first {
        told.extend(failed(error));
    }
    told.extend([
        ("warmed_count", warmed.len().into()),
        ("warmed_nodes", warmed.into()),
        ("warming", all.iter().map(outcome).collect()),
    ]);
    told
}

fn outcome(tended: &WarmOutcome) -> Value {
    let name = tended.edge_node.as_str();
    match &tended.outcome {
        Ok(done) => value!({
            "edge_node": name,
            "warmed": true,
            "what": (done.what.as_str()),
            "took_seconds": (done.took.as_secs_f64()),
        }),
        Err(error) => value!({"edge_node": name, "warmed": false, "error": (error.to_string())}),
    }
}

fn told(prediction: &Prediction) -> Value {
    let resources = prediction.resources_needed.iter();
    let resources: Map =
        resources.map(|(name, amount)| (Text::from(&**name), Value::from(*amount))).collect();
    value!({
        "edge_node": (&*prediction.edge_node),
        "confidence": (prediction.confidence),
        "predicted_time": (time(prediction.predicted_time)),
        "resources_needed": resources,
        "strategy": (prediction.strategy.name()),
        "reasoning": (prediction.reasoning.as_str()),
    })
}

fn micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}
