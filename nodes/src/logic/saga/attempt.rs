//! The internal node that runs a saga action or compensation and outputs a failure as a value.

use kailash_core::{
    Error, Kind, Result, Text, Workflow, WorkflowBuilder,
    node::{
        Body, BuildContext, Feed, Input, NodeType, Output, Ports, Repeat, SagaPart, Scope, Setup, Spec, Tap,
        TextSyntax,
    },
    to_value,
    validate::Issue,
    value,
    workflow::{ConnectionDraft, Document, NodeDraft},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    super::nested::{self, MappedInput, NestedWorkflowIndex},
    action::StepAction,
};

/// The output that contains the outputs of the wrapped node, under the node's name.
pub(super) const DONE: &str = ":done";
/// The output that contains the error.
pub(super) const ERROR: &str = ":error";
/// The name of the wrapped node of a compensation.
pub(super) const COMPENSATION: &str = "compensation";
/// The id of the commit, and the name of its wrapped node.
pub(super) const COMMIT: &str = ":commit";
/// The inner node that resolves dot paths.
const PICK: &str = "pick";

/// An action or a compensation.
///
/// Its inputs are, in order, `gates`, `fed` and `picked`. Its outputs are [`DONE`], [`ERROR`], then those of the
/// wrapped node.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AttemptNode {
    /// The name of the wrapped node: action, compensation or commit.
    pub(super) name: String,
    /// The config of the wrapped node.
    pub(super) act: StepAction,
    /// Inputs that must have a value for the attempt to run. The wrapped node does not see them.
    pub(super) gates: Vec<String>,
    /// Inputs that receive a saga input directly, as if it were set in the config.
    pub(super) fed: Vec<String>,
    /// Inputs that receive a value from another source or through a dot path.
    pub(super) picked: Vec<PickedInput>,
    #[serde(skip)]
    #[schemars(skip)]
    pub(super) scope: Option<Scope>,
}

/// An input of the wrapped node that receives the value at a dot path.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PickedInput {
    /// The input name.
    pub(super) name: String,
    /// The segments of the dot path.
    pub(super) path: Vec<String>,
    /// Whether a value is required.
    pub(super) required: bool,
}

impl AttemptNode {
    /// Returns the node draft for the workflow of the saga.
    pub(super) fn draft(&self, id: &Text) -> Result<NodeDraft> {
        let config = to_value(self)?.into_map().unwrap_or_default();
        Ok(NodeDraft { id: id.clone(), type_name: Self::spec().name.into(), config, ..NodeDraft::default() })
    }

    fn document(&self) -> Document {
        let node = self.act.node(&self.name);
        let mut document =
            Document { name: node.type_name.clone(), nodes: vec![node], ..Document::default() };
        if self.picked.is_empty() {
            return document;
        }
        let picks: Vec<_> = self.picked.iter().map(|picked| (&picked.name, &picked.path)).collect();
        let config = to_value(&picks).map(|picks| value!({"picks": picks})).and_then(|config| {
            config.into_map().map_err(|_| Error::internal("the config of a pick node is not a map"))
        });
        document.nodes.push(NodeDraft {
            id: PICK.into(),
            type_name: super::pick::PickNode::spec().name.into(),
            config: config.unwrap_or_default(),
            ..NodeDraft::default()
        });
        document.connections = self
            .picked
            .iter()
            .map(|picked| ConnectionDraft {
                from: PICK.into(),
                output: Text::from(&picked.name),
                to: Text::from(&self.name),
                input: Text::from(&picked.name),
                ..ConnectionDraft::default()
            })
            .collect();
        document
    }

    /// Reports `issue` at its location in the action's config.
    fn report(&self, mut issue: Issue, setup: &mut Setup<'_>) {
        issue.node = None;
        let location = issue.place.take().unwrap_or_default();
        let node = format!("nodes.{}", self.name);
        issue.place = match location.strip_prefix(&node) {
            Some(rest) => rest.strip_prefix('.').map(|rest| self.act.place(rest)),
            None => {
                let index = location.strip_prefix("connections[").and_then(|rest| rest.strip_suffix(']'));
                let picked = index.and_then(|index| self.picked.get(index.parse::<usize>().ok()?));
                Some(picked.map_or_else(|| "inputs".to_owned(), |picked| format!("inputs.{}", picked.name)))
            }
        };
        setup.issues.push(issue);
    }

    /// Reports required inputs of the wrapped node that have no source.
    fn check_required_inputs(
        &self,
        workflow: &Workflow,
        nested: &NestedWorkflowIndex<'_>,
        setup: &mut Setup<'_>,
    ) {
        let Some(position) = workflow.position(&self.name) else { return };
        let node = &workflow.nodes()[position];
        for (index, name) in node.inputs.iter().enumerate() {
            if nested.needs_value(position, index) && !self.fed.iter().any(|fed| *name == **fed) {
                let type_name = node.registered.spec().name;
                let issue = Issue::error("input.missing", format!("{type_name} needs `{name}`"));
                let hint = "set it in `config`, or name its source in `inputs`";
                setup.issues.push(issue.hint(hint).at(format!("inputs.{name}")));
            }
        }
    }
}

impl NodeType for AttemptNode {
    fn spec() -> Spec {
        Spec::new("saga:attempt", "logic", "An action or a compensation of a saga.").config_ports()
    }

    fn syntax(_: &str) -> TextSyntax {
        TextSyntax::Verbatim
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let node = Text::from(&self.name);
        let fed: Vec<_> = self.fed.iter().map(|name| (node.clone(), Text::from(name))).collect();
        let nesting = setup.nesting.inner();
        let document = Document { short_form: nesting.is_short_form(), ..self.document() };
        let built = WorkflowBuilder::from(document).build_inner(setup.registry, &nesting, &fed);
        let workflow = match built {
            Ok(workflow) => workflow,
            Err(issues) => {
                issues.0.into_iter().for_each(|issue| self.report(issue, setup));
                return Ok(());
            }
        };
        workflow.warnings().iter().for_each(|warning| self.report(warning.clone(), setup));
        let nested = NestedWorkflowIndex::new(&workflow);
        let mut inputs: Vec<Input> =
            self.gates.iter().map(|gate| Input::required(gate, Kind::Any, "")).collect();
        let mut feeds = Vec::new();
        for (_, name) in fed {
            let location = format!("inputs.{name}");
            let mapped = MappedInput { ends: vec![(node.clone(), name.clone())], name };
            let (input, feed) = nested::map_input(&nested, &mapped, inputs.len(), &location, setup);
            inputs.push(input);
            feeds.extend(feed);
        }
        for PickedInput { name, required, .. } in &self.picked {
            feeds.push(Feed { outer: inputs.len(), node: PICK.into(), input: name.into() });
            inputs.push(Input { required: *required, ..Input::optional(name, Kind::Any, "") });
        }
        self.check_required_inputs(&workflow, &nested, setup);
        let node_outputs =
            workflow.nodes().iter().find(|inner| inner.id == node).map(|node| &node.config.ports.outputs);
        let node_outputs = node_outputs.into_iter().flat_map(|outputs| outputs.iter());
        let taps = node_outputs.clone().enumerate().map(|(output, _)| Tap {
            node: node.clone(),
            output,
            path: None,
            is_implied: true,
        });
        let taps = taps.collect();
        let first = [Output::new(DONE, Kind::Map, ""), Output::new(ERROR, Kind::Map, "")];
        let outputs =
            first.into_iter().chain(node_outputs.map(|output| Output { streams: false, ..output.clone() }));
        setup.ports = Ports { inputs: inputs.into(), outputs: outputs.collect(), open_inputs: false };
        setup.effect = nested::effect(&workflow);
        let repeat = Repeat::Saga(match self.name.as_str() {
            COMPENSATION => SagaPart::Compensation,
            COMMIT => SagaPart::Commit,
            _ => SagaPart::Action,
        });
        self.scope = Some(Scope { workflow, feeds, taps, repeat });
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let scope = self.scope.clone();
        scope.map(Body::scope).ok_or_else(|| Error::internal("a step was not configured"))
    }

    fn scope(&self) -> Option<&Scope> {
        self.scope.as_ref()
    }
}
