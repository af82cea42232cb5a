//! The catalog of node types: [`register_all`] registers them, and [`services`] builds what they need.
//!
//! This crate has the node types for logic, text and operations. Each other family is a crate:
//!
//! ```text
//! kit ─┬─ data ──┬────── site ─ opcua
//!      ├─ net ───┼─ ai ─ pipeline
//!      │         └─ wasm
//!      ├─ sql ────┬───── edge
//!      └─ python ─┘
//! ```
//! A crate may use those to its left. They also export names for each other; only the paths here are stable.

mod cache;
pub mod examples;
pub mod logic;
pub mod ops;
#[cfg(test)]
mod role_tests;
pub mod sdk;
mod service_options;
pub mod text;
mod unavailable_types;
pub mod wait;

#[doc(hidden)]
pub use kailash_nodes_kit::{artifacts::NodeArtifacts, dataset};
pub use kailash_nodes_kit::{atomic::AtomicFile, secret::SecretRef, temporary::TemporaryFolder};
use std::sync::LazyLock;

use kailash_core::{Registry, Result};
#[cfg(feature = "http")]
pub use kailash_nodes_ai::llm;
#[cfg(feature = "vision")]
pub use kailash_nodes_ai::vision;
pub use kailash_nodes_data::stream;
#[cfg(feature = "edge")]
pub use kailash_nodes_edge::edge;
#[cfg(all(feature = "edge", feature = "sql"))]
pub use kailash_nodes_edge::model;
#[cfg(feature = "edge")]
#[doc(hidden)]
pub use kailash_nodes_edge::plant;
#[cfg(feature = "gateway")]
pub use kailash_nodes_net::gateway;
#[cfg(all(feature = "gateway", feature = "http"))]
pub use kailash_nodes_net::http_server;
#[cfg(feature = "kafka")]
pub use kailash_nodes_net::kafka;
#[cfg(any(feature = "kafka", feature = "mqtt"))]
pub use kailash_nodes_net::messaging;
#[cfg(feature = "mqtt")]
pub use kailash_nodes_net::mqtt;
#[cfg(feature = "wasm")]
#[doc(inline)]
pub use kailash_nodes_wasm as wasm;

pub use crate::service_options::{ServiceOptions, default_services, default_services_in, services};

/// Returns a registry of all built-in node types.
#[doc(hidden)]
#[must_use]
pub fn catalog() -> Registry {
    static CATALOG: LazyLock<Registry> = LazyLock::new(|| {
        let mut registry = Registry::new();
        register_all(&mut registry).unwrap_or_else(|_| unreachable!("built-in names are distinct"));
        registry
    });
    CATALOG.clone()
}

/// Registers every node type of the catalog, and declares the types that this build lacks.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register_all(registry: &mut Registry) -> Result<()> {
    kailash_nodes_data::register(registry)?;
    kailash_nodes_python::register(registry)?;
    #[cfg(any(feature = "gateway", feature = "http", feature = "kafka", feature = "mqtt"))]
    kailash_nodes_net::register(registry)?;
    #[cfg(feature = "site")]
    kailash_nodes_site::register(registry)?;
    #[cfg(feature = "opcua")]
    kailash_nodes_opcua::register(registry)?;
    #[cfg(feature = "sql")]
    kailash_nodes_sql::register(registry)?;
    #[cfg(feature = "http")]
    kailash_nodes_ai::register(registry)?;
    #[cfg(feature = "pipelines")]
    kailash_nodes_pipeline::register(registry)?;
    #[cfg(feature = "edge")]
    kailash_nodes_edge::register(registry)?;
    sdk::register_imported(registry)?;
    logic::register(registry)?;
    ops::register(registry)?;
    sdk::register(registry)?;
    text::register(registry)?;
    wait::register(registry)?;
    #[cfg(feature = "wasm")]
    wasm::register(registry)?;
    unavailable_types::declare(registry);
    Ok(())
}

/// Nodes that run user code.
///
/// See [`kailash_nodes_python`].
pub mod code {
    #[doc(hidden)]
    pub use kailash_nodes_python::is_code_file;
    pub use kailash_nodes_python::{
        AsyncPythonCode, DataTransformer, Program, Python, PythonCode, SandboxMode, WatchCode, python,
        register,
    };
}

/// Data nodes: file readers and writers, and list operations such as filter, map, sort and aggregate.
///
/// See [`kailash_nodes_data`].
pub mod data {
    pub use kailash_nodes_data::{needs_formula_escape, register_data_types as register, table};
    pub use kailash_nodes_kit::{atomic::AtomicFile, compare, files::WorkDir, temporary::TemporaryFolder};
}

/// Client nodes for HTTP, REST, GraphQL and WebSocket.
///
/// See [`kailash_nodes_net::http`].
#[cfg(feature = "http")]
pub mod http {
    pub use kailash_nodes_net::http::{
        ClientCredentials, ConnectionPages, CredentialsIn, GraphQl, HttpClient, HttpRequest, MessageFormat,
        OAuthTokens, OnFull, PageKind, Pagination, RateLimitedApi, RateLimits, ResponseFormat, RestClient,
        SecretRef, Strategy, WebSocket, register,
    };
}

/// FlowMason pipelines: their translation to workflows, and the node types that they are translated to.
///
/// See [`kailash_nodes_pipeline`].
#[cfg(feature = "pipelines")]
pub mod pipeline {
    pub use kailash_nodes_pipeline::{
        Environment, FolderSource, INPUTS, Includes, OUTPUT, PipelineSource, environment_names, includes,
        is_pipeline, is_translated, params, read, register, translate,
    };
}

/// Confinement of nodes: the files, hosts, secrets and node types that documents may use.
///
/// See [`kailash_nodes_kit::policy`].
pub mod policy {
    pub use kailash_nodes_kit::policy::{NodePolicy, PolicySettings, PythonLimits};
}

/// SQL nodes for SQLite, PostgreSQL, MySQL and MariaDB: `SQLDatabase`, `AsyncSQLDatabase` and `SQLBulkUpsert`.
///
/// See [`kailash_nodes_sql`].
#[cfg(feature = "sql")]
pub mod sql {
    pub use kailash_nodes_sql::{
        Address, AsyncSqlDatabase, OnConflict, ResultFormat, SqlBulkUpsert, SqlDatabase, SqlPools,
        TransactionScope, register,
    };
    #[doc(hidden)]
    pub use kailash_nodes_sql::{DedicatedPool, SqlLease, StatementOutput};
}

/// TLS client settings: trusts the platform's certificates, and self-signed device certificates.
///
/// See [`kailash_nodes_kit::tls`].
#[cfg(any(feature = "http", feature = "mqtt"))]
pub mod tls {
    pub use kailash_nodes_kit::tls::http_config;
}
