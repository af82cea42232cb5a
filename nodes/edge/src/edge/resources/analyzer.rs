//! `ResourceAnalyzer`: finds patterns, bottlenecks and anomalies in resource usage.

use kailash_core::{
    Kind, Map, Result,
    import::SdkNode,
    node::{Effect, NodeType, Output, Spec},
    ports,
    reading::as_number,
    value,
};
use kailash_edge::resources::{
    Allocation, Routine,
    analysis::{Amounts, Analyzer, AnalyzerSettings},
};
use kailash_nodes_kit::output_form::OutputForm;
use schemars::JsonSchema;
use serde::Deserialize;

use super::operations::{self, execute, matches_filters, resource_key};
use crate::edge::{
    operation_inputs::OperationInputs,
    operation_set::{OperationSet, configure_and_build},
    outputs::{OperationOutputs, format_timestamp, readable},
    sdk_outputs,
};

const OPERATIONS: OperationSet = operations::operation_set(
    "record_metric analyze get_trends get_recommendations start_analyzer stop_analyzer",
);

/// Records the resource usage of edges, and finds patterns, bottlenecks, anomalies and trends.
///
/// All nodes of a host share its analyzer, so one workflow sees what another has recorded.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ResourceAnalyzer {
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
            "One of record_metric, analyze, get_trends, get_recommendations, start_analyzer and stop_analyzer.",
        ),
        EDGE_NODE as Data: optional(
            Kind::Text,
            "The edge. If omitted, record_metric uses `local`, and the others cover all edges.",
        ),
        RESOURCE_TYPE as Data: optional(
            Kind::Text,
            "The resource, such as cpu or memory. Required by record_metric; the others default to all resources.",
        ),
        USED: optional(Kind::Number, "The amount in use, in any unit; for record_metric."),
        AVAILABLE: optional(Kind::Number, "The free amount. Defaults to `total` minus `used`."),
        TOTAL: optional(Kind::Number, "The total amount. Defaults to `used` plus `available`."),
        METADATA as Data: with_default(
            Kind::Map,
            Map::new(),
            "Arbitrary data about the record. `requested` is the largest amount that one task requested at once; it \
             enables detection of free fragments that are too small.",
        ),
        INCLUDE_PATTERNS: with_default(Kind::Bool, true, "Whether analyze reports patterns."),
        INCLUDE_BOTTLENECKS: with_default(
            Kind::Bool,
            true,
            "Whether analyze reports bottlenecks, contention, fragmentation and imbalance.",
        ),
        INCLUDE_ANOMALIES: with_default(Kind::Bool, true, "Whether analyze reports anomalies."),
        DURATION_MINUTES: with_default(
            Kind::Int,
            60,
            "The analysis window, in minutes; at most the history window.",
        ),
        HISTORY_WINDOW: with_default(
            Kind::Int,
            3600,
            "Retention of records, in seconds, stored as 240 bucket means; for start_analyzer. Applies to all nodes.",
        ),
        ANALYSIS_INTERVAL: with_default(
            Kind::Number,
            60,
            "Interval between background analyses, in seconds; for start_analyzer.",
        ),
        ANOMALY_THRESHOLD: with_default(
            Kind::Number,
            2.5,
            "Distance from the median, in robust deviations, at which a value is an anomaly.",
        ),
        PATTERN_CONFIDENCE_THRESHOLD: with_default(
            Kind::Number,
            0.7,
            "Minimum confidence of a reported pattern, from 0 to 1.",
        ),
    }
}

impl NodeType for ResourceAnalyzer {
    fn spec() -> Spec {
        let output = |name: &'static str, kind, doc: &'static str| Output::new(name, kind, doc);
        Spec::new("ResourceAnalyzer", "edge", "Records resource usage of edges and finds patterns, bottlenecks and anomalies.")
            .ports(In)
            .open_inputs()
            .outputs([
                output("status", Kind::Text, "`success`, or `error` if the operation is currently not possible."),
                output("metric_recorded", Kind::Bool, "True; for record_metric."),
                output(
                    "metric",
                    Kind::Map,
                    "The record: timestamp, edge_node, resource_type, used, available, total, utilization (percent), metadata.",
                ),
                output("patterns", Kind::List, "Periodic, bursty, steady or growing usage, each with confidence and reason."),
                output("bottlenecks", Kind::List, "Scarce resources, worst first: utilization (as a fraction), severity and reason."),
                output("contention", Kind::List, "Resources that are scarce together on one edge, or on several edges at once."),
                output("fragmentation", Kind::List, "Free capacity in fragments that are too small for the requested amount."),
                output("imbalance", Kind::List, "Resources that are busy on one edge and idle on another."),
                output("anomalies", Kind::List, "Outliers, at most five per resource."),
                output("analysis_summary", Kind::Map, "The number of resources and of scarce ones, and their mean utilization."),
                output("trends", Kind::List, "Change in utilization per hour, and the projected time until a resource is full."),
                output("trend_count", Kind::Int, "The number of trends."),
                output("recommendations", Kind::List, "Recommended actions, most urgent first: action, target, urgency, reason."),
                output("recommendation_count", Kind::Int, "The number of recommendations."),
                output("analyzer_active", Kind::Bool, "Whether background analysis is running; for start_analyzer and stop_analyzer."),
                output("latest", Kind::Map, "The last background result, in the format of analyze; for stop_analyzer."),
                output("error", Kind::Text, "The reason for a failure."),
            ])
            // A record that is stored twice after a crash shifts a mean only slightly.
            .effect(Effect::Idempotent)
            .requires::<Allocation>("allocation")
            .host_local()
            .reports_failures(crate::edge::FAILURE_REPORT)
            .seconds(&["history_window", "analysis_interval"])
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk").rewrite(crate::edge::sdk_config::analyzer)
    }

    configure_and_build!(OPERATIONS, |allocation, inputs, cx| execute(allocation, inputs, cx, run));
}

fn run(allocation: &Allocation, inputs: &OperationInputs) -> Result<OperationOutputs> {
    match inputs.operation.as_str() {
        "record_metric" => record(allocation, inputs),
        "analyze" => analyze(allocation, inputs),
        "get_trends" => {
            let (analyzer, now, minutes) = snapshot(allocation, inputs)?;
            let trends = analyzer.trends(now, minutes);
            let value = match inputs.form {
                OutputForm::Own => readable(&trends)?,
                OutputForm::Sdk => sdk_outputs::trends(&trends),
            };
            Ok(vec![("trends", value), ("trend_count", trends.len().into())])
        }
        "get_recommendations" => {
            let (analyzer, now, minutes) = snapshot(allocation, inputs)?;
            let recommendations = analyzer.recommendations(now, minutes);
            Ok(vec![
                ("recommendations", readable(&recommendations)?),
                ("recommendation_count", recommendations.len().into()),
            ])
        }
        "start_analyzer" => {
            let history_window = inputs.required_integer("history_window")?;
            allocation.analyzer(|analyzer, _| {
                analyzer.set_settings(AnalyzerSettings { history_window, ..analyzer.settings().clone() })
            })?;
            operations::start(allocation, inputs, Routine::Analysis, "analysis_interval", analyze)?;
            Ok(vec![("analyzer_active", true.into())])
        }
        _ => Ok(operations::stop(allocation, Routine::Analysis, "analyzer_active")),
    }
}

fn record(allocation: &Allocation, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let key = resource_key(inputs)?;
    let used = inputs.required_number("used")?;
    let (available, total) = match (inputs.finite_number("available")?, inputs.finite_number("total")?) {
        (Some(available), Some(total)) => (available, total),
        (Some(available), None) => (available, used + available),
        (None, Some(total)) => ((total - used).max(0.0), total),
        (None, None) => return Err(inputs.missing_input("total", "set `total` or `available`")),
    };
    let metadata = inputs.get("metadata").cloned().unwrap_or_else(|| Map::new().into());
    let requested =
        metadata.get("requested").and_then(|amount| as_number(amount)?.as_f64()).unwrap_or_default();
    let amounts = Amounts { used, available, total, requested };
    let (now, utilization) = allocation.analyzer(|analyzer, now| {
        analyzer.record_metric(&key, now, amounts).map(|utilization| (now, utilization))
    })?;
    let metric = value!({
        "timestamp": (format_timestamp(now)),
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

/// Returns a copy of the analyzer with this request's resources and thresholds, the current time, and the window in
/// minutes. Working on a copy lets other nodes record meanwhile.
fn snapshot(allocation: &Allocation, inputs: &OperationInputs) -> Result<(Analyzer, i64, u32)> {
    let (mut analyzer, now) = allocation.analyzer(|analyzer, now| (analyzer.clone(), now));
    analyzer.retain(|key| matches_filters(inputs, key));
    analyzer.set_settings(AnalyzerSettings {
        anomaly_threshold: inputs.required_number("anomaly_threshold")?,
        pattern_confidence_threshold: inputs.required_number("pattern_confidence_threshold")?,
        ..analyzer.settings().clone()
    })?;
    Ok((analyzer, now, inputs.required_integer("duration_minutes")?))
}

fn analyze(allocation: &Allocation, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let (analyzer, now, minutes) = snapshot(allocation, inputs)?;
    let analysis = analyzer.analyze(now, minutes);
    let summary = match inputs.form {
        OutputForm::Own => readable(&analysis.analysis_summary)?,
        OutputForm::Sdk => sdk_outputs::analysis_summary(&analysis),
    };
    let mut outputs = vec![("analysis_summary", summary)];
    if inputs.is_enabled("include_patterns") {
        outputs.push(("patterns", readable(&analysis.patterns)?));
    }
    if inputs.is_enabled("include_bottlenecks") {
        outputs.push(("bottlenecks", readable(&analysis.bottlenecks)?));
    }
    if inputs.is_enabled("include_bottlenecks") && inputs.form == OutputForm::Own {
        outputs.push(("contention", readable(&analysis.contention)?));
        outputs.push(("fragmentation", readable(&analysis.fragmentation)?));
        outputs.push(("imbalance", readable(&analysis.imbalance)?));
    }
    if inputs.is_enabled("include_anomalies") {
        outputs.push(("anomalies", readable(&analysis.anomalies)?));
    }
    Ok(outputs)
}
