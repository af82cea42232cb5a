//! The command line: one file or folder for each command, and what they share.
//!
//! ```text
//! arguments ──> command ──> stdout: data, what a script or a reader asked for
//!                     └───> stderr: talk: progress, warnings, errors with file, place and hint
//! exit 0 done · 1 the work failed or was cancelled · 2 refused: nothing was begun
//! ```

mod answer;
mod args;
mod audit;
#[cfg(feature = "redis")]
mod broker;
mod cluster;
mod completions;
mod convert;
mod detect;
mod diagnose;
mod entry;
mod file;
#[cfg(feature = "redis")]
mod fleet;
mod flow;
mod forecast;
mod graph;
mod journal;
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
mod source;
#[cfg(feature = "redis")]
mod telemetry;
mod term;
mod time_argument;
mod validate;
mod warm;
#[cfg(feature = "redis")]
mod worker;

pub(crate) use entry::main;
