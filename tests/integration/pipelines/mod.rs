//! End-to-end tests of FlowMason pipelines. Each test runs the real binary in a temporary folder.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod commands;
mod control_flow;
mod corpus;
mod hostile;
mod inheritance;
mod ordering;
mod secrets;
mod service;
mod stages;

use crate::cli::support;
