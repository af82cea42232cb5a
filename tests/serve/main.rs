//! A host and its HTTP API, in this process, spoken to as clients do.
#![expect(
    clippy::expect_used,
    clippy::unwrap_used,
    reason = "a test stops where something it needs is missing"
)]

mod availability;
mod bad_input;
mod certificates;
mod cluster;
mod declared_inputs;
mod events;
mod execute;
mod flows;
mod fuzz;
mod guard;
mod input_rights;
mod key_restrictions;
mod load;
mod metrics;
mod monitor;
mod retention;
mod runs;
mod support;
mod tls;
mod warming;
mod websocket;
mod workflows;
