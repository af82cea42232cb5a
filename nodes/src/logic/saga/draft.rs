//! Compiles a saga into a workflow: a chain of actions and a reverse chain of compensations.
//!
//! ```text
//! a ──done──> b ──done──> c ──done──────────────────────> outcome
//!  └error┐     └error┐     └error┐                           ^
//!        v           v           v                           │
//!     unwound a <─ unwound b <─ unwound c       report of a ──┘
//!        ^ ^         ^ │
//!         │ └ undo b ─┘ │      undo b runs if b ran and c has produced a report
//!        └── undo a <──┘
//! ```
//! Nodes off the path of a run are skipped, as in any workflow. Each action and compensation is a separate unit, so the
//! journal records which ones have completed.
//!
//! An interruption of the run fails the next action. If the last step has a compensation, a commit follows it as one
//! more action, so that there is a next one.

use std::collections::BTreeMap;

use kailash_core::{
    Map, Result, Text,
    node::NodeType,
    validate::Issue,
    value,
    workflow::{ConnectionDraft, Document, NodeDraft},
};

use super::{
    super::mapping::PortRef,
    action::StepAction,
    action_gate::ActionGateNode,
    attempt::{self, AttemptNode, COMMIT, COMPENSATION, PickedInput},
    commit::CommitNode,
    coordinator::OnFailure,
    origin::{ACTION, InputOrigin, OriginRoot},
    outcome::{self, OutcomeNode},
    step::SagaStep,
    unwind::{self, UnwindNode},
};

/// The node that ends the saga.
pub(super) const OUTCOME: &str = ":outcome";

const AFTER: &str = ":after";
const OWN: &str = ":own";
const FAILED: &str = ":failed";

/// The generated workflow of a saga, with the config locations of its parts.
#[derive(Default)]
pub(super) struct SagaDraft {
    pub(super) document: Document,
    /// The inputs of the saga, each with the inner inputs that it feeds and their config locations.
    pub(super) inputs: BTreeMap<Text, Vec<(PortRef, String)>>,
    /// The config location and the step of each action or compensation node.
    nodes: BTreeMap<Text, (String, Text)>,
    /// The config location, source step and output of each connection that the config declares.
    connections: BTreeMap<usize, (String, Text, Text)>,
}

/// Returns the id of a helper node of `step`.
fn step_node_id(step: &Text, suffix: &str) -> Text {
    Text::from(format!("{step}:{suffix}"))
}

impl SagaDraft {
    /// Builds the workflow of `steps`. Reports problems to `issues`.
    pub(super) fn from_steps(
        steps: &[SagaStep],
        on_failure: OnFailure,
        issues: &mut Vec<Issue>,
    ) -> Result<Self> {
        let mut draft = Self::default();
        draft.document.name = "saga".into();
        let ids: Vec<&str> = steps.iter().map(|step| step.id.as_str()).collect();
        for (index, step) in steps.iter().enumerate() {
            let id = &step.id;
            if index > 0 {
                draft.connect(&steps[index - 1].id, attempt::DONE, id, AFTER);
            }
            if let Some(action) = &step.action {
                let gates = if index > 0 { vec![AFTER] } else { Vec::new() };
                let place = format!("{}.{ACTION}", step.location);
                draft.add_action(
                    id,
                    ActionContext { step, act: action, place, gates, before: &ids[..index], later: None },
                    issues,
                )?;
            }
            let unwound = draft.add_unwind(id, id);
            let later = match steps.get(index + 1) {
                Some(later) => Some(step_node_id(&later.id, "unwound")),
                None if step.compensation.is_some() => Some(draft.add_commit(id)?),
                None => None,
            };
            if let Some(later) = &later {
                draft.connect(later, unwind::REPORT, &unwound, unwind::LATER);
            }
            if let (Some(compensation), Some(later)) = (&step.compensation, &later) {
                draft.add_compensation(step, compensation, &ids[..index], later, issues)?;
            }
        }
        draft.add_outcome(steps, on_failure)?;
        Ok(draft)
    }

    /// Adds the node that reports a failure of `action` as one of `step`. Returns its id.
    fn add_unwind(&mut self, action: &Text, step: &Text) -> Text {
        let unwound = step_node_id(action, "unwound");
        let config = value!({"step": (step.clone())}).into_map().unwrap_or_default();
        self.add_node(&unwound, UnwindNode::spec().name, config);
        self.connect(action, attempt::ERROR, &unwound, unwind::ERROR);
        unwound
    }

    /// Adds the commit after the step `last`. Returns the id of the node that reports its failure.
    fn add_commit(&mut self, last: &Text) -> Result<Text> {
        let id = Text::from(COMMIT);
        let commit = AttemptNode {
            name: COMMIT.into(),
            act: StepAction::of_type(CommitNode::spec().name),
            gates: vec![AFTER.into()],
            fed: Vec::new(),
            picked: Vec::new(),
            scope: None,
        };
        self.document.nodes.push(commit.draft(&id)?);
        self.connect(last, attempt::DONE, &id, AFTER);
        Ok(self.add_unwind(&id, last))
    }

    fn add_compensation(
        &mut self,
        step: &SagaStep,
        act: &StepAction,
        before: &[&str],
        later: &Text,
        issues: &mut Vec<Issue>,
    ) -> Result<()> {
        let undo = step_node_id(&step.id, "undo");
        let unwound = step_node_id(&step.id, "unwound");
        let place = format!("{}.{COMPENSATION}", step.location);
        self.add_action(
            &undo,
            ActionContext { step, act, place, gates: vec![OWN, FAILED], before, later: Some(later) },
            issues,
        )?;
        self.connect_ran(&step.id, &undo, OWN);
        self.connect(later, unwind::REPORT, &undo, FAILED);
        self.connect(&undo, &format!("{}.{COMPENSATION}", attempt::DONE), &unwound, unwind::DONE);
        self.connect(&undo, attempt::ERROR, &unwound, unwind::UNDO_ERROR);
        Ok(())
    }

    fn add_outcome(&mut self, steps: &[SagaStep], on_failure: OnFailure) -> Result<()> {
        let ids: kailash_core::Value = steps.iter().map(|step| step.id.clone().into()).collect();
        let mut config = Map::new();
        config.insert("steps", ids);
        config.insert("on_failure", kailash_core::to_value(&on_failure)?);
        self.add_node(&OUTCOME.into(), OutcomeNode::spec().name, config);
        for step in steps {
            self.connect(&step.id, &format!("{}.{ACTION}", attempt::DONE), &OUTCOME.into(), &step.id);
        }
        if let Some(first) = steps.first() {
            let unwound = step_node_id(&first.id, "unwound");
            self.connect(&unwound, unwind::REPORT, &OUTCOME.into(), &outcome::report_input());
        }
        Ok(())
    }

    /// Adds an action or a compensation with the connections that its config names.
    fn add_action(&mut self, id: &Text, part: ActionContext<'_>, issues: &mut Vec<Issue>) -> Result<()> {
        let ActionContext { step, act, place, gates, before, later } = part;
        let own_step = (*id != step.id).then_some(step.id.as_str());
        let mut fed = Vec::new();
        let mut picked = Vec::new();
        for (name, origin) in act.inputs() {
            let input_location = format!("{place}.inputs.{name}");
            let InputOrigin { root, path } = match InputOrigin::parse(origin, before, own_step) {
                Ok(origin) => origin,
                Err(issue) => {
                    issues.push(with_step_prefix(&step.id, issue).at(input_location));
                    continue;
                }
            };
            let is_input = matches!(root, OriginRoot::Input(_));
            match root {
                OriginRoot::Input(input) => {
                    let end = (id.clone(), Text::from(name));
                    self.inputs.entry(input).or_default().push((end, input_location));
                }
                OriginRoot::Output { step, output: Some(output) } => {
                    let index = self.document.connections.len();
                    self.connect(&step, &output, id, name);
                    self.connections.insert(index, (input_location, step, output));
                }
                OriginRoot::Output { step, output: None } => self.connect_ran(&step, id, name),
                OriginRoot::Failure => {
                    if let Some(later) = later {
                        self.connect(later, unwind::REPORT, id, name);
                    }
                }
            }
            if is_input && path.is_empty() {
                fed.push(name.to_owned());
            } else {
                let path = path.iter().map(ToString::to_string).collect();
                picked.push(PickedInput { name: name.to_owned(), path, required: is_input });
            }
        }
        let name = if own_step.is_some() { COMPENSATION } else { ACTION };
        let gates = gates.into_iter().map(str::to_owned).collect();
        let attempt = AttemptNode { name: name.into(), act: act.clone(), gates, fed, picked, scope: None };
        self.nodes.insert(id.clone(), (place, step.id.clone()));
        self.document.nodes.push(attempt.draft(id)?);
        Ok(())
    }

    fn add_node(&mut self, id: &Text, type_name: &str, config: Map) {
        let id = id.clone();
        let type_name = type_name.into();
        self.document.nodes.push(NodeDraft { id, type_name, config, ..NodeDraft::default() });
    }

    /// Connects all outputs of the action of `step`, as a map, to an input. The input has no value if the action was
    /// skipped.
    fn connect_ran(&mut self, step: &Text, to: &Text, input: &str) {
        let ran = step_node_id(step, "ran");
        if !self.document.nodes.iter().any(|node| node.id == ran) {
            self.add_node(&ran, ActionGateNode::spec().name, Map::new());
            self.connect(step, &format!("{}.{ACTION}", attempt::DONE), &ran, "outputs");
        }
        self.connect(&ran, "ran", to, input);
    }

    fn connect(&mut self, from: &Text, output: &str, to: &Text, input: &str) {
        self.document.connections.push(ConnectionDraft {
            from: from.clone(),
            output: output.into(),
            to: to.clone(),
            input: input.into(),
            ..ConnectionDraft::default()
        });
    }

    /// Maps an issue of the generated workflow to the config. Returns `None` if it only follows from an issue that is
    /// already reported.
    pub(super) fn map_issue(&self, mut issue: Issue) -> Option<Issue> {
        let place = issue.place.take().unwrap_or_default();
        if issue.code.starts_with("node.id.") {
            return None;
        }
        if let Some(node) = issue.node.take() {
            let (act, step) = self.nodes.get(&node)?;
            let rest = place.strip_prefix(&format!("nodes.{node}")).unwrap_or_default();
            return Some(with_step_prefix(step, issue).at(format!("{act}{rest}")));
        }
        let Some(rest) = place.strip_prefix("connections[") else { return Some(issue.at("config.steps")) };
        let index: usize = rest.trim_end_matches(']').parse().ok()?;
        let (input_location, step, output) = self.connections.get(&index)?;
        if issue.code != "connection.output.unknown" {
            return None;
        }
        let hint = issue.hint.unwrap_or_default();
        let prefix = format!("it has: {}, {}, ", attempt::DONE, attempt::ERROR);
        let message = format!("the action of step `{step}` has no output `{output}`");
        let issue = Issue::error("saga.origin", message).at(input_location.clone());
        Some(match hint.strip_prefix(&prefix) {
            Some(hint) => issue.hint(format!("it has: {hint}")),
            None => issue.hint("it has no outputs"),
        })
    }
}

/// An action or compensation to add to the workflow.
struct ActionContext<'s> {
    step: &'s SagaStep,
    act: &'s StepAction,
    place: String,
    gates: Vec<&'static str>,
    /// The steps whose actions have completed.
    before: &'s [&'s str],
    /// For a compensation, the node that outputs the unwind report of the next step.
    later: Option<&'s Text>,
}

/// Prefixes the message of `issue` with its step.
fn with_step_prefix(step: &str, issue: Issue) -> Issue {
    Issue { message: format!("step `{step}`: {}", issue.message), ..issue }
}
