//! A host in the process of a test. The tests of this crate use it, and so do those of the command line.

#![expect(clippy::unwrap_used, reason = "a test panics when its setup fails")]

mod cluster;
pub mod functions;
mod nodes;
mod server;

pub use cluster::{has_lifecycle, listen, start_three, start_three_with};
pub use nodes::NodeProbe;
pub use server::{RESPONSE_GRACE_PERIOD, TestServer, inputs, read_response, start_host, stop, wait_until};
