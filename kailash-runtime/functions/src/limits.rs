//! The limits of one call.

use std::time::Duration;

/// The limits of a function in base units; see [`FunctionSpec::limits`](crate::FunctionSpec::limits).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The memory of one call.
    pub memory_bytes: u64,
    /// The duration of one call, including the time that it waits.
    pub timeout: Duration,
    /// The WebAssembly instructions of one call, roughly.
    pub fuel: Option<u64>,
    /// The size of the result.
    pub output_bytes: usize,
    /// The number of concurrent calls.
    pub instances: u32,
}
