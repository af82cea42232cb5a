//! The node contract: what a node type declares, the inputs and outputs of its body, and its execution context.

mod body;
mod claim;
mod context;
mod failure_report;
#[doc(hidden)]
pub mod function_stage;
mod inputs;
mod item;
mod keyed_state;
mod local_device;
mod outcome;
mod outputs;
mod peer;
mod port_list;
mod role;
mod scope;
mod spec;
mod state;
mod state_spec;
mod stream;
mod timers;
mod types;
mod upstream;
mod warmup;

pub use body::{Body, BoxFuture, Restore, Run, RunAsync, StreamAdapter, Streaming, Whole};
#[doc(hidden)]
pub use body::{CallInputs, CallLimits, CallOutputs};
pub use claim::Claim;
pub use context::{Context, RunScope, StreamProgress, UnitKey};
pub use failure_report::FailureReport;
pub use inputs::Inputs;
pub use item::{Item, ItemBatch, Origin};
pub use keyed_state::{KeyState, KeyedState};
pub use local_device::LocalDevice;
pub use outcome::{Outcome, Wake, Woken};
pub use outputs::Outputs;
pub use peer::PeerCheck;
pub use port_list::{MAIN_PORT, PortList};
pub(crate) use role::ROLE_KEY;
pub use role::Role;
pub use scope::{Feed, OnItemError, Repeat, SagaPart, Scope, Tap};
pub use spec::{Effect, Input, Output, Ports, Requirement, Spec};
pub use state::StageState;
#[doc(hidden)]
pub use state::{EntryEncoder, HandedEntries, HandedValue};
#[doc(hidden)]
pub use state_spec::is_runtime_entry;
pub use state_spec::{StateSetting, StateSpec};
pub use stream::{Backpressure, Emit, Progress, Source, SourceFactory, Stage, StageFactory};
pub use timers::Timers;
pub(crate) use types::SharedNode;
pub use types::{BuildContext, Configured, NodeType, Setup};
#[doc(hidden)]
pub use upstream::{Lane, LaneLag, Reach, Upstream};
pub use warmup::Warmup;

pub use crate::computed::TextSyntax;
#[doc(hidden)]
pub use crate::computed::{INNER_NODE, item_with_answer};
