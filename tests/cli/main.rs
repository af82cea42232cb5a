//! End-to-end tests of the command line. Each test runs the real binary in a temporary folder.

#![expect(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod backlog;
mod catalog;
#[cfg(all(feature = "http", feature = "otlp"))]
mod certificates;
mod cluster;
mod columns;
#[cfg(all(feature = "gateway", feature = "http", feature = "mqtt", feature = "redis", feature = "sql"))]
mod confinement;
mod convert;
#[cfg(feature = "http")]
mod damaged_files;
mod data;
mod diagnostics;
#[cfg(feature = "http")]
mod edge;
mod editor_schema;
mod files;
mod flow;
mod flow_documents;
#[cfg(feature = "http")]
mod flow_failures;
#[cfg(feature = "mqtt")]
mod flow_mqtt;
mod flow_state;
#[cfg(target_os = "linux")]
mod fuzz_documents;
mod graph;
#[cfg(target_os = "linux")]
mod hang_up;
#[cfg(feature = "sql")]
mod hub;
mod inputs;
mod invalid_documents;
mod journal;
mod logs;
#[cfg(feature = "mcp")]
mod mcp;
#[cfg(feature = "mcp")]
mod mcp_client;
#[cfg(not(feature = "mcp"))]
mod mcp_unavailable;
#[cfg(feature = "redis")]
mod metrics;
mod monitor;
mod new;
mod outputs;
mod own_nodes;
mod params;
mod pipes;
mod placement;
mod process;
#[cfg(feature = "redis")]
mod redis;
mod run;
mod salvage;
mod sdk_documents;
mod sdk_semantics;
mod security;
mod series;
mod serve;
mod signals;
mod sink;
mod stream_warnings;
mod support;
mod test_command;
#[cfg(all(feature = "otlp", feature = "redis"))]
mod traces;
mod validate;
#[cfg(target_os = "linux")]
mod value_limits;
mod variables;
mod warm;
mod watch;
#[cfg(feature = "redis")]
mod worker;
