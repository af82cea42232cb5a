//! `kailash rollout` and `kailash fleet`: the rollouts of a host or its cluster, and the hosts that they choose from.

mod command;
mod flags;
mod fleet;
mod progress;
mod report;

pub(crate) use self::{
    command::{Args, main},
    flags::{OptionFlags, RolloutFlags},
    fleet::{Args as FleetArgs, main as fleet},
    progress::{wait, wait_for_set, wait_for_version},
};
