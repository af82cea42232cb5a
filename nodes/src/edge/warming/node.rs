//! `EdgeWarming`: predicts what is used soon, and has the host make it ready.

use kailash_core::{
    Kind, Map, Result,
    import::SdkNode,
    node::{Body, BuildContext, Effect, Input, NodeType, Output, Setup, Spec},
};
use kailash_edge::warming::Warming;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    given::{Given, check_operation},
    work,
};
use crate::{edge::unread_failure, operation, sdk::OutputForm};

/// Records uses of edges, predicts the next ones, and has the host make ready what will be used.
///
/// All nodes of a host share what it knows: what one workflow records, the next one predicts from. Runs of registered workflows are
/// recorded by the host itself, under the name of the workflow.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct EdgeWarming {
    /// Which form the outputs have: `own`, or `sdk` as the Kailash SDK for Python gives them.
    outputs: OutputForm,
}

impl NodeType for EdgeWarming {
    fn spec() -> Spec {
        let told = |name: &'static str, kind, doc: &'static str| Output::new(name, kind, doc);
        let number = |name, default: f64, doc| Input::with_default(name, Kind::Number, default, doc);
        Spec::new("EdgeWarming", "edge", "Predicts which edges are used soon, and makes them ready.")
            .inputs([
                Input::required(
                    "operation",
                    Kind::Text,
                    "One of record_usage, predict, warm_nodes, evaluate, get_metrics, start_auto and stop_auto.",
                ),
                Input::optional(
                    "edge_node",
                    Kind::Text,
                    "The edge: for what is to be warmed, the name of a workflow of the host. For record_usage and evaluate.",
                ),
                Input::optional("user_id", Kind::Text, "Who uses it; for record_usage, and for predict to ask for one user."),
                Input::optional(
                    "location",
                    Kind::List,
                    "Where it is used from: latitude and longitude in degrees; for record_usage, and for predict to ask for near by.",
                ),
                Input::with_default("workload_type", Kind::Text, "general", "What kind of work it is; for record_usage and predict."),
                number("response_time", 0.0, "How long the use took, in seconds; 0 if it was not measured."),
                Input::with_default(
                    "resource_usage",
                    Kind::Map,
                    Map::new(),
                    "What the use took, as numbers by the name of the resource; for record_usage.",
                ),
                Input::with_default(
                    "strategy",
                    Kind::Text,
                    "hybrid",
                    "What predict goes by: time_series, geographic, user_behavior, workload, or hybrid for all by how good they were.",
                ),
                Input::optional("max_nodes", Kind::Int, "How many predictions to give at most; max_prewarmed_nodes if not given."),
                Input::with_default(
                    "auto_execute",
                    Kind::Bool,
                    false,
                    "Whether predict also warms what it predicts, and warm_nodes does so where no `nodes_to_warm` are given.",
                ),
                Input::optional("nodes_to_warm", Kind::List, "The names of what to warm; for warm_nodes."),
                Input::optional("was_used", Kind::Bool, "Whether the edge was used as predicted; for evaluate."),
                number("history_window", 604_800.0, "How far back uses count, in seconds; for predict and start_auto."),
                number("prediction_horizon", 300.0, "How far ahead to look, in seconds, a day at most; for predict and start_auto."),
                number(
                    "confidence_threshold",
                    0.7,
                    "How likely a use must be to be predicted, from 0 to 1; for predict and start_auto.",
                ),
                Input::with_default(
                    "max_prewarmed_nodes",
                    Kind::Int,
                    10,
                    "How many are warmed at a time; for predict and start_auto.",
                ),
            ])
            .open_inputs()
            .outputs([
                told("status", Kind::Text, "`success`, or `error` if nothing could be done."),
                told("pattern_recorded", Kind::Bool, "True; for record_usage."),
                told("patterns_total", Kind::Int, "How many uses the host has recorded so far."),
                told(
                    "predictions",
                    Kind::List,
                    "What is used soon, the likeliest first: edge_node, confidence (a probability), predicted_time, \
                     resources_needed, strategy and reasoning.",
                ),
                told("prediction_count", Kind::Int, "How many predictions these are."),
                told("warmed_nodes", Kind::List, "The names of what was made ready."),
                told("warmed_count", Kind::Int, "How many these are."),
                told(
                    "warming",
                    Kind::List,
                    "What came of each name: edge_node, warmed, and what was done and took_seconds, or error.",
                ),
                told("edge_node", Kind::Text, "The edge that was evaluated."),
                told("was_used", Kind::Bool, "Whether it was used."),
                told("evaluation_recorded", Kind::Bool, "Whether a prediction was open that this was counted for; for evaluate."),
                told("confidence", Kind::Number, "The confidence of that prediction."),
                told(
                    "metrics",
                    Kind::Map,
                    "What was warmed and what that saved, and how good each strategy was; for get_metrics.",
                ),
                told("auto_warming_active", Kind::Bool, "Whether the host warms by itself; for start_auto and stop_auto."),
                told("error", Kind::Text, "Why nothing could be done."),
            ])
            // A use that is there twice after a crash changes a habit little.
            .effect(Effect::Idempotent)
            .requires::<Warming>("warming")
            .host_local()
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk").rewrite(crate::edge::sdk_config::warming)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        operation::check_configured(setup, check_operation)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let warming = cx.services.require::<Warming>("warming")?.clone();
        let (ports, form) = (Self::spec().ports, self.outputs);
        Ok(Body::future(move |inputs, cx| {
            let (warming, ports) = (warming.clone(), ports.clone());
            async move {
                let given = Given::read(&ports, inputs)?;
                unread_failure::outcome(&ports, work::run(&warming, &given, &ports, form).await?, &cx)
            }
        }))
    }
}
