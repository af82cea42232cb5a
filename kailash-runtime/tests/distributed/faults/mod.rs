//! Fault injection with real processes.
//!
//! Workers and drivers are killed, paused, partitioned or run another release. The broker is killed, runs out of memory
//! or loses its data.
//!
//! ```text
//! load, or driver (a process) ──runs───> runtime ──> Redis (a process) ──> workers (processes) ──> effect log
//!                                        └──── proxies ────┘                                       (a file)
//! ```
//! `KAILASH_FAULT_ROUNDS` sets how often each fault is injected; the default is a few times. `KAILASH_STORM_SECONDS`
//! sets for how long all processes are killed every five seconds.

mod backlog;
mod broker;
mod broker_full;
mod crash_storm;
mod driver;
mod duplicates;
mod effect_log;
mod environment;
mod failover;
mod load;
mod mismatches;
mod partition;
mod poison;
mod process;
mod process_pause;
mod proxy;
mod rate_limits;
mod slow_worker;
mod upgrade;
mod worker_crash;

use std::time::Duration;

/// The time after which the tasks of an unresponsive worker are reclaimed.
const LEASE: Duration = Duration::from_secs(1);

/// Returns how often to inject a fault: the value from the environment, or else `default`.
fn rounds(default: u32) -> u32 {
    env_number("KAILASH_FAULT_ROUNDS").unwrap_or(default)
}

/// Whether faults last for the full duration that the fault table specifies.
fn is_long() -> bool {
    env_number("KAILASH_FAULT_ROUNDS").is_some()
}

fn env_number(variable: &str) -> Option<u32> {
    std::env::var(variable).ok().map(|number| number.parse().expect("a number"))
}
