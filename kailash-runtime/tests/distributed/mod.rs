//! Tests of the distributed runtime on a private Redis: the conformance suite, and the guarantees specific to this
//! runtime.
#![expect(
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a test panics on a failed expectation, and prints its timings"
)]

mod attach;
mod conformance;
mod earlier_clock;
mod faults;
mod fleet;
mod priorities;
mod server_settings;
mod stranded_tasks;
mod worker_registry;
mod worker_shutdown;
