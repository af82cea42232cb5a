//! `EdgeMonitoring`: spec and config of the node that exposes the host's monitor.

use kailash_core::{
    Kind, Map,
    import::SdkNode,
    node::{Effect, NodeType, Output, Spec},
    ports,
};
use kailash_edge::monitor::Monitoring;
use kailash_nodes_kit::output_form::OutputForm;
use schemars::JsonSchema;
use serde::Deserialize;

use super::operations::{self, OPERATIONS};
use crate::edge::operation_set::configure_and_build;

/// Records metrics of edges, and reports their health, alerts and trends.
///
/// All nodes of a host share its monitor, so one workflow sees what another has recorded. While the monitor is started,
/// it also samples the local machine.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct EdgeMonitoring {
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
            "One of record_metric, query_metrics, get_health, get_alerts, get_analytics, set_threshold, get_summary, \
             start_monitor and stop_monitor.",
        ),
        EDGE_NODE as Data: optional(
            Kind::Text,
            "The edge. If omitted, query_metrics and get_alerts cover all edges, and the others use `local`.",
        ),
        METRIC_TYPE as Data: optional(
            Kind::Text,
            "The metric: latency (seconds), throughput (per second), error_rate, resource_usage, availability or \
             cache_hit_rate (0 to 1), or any other name.",
        ),
        VALUE: optional(Kind::Number, "The measured value; for record_metric."),
        TAGS as Data: with_default(
            Kind::Map,
            Map::new(),
            "Tags that identify the series, by name. For query_metrics, the tags that a series must have.",
        ),
        TIME_RANGE_MINUTES: with_default(
            Kind::Number,
            60,
            "The query window, in minutes; for query_metrics, get_alerts and get_analytics.",
        ),
        SEVERITY as Data: optional(
            Kind::Text,
            "One of warning, error and critical. If omitted, get_alerts returns all, and set_threshold uses warning.",
        ),
        ACTIVE_ONLY: with_default(Kind::Bool, false, "Whether to omit resolved alerts; for get_alerts."),
        THRESHOLD_VALUE: optional(
            Kind::Number,
            "The value at which the metric reaches `severity`; for set_threshold.",
        ),
        RETENTION_PERIOD: with_default(
            Kind::Number,
            86_400,
            "Minimum retention of metrics, in seconds, up to a year; for start_monitor.",
        ),
        ALERT_COOLDOWN: with_default(
            Kind::Number,
            300,
            "Minimum time between notifications of the same kind, in seconds; for start_monitor.",
        ),
        HEALTH_CHECK_INTERVAL: with_default(
            Kind::Number,
            30,
            "Interval between machine samples and health checks, in seconds; for start_monitor. A host that already \
             monitors itself uses its `monitor.interval_s`.",
        ),
        ANOMALY_DETECTION: with_default(
            Kind::Bool,
            true,
            "Whether anomalies also raise alerts, if the host can detect them; for start_monitor.",
        ),
        COMPARISON as Data: optional(
            Kind::Text,
            "Which values reach the threshold: at_least or at_most `threshold_value`; for set_threshold. If omitted, \
             throughput, availability and cache_hit_rate use at_most, and all other metrics at_least.",
        ),
    }
}

impl NodeType for EdgeMonitoring {
    fn spec() -> Spec {
        let output = |name: &'static str, kind, doc: &'static str| Output::new(name, kind, doc);
        Spec::new("EdgeMonitoring", "edge", "Records metrics of edges and reports their health, alerts and trends.")
            .ports(In)
            .open_inputs()
            .outputs([
                output("status", Kind::Text, "`success`, or `error` if the operation is currently not possible."),
                output("metric_recorded", Kind::Bool, "True; for record_metric."),
                output("metric", Kind::Map, "The recorded sample: timestamp, edge_node, metric_type, value and tags."),
                output(
                    "metrics",
                    Kind::List,
                    "Matching samples by time, each like `metric`; older ones are means with count, min and max. For query_metrics.",
                ),
                output("count", Kind::Int, "The number of metrics or alerts returned."),
                output("truncated", Kind::Bool, "Whether earlier metrics were omitted; only the latest 10000 are returned."),
                output("time_range", Kind::Map, "The queried time range: start and end; for query_metrics."),
                output(
                    "health",
                    Kind::Map,
                    "The edge's health: status (healthy, degraded, unhealthy or unknown), since, last_check, uptime_seconds, \
                     metrics_summary and issues.",
                ),
                output(
                    "alerts",
                    Kind::List,
                    "The alerts, newest first: maps of severity, message, current_value, threshold, resolved and others.",
                ),
                output("active_count", Kind::Int, "The number of alerts that are still active."),
                output(
                    "analytics",
                    Kind::Map,
                    "Analysis of the edge's metrics: metrics_summary, trends, anomalies and recommendations.",
                ),
                output("threshold_set", Kind::Bool, "True; for set_threshold."),
                output("metric_type", Kind::Text, "The metric that the threshold applies to."),
                output("severity", Kind::Text, "The severity of reaching the threshold."),
                output("value", Kind::Number, "The threshold."),
                output("summary", Kind::Map, "A summary of all edges; for get_summary."),
                output(
                    "monitor_active",
                    Kind::Bool,
                    "Whether the monitor is started; for start_monitor and stop_monitor. The host's own monitoring continues.",
                ),
                output("error", Kind::Text, "The reason for a failure."),
            ])
            // A sample that is recorded twice after a crash does not change the overall result.
            .effect(Effect::Idempotent)
            .requires::<Monitoring>("monitoring")
            .host_local()
            .reports_failures(crate::edge::FAILURE_REPORT)
            .seconds(&["retention_period", "alert_cooldown", "health_check_interval"])
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk").rewrite(crate::edge::sdk_config::monitoring)
    }

    configure_and_build!(OPERATIONS, operations::run);
}
