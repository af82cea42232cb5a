//! The execution plan: a workflow compiled once, against node types and host services, into indices and flat arrays.
//!
//! ```text
//! workflow ──group──> units in topological order ──wire──> slots, wires, successors
//!             │
//!             ├─ a cycle, a nested workflow, a foreach: a unit with its own scope
//!             └─ nodes joined by stream connections: one unit, run concurrently
//! ```
//! A run never looks anything up by name. Concurrent runs share one plan.

mod bind;
mod compile;
mod cost;
mod enum_checks;
mod flow;
mod group;
mod intercept;
mod misspelt;
mod model;
mod order;
mod pipeline;
mod positions;
mod readers;
mod remote;
mod sagas;
mod scope;
mod scope_builder;
mod sequence;
mod variables;
mod versions;
mod warmup_report;

pub(crate) use bind::BoundParams;
pub(crate) use flow::{FlowEnvironment, FlowLink, FlowMember, FlowPlan, colocation_groups, replica_name};
pub(crate) use intercept::BodyInterceptor;
pub use model::Plan;
pub(crate) use model::{
    CyclePlan, ForEachPlan, InputPlan, InputSources, NestedPlan, PipelineLink, PipelineMember, PipelinePlan,
    ScopeMember, ScopePlan, StreamForm, TapPlan, UnitPlan, UnitWork, WirePlan, WireSource,
};
pub(crate) use remote::{RemoteExecution, RemoteNode};
pub(crate) use versions::NodeVersions;
pub use warmup_report::WarmupReport;
