//! The integration tests of the runtimes, as one program.

mod conformance;
#[cfg(feature = "redis")]
mod distributed;
mod flow;
mod journal;
mod laws;
mod polling;
