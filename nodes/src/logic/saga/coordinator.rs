//! The `SagaCoordinator` node: its config, ports and scope.

use kailash_core::{
    Error, Kind, Registry, Result, Value, Workflow, WorkflowBuilder,
    import::SdkNode,
    node::{
        Body, BuildContext, Feed, Input, NodeType, Ports, Repeat, Role, SagaPart, Scope, Setup, Spec, Tap,
        TextSyntax,
    },
    validate::Issue,
    workflow::Document,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    super::nested::{self, ExtraKeys, MappedInput, NestedWorkflowIndex},
    action_gate::ActionGateNode,
    attempt::AttemptNode,
    commit::CommitNode,
    draft::{OUTCOME, SagaDraft},
    outcome::{self, OutcomeNode},
    pick::PickNode,
    step::{self, StepConfig},
    unwind::UnwindNode,
};

const STATIC_PARAMS: [&str; 2] = ["steps", "on_failure"];

/// Runs steps in sequence and compensates them in reverse order when one fails.
///
/// A step has an action and an optional compensation, each a single node or a workflow. When an action fails and its
/// retries are exhausted, the compensations of the earlier steps run in reverse order. The failed step is not
/// compensated. Neither is a step without a compensation, or one whose action was skipped because all its inputs come
/// from branches not taken. A failed compensation does not stop the others. If an action ran but its compensation is
/// skipped because its inputs have no value, the compensation fails with `saga.compensation_skipped`.
///
/// With a journal, an interrupted saga resumes where it stopped. An action or compensation that was in flight and does
/// not send its idempotency key has an unknown outcome, and fails with `node.in_doubt`. If an action fails as in doubt
/// (`node.in_doubt`, `http.in_doubt`, `mqtt.in_doubt`), the earlier steps are compensated but that action is not. The
/// saga then fails with `saga.in_doubt`, regardless of `on_failure`.
///
/// The saga also compensates when its run is cancelled, times out, or ends because another node fails. It awaits the
/// action in flight, begins no other, and then fails with `saga.interrupted`, regardless of `on_failure`.
#[derive(Deserialize, JsonSchema)]
pub struct SagaCoordinator {
    /// The steps, in execution order: maps of `id`, `action` and an optional `compensation`. An action or compensation
    /// has either `type` and `config`, or `workflow`. It may also have `retry`, `breaker`, `timeout_ms` and `inputs`.
    /// `inputs` maps each input to its source: `inputs.NAME` or `STEP.OUTPUT`, and in a compensation also
    /// `action.OUTPUT` or `failure`.
    #[schemars(with = "Vec<StepConfig>")]
    // The node of each action expands its own config, by the roles of its type.
    #[schemars(transform = Role::Verbatim)]
    steps: Vec<Value>,
    /// The outcome of a compensated saga. `fail` fails the node with `saga.failed`, so that the run does not count as
    /// completed. `branch` emits the output `compensated`. An incomplete compensation always fails with
    /// `saga.compensation_failed`, and an action in doubt with `saga.in_doubt`.
    #[serde(default)]
    on_failure: OnFailure,
    #[serde(flatten)]
    #[schemars(skip)]
    rest: ExtraKeys,
    #[serde(skip)]
    scope: Option<Scope>,
}

/// The outcome of a compensated saga.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum OnFailure {
    /// The node fails.
    #[default]
    Fail,
    /// The node emits the output `compensated`.
    Branch,
}

impl NodeType for SagaCoordinator {
    fn spec() -> Spec {
        Spec::new(
            "SagaCoordinator",
            "logic",
            "Runs steps in sequence and compensates them in reverse order when one fails.",
        )
        .ports(outcome::Out)
        .config_ports()
    }

    fn syntax(parameter: &str) -> TextSyntax {
        nested::syntax(parameter)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().rewrite(crate::sdk::saga_coordinator)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.steps.is_empty() {
            let issue = Issue::error("saga.steps", "a saga needs at least one step");
            setup.issues.push(issue.at("config.steps"));
            return Ok(());
        }
        let issue_count = setup.issues.len();
        let steps = step::parse_steps(&self.steps, &mut setup.issues);
        let steps_valid = setup.issues.len() == issue_count;
        let draft = SagaDraft::from_steps(&steps, self.on_failure, &mut setup.issues)?;
        let Some(workflow) = build(&draft, setup)? else { return Ok(()) };
        if !steps_valid {
            return Ok(());
        }
        let (inputs, feeds) = inputs(&draft, &workflow, setup);
        nested::check_names(self.rest.keys(), &inputs, &STATIC_PARAMS, setup);
        let taps = (0..2)
            .map(|output| Tap { node: OUTCOME.into(), output, path: None, is_implied: false })
            .collect();
        setup.effect = nested::effect(&workflow);
        let outputs = setup.ports.outputs.clone();
        setup.ports = Ports { inputs: inputs.into(), outputs, open_inputs: false };
        let repeat = Repeat::Saga(SagaPart::Whole);
        self.scope = Some(Scope { workflow, feeds, taps, repeat });
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let scope = self.scope.clone();
        scope.map(Body::scope).ok_or_else(|| Error::internal("a saga was not configured"))
    }

    fn scope(&self) -> Option<&Scope> {
        self.scope.as_ref()
    }
}

/// Validates the workflow of the saga. Reports errors and warnings to `setup`, at their locations in the config.
fn build(draft: &SagaDraft, setup: &mut Setup<'_>) -> Result<Option<Workflow>> {
    let registry = with_internal_types(setup.registry)?;
    let short_form = setup.nesting.is_short_form();
    let builder = WorkflowBuilder::from(Document { short_form, ..draft.document.clone() });
    let (workflow, issues) = match builder.build_inner(&registry, &setup.nesting.inner(), &[]) {
        Ok(workflow) => {
            let warnings = workflow.warnings().to_vec();
            (Some(workflow), warnings)
        }
        Err(issues) => (None, issues.0),
    };
    setup.issues.extend(issues.into_iter().filter_map(|issue| draft.map_issue(issue)));
    if workflow.is_none() && !setup.issues.iter().any(Issue::is_error) {
        return Err(Error::internal("the generated workflow of a saga is invalid"));
    }
    Ok(workflow)
}

/// Returns `registry` extended with the internal node types of sagas.
fn with_internal_types(registry: &Registry) -> Result<Registry> {
    let mut registry = registry.clone();
    // In a nested saga they are already registered.
    if registry.get(AttemptNode::spec().name).is_err() {
        registry.register::<AttemptNode>()?;
        registry.register::<CommitNode>()?;
        registry.register::<PickNode>()?;
        registry.register::<ActionGateNode>()?;
        registry.register::<UnwindNode>()?;
        registry.register::<OutcomeNode>()?;
    }
    Ok(registry)
}

/// Returns the inputs of the saga and their feeds.
fn inputs(draft: &SagaDraft, workflow: &Workflow, setup: &mut Setup<'_>) -> (Vec<Input>, Vec<Feed>) {
    let index = NestedWorkflowIndex::new(workflow);
    let mut inputs = Vec::new();
    let mut feeds = Vec::new();
    for (outer, (name, ends)) in draft.inputs.iter().enumerate() {
        let location = ends.first().map_or("config.steps", |(_, location)| location);
        let mapped =
            MappedInput { name: name.clone(), ends: ends.iter().map(|(end, _)| end.clone()).collect() };
        let (mut input, fed) = nested::map_input(&index, &mapped, outer, location, setup);
        let kinds: Vec<Kind> = fed.iter().filter_map(|feed| kind(workflow, feed)).collect();
        match narrowest(&kinds) {
            Some(kind) => input.kind = kind,
            None => {
                let kinds: Vec<String> = kinds.iter().map(ToString::to_string).collect();
                let message =
                    format!("`inputs.{name}` feeds inputs of incompatible kinds: {}", kinds.join(", "));
                setup.issues.push(Issue::error("saga.input.kind", message).at(location));
            }
        }
        inputs.push(input);
        feeds.extend(fed);
    }
    (inputs, feeds)
}

fn kind(workflow: &Workflow, feed: &Feed) -> Option<Kind> {
    let ports = &workflow.nodes()[workflow.position(&feed.node)?].config.ports;
    Some(ports.inputs.get(ports.input(&feed.input)?)?.kind)
}

/// Returns the kind whose values all of `kinds` accept.
fn narrowest(kinds: &[Kind]) -> Option<Kind> {
    let mut specific = kinds.iter().filter(|kind| **kind != Kind::Any);
    if specific.clone().next().is_none() {
        return Some(Kind::Any);
    }
    specific.find(|kind| kinds.iter().all(|other| other.accepts_kind(**kind))).copied()
}
