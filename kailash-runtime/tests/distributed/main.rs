//! The distributed runtime over a private Redis: the conformance suite, and what only this runtime promises.
#![expect(
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a test panics with what did not hold, and prints its times"
)]

mod conformance;
mod faults;
mod fleet;
mod follow;
mod leaving;
mod presence;
mod priorities;
mod server;
mod server_settings;
