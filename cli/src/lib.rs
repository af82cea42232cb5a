//! The `kailash` command line. Programs use it as `kailash::cli`.
//!
//! `args` declares the commands, and `entry` calls the one that the arguments name. Each command is a module in the
//! group that has the name of its heading in `kailash --help`. What commands share stands in three more groups:
//!
//! ```text
//! entry ──> everyday, documents, host, clusters, analysis, shell ──> client     a running host, or Redis
//!                                                                ├─> local      files of this machine
//!                                                                └─> terminal   arguments, output, exit status
//! ```

mod analysis;
mod args;
mod client;
mod clusters;
mod documents;
mod entry;
mod everyday;
mod help;
mod host;
mod local;
mod shell;
mod terminal;

pub use entry::{main, main_with};
