//! The node contract: what a node type declares, the inputs and outputs of its body, and its execution context.

mod body;
mod context;
mod inputs;
mod item;
mod outcome;
mod outputs;
mod scope;
mod spec;
mod state;
mod stream;
mod timers;
mod types;
mod warmup;

pub use body::{Body, BoxFuture, Restore, Run, RunAsync, StreamAdapter, Streaming, Whole};
#[doc(hidden)]
pub use body::{CallInputs, CallLimits};
pub use context::{Context, RunScope, StreamProgress, UnitKey};
pub use inputs::Inputs;
pub use item::{Item, Origin};
pub use outcome::{Outcome, Wake, Woken};
pub use outputs::Outputs;
pub use scope::{Feed, OnItemError, Repeat, Scope, Tap};
pub use spec::{Effect, Input, Output, Ports, Requirement, Spec};
pub use state::StageState;
pub use stream::{Backpressure, Emit, Progress, Source, SourceFactory, Stage, StageFactory};
pub use timers::Timers;
pub(crate) use types::SharedNode;
pub use types::{BuildContext, Configured, NodeType, Setup};
pub use warmup::Warmup;

#[doc(hidden)]
pub use crate::computed::INNER_NODE;
pub use crate::computed::TextSyntax;
#[doc(hidden)]
pub use crate::deprecated::node::*;
