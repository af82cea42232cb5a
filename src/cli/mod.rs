//! The `kailash` command line, for programs that add their own node types to it.
//!
//! This is a whole program. Its commands `run`, `validate`, `nodes`, `serve`, `worker` and all others know `Shout`:
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     kailash::cli::main_with(|registry| {
//!         registry.function("Shout", |text: String| text.to_uppercase())?.pure();
//!         Ok(())
//!     })
//! }
//! ```
//!
//! `kailash new NAME --template node` creates such a project. Every command follows the same conventions:
//!
//! ```text
//! arguments ──> command ──> stdout: the requested data
//!                     └───> stderr: progress, warnings, and errors with file, location and hint
//! exit 0 success · 1 failed or cancelled · 2 refused before anything started
//! ```

mod alert;
mod apply;
mod args;
mod artifact;
mod attachments;
mod audit;
mod backup;
#[cfg(feature = "redis")]
mod broker;
mod cluster;
mod completions;
mod container;
mod convert;
mod custom_tool;
mod data;
mod data_folder;
mod deploy;
mod detect;
mod diagnostics;
mod doctor;
mod edge;
mod entry;
mod eval;
mod file;
#[cfg(feature = "redis")]
mod fleet;
mod flow;
mod forecast;
mod function;
mod graph;
mod help;
#[cfg(feature = "sql")]
mod hub;
mod journal;
mod json_output;
mod keys;
mod load;
mod logs;
mod man;
mod mcp;
mod migrate;
mod monitor;
mod new;
mod nodes;
mod output_option;
mod params;
mod place;
mod plot;
mod probe;
mod refusal;
mod remote;
mod resume;
mod rollout;
mod run;
mod runs;
mod schedule;
mod schema;
mod series;
mod serve;
mod signals;
mod simulate_placement;
mod simulate_warming;
mod source;
mod status;
mod systemd;
#[cfg(feature = "redis")]
mod telemetry;
mod term;
mod test;
mod time_argument;
mod upgrade;
mod validate;
mod warning;
#[cfg(feature = "redis")]
mod worker;
mod workflow;

pub use entry::{main, main_with};
