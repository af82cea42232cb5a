//! The plan: a workflow resolved once against a registry's types and a host's services, in indices and flat arrays.
//!
//! ```text
//! workflow ──group──> units in topological order ──wire──> slots, wires, successors
//!             │
//!             ├─ a cycle, a nested workflow, a foreach: a unit with a scope of its own
//!             └─ nodes joined by stream connections: one unit, run concurrently
//! ```
//! While a run goes on, nothing is looked up by name. Plans are shared by concurrent runs.

mod away;
mod bind;
mod building;
mod compile;
mod cost;
mod enums;
mod flow;
mod group;
mod model;
mod order;
mod pipeline;
mod scope;
mod sequence;
mod versions;

pub(crate) use away::{Away, Errand};
pub(crate) use bind::Bound;
pub(crate) use flow::{FlowLink, FlowMember, FlowPlan, companions};
pub use model::Plan;
pub(crate) use model::{
    CyclePlan, EachPlan, Form, InputPlan, Link, NestedPlan, PipelineMember, PipelinePlan, ScopePlan, Sources,
    TapPlan, Unit, Wire, WireFrom, Work,
};
pub(crate) use versions::Versions;
