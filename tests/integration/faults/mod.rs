//! Fault injection with real host processes: kills, pauses and restarts, broken links, and full or failing disks.
//!
//! Each test verifies that its fault occurred and that clients were served before it. The history of the clients is
//! checked for linearizability. Durations are printed, and asserted against three times their target.
//! `KAILASH_FAULT_ROUNDS` sets how often each fault is injected; the default is the argument of `rounds` in each test.
#![expect(
    clippy::expect_used,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a test panics when its setup fails, and prints its measurements"
)]

mod clocks;
mod damage;
mod data_moves;
mod devices;
mod disks;
mod edge_data;
mod failover;
pub(crate) mod harness;
mod killed;
mod links;
mod membership;
mod order_service;
mod paused;
mod rejections;
mod rollouts;
mod schedules;
mod snapshots;
mod stored_schedules;
mod takeover;

/// Returns whether `KAILASH_FAULT_ROUNDS` is set, which adds the variants of a test that take too long for each build.
fn is_thorough() -> bool {
    std::env::var_os("KAILASH_FAULT_ROUNDS").is_some()
}

/// Returns how often a fault is injected: `KAILASH_FAULT_ROUNDS` if it is set, otherwise `default`.
pub(crate) fn rounds(default: u32) -> u32 {
    std::env::var("KAILASH_FAULT_ROUNDS")
        .map_or(default, |rounds| rounds.parse().expect("a number of rounds"))
}
