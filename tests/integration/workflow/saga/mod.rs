//! Tests of sagas: their outcomes, and exactly-once effects across power losses.

mod action_log;
mod outcomes;
mod power_loss;
