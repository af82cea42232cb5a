//! The desired state, rollouts and the controller.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking, in its helpers too")]

mod admission;
mod cleanup;
mod fleet;
mod fleet_rollout;
mod local_store;
mod rebalancing;
mod reconcile;
mod rollout;
mod standbys;
mod stores;
mod successions;
mod versions;
