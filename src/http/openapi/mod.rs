//! Builds the OpenAPI document of the HTTP API.
//!
//! ```text
//! one module for each group of routes ──(paths, schemas)──> document ──> GET /openapi.json
//! ```

mod artifacts;
mod builder;
mod cluster;
mod components;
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

pub(super) use self::{
    builder::Operation,
    components::{reference, remove},
    document::TOPIC,
    schemas::{
        ROLLED_OUT, any_document, example_document, place_section, problem_schema, workflow_in_path,
        workflow_name,
    },
};
