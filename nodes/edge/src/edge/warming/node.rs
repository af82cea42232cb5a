//! `EdgeWarming`: spec and config of the node that predicts uses and triggers warming.

use kailash_core::{
    Kind, Map,
    import::SdkNode,
    node::{Effect, NodeType, Output, Spec},
    ports,
};
use kailash_edge::warming::Warming;
use kailash_nodes_kit::output_form::OutputForm;
use schemars::JsonSchema;
use serde::Deserialize;

use super::operations::{self, OPERATIONS};
use crate::edge::operation_set::configure_and_build;

/// Records uses of edges, predicts upcoming uses, and makes the host warm their targets.
///
/// All nodes of a host share its usage history, so one workflow predicts from what another has recorded. The host
/// itself records runs of registered workflows, under the workflow's name.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct EdgeWarming {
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
            "One of record_usage, predict, warm_nodes, evaluate, get_metrics, start_auto and stop_auto.",
        ),
        EDGE_NODE as Data: optional(
            Kind::Text,
            "The edge; to be warmed, it must be a workflow of the host or a member of its cluster. For record_usage and evaluate.",
        ),
        USER_ID as Data: optional(Kind::Text, "The user; for record_usage, and as a filter for predict."),
        LOCATION as Data: optional(
            Kind::List,
            "The origin of the use: latitude and longitude in degrees; for record_usage, and for predict to find nearby uses.",
        ),
        WORKLOAD_TYPE as Data: with_default(
            Kind::Text,
            "general",
            "The type of workload; for record_usage and predict.",
        ),
        RESPONSE_TIME: with_default(
            Kind::Number,
            0.0,
            "The duration of the use, in seconds; 0 if it was not measured.",
        ),
        RESOURCE_USAGE as Data: with_default(
            Kind::Map,
            Map::new(),
            "The amounts consumed, by resource name; for record_usage.",
        ),
        STRATEGY as Data: with_default(
            Kind::Text,
            "hybrid",
            "The strategy of predict: time_series, geographic, user_behavior, workload, or hybrid (all, weighted by accuracy).",
        ),
        MAX_NODES: optional(Kind::Int, "Maximum number of predictions. Defaults to max_prewarmed_nodes."),
        AUTO_EXECUTE: with_default(
            Kind::Bool,
            false,
            "Whether predict also warms its predictions. Without `nodes_to_warm`, warm_nodes then does the same.",
        ),
        NODES_TO_WARM as Data: optional(Kind::List, "The workflows, or the ids of members of the cluster, to warm; for warm_nodes."),
        WAS_USED: optional(Kind::Bool, "Whether the edge was used as predicted; for evaluate."),
        HISTORY_WINDOW: with_default(
            Kind::Number,
            604_800.0,
            "The length of the usage history to consider, in seconds; for predict and start_auto.",
        ),
        PREDICTION_HORIZON: with_default(
            Kind::Number,
            300.0,
            "The prediction horizon, in seconds, at most a day; for predict and start_auto.",
        ),
        CONFIDENCE_THRESHOLD: with_default(
            Kind::Number,
            0.7,
            "Minimum probability of a predicted use, from 0 to 1; for predict and start_auto.",
        ),
        MAX_PREWARMED_NODES: with_default(
            Kind::Int,
            10,
            "Maximum number of targets warmed at a time; for predict and start_auto.",
        ),
    }
}

impl NodeType for EdgeWarming {
    fn spec() -> Spec {
        let output = |name: &'static str, kind, doc: &'static str| Output::new(name, kind, doc);
        Spec::new("EdgeWarming", "edge", "Predicts which edges will be used soon, and warms them.")
            .ports(In)
            .open_inputs()
            .outputs([
                output("status", Kind::Text, "`success`, or `error` if the operation failed entirely."),
                output("pattern_recorded", Kind::Bool, "True; for record_usage."),
                output("patterns_total", Kind::Int, "The number of uses that the host has recorded so far."),
                output(
                    "predictions",
                    Kind::List,
                    "The predicted uses, most likely first: edge_node, confidence (a probability), predicted_time, \
                     resources_needed, strategy and reasoning.",
                ),
                output("prediction_count", Kind::Int, "The number of predictions."),
                output("warmed_nodes", Kind::List, "The names of the warmed targets."),
                output("warmed_count", Kind::Int, "The number of warmed targets."),
                output(
                    "warming",
                    Kind::List,
                    "The result for each name: edge_node, warmed, and either `what` and took_seconds, or error.",
                ),
                output("edge_node", Kind::Text, "The edge that was evaluated."),
                output("was_used", Kind::Bool, "Whether the edge was used."),
                output("evaluation_recorded", Kind::Bool, "Whether the evaluation was matched to a pending prediction; for evaluate."),
                output("confidence", Kind::Number, "The confidence of that prediction."),
                output(
                    "metrics",
                    Kind::Map,
                    "Warming activity, the savings from it, the accuracy of each strategy, and the active `model`; for get_metrics.",
                ),
                output("auto_warming_active", Kind::Bool, "Whether automatic warming is running; for start_auto and stop_auto."),
                output("error", Kind::Text, "The reason for a failure."),
            ])
            // A use that is recorded twice after a crash barely changes a usage pattern.
            .effect(Effect::Idempotent)
            .requires::<Warming>("warming")
            .host_local()
            .reports_failures(crate::edge::FAILURE_REPORT)
            .seconds(&["history_window", "prediction_horizon", "response_time"])
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk").rewrite(crate::edge::sdk_config::warming)
    }

    configure_and_build!(OPERATIONS, operations::run);
}
