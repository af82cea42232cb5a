//! The integration tests of the library, the host and the command line.
//!
//! They are one program, because each program links the whole host. CONTRIBUTING.md explains their tiers.

mod architecture;
mod cli;
mod examples;
mod faults;
mod functions;
mod guides;
mod language;
mod llm;
mod openapi;
mod page;
mod pipelines;
mod repository;
mod serve;
#[cfg(feature = "wasm")]
mod wasm;
mod workflow;

use kailash_test_support::http_client;
