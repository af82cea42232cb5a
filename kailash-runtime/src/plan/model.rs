//! The data structures of a plan.

use std::{
    ops::Range,
    sync::{Arc, OnceLock},
};

use kailash_core::{
    Kind, Path, Text, Value, Workflow,
    exec::NodeOptions,
    expr::Expr,
    node::{Effect, OnItemError, Run, RunAsync, SagaPart, StreamAdapter, Streaming, Tap, Warmup},
    workflow::{CycleLimits, UnconnectedVariable},
};

use super::{
    RemoteNode, bind::ExtraParams, cost::CostEstimate, enum_checks::EnumChecks, versions::NodeVersions,
};
use crate::journal::EncodedDocuments;

/// A workflow compiled against its node types and a host's services, ready to run any number of times.
pub struct Plan {
    /// The workflow.
    pub(crate) workflow: Workflow,
    /// The scopes; the workflow itself is the first.
    pub(crate) scopes: Vec<ScopePlan>,
    /// The config value or default of each input of the whole plan.
    pub(crate) template: Arc<[Option<Value>]>,
    /// The document's own run parameters for nodes with open inputs.
    pub(crate) extra: ExtraParams,
    /// For each node of the workflow, the position of its first input in `template`.
    pub(crate) input_offsets: Vec<u32>,
    /// The required inputs that only a run parameter can supply, as (node, input).
    pub(crate) unsupplied: Vec<(u32, u32)>,
    /// The variables that every run needs and only a run parameter can supply.
    pub(crate) variables: Vec<UnconnectedVariable>,
    /// The members of the first scope in the document's order.
    pub(crate) document_order: Vec<u32>,
    /// The versions of its node types, including those in nested workflows.
    pub(crate) versions: NodeVersions,
    /// The nodes that run remotely.
    pub(crate) remote_nodes: Vec<RemoteNode>,
    /// The warmups of the bodies that run in this process, including those in nested workflows.
    pub(crate) warmups: Vec<Arc<Warmup>>,
    /// The workflow's documents in the journal's encoding, cached on first use.
    pub(crate) encoded_documents: OnceLock<EncodedDocuments>,
}

/// The nodes of one workflow or one cycle, in topological order.
#[derive(Default)]
pub(crate) struct ScopePlan {
    /// Whether its nodes are those of the outermost workflow.
    pub(crate) outermost: bool,
    /// The workflow that has its nodes.
    pub(crate) workflow: Option<Workflow>,
    /// What the enclosing workflow reads of its nodes.
    pub(crate) taps: Vec<Tap>,
    pub(crate) units: Vec<UnitPlan>,
    /// The ids of the nodes in the order of their slots.
    pub(crate) members: Vec<ScopeMember>,
    pub(crate) inputs: Vec<InputPlan>,
    /// The connections into inputs that have several.
    pub(crate) wires: Vec<WirePlan>,
    /// The input names, for messages. Stored separately because a run reads `inputs` for every unit.
    pub(crate) input_names: Vec<Text>,
    /// The successors of all units, indexed by [`UnitPlan::successors`].
    pub(crate) successors: Vec<u32>,
    /// For each unit, the unit that must start after it although no connection joins them. Empty if the scope is not
    /// sequential.
    pub(crate) next_in_sequence: Vec<Option<u32>>,
    /// The number of predecessors of each unit.
    pub(crate) dependency_counts: Vec<u32>,
    /// The number of output slots.
    pub(crate) slots: u32,
    /// The number of reads of each slot.
    pub(crate) reads: Vec<u32>,
    /// Slots that are excluded from the results: lists of streamed items that were collected for a non-stream
    /// connection.
    pub(crate) hidden: Vec<u32>,
    /// The part of a saga that the scope is, if any.
    pub(crate) saga_part: Option<SagaPart>,
    /// Whether the scope is a saga or lies in one.
    pub(crate) is_in_saga: bool,
    /// Whether the scope is a saga or contains one.
    pub(crate) has_saga: bool,
}

/// A node and its slots.
pub(crate) struct ScopeMember {
    pub(crate) id: Text,
    /// The position in the workflow's nodes.
    pub(crate) node: u32,
    pub(crate) slots: Range<u32>,
}

/// The unit of scheduling: a node, a cycle or a pipeline.
pub(crate) struct UnitPlan {
    pub(crate) work: UnitWork,
    pub(crate) inputs: Range<u32>,
    pub(crate) slots: Range<u32>,
    pub(crate) members: Range<u32>,
    pub(crate) successors: Range<u32>,
    /// Whether a branch connection enters the unit. If none of them is alive, the unit is skipped.
    pub(crate) has_branch: bool,
    /// Whether it has open inputs: an untaken branch yields null instead of no value, and run parameters may have any
    /// name.
    pub(crate) open: bool,
    /// Whether the fast path applies: each input has at most one connection, without a path, from a node in the same
    /// frame.
    pub(crate) plain: bool,
    pub(crate) options: Option<Box<NodeOptions>>,
    /// The recent cost of its body. Used only for compute bodies.
    pub(crate) cost: CostEstimate,
    /// Whether its body may be suspended.
    pub(crate) suspends: bool,
    /// The class of its side effects.
    pub(crate) effect: Effect,
    /// Whether the system that it calls deduplicates by idempotency key.
    pub(crate) keyed: bool,
}

/// The work that a unit performs.
pub(crate) enum UnitWork {
    Inline(Arc<dyn Run>),
    Compute(Arc<dyn Run>),
    Future(Arc<dyn RunAsync>),
    /// The local proxy for a remote body. The remote side enforces the node's timeout.
    Remote(Arc<dyn RunAsync>),
    Cycle(Box<CyclePlan>),
    Nested(Box<NestedPlan>),
    ForEach(Box<ForEachPlan>),
    Pipeline(Arc<PipelinePlan>),
}

impl UnitWork {
    /// Returns the scope that the unit opens, if any.
    pub(crate) fn scope(&self) -> Option<u32> {
        match self {
            Self::Cycle(cycle) => Some(cycle.scope),
            Self::Nested(nested) => Some(nested.scope),
            Self::ForEach(each) => Some(each.scope),
            Self::Inline(_) | Self::Compute(_) | Self::Future(_) | Self::Remote(_) | Self::Pipeline(_) => {
                None
            }
        }
    }
}

/// A cycle, whose scope repeats until it converges.
pub(crate) struct CyclePlan {
    pub(crate) scope: u32,
    pub(crate) max_iterations: u32,
    /// Whether `max_iterations` is only the default, so that reaching it is a failure.
    pub(crate) fails_at_limit: bool,
    pub(crate) limits: CycleLimits,
    pub(crate) checks: Vec<CycleCheck>,
    /// Each member's output names, for the conditions.
    pub(crate) names: Vec<Vec<Text>>,
    /// The slots that the next iteration reads. The cycle ends when none of them has a value.
    pub(crate) back_slots: Vec<u32>,
}

/// The conditions of one cycle.
pub(crate) struct CycleCheck {
    pub(crate) convergence: Option<Arc<Expr>>,
    pub(crate) condition: Option<Arc<Expr>>,
    /// The members whose outputs are the variables: one for each connection that closes the cycle.
    pub(crate) members: Vec<u32>,
}

/// A workflow run once inside another.
pub(crate) struct NestedPlan {
    pub(crate) scope: u32,
    pub(crate) enums: EnumChecks,
    pub(crate) taps: Vec<TapPlan>,
    pub(crate) results_at: Option<u32>,
    /// The output that receives the error of an inner failure. If set, such a failure does not fail the node.
    pub(crate) error_at: Option<u32>,
    /// For the map of all results: each member's output names.
    pub(crate) names: Vec<Vec<Text>>,
}

/// A workflow run for each item of a list.
pub(crate) struct ForEachPlan {
    pub(crate) scope: u32,
    pub(crate) enums: EnumChecks,
    pub(crate) items: u32,
    pub(crate) tap: TapPlan,
    pub(crate) max_concurrency: u32,
    pub(crate) on_error: OnItemError,
}

/// A value that an inner scope passes to the enclosing scope.
pub(crate) struct TapPlan {
    pub(crate) slot: u32,
    pub(crate) path: Option<Path>,
}

/// Nodes joined by stream connections.
pub(crate) struct PipelinePlan {
    pub(crate) members: Vec<PipelineMember>,
    pub(crate) links: Vec<PipelineLink>,
    /// The members in topological order: each consumer follows its producers.
    pub(crate) order: Vec<usize>,
}

/// A node of a pipeline.
pub(crate) struct PipelineMember {
    pub(crate) form: StreamForm,
    /// The position in the workflow's nodes, if the node accepts run parameters of any name.
    pub(crate) open: Option<u32>,
    /// Its inputs among those of the unit.
    pub(crate) inputs: Range<usize>,
    /// Whether a non-stream branch connection enters the node.
    pub(crate) has_branch: bool,
    /// Whether an untaken branch yields null instead of no value.
    pub(crate) null_if_dead: bool,
    /// For each output whether its items are collected into a list.
    pub(crate) collects: Vec<bool>,
    /// The streaming inputs that get whole values, whose items the run passes to the stage.
    pub(crate) lists: Vec<usize>,
    /// Whether the stage works as a source if none of those has a value, because no connection leads to them.
    pub(crate) is_unlinked: bool,
    /// The policy for a failed item, which a stage may apply.
    pub(crate) retry: Option<kailash_core::exec::RetryPolicy>,
}

/// How a node processes a stream.
pub(crate) enum StreamForm {
    Native(Streaming),
    /// The whole-value form, adapted to a stream. `port` is the streamed input.
    Adapted {
        body: kailash_core::node::Whole,
        adapter: StreamAdapter,
        port: usize,
    },
}

/// A stream connection within a pipeline.
#[derive(Clone, Copy)]
pub(crate) struct PipelineLink {
    pub(crate) from: usize,
    pub(crate) output: usize,
    pub(crate) to: usize,
    pub(crate) input: usize,
    /// Whether the target node requires this input.
    pub(crate) required: bool,
}

/// The source of one input of a unit.
pub(crate) struct InputPlan {
    pub(crate) sources: InputSources,
    /// The position in the bound values; `u32::MAX` for none.
    pub(crate) bound: u32,
    pub(crate) kind: Kind,
    pub(crate) required: bool,
    /// Whether the lists of several sources are joined, as a flow takes the items of all.
    pub(crate) joins: bool,
}

// A run reads one of these per connection. Three fit in a cache line, which matters for runs of 10,000 nodes.
const _: () = assert!(size_of::<InputPlan>() <= 24);

/// The connections into an input. If several have a value, the last one wins, unless the input [joins](InputPlan::joins).
pub(crate) enum InputSources {
    None,
    One(WirePlan),
    /// A range of [`ScopePlan::wires`].
    Many(Range<u32>),
}

impl InputSources {
    /// Returns whether there is at most one connection, without a path, from a node in the same frame.
    pub(crate) fn are_plain(&self) -> bool {
        matches!(self, Self::None | Self::One(WirePlan { from: WireSource::Slot(_), path: None }))
    }
}

/// One connection.
pub(crate) struct WirePlan {
    pub(crate) from: WireSource,
    pub(crate) path: Option<Box<Path>>,
}

/// The source of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WireSource {
    /// A slot of the same scope.
    Slot(u32),
    /// A slot of the scope's previous iteration.
    Back(u32),
    /// A connection from the enclosing scope, read when this scope was opened.
    Outer(u32),
    /// A back edge of an enclosing scope, read when this scope was opened.
    OuterBack(u32),
    /// A value from the enclosing workflow. It acts like a config value and is not a branch.
    Fed(u32),
}

impl WireSource {
    /// Returns whether this is a branch connection. A node whose branch connections are all dead is skipped.
    pub(crate) fn is_branch(self) -> bool {
        matches!(self, Self::Slot(_) | Self::Outer(_))
    }

    /// Returns whether both values are of the same iteration, so that neither is meant to replace the other.
    pub(crate) fn is_sibling_of(self, other: Self) -> bool {
        self.is_branch() && other.is_branch() || matches!((self, other), (Self::Back(_), Self::Back(_)))
    }
}

impl Plan {
    /// Returns the workflow that the plan was compiled from.
    #[must_use]
    pub fn workflow(&self) -> &Workflow {
        &self.workflow
    }

    /// Returns the number of units in the outermost scope.
    #[must_use]
    pub fn unit_count(&self) -> usize {
        self.scopes[0].units.len()
    }
}

impl ScopePlan {
    pub(crate) fn unit_inputs(&self, unit: &UnitPlan) -> &[InputPlan] {
        &self.inputs[unit.inputs.start as usize..unit.inputs.end as usize]
    }

    /// Returns the inputs at `range` with their names.
    pub(crate) fn named_inputs(&self, range: Range<usize>) -> impl Iterator<Item = (&InputPlan, &Text)> {
        self.inputs[range.clone()].iter().zip(&self.input_names[range])
    }

    pub(crate) fn wires(&self, range: &Range<u32>) -> &[WirePlan] {
        &self.wires[range.start as usize..range.end as usize]
    }

    pub(crate) fn unit_successors(&self, unit: &UnitPlan) -> &[u32] {
        &self.successors[unit.successors.start as usize..unit.successors.end as usize]
    }

    /// Returns the id of the node that names a unit: its only node, or the first of several. A number from
    /// [`ScopePlan::member_number`] selects one specific member.
    pub(crate) fn unit_name(&self, unit: u32) -> &Text {
        &self.naming_member(unit).id
    }

    /// Returns the node that [names](ScopePlan::unit_name) a unit.
    pub(super) fn naming_member(&self, unit: u32) -> &ScopeMember {
        let unit = unit as usize;
        let member = match unit.checked_sub(self.units.len()) {
            None => self.units[unit].members.start as usize,
            Some(member) => member,
        };
        &self.members[member]
    }

    /// Returns a synthetic unit number for one member of a multi-node unit, so that each member has its own id.
    pub(crate) fn member_number(&self, member: u32) -> u32 {
        u32::try_from(self.units.len()).unwrap_or(u32::MAX).saturating_add(member)
    }
}
