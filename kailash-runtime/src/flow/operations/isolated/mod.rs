//! Process isolation: each node runs in its own process, so that a crash or memory exhaustion affects no other node.
//!
//! ```text
//!                      ┌─commands─> FlowPart: camera ═══ link ═══╗
//! IsolatedRuntime ─────┤ <─events─                               ║      over Unix sockets, as in `remote/`
//!                      └─commands─> FlowPart: detect <═══════════╝
//! ```
//! Nodes that use in-process state, such as a cache, run in the parent process (`local_nodes.rs`).
//!
//! A process that dies is restarted and resumes from its last checkpoint. All processes stay alive until every node has
//! ended, because their links may still hold items.

mod child_process;
mod ipc;
mod local_nodes;
mod runtime;
mod supervisor;

pub use child_process::FlowPart;
pub use runtime::{IsolatedControl, IsolatedFlow, IsolatedRuntime};
