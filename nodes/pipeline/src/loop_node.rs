//! The `PipelineLoop` node: a `ForEach` whose failure is an output.

use kailash_core::{
    Error, Kind, Map, Result, Text, WorkflowBuilder,
    node::{Body, BuildContext, Feed, NodeType, Output, Repeat, Role, Scope, Setup, Spec, Tap},
    ports,
    validate::Issue,
    workflow::{Document, NodeDraft},
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{ports, stage::JsonObject};

/// The id of the inner `ForEach`.
const EACH: &str = "each";

/// Runs a `ForEach`, and outputs the failure of an item instead of failing. A `foreach` stage of a FlowMason pipeline
/// becomes this node if it contains a `return`, or if an enclosing stage handles its errors.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PipelineLoop {
    /// The config of the `ForEach`. The names in its `input_mapping` are inputs of this node.
    #[schemars(with = "JsonObject")]
    #[schemars(transform = Role::Verbatim)]
    for_each: Map,
    #[serde(skip)]
    scope: Option<Scope>,
}

ports! {
    inputs In {
        ITEMS as Data: required(Kind::List, "The items."),
    }
}

impl NodeType for PipelineLoop {
    fn spec() -> Spec {
        Spec::new("PipelineLoop", "pipelines", "Runs the loop of a FlowMason pipeline that may end early.")
            .ports(In)
            .outputs([
                Output::new(ports::RESULTS, Kind::List, "The result for each item, if no item failed."),
                Output::new(
                    ports::ERROR,
                    Kind::Map,
                    "The `kind`, `code`, `message` and `node` of the failure.",
                ),
            ])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let config = std::mem::take(&mut self.for_each);
        let each = NodeDraft { id: EACH.into(), type_name: "ForEach".into(), config, ..NodeDraft::default() };
        let document = Document { nodes: vec![each], ..Document::default() };
        let relocate = |issue: Issue| Issue { node: None, ..issue }.at("config.for_each");
        let workflow =
            match WorkflowBuilder::from(document).build_inner(setup.registry, &setup.nesting.inner(), &[]) {
                Ok(workflow) => workflow,
                Err(issues) => {
                    setup.issues.extend(issues.0.into_iter().map(relocate));
                    return Ok(());
                }
            };
        setup.issues.extend(workflow.warnings().iter().cloned().map(relocate));
        let each = workflow.nodes().first().ok_or_else(|| Error::internal("a loop has no node"))?;
        setup.effect = each.config.effect;
        setup.ports.inputs = each.config.ports.inputs.clone();
        let feed = |(outer, input): (usize, &Text)| Feed { outer, node: EACH.into(), input: input.clone() };
        let feeds = each.inputs.iter().enumerate().map(feed).collect();
        let taps = vec![Tap { node: EACH.into(), output: 0, path: None, is_implied: false }];
        let repeat = Repeat::Once { results_at: None, error_at: Some(1) };
        self.scope = Some(Scope { workflow, feeds, taps, repeat });
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        self.scope.clone().map(Body::scope).ok_or_else(|| Error::internal("a loop was not configured"))
    }

    fn scope(&self) -> Option<&Scope> {
        self.scope.as_ref()
    }
}
