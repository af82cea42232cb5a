//! Tests of a host that also start the program or use the facade. The others are in `host/api/src/tests`.
#![expect(clippy::unwrap_used, reason = "a test panics when its setup fails")]

mod artifacts;
mod cluster;
mod edge_models;
mod edge_services;
mod editing;
mod functions;
mod leadership;
mod public_paths;
