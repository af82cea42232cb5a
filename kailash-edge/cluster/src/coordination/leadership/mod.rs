//! The leaders of groups. The leader of a group is the holder of the lease `group/NAME`.
//!
//! ```text
//! campaign ─────> holds the lease until `resign`, or until the member stops
//! while_leader ─> waits ──win──> runs its task ──> drops the task ──> releases the lease ──┐
//!                   └──────────────────────────────────────────────────────────────────────┘
//! ```
//! A lease is released only after the task that relies on it has been dropped.

mod election;
mod peers;
mod registry;
mod stop;
mod task;

use kailash_core::{Result, Text};

pub use self::election::GroupLeader;
pub(super) use self::registry::Candidacies;
use super::state::{GROUP, check_name};

/// Returns the name of the lease of `group`.
fn group_lease(group: &str) -> Result<Text> {
    check_name("group", group)?;
    Ok(format!("{GROUP}{group}").into())
}
