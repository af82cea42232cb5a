//! `EdgeMonitoring`: metrics, health and alerts of edges, in the monitor of the host.

use kailash_core::{
    Kind, Map, Result,
    import::SdkNode,
    node::{Body, BuildContext, Effect, Input, NodeType, Output, Setup, Spec},
};
use kailash_edge::monitor::Monitoring;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{given::check_operation, work};
use crate::{edge::unread_failure, operation, sdk::OutputForm};

/// Records what edges measure, and tells how they are, what is wrong and where it leads.
///
/// All nodes of a host share its monitor: what one workflow records, the next one sees. While it is started, it also reads the
/// machine that it runs on.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct EdgeMonitoring {
    /// Which form the outputs have: `own`, or `sdk` as the Kailash SDK for Python gives them.
    outputs: OutputForm,
}

impl NodeType for EdgeMonitoring {
    fn spec() -> Spec {
        let told = |name: &'static str, kind, doc: &'static str| Output::new(name, kind, doc);
        Spec::new("EdgeMonitoring", "edge", "Records metrics of edges and tells their health, alerts and trends.")
            .inputs([
                Input::required(
                    "operation",
                    Kind::Text,
                    "One of record_metric, query_metrics, get_health, get_alerts, get_analytics, set_threshold, get_summary, \
                     start_monitor and stop_monitor.",
                ),
                Input::optional(
                    "edge_node",
                    Kind::Text,
                    "The edge. Without it query_metrics and get_alerts tell of all, the others mean `local`.",
                ),
                Input::optional(
                    "metric_type",
                    Kind::Text,
                    "The metric: latency (seconds), throughput (per second), error_rate, resource_usage, availability or \
                     cache_hit_rate (0 to 1). Any other name can be recorded and queried, but has no thresholds.",
                ),
                Input::optional("value", Kind::Number, "What was measured; for record_metric."),
                Input::with_default(
                    "tags",
                    Kind::Map,
                    Map::new(),
                    "What else tells the metric from others, by name; for query_metrics those that it must have.",
                ),
                Input::with_default(
                    "time_range_minutes",
                    Kind::Number,
                    60,
                    "How far back to look, in minutes; for query_metrics, get_alerts and get_analytics.",
                ),
                Input::optional(
                    "severity",
                    Kind::Text,
                    "One of warning, error and critical. Without it get_alerts tells of all, and set_threshold means warning.",
                ),
                Input::with_default("active_only", Kind::Bool, false, "Whether to leave out alerts that are over; for get_alerts."),
                Input::optional(
                    "threshold_value",
                    Kind::Number,
                    "From which value on it is as bad as `severity` says; for set_threshold.",
                ),
                Input::with_default(
                    "retention_period",
                    Kind::Number,
                    86_400,
                    "How long the host keeps metrics at least, in seconds, up to a year; for start_monitor.",
                ),
                Input::with_default(
                    "alert_cooldown",
                    Kind::Number,
                    300,
                    "How long after a notice no other of its kind goes out, in seconds; for start_monitor.",
                ),
                Input::with_default(
                    "health_check_interval",
                    Kind::Number,
                    30,
                    "How often the machine is read and everything is checked, in seconds; for start_monitor. A host that does so by \
                     itself keeps to its `monitor.every_s`.",
                ),
                Input::with_default(
                    "anomaly_detection",
                    Kind::Bool,
                    true,
                    "Whether unusual values raise alerts too, if the host can find them; for start_monitor.",
                ),
            ])
            .open_inputs()
            .outputs([
                told("status", Kind::Text, "`success`, or `error` if the host cannot do it now."),
                told("metric_recorded", Kind::Bool, "True; for record_metric."),
                told("metric", Kind::Map, "What was recorded: timestamp, edge_node, metric_type, value and tags."),
                told(
                    "metrics",
                    Kind::List,
                    "What was found, by time, each as `metric`; older ones are means with count, min and max. For query_metrics.",
                ),
                told("count", Kind::Int, "How many metrics or alerts these are."),
                told("truncated", Kind::Bool, "Whether there are earlier metrics, as only the latest 10000 are told."),
                told("time_range", Kind::Map, "The time looked at: start and end; for query_metrics."),
                told(
                    "health",
                    Kind::Map,
                    "How the edge is: status (healthy, degraded, unhealthy or unknown), since, last_check, uptime_seconds, \
                     metrics_summary and issues.",
                ),
                told(
                    "alerts",
                    Kind::List,
                    "The alerts, the latest first: maps of severity, message, current_value, threshold, resolved and others.",
                ),
                told("active_count", Kind::Int, "How many of the alerts still hold."),
                told(
                    "analytics",
                    Kind::Map,
                    "What the metrics of the edge say: metrics_summary, trends, anomalies and recommendations.",
                ),
                told("threshold_set", Kind::Bool, "True; for set_threshold."),
                told("metric_type", Kind::Text, "The metric that has the threshold."),
                told("severity", Kind::Text, "How bad it is to reach the threshold."),
                told("value", Kind::Number, "The threshold."),
                told("summary", Kind::Map, "All edges in a few figures; for get_summary."),
                told(
                    "monitor_active",
                    Kind::Bool,
                    "Whether the monitor is started; for start_monitor and stop_monitor. What a host watches by itself goes on.",
                ),
                told("error", Kind::Text, "Why it could not be done."),
            ])
            // A sample that is there twice after a crash changes no picture.
            .effect(Effect::Idempotent)
            .requires::<Monitoring>("monitoring")
            .host_local()
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk").rewrite(crate::edge::sdk_config::monitoring)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        operation::check_configured(setup, check_operation)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let monitoring = cx.services.require::<Monitoring>("monitoring")?.clone();
        let (ports, form) = (Self::spec().ports, self.outputs);
        Ok(Body::future(move |inputs, cx| {
            let (monitoring, ports) = (monitoring.clone(), ports.clone());
            async move {
                unread_failure::outcome(&ports, work::run(&monitoring, &ports, form, inputs, &cx).await?, &cx)
            }
        }))
    }
}
