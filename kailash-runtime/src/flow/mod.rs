//! Flows: workflows that process streams continuously.
//!
//! Each node is a task, and each connection is a link with a quality of service.
//!
//! ```text
//! camera ──[ realtime ]──> detect ──[ reliable ]──> store
//!                             └────[ balanced ]──> gateway
//! ```
//! [`FlowRuntime::start`] plans the workflow once (`plan/flow`), connects the nodes (`wiring.rs`) and spawns
//! [`NodeTask::run`](node_task::NodeTask::run) for each node. `durable/` persists links, `remote/` carries links
//! between processes, `standby/` copies ledgers to other hosts, and `isolated/` runs each node in its own process.

mod adapted_body;
mod batch_sizer;
mod call_guard;
mod codec;
mod completion;
mod cycle_termination;
mod dead_letters;
mod dedup;
mod delay_loop;
mod durable;
mod error_handling;
mod handle;
mod held_items;
mod inbox;
mod input_join;
#[cfg(feature = "isolated")]
mod isolated;
mod item_hold;
mod memory_link;
mod node_task;
mod outbox;
mod partitioning;
#[doc(hidden)]
pub mod recording;
mod reload;
mod remote;
mod replica_order;
mod runtime;
mod scope;
mod source_loop;
mod stage_loop;
pub mod standby;
mod stats;
mod tap;
mod thread_placement;
mod video;
mod warmup;
mod wiring;

pub use completion::FlowCompletion;
pub use dead_letters::{DeadLetters, FailedItem};
pub use handle::{Flow, FlowControl, FlowFolder};
#[cfg(feature = "isolated")]
pub use isolated::{FlowPart, IsolatedControl, IsolatedFlow, IsolatedRuntime};
pub use item_hold::ItemHold;
#[cfg(feature = "isolated")]
pub use remote::SocketFolder;
pub use remote::{LinkTransport, PeerConnector};
#[cfg(feature = "redis")]
pub use remote::{RedisListener, RedisSockets};
pub use runtime::FlowRuntime;
pub use stats::{ItemAges, NodeHealth, NodeStats};
pub use tap::{Tap, TapFeed, TapMode, TappedItem};
