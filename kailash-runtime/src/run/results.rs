//! The results of a run, accessed by node and output.

use std::{fmt, sync::Arc};

use kailash_core::{
    Error, ErrorKind, Map, Retry, Size, SizeCache, Text, Value, Workflow, memory_of, workflow::Node,
};
use serde::{Serialize, Serializer, ser::Error as _};

use super::{NodeError, NodeWarning, OutputRetention};
use crate::{
    plan::Plan,
    schedule::{MAX_REPETITION, MemberStatus, REPETITION_CHECK_BYTES},
};

/// The status of a node at the end of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeStatus {
    /// The node completed.
    Done,
    /// The node did not run: no branch led to it, a dependency failed, or the run ended first.
    Skipped,
    /// The node failed.
    Failed,
}

/// The outputs of a run's nodes. Cloning shares them.
///
/// ```
/// # use kailash_core::{Registry, Services, WorkflowBuilder, workflow::Params};
/// # let mut registry = Registry::new();
/// # registry.function("Readings", || vec![20.5, 21.0])?;
/// # let workflow = WorkflowBuilder::new("sensor").add_node("Readings", "sensor", ()).build(&registry)?;
/// # let runtime = kailash_runtime::LocalRuntime::new(Services::default());
/// let (results, _) = runtime.execute(&workflow, Params::new())?;
/// assert_eq!(results.read::<Vec<f64>>("sensor.result")?, [20.5, 21.0]);
/// assert_eq!(results.read::<f64>("sensor.result.1")?, 21.0);
/// assert_eq!(results.read::<f64>("sensor.reslt").unwrap_err().code(), "result.unknown");
/// assert_eq!(kailash_core::to_value(&results)?.to_json()?, r#"{"sensor":{"result":[20.5,21.0]}}"#);
/// # Ok::<(), kailash_core::Error>(())
/// ```
#[derive(Clone)]
pub struct Results(Arc<Inner>);

struct Inner {
    plan: Arc<Plan>,
    slots: Vec<Option<Value>>,
    status: Vec<MemberStatus>,
    failures: Vec<NodeError>,
    warnings: Vec<NodeWarning>,
    max_value_bytes: u64,
    retention: OutputRetention,
}

impl Results {
    pub(crate) fn new(
        plan: Arc<Plan>,
        slots: Vec<Option<Value>>,
        status: Vec<MemberStatus>,
        failures: Vec<NodeError>,
        warnings: Vec<NodeWarning>,
        max_value_bytes: u64,
        retention: OutputRetention,
    ) -> Self {
        Self(Arc::new(Inner { plan, slots, status, failures, warnings, max_value_bytes, retention }))
    }

    /// Checks that the outputs of all nodes can be written into one buffer. Data that several outputs share is in memory
    /// once, but is written for each of them.
    ///
    /// # Errors
    /// Kind `Limit`, code `run.outputs`, if the written outputs would exceed
    /// [`Settings::max_value_bytes`](crate::Settings::max_value_bytes), or both 64 MiB and 64 times their memory.
    pub fn check_written_size(&self) -> Result<(), Error> {
        let values = || self.0.slots.iter().flatten();
        let limit = self.0.max_value_bytes;
        let mut cache = SizeCache::default();
        let sizes = values().map(|value| cache.measure(value, limit).0);
        let bytes = sizes.fold(0_u64, |sum, size: Size| sum.saturating_add(size.bytes));
        let needed = bytes / MAX_REPETITION;
        if bytes <= limit && (bytes <= REPETITION_CHECK_BYTES || memory_of(values(), needed) >= needed) {
            return Ok(());
        }
        let message = format!("the outputs are omitted: they would take about {} MiB to write", bytes >> 20);
        Err(Error::new(ErrorKind::Limit, "run.outputs", message).with_retry(Retry::Never).with_hint(
            "pass large data as a stream or write it to a file, move its nodes into a nested workflow, \
             or raise `runs.max_value_bytes`",
        ))
    }

    /// Returns output `output` of node `node`. Returns `None` if the node did not run, did not take that branch, or its
    /// value was dropped because of [`OutputRetention`](crate::OutputRetention).
    #[must_use]
    pub fn get(&self, node: &str, output: &str) -> Option<&Value> {
        let (member, definition) = self.member(node)?;
        let output = definition.config.ports.output(output)?;
        self.0.slots.get(self.slots_of(member).start + output)?.as_ref()
    }

    /// Returns all outputs of node `node` by name, or `None` if it did not run.
    #[must_use]
    pub fn node(&self, node: &str) -> Option<Map> {
        let (member, definition) = self.member(node)?;
        (self.0.status.get(member) == Some(&MemberStatus::Done))
            .then(|| collect(self.node_outputs(member, definition)))
    }

    /// Returns the final status of node `node`.
    #[must_use]
    pub fn status(&self, node: &str) -> Option<NodeStatus> {
        let (member, _) = self.member(node)?;
        self.0.status.get(member).map(|status| to_node_status(*status))
    }

    /// Returns the outputs of every node that ran, by id, in document order.
    #[must_use]
    pub fn to_map(&self) -> Map {
        self.done().map(|(id, outputs)| (id.clone(), Value::from(collect(outputs)))).collect()
    }

    /// Returns the failures of the run, excluding those that a saga or a foreach handled.
    #[must_use]
    pub fn failures(&self) -> &[NodeError] {
        &self.0.failures
    }

    /// Returns the faults in the data that did not fail a node, ordered by node. A journal does not keep them, so a
    /// resumed run has only those since it resumed.
    #[must_use]
    pub fn warnings(&self) -> &[NodeWarning] {
        &self.0.warnings
    }

    /// Returns every node that ran, in document order, with its outputs by name.
    pub fn done(&self) -> impl Iterator<Item = (&Text, impl Iterator<Item = (&Text, &Value)>)> {
        let members = self.members().filter(|(_, _, status)| *status == NodeStatus::Done);
        members.map(|(member, node, _)| (&node.id, self.node_outputs(member, node)))
    }

    /// Returns the ids of the nodes that did not run, in document order.
    pub fn skipped(&self) -> impl Iterator<Item = &Text> {
        self.members().filter(|(_, _, status)| *status == NodeStatus::Skipped).map(|(_, node, _)| &node.id)
    }

    /// Returns the workflow that ran.
    #[must_use]
    pub fn workflow(&self) -> &Workflow {
        &self.0.plan.workflow
    }

    pub(super) fn retention(&self) -> OutputRetention {
        self.0.retention
    }

    fn node_outputs<'r>(
        &'r self,
        member: usize,
        node: &'r Node,
    ) -> impl Iterator<Item = (&'r Text, &'r Value)> {
        let values = self.0.slots.get(self.slots_of(member)).unwrap_or_default();
        let named = node.config.ports.outputs.iter().zip(values);
        named.filter_map(|(output, value)| Some((&output.name, value.as_ref()?)))
    }

    /// Returns every node of the workflow with its position among the plan's members, in document order.
    fn members(&self) -> impl Iterator<Item = (usize, &Node, NodeStatus)> {
        let members = &self.0.plan.scopes[0].members;
        let order = &self.0.plan.document_order;
        let count = self.0.status.len();
        order.iter().map(|member| *member as usize).filter(move |member| *member < count).map(|member| {
            let node = &self.0.plan.workflow.nodes()[members[member].node as usize];
            (member, node, to_node_status(self.0.status[member]))
        })
    }

    fn member(&self, id: &str) -> Option<(usize, &Node)> {
        let scope = &self.0.plan.scopes[0];
        let member = scope.members.iter().position(|member| member.id == id)?;
        Some((member, &self.0.plan.workflow.nodes()[scope.members[member].node as usize]))
    }

    fn slots_of(&self, member: usize) -> std::ops::Range<usize> {
        let slots = &self.0.plan.scopes[0].members[member].slots;
        slots.start as usize..slots.end as usize
    }
}

fn collect<'r>(outputs: impl Iterator<Item = (&'r Text, &'r Value)>) -> Map {
    outputs.map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn to_node_status(status: MemberStatus) -> NodeStatus {
    match status {
        MemberStatus::Done => NodeStatus::Done,
        MemberStatus::Failed => NodeStatus::Failed,
        MemberStatus::Skipped | MemberStatus::Pending => NodeStatus::Skipped,
    }
}

/// Writes the outputs of every node that ran, as [`Results::to_map`] returns them. It fails if
/// [`Results::check_written_size`] does.
impl Serialize for Results {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.check_written_size().map_err(S::Error::custom)?;
        Value::from(self.to_map()).serialize(serializer)
    }
}

impl fmt::Debug for Results {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.to_map(), f)
    }
}
