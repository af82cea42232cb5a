//! The `kailash` command line: one module per command, plus shared helpers.
//!
//! ```text
//! arguments ──> command ──> stdout: the requested data
//!                     └───> stderr: progress, warnings, and errors with file, location and hint
//! exit 0 success · 1 failed or cancelled · 2 refused before anything started
//! ```

mod args;
mod audit;
#[cfg(feature = "redis")]
mod broker;
mod cluster;
mod completions;
mod convert;
mod detect;
mod diagnostics;
mod entry;
mod file;
#[cfg(feature = "redis")]
mod fleet;
mod flow;
mod forecast;
mod graph;
mod journal;
mod json_output;
mod keys;
mod load;
mod logs;
mod man;
mod monitor;
mod new;
mod nodes;
mod params;
mod plot;
mod refusal;
mod remote;
mod resume;
mod run;
mod runs;
mod schema;
mod series;
mod serve;
mod signals;
mod simulate_warming;
mod source;
#[cfg(feature = "redis")]
mod telemetry;
mod term;
mod time_argument;
mod validate;
#[cfg(feature = "redis")]
mod worker;

pub(crate) use entry::main;
