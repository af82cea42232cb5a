//! Placement: a pure, deterministic choice of hosts for flow nodes, runs and data.
//!
//! A [`ResourcePool`] knows what each host has free, and packs workloads by a policy. A [`Placer`] builds on it:
//! it applies all hard rules, ranks the remaining hosts by scores, and explains both.

mod batch;
mod explanation;
mod placer;
mod pool;
mod rules;
mod scores;

pub use batch::{AllocationOutcome, allocate_all, dominant_share};
pub use explanation::{Explanation, HostVerdict, Rejection, ScorePart};
pub use placer::{Candidate, PlacementRequest, Placer, explain, preemption};
pub use pool::{Allocation, ResourcePool};
pub use scores::distance_km;
