//! OpenAPI operations and schemas for the host's monitor.

use kailash_edge::monitor::Severity;
use serde_json::{Value as Json, json};

use super::{
    super::monitor::{
        ALERT_LIMITS, MAX_ALERT_ID, MAX_NAME_CHARS, MAX_STEP_S, MAX_WINDOW_MINUTES, SAMPLE_LIMITS,
    },
    operation::{OperationBuilder, in_path, in_query, json_content, object, reference},
    schemas::{count, time},
};
use crate::host::keys::Scope;

pub(super) fn paths() -> Json {
    let read = |id, summary| OperationBuilder::new(Scope::Read, id, "monitor", summary);
    let up_to = |max: u64, default: Option<u64>| {
        let mut schema = json!({ "type": "integer", "minimum": 1, "maximum": max });
        if let Some(default) = default {
            schema["default"] = default.into();
        }
        schema
    };
    let name = json!({ "type": "string", "maxLength": MAX_NAME_CHARS });
    let edge = || in_query("edge", "The edge; this host by default.", &name);
    let minutes = || {
        in_query("minutes", "The time window, in minutes before now.", &up_to(MAX_WINDOW_MINUTES, Some(60)))
    };
    let limit = |(default, max): (u64, u64)| {
        in_query("limit", "The maximum number of results.", &up_to(max, Some(default)))
    };
    let summary = read("getMonitor", "Get a summary of everything that is monitored");
    let health =
        read("getHealth", "Get the health of an edge, with the reasons").parameters([edge()]).response(
            200,
            "The health; `unknown` if the edge has not reported recently.",
            json_content("EdgeHealth"),
        );
    let metrics = read("listSamples", "List samples, ordered by time")
        .description("If there are more than `limit`, the latest are returned. Samples older than an hour are aggregated.")
        .parameters([
            in_query("metric", "Only this metric.", &name),
            in_query("edge", "Only this edge.", &name),
            minutes(),
            in_query("step_s", "Aggregate the samples in steps of this many seconds.", &up_to(MAX_STEP_S, None)),
            limit(SAMPLE_LIMITS),
        ])
        .response(200, "The samples.", json_content("Samples"));
    let analytics = read(
        "getAnalytics",
        "Analyse the metrics of an edge: trends, level shifts, forecasts and recommendations",
    )
    .parameters([edge(), minutes()])
    .response(200, "The analysis.", json_content("Analytics"));
    let alerts = read("listAlerts", "List alerts, latest first")
        .parameters([
            in_query("active", "Only active alerts.", &json!({ "type": "boolean", "default": false })),
            in_query("severity", "Only alerts of this severity.", &severity()),
            limit(ALERT_LIMITS),
        ])
        .response(200, "The alerts.", json_content("Alerts"));
    let id = json!({ "type": "integer", "minimum": 1, "maximum": MAX_ALERT_ID });
    let acknowledge =
        OperationBuilder::new(Scope::Execute, "acknowledgeAlert", "monitor", "Acknowledge an alert")
            .description("The webhook receives no further notifications about the alert until it ends.")
            .parameters([in_path("id", "The `alert_id` of the alert.", &id)])
            .response(200, "The alert.", json_content("Alert"))
            .error_response(404, "There is no such alert.")
            .error_response(409, "The alert has ended.");
    json!({
        "/monitor": { "get": Json::from(summary.response(200, "The summary.", json_content("MonitorSummary"))) },
        "/monitor/health": { "get": Json::from(health) },
        "/monitor/metrics": { "get": Json::from(metrics) },
        "/monitor/analytics": { "get": Json::from(analytics) },
        "/monitor/alerts": { "get": Json::from(alerts) },
        "/monitor/alerts/{id}/acknowledge": { "post": Json::from(acknowledge) },
    })
}

fn severity() -> Json {
    json!({ "enum": Severity::ALL.map(Severity::name) })
}

/// Returns the schema of a timestamp that may be null.
fn nullable_time(description: &str) -> Json {
    json!({ "type": ["string", "null"], "format": "date-time", "description": description })
}

fn number(description: &str) -> Json {
    json!({ "type": "number", "description": description })
}

/// Returns the schema of an object with arbitrary keys and values of one schema.
fn map_of(description: &str, member: &Json) -> Json {
    json!({ "type": "object", "additionalProperties": member, "description": description })
}

fn list_of(description: &str, item: &Json) -> Json {
    json!({ "type": "array", "items": item, "description": description })
}

pub(super) fn schemas() -> Json {
    let text = json!({ "type": "string" });
    let tags = map_of("Tags that distinguish the series from others.", &text);
    json!({
        "MonitorSummary": object("A summary of everything that is monitored.", &json!({
            "monitoring_active": { "type": "boolean", "description": "Whether the host's machine is monitored." },
            "total_nodes": count("The number of known edges."),
            "active_nodes": count("The number of edges that reported recently."),
            "health_summary": map_of("The number of edges, by health status.", &count("")),
            "recent_alerts": map_of("The number of alerts raised in the last hour, by severity.", &count("")),
            "total_metrics": count("Samples recorded since the start."),
            "retention_period": number("How long samples are retained, in seconds."),
            "anomaly_detection": { "type": "boolean", "description": "Whether anomaly detection is enabled." },
            "waiting_notifications": count("Notifications queued for the webhook."),
            "store": object("Statistics of the sample store.", &json!({
                "series": count("The number of series."),
                "bytes": count("The memory that the series use, in bytes."),
                "samples": count("Samples recorded since the start."),
                "refused": count("Samples rejected since the start."),
                "evicted": count("Inactive series that were evicted for new ones."),
            }), &[]),
        }), &[]),
        "EdgeHealth": object("The health of an edge.", &json!({
            "edge_node": text,
            "status": { "enum": ["unknown", "healthy", "degraded", "unhealthy"] },
            "since": nullable_time("When the edge entered this status; null if it has never reported."),
            "last_check": time("When the health was evaluated."),
            "uptime_seconds": number("Seconds since the first sample of the edge."),
            "metrics_summary": map_of("The metrics of the edge in the last five minutes.", &object("", &json!({
                "current": number("The latest value."), "avg": number("The mean."), "min": number("The minimum."),
                "max": number("The maximum."),
            }), &[])),
            "issues": list_of("The reasons for the status, most severe first.", &text),
        }), &[]),
        "Samples": object("A list of samples.", &json!({
            "metrics": list_of("Ordered by time.", &reference("Sample")),
            "count": count("The number of samples returned."),
            "truncated": { "type": "boolean", "description": "Whether earlier samples were omitted because of the limit." },
        }), &[]),
        "Sample": object("A sample, or an aggregate of several.", &json!({
            "timestamp": time("The time of the sample; for an aggregate, the start of its interval."),
            "edge_node": text,
            "metric_type": { "type": "string", "examples": ["latency", "resource_usage"] },
            "value": number("The value; for an aggregate, the mean."),
            "tags": tags,
            "count": count("The number of samples in an aggregate."),
            "min": number("The minimum of an aggregate."),
            "max": number("The maximum of an aggregate."),
        }), &["count", "min", "max"]),
        "Alerts": object("Alerts.", &json!({
            "alerts": list_of("Latest first.", &reference("Alert")),
            "count": count("The number of matching alerts, including those beyond the limit."),
        }), &[]),
        "Alert": object("A condition that needs an operator's attention.", &json!({
            "alert_id": { "type": "integer", "minimum": 1 },
            "timestamp": time("When the alert was raised."),
            "edge_node": text,
            "severity": severity(),
            "metric_type": text,
            "message": { "type": "string", "description": "A human-readable description." },
            "current_value": number("The latest value."),
            "threshold": { "type": ["number", "null"], "description": "The threshold that was reached; null for an anomaly." },
            "tags": tags,
            "cause": { "enum": ["threshold", "anomaly"] },
            "occurrences": count("The number of samples that met the alert's condition."),
            "updated": time("The time of the latest such sample."),
            "acknowledged": nullable_time("When the alert was acknowledged."),
            "resolved": { "description": "When and why the alert ended.", "anyOf": [{ "type": "null" }, object("", &json!({
                "at": time("When the alert ended."),
                "reason": { "enum": ["recovered", "silent"], "description": "`silent`: the series stopped reporting." },
            }), &[])] },
            "notified": { "type": "boolean", "description": "Whether a notification was created for the webhook." },
        }), &[]),
        "Analytics": object("The analysis of an edge's metrics.", &json!({
            "edge_node": text,
            "metrics_summary": map_of("By metric, over all its series.", &reference("Statistics")),
            "trends": map_of("By series.", &reference("Trend")),
            "anomalies": list_of("Alerts about anomalies.", &reference("Alert")),
            "recommendations": list_of("Recommended actions.", &text),
            "omitted": count("The number of series that were not analysed because there are too many."),
        }), &[]),
        "Statistics": object("Statistics of a metric. Quantiles are accurate to 1 %.", &json!({
            "count": count("The number of samples."), "mean": number(""), "median": number(""), "std_dev": number(""),
            "min": number(""), "max": number(""), "p95": number("The 95th percentile."), "p99": number("The 99th percentile."),
        }), &[]),
        "Trend": object("The trend of a series: a fitted line, level shifts, seasonality and a forecast.", &json!({
            "direction": { "enum": ["increasing", "decreasing", "stable"] },
            "change_percent": { "type": ["number", "null"], "description": "The change over the analysed period; null if the series started at 0." },
            "slope": number("The change per second."),
            "slope_interval": { "type": "array", "items": { "type": "number" }, "minItems": 2, "maxItems": 2 },
            "level": number("The value of the fitted line at the last sample."),
            "stray": number("The average distance of the values from the line."),
            "chance": number("The probability that noise alone produces such a trend."),
            "seconds": number("The length of the analysed period."),
            "changes": list_of("Level shifts, oldest first.", &reference("Step")),
            "season": { "description": "The seasonal pattern, if any.", "anyOf": [{ "type": "null" }, reference("Season")] },
            "exhaustion": {
                "description": "When a resource will be exhausted; null for other metrics.",
                "anyOf": [{ "type": "null" }, reference("Forecast")],
            },
        }), &[]),
        "Step": object("A shift from one level to another.", &json!({
            "at": time("When the new level started."),
            "before": number("The level before."),
            "after": number("The level after."),
            "chance": number("The probability that noise alone produces such a shift."),
        }), &[]),
        "Season": object("A pattern that repeats.", &json!({
            "period": number("The period, in seconds."),
            "strength": number("The similarity of consecutive periods, from 0 to 1."),
        }), &[]),
        "Forecast": { "anyOf": [
            { "const": "reached" },
            object("The time left if the trend continues.", &json!({ "in": reference("Remaining") }), &[]),
            object("The reason why no forecast is possible.", &json!({
                "none": { "enum": ["too_few_points", "no_trend", "goes_away", "too_far_ahead"] },
            }), &[]),
        ] },
        "Remaining": object("The time left, in seconds from the last sample.", &json!({
            "seconds": number("The best estimate."),
            "earliest": number("The lower bound of the estimate."),
            "latest": { "type": ["number", "null"], "description": "The upper bound of the estimate; null if it is unbounded." },
        }), &[]),
    })
}
