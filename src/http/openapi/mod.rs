//! Builds the OpenAPI document of the HTTP API.
//!
//! ```text
//! one module for each group of routes ──(paths, schemas)──> document ──> GET /openapi.json
//! ```

mod artifacts;
mod cluster;
mod data;
mod data_schemas;
mod device;
mod device_schemas;
mod document;
mod events;
mod execute;
mod flows;
mod functions;
#[cfg(feature = "sql")]
mod hub;
#[cfg(feature = "sql")]
mod hub_schemas;
mod migrations;
mod monitor;
mod nodes;
mod operation;
mod placement;
mod rollouts;
mod runs;
mod schedules;
mod schemas;
mod system;
#[cfg(test)]
mod tests;
mod workflow_operations;
mod workflows;

pub(super) use document::serve;
