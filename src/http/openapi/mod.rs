//! Builds the OpenAPI document of the HTTP API.
//!
//! ```text
//! system nodes workflows execute runs flows monitor events cluster ──(paths, schemas)──> document ──> GET /openapi.json
//! ```

mod cluster;
mod document;
mod events;
mod execute;
mod flows;
mod monitor;
mod nodes;
mod operation;
mod runs;
mod schemas;
mod system;
#[cfg(test)]
mod tests;
mod workflow_operations;
mod workflows;

pub(super) use document::serve;
