//! Flows: workflows that process streams continuously.
//!
//! Each node is a task, which quick nodes lend each other (`task/chain.rs`), and each connection is a link with a
//! quality of service.
//!
//! ```text
//! camera ──[ realtime ]──> detect ──[ reliable ]──> store
//!                             └────[ balanced ]──> gateway
//! ```
//! [`FlowRuntime::start`] plans the workflow once (`plan/flow`), connects the nodes (`part/wiring.rs`) and spawns
//! [`NodeTask::run`](nodes::node_task::NodeTask::run) for each node.
//!
//! The modules are layers, and each imports only those before it: [`storage`], [`links`], [`nodes`], [`part`] and
//! [`operations`].

mod links;
mod nodes;
mod operations;
mod part;
mod storage;

#[cfg(feature = "isolated")]
pub use links::remote::SocketFolder;
pub use links::remote::{LinkTransport, PeerConnector};
#[cfg(feature = "redis")]
pub use links::remote::{RedisListener, RedisSockets};
pub use nodes::health::{NodeHealth, PeerConnection, Stall};
pub use nodes::item_hold::ItemHold;
pub use nodes::mailbox::KeyQuery;
pub use nodes::stats::{ItemAges, NodeStats};
pub use nodes::tap::{Tap, TapFeed, TapMode, TappedItem};
pub use operations::health_log::HealthLog;
pub use operations::inspection::KeyPage;
#[cfg(feature = "isolated")]
pub use operations::isolated::{FlowPart, IsolatedControl, IsolatedFlow, IsolatedRuntime};
#[doc(hidden)]
pub use operations::recording;
pub use operations::runtime::FlowRuntime;
pub use operations::standby;
pub use part::flow_change::{FlowChange, NodeChange, NodeFate};
pub use part::handle::{Flow, FlowControl, FlowFolder};
pub use storage::completion::FlowCompletion;
pub use storage::dead_letters::{DeadLetters, FailedItem};
pub use storage::disk_writes::DiskWrites;
#[doc(hidden)]
pub use storage::durable::COMMITS_FOLDER;
