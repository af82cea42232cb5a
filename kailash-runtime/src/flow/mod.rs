//! Flows: a workflow that runs without end. Each node is a task of its own, each connection a link with a quality of service.
//!
//! ```text
//! camera ──[ realtime ]──> detect ──[ reliable ]──> store
//!                             └────[ balanced ]──> gateway
//! ```
//! [`FlowRuntime::start`] ──> `plan/flow.rs` (once) ──> `wiring.rs` ──> [`Member::run`](member::Member::run) (a loop for each node)

mod circle;
mod completion;
mod delay_queue;
mod distinct;
mod durable;
mod failure;
mod figures;
mod inbox;
#[cfg(feature = "isolated")]
mod isolated;
mod joined;
mod lifted;
mod link;
mod member;
mod order;
mod outlets;
mod packed;
mod partitions;
mod placement;
mod portion;
mod remote;
mod renewal;
mod runtime;
mod scope;
mod source;
mod stage;
mod suspending;
mod under_way;
mod wiring;

pub use completion::FlowCompletion;
pub use figures::NodeFigures;
#[cfg(feature = "isolated")]
pub use isolated::{FlowPart, IsolatedControl, IsolatedFlow, IsolatedRuntime};
#[cfg(feature = "isolated")]
pub use remote::SocketFolder;
pub use remote::{Peers, Wire};
#[cfg(feature = "redis")]
pub use remote::{RedisListener, RedisSockets};
pub use runtime::FlowRuntime;
pub use under_way::{Flow, FlowControl, FlowFolder};
