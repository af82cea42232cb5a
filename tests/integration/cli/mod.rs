//! End-to-end tests of the command line. Each test runs the real binary in a temporary folder.

#![expect(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod apply;
mod backlog;
mod catalog;
mod cluster;
mod columns;
mod confinement;
mod convert;
mod damaged_files;
mod data;
mod deploy;
mod diagnostics;
mod doctor;
mod edge;
mod editor_schema;
mod expressions;
mod files;
mod fleet;
mod fleet_pasts;
mod flow;
mod flow_changes;
mod flow_documents;
mod flow_failures;
mod flow_inspection;
mod flow_mqtt;
mod flow_state;
mod forecast;
#[cfg(target_os = "linux")]
mod fuzz_documents;
pub(crate) mod gateway;
mod graph;
#[cfg(target_os = "linux")]
mod hang_up;
mod hub;
mod inputs;
mod invalid_documents;
mod journal;
mod logs;
mod machines;
#[cfg(feature = "mcp")]
mod mcp;
pub(crate) mod mcp_client;
#[cfg(not(feature = "mcp"))]
mod mcp_unavailable;
mod metrics;
mod monitor;
mod new;
mod operate;
#[cfg(feature = "otlp")]
mod otlp;
mod outputs;
mod own_nodes;
mod params;
mod pipes;
mod placement;
mod plant;
mod python_nodes;
mod python_predecessors;
mod python_runs;
mod python_scripts;
mod python_values;
pub(crate) mod redis;
mod replay;
mod run;
mod salvage;
mod sdk_documents;
mod sdk_semantics;
mod security;
mod series;
mod serve;
mod short_form;
mod signals;
mod sink;
pub(crate) mod site;
mod stream_warnings;
pub(crate) mod support;
mod test_command;
#[cfg(target_os = "linux")]
mod unread_reports;
mod upgrade;
mod validate;
#[cfg(target_os = "linux")]
mod value_limits;
mod variables;
mod warm;
mod watch;
mod worker;
