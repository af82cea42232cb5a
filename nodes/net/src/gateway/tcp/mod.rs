//! Accepts the frames that nodes of EdgeFlow send over TCP.
//!
//! ```text
//! sender ──length: u32, frame──> FrameListener ──[ queue ]──> the interfaces, and the output `frames`
//! ```
//! The protocol has no authentication and no acknowledgement. While the queue is full, senders wait.

pub(crate) mod frame;
mod listener;
mod settings;

pub(super) use listener::FrameListener;
pub use settings::TcpFrames;
