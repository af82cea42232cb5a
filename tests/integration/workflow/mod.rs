//! End-to-end tests of workflows through the public API, with real documents and data.

#![expect(clippy::expect_used, reason = "a test panics if its setup fails")]

mod big_file;
mod builder;
mod columns;
mod cycle_limit;
mod diagnostics;
mod edge_models;
mod edge_nodes;
mod flow_rule;
mod functions;
mod guards;
mod merged_sources;
#[cfg(feature = "vision")]
mod needs_ffmpeg;
mod outputs;
mod results;
mod saga;
mod samples;
mod short_form;
mod test_environment;
mod variables;
