//! Tests of sagas: their outcomes, their interruption, and exactly-once effects across power losses.

mod action_log;
mod builder;
mod desk;
mod host;
mod interruption;
mod interruption_journal;
mod outcomes;
mod power_loss;
