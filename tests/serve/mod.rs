//! Tests of the HTTP API, with real clients against a host in this process.
#![expect(clippy::expect_used, clippy::unwrap_used, reason = "a test panics when its setup fails")]

mod artifacts;
mod availability;
mod bad_input;
mod certificates;
mod cluster;
mod data_api;
mod declared_inputs;
mod declared_outputs;
mod device;
mod edge_data_node;
mod edge_models;
mod edge_nodes;
mod events;
mod execute;
mod failed_run_status;
mod flows;
mod functions;
mod fuzz;
mod guard;
mod hub;
mod input_rights;
mod key_restrictions;
mod load;
mod metrics;
mod monitor;
mod pipelines;
mod retention;
mod rollouts;
mod runs;
mod schedules;
mod support;
mod tls;
mod warming;
mod websocket;
mod workflows;
