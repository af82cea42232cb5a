//! `kailash monitor`: shows the resource usage of this machine, or of the machine of a host.
//!
//! ```text
//! this machine ──LocalMachine──┐
//! a host ──GET /monitor────────┴──> MachineSnapshot ──> rows ──> render (pure) ──> the terminal
//!                                     └──> a JSON document, with --json
//! ```

mod command;
mod host;
mod machine;
mod render;
mod rows;
mod snapshot;

pub(crate) use command::{Args, main};
