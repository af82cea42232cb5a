//! Faults made real: workers and drivers that are killed, stood still, cut off or of another release, and a broker that is
//! killed, full, or has lost everything.
//!
//! ```text
//! load, or driver (a process) ──flows──> runtime ──> Redis (a process) ──> workers (processes) ──> world (a file that
//!                                        └── links (proxies) ──┘                                  effects act on)
//! ```
//! `KAILASH_FAULT_ROUNDS` says how often each fault happens; a few times if it does not. `KAILASH_STORM_SECONDS` says how long
//! everything is killed every five seconds.

mod backlog;
mod broker;
mod copies;
mod cut_off;
mod driver;
mod failover;
mod full;
mod killed;
mod link;
mod load;
mod paused;
mod poison;
mod process;
mod rates;
mod site;
mod slow;
mod storm;
mod strangers;
mod upgrade;
mod world;

use std::time::Duration;

/// How long a task stays with a worker that is not heard of any more.
const LEASE: Duration = Duration::from_secs(1);

/// How often a fault happens: as the environment says, else `short`.
fn rounds(short: u32) -> u32 {
    asked("KAILASH_FAULT_ROUNDS").unwrap_or(short)
}

/// Whether faults are to happen as long as the table of them wants it.
fn is_long() -> bool {
    asked("KAILASH_FAULT_ROUNDS").is_some()
}

fn asked(variable: &str) -> Option<u32> {
    std::env::var(variable).ok().map(|number| number.parse().expect("a number"))
}
