//! `ResourceAnalyzer`: what stands out in how resources are used.

use kailash_core::{
    Kind, Map, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Effect, Input, NodeType, Output, Setup, Spec},
    value,
};
use kailash_edge::resources::{
    Allocation, Routine,
    analysis::{Amounts, Analyzer, AnalyzerSettings},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{given::Given, work};
use crate::{
    edge::{
        sdk_outputs,
        told::{Told, readable, time},
    },
    sdk::OutputForm,
};

const OPERATIONS: &str = "record_metric analyze get_trends get_recommendations start_analyzer stop_analyzer";

/// Records how much of its resources an edge uses, and finds patterns, shortages, anomalies and trends.
///
/// All nodes of a host share its analyzer: what one workflow records, the next one sees.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ResourceAnalyzer {
    /// Which form the outputs have: `own`, or `sdk` as the Kailash SDK for Python gives them.
    outputs: OutputForm,
}

impl NodeType for ResourceAnalyzer {
    fn spec() -> Spec {
        let told = |name: &'static str, kind, doc: &'static str| Output::new(name, kind, doc);
        let wants = |name, doc| Input::with_default(name, Kind::Bool, true, doc);
        let number = |name, default: Value, doc| Input::with_default(name, Kind::Number, default, doc);
        let whole = |name, default: i64, doc| Input::with_default(name, Kind::Int, default, doc);
        Spec::new("ResourceAnalyzer", "edge", "Records how resources of edges are used and finds what stands out.")
            .inputs([
                Input::required(
                    "operation",
                    Kind::Text,
                    "One of record_metric, analyze, get_trends, get_recommendations, start_analyzer and stop_analyzer.",
                ),
                Input::optional(
                    "edge_node",
                    Kind::Text,
                    "The edge; `local` for record_metric if it is not named, all for the others.",
                ),
                Input::optional(
                    "resource_type",
                    Kind::Text,
                    "The resource, such as cpu or memory; record_metric needs it, the others tell of all without it.",
                ),
                Input::optional("used", Kind::Number, "How much is in use, in any unit; for record_metric."),
                Input::optional("available", Kind::Number, "How much is free; what is not used if it is not given."),
                Input::optional("total", Kind::Number, "How much there is; what is used and free if it is not given."),
                Input::with_default(
                    "metadata",
                    Kind::Map,
                    Map::new(),
                    "Anything about the record. `requested` is the most that one task asked for at once: then free parts that are \
                     too small for it are found.",
                ),
                wants("include_patterns", "Whether analyze tells patterns."),
                wants("include_bottlenecks", "Whether analyze tells what is short, alone, together or unevenly."),
                wants("include_anomalies", "Whether analyze tells anomalies."),
                whole("duration_minutes", 60, "How far back to look, in minutes, at most the history window."),
                whole(
                    "history_window",
                    3600,
                    "How long the host keeps records, in seconds, as means of 240 parts; for start_analyzer, for all nodes.",
                ),
                number("analysis_interval", 60.into(), "How often the host analyses by itself, in seconds; for start_analyzer."),
                number(
                    "anomaly_threshold",
                    2.5.into(),
                    "From how many deviations from the median a value is an anomaly. The deviation is a robust one.",
                ),
                number("pattern_confidence_threshold", 0.7.into(), "How sure a pattern must be to be told, from 0 to 1."),
            ])
            .open_inputs()
            .outputs([
                told("status", Kind::Text, "`success`, or `error` if the host cannot do it now."),
                told("metric_recorded", Kind::Bool, "True; for record_metric."),
                told(
                    "metric",
                    Kind::Map,
                    "What was recorded: timestamp, edge_node, resource_type, used, available, total, utilization (percent), metadata.",
                ),
                told("patterns", Kind::List, "Periodic, bursty, steady or growing use, each with confidence and reason."),
                told("bottlenecks", Kind::List, "What is short, the worst first: utilization (of 1), severity and reason."),
                told("contention", Kind::List, "What is short together on one edge, or on several edges at once."),
                told("fragmentation", Kind::List, "What is free in parts that are too small for what was asked for."),
                told("imbalance", Kind::List, "What is busy on one edge and idle on another."),
                told("anomalies", Kind::List, "Values far from the usual, five of each resource at most."),
                told("analysis_summary", Kind::Map, "How many resources there are and are short, and their mean utilization."),
                told("trends", Kind::List, "Change of utilization in an hour, and when a resource is full if it goes on."),
                told("trend_count", Kind::Int, "How many trends these are."),
                told("recommendations", Kind::List, "What to do, the most urgent first: action, target, urgency, reason."),
                told("recommendation_count", Kind::Int, "How many recommendations these are."),
                told("analyzer_active", Kind::Bool, "Whether the host analyses by itself; for start_analyzer and stop_analyzer."),
                told("latest", Kind::Map, "What the host found by itself last, as analyze tells it; for stop_analyzer."),
                told("error", Kind::Text, "Why it could not be done."),
            ])
            // A record that is there twice after a crash changes a mean a little at most.
            .effect(Effect::Idempotent)
            .requires::<Allocation>("allocation")
            .host_local()
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk").rewrite(crate::edge::sdk_config::analyzer)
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
        "record_metric" => record(allocation, given),
        "analyze" => analyze(allocation, given),
        "get_trends" => {
            let (analyzer, now, minutes) = asked(allocation, given)?;
            let trends = analyzer.trends(now, minutes);
            let told = match given.form {
                OutputForm::Own => readable(&trends)?,
                OutputForm::Sdk => sdk_outputs::trends(&trends),
            };
            Ok(vec![("trends", told), ("trend_count", trends.len().into())])
        }
        "get_recommendations" => {
            let (analyzer, now, minutes) = asked(allocation, given)?;
            let advice = analyzer.recommendations(now, minutes);
            Ok(vec![("recommendations", readable(&advice)?), ("recommendation_count", advice.len().into())])
        }
        "start_analyzer" => {
            let history_window = given.whole("history_window")?;
            allocation.analyzer(|analyzer, _| {
                analyzer.set_settings(AnalyzerSettings { history_window, ..analyzer.settings().clone() })
            })?;
            work::start(allocation, given, Routine::Analysis, "analysis_interval", analyze)?;
            Ok(vec![("analyzer_active", true.into())])
        }
        _ => Ok(work::stop(allocation, Routine::Analysis, "analyzer_active")),
    }
}

fn record(allocation: &Allocation, given: &Given) -> Result<Told> {
    let (key, used) = (given.key()?, given.needed("used")?);
    let (available, total) = match (given.number("available")?, given.number("total")?) {
        (Some(available), Some(total)) => (available, total),
        (Some(available), None) => (available, used + available),
        (None, Some(total)) => ((total - used).max(0.0), total),
        (None, None) => return Err(given.lacks("total", "give how much there is, or how much is free")),
    };
    let metadata = given.get("metadata").cloned().unwrap_or_else(|| Map::new().into());
    let requested = metadata.get("requested").and_then(Value::as_f64).unwrap_or_default();
    let amounts = Amounts { used, available, total, requested };
    let (now, utilization) = allocation.analyzer(|analyzer, now| {
        analyzer.record_metric(&key, now, amounts).map(|utilization| (now, utilization))
    })?;
    let metric = value!({
        "timestamp": (time(now)),
        "edge_node": (key.edge_node()),
        "resource_type": (key.resource_type()),
        "used": (used),
        "available": (available),
        "total": (total),
        "utilization": (utilization * 100.0),
        "metadata": (metadata),
    });
    Ok(vec![("metric_recorded", true.into()), ("metric", metric)])
}

/// A copy of the analyzer with the resources and thresholds of this question, the time, and how many minutes to look back.
/// Others can record meanwhile.
fn asked(allocation: &Allocation, given: &Given) -> Result<(Analyzer, i64, u32)> {
    let (mut analyzer, now) = allocation.analyzer(|analyzer, now| (analyzer.clone(), now));
    analyzer.retain(|key| given.includes(key));
    analyzer.set_settings(AnalyzerSettings {
        anomaly_threshold: given.needed("anomaly_threshold")?,
        pattern_confidence_threshold: given.needed("pattern_confidence_threshold")?,
        ..analyzer.settings().clone()
    })?;
    Ok((analyzer, now, given.whole("duration_minutes")?))
}

fn analyze(allocation: &Allocation, given: &Given) -> Result<Told> {
    let (analyzer, now, minutes) = asked(allocation, given)?;
    let found = analyzer.analyze(now, minutes);
    let summary = match given.form {
        OutputForm::Own => readable(&found.analysis_summary)?,
        OutputForm::Sdk => sdk_outputs::analysis_summary(&found),
    };
    let mut told = vec![("analysis_summary", summary)];
    if given.wants("include_patterns") {
        told.push(("patterns", readable(&found.patterns)?));
    }
    if given.wants("include_bottlenecks") {
        told.push(("bottlenecks", readable(&found.bottlenecks)?));
    }
    if given.wants("include_bottlenecks") && given.form == OutputForm::Own {
        told.push(("contention", readable(&found.contention)?));
        told.push(("fragmentation", readable(&found.fragmentation)?));
        told.push(("imbalance", readable(&found.imbalance)?));
    }
    if given.wants("include_anomalies") {
        told.push(("anomalies", readable(&found.anomalies)?));
    }
    Ok(told)
}
