//! Flows: workflows that process streams continuously.
//!
//! Each node is a task, which quick nodes lend each other (`chain.rs`), and each connection is a link with a quality of service.
//!
//! ```text
//! camera ──[ realtime ]──> detect ──[ reliable ]──> store
//!                             └────[ balanced ]──> gateway
//! ```
//! [`FlowRuntime::start`] plans the workflow once (`plan/flow`), connects the nodes (`wiring.rs`) and spawns
//! [`NodeTask::run`](node_task::NodeTask::run) for each node. `durable/` persists links, `change/` brings them to a
//! new version, `remote/` carries links between processes, `standby/` copies ledgers to other hosts, and `isolated/`
//! runs each node in its own process. `upstream/` tells a stage whether items wait before it.

mod adapted_body;
mod advice;
mod batch_sizer;
mod call_guard;
mod chain;
mod change;
mod codec;
mod completion;
mod cycle_termination;
mod dead_letters;
mod dedup;
mod delay_loop;
mod delivery;
mod disk_writes;
mod durable;
mod error_handling;
mod handle;
mod health;
mod health_log;
mod held_items;
mod inbox;
mod input_join;
mod inspection;
#[cfg(feature = "isolated")]
mod isolated;
mod item_hold;
mod link_gauge;
mod memory_link;
mod node_checkpoints;
mod node_input;
mod node_retry;
mod node_task;
mod open_batch;
mod outbox;
mod partitioning;
mod recent_items;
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
mod upstream;
mod video;
mod warmup;
mod wiring;

pub use change::{FlowChange, NodeChange, NodeFate};
pub use completion::FlowCompletion;
pub use dead_letters::{DeadLetters, FailedItem};
pub use disk_writes::DiskWrites;
#[doc(hidden)]
pub use durable::COMMITS_FOLDER;
pub use handle::{Flow, FlowControl, FlowFolder};
pub use health::{NodeHealth, PeerConnection, Stall};
pub use health_log::HealthLog;
pub use inspection::{KeyPage, KeyQuery};
#[cfg(feature = "isolated")]
pub use isolated::{FlowPart, IsolatedControl, IsolatedFlow, IsolatedRuntime};
pub use item_hold::ItemHold;
#[cfg(feature = "isolated")]
pub use remote::SocketFolder;
pub use remote::{LinkTransport, PeerConnector};
#[cfg(feature = "redis")]
pub use remote::{RedisListener, RedisSockets};
pub use runtime::FlowRuntime;
pub use stats::{ItemAges, NodeStats};
pub use tap::{Tap, TapFeed, TapMode, TappedItem};
