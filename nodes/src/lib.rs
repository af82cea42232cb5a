//! The catalog of node types.

#[cfg(any(feature = "gateway", feature = "http", feature = "sql"))]
mod blocking;
mod cache;
pub mod code;
pub mod data;
mod deprecated;
#[cfg(feature = "edge")]
pub mod edge;
pub mod examples;
#[cfg(feature = "gateway")]
pub mod gateway;
#[cfg(feature = "http")]
pub mod http;
#[cfg(all(feature = "gateway", feature = "http"))]
pub mod http_server;
mod imported;
#[cfg(feature = "kafka")]
pub mod kafka;
#[cfg(feature = "http")]
pub mod llm;
pub mod logic;
#[cfg(any(feature = "kafka", feature = "mqtt"))]
pub mod messaging;
#[cfg(all(feature = "edge", feature = "sql"))]
pub mod model;
#[cfg(feature = "mqtt")]
pub mod mqtt;
mod operation;
pub mod ops;
#[cfg(feature = "pipelines")]
pub mod pipeline;
pub mod policy;
pub mod sdk;
mod seconds;
mod secret;
#[cfg(feature = "sql")]
pub mod sql;
pub mod stream;
#[cfg(test)]
mod testing;
pub mod text;
#[cfg(any(feature = "http", feature = "mqtt"))]
pub mod tls;
mod unavailable_types;
#[cfg(feature = "vision")]
pub mod vision;
pub mod wait;
#[cfg(feature = "wasm")]
pub mod wasm;

pub use data::{AtomicFile, TemporaryFolder};
pub use secret::SecretRef;

use std::{path::PathBuf, sync::LazyLock};

use kailash_core::{Registry, Result, Services};
#[cfg(feature = "edge")]
use kailash_edge::{
    coordination::Coordination,
    monitor::{Detectors, MonitorSettings, Monitoring},
    resources::Allocation,
    warming::Warming,
};

#[doc(hidden)]
pub use crate::deprecated::root::*;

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
    data::register(registry)?;
    logic::register(registry)?;
    text::register(registry)?;
    code::register(registry)?;
    imported::register(registry)?;
    wait::register(registry)?;
    stream::register(registry)?;
    ops::register(registry)?;
    sdk::register(registry)?;
    #[cfg(all(feature = "gateway", feature = "http"))]
    http_server::register(registry)?;
    #[cfg(feature = "edge")]
    edge::register(registry)?;
    #[cfg(feature = "gateway")]
    gateway::register(registry)?;
    #[cfg(feature = "http")]
    http::register(registry)?;
    #[cfg(feature = "http")]
    llm::register(registry)?;
    #[cfg(feature = "kafka")]
    kafka::register(registry)?;
    #[cfg(feature = "mqtt")]
    mqtt::register(registry)?;
    #[cfg(feature = "pipelines")]
    pipeline::register(registry)?;
    #[cfg(feature = "sql")]
    sql::register(registry)?;
    #[cfg(all(feature = "edge", feature = "sql"))]
    model::register(registry)?;
    #[cfg(feature = "vision")]
    vision::register(registry)?;
    #[cfg(feature = "wasm")]
    wasm::register(registry)?;
    unavailable_types::declare(registry);
    Ok(())
}

/// The environment that the embedding program provides to the catalog's services.
#[derive(Clone, Default)]
pub struct ServiceOptions {
    /// Base folder for relative file paths. Defaults to the working directory of the process.
    pub folder: Option<PathBuf>,
    /// The resources that nodes may access; everything by default. The registry also needs it: see
    /// [`policy::NodePolicy::guard`].
    pub policy: policy::NodePolicy,
    /// The cluster. Defaults to a temporary single-member cluster that lives as long as the services.
    #[cfg(feature = "edge")]
    pub coordination: Option<Coordination>,
    /// The host's monitor. Defaults to a temporary monitor whose data is dropped with the services.
    #[cfg(feature = "edge")]
    pub monitoring: Option<Monitoring>,
    /// Resource usage and cost data. Defaults to an empty store that lives as long as the services.
    #[cfg(feature = "edge")]
    pub allocation: Option<Allocation>,
    /// Usage history, and the warmer for predicted uses. By default nothing is warmed.
    #[cfg(feature = "edge")]
    pub warming: Option<Warming>,
    /// The model files. Defaults to `kailash/models` in the user's cache directory, which the first download creates.
    #[cfg(feature = "http")]
    pub model_cache: Option<llm::files::ModelCache>,
    /// The sandbox of WebAssembly modules. Defaults to one without a cache on disk.
    #[cfg(feature = "wasm")]
    pub sandbox: Option<kailash_functions::sandbox::Sandbox>,
    /// The compiler of WebAssembly modules. By default they are compiled in this process, without limits.
    #[cfg(feature = "wasm")]
    pub compiler: wasm::ModuleCompiler,
}

/// Builds the services that the catalog's node types need, with default settings. Starts nothing. Relative file paths
/// resolve against the working directory.
///
/// # Errors
/// None at present.
pub fn default_services() -> Result<Services> {
    services(ServiceOptions::default())
}

/// Like [`default_services`], but resolves relative file paths against `folder`.
///
/// # Errors
/// None at present.
pub fn default_services_in(folder: PathBuf) -> Result<Services> {
    services(ServiceOptions { folder: Some(folder), ..ServiceOptions::default() })
}

/// Builds the services that the catalog's node types need from `options`. Starts nothing.
///
/// # Errors
/// None at present.
pub fn services(options: ServiceOptions) -> Result<Services> {
    let python = options.policy.python_settings();
    #[cfg(feature = "http")]
    let model_cache = match (options.model_cache, options.policy.settings()) {
        (Some(cache), None) => cache,
        (cache, _) => {
            cache.unwrap_or_else(llm::files::ModelCache::of_user).with_policy(options.policy.clone())
        }
    };
    #[cfg(feature = "embeddings")]
    let embedder = {
        let folder = data::WorkDir(options.folder.clone().unwrap_or_default());
        llm::LocalEmbedder::confined(model_cache.clone(), options.policy.clone(), folder)
    };
    let services = Services::builder()
        .with(options.policy)?
        .with(code::python::PythonPool::new(python))?
        .with(ops::AuditLogs::default())?
        .with(ops::Cache::default())?
        .with(ops::NodeMetrics::default())?;
    #[cfg(feature = "edge")]
    let services = {
        let temporary = || Monitoring::temporary(MonitorSettings::default(), Some(Detectors::default()));
        let coordination = options.coordination.unwrap_or_else(Coordination::temporary);
        services
            .with(kailash_edge::data::DataService::temporary(coordination.clone()))?
            .with(coordination)?
            .with(kailash_edge::orchestration::Orchestration::default())?
            .with(options.monitoring.unwrap_or_else(temporary))?
            .with(options.allocation.map_or_else(Allocation::temporary, Ok)?)?
            .with(options.warming.map_or_else(Warming::temporary, Ok)?)?
    };
    #[cfg(feature = "http")]
    let services = services
        .with(http::HttpClient::default())?
        .with(llm::LanguageModels::default())?
        .with(http::OAuthTokens::default())?
        .with(http::RateLimits::default())?;
    #[cfg(feature = "http")]
    let services = services.with(model_cache)?;
    #[cfg(feature = "embeddings")]
    let services = services.with(embedder)?;
    #[cfg(feature = "kafka")]
    let services = services.with(kafka::KafkaProducers::default())?;
    #[cfg(feature = "mqtt")]
    let services = services.with(mqtt::MqttClients::default())?;
    #[cfg(feature = "pipelines")]
    let services = services.with(pipeline::Environment::default())?;
    #[cfg(feature = "sql")]
    let services = services.with(sql::SqlPools::default())?;
    #[cfg(all(feature = "edge", feature = "sql"))]
    let services = services.with(model::ModelDatabase::default())?;
    #[cfg(feature = "wasm")]
    let services = services
        .with(options.sandbox.unwrap_or_default())?
        .with(options.compiler)?
        .with(wasm::ModuleArtifacts::default())?
        .with(wasm::ModuleCache::default())?;
    let services = match options.folder {
        Some(folder) => services.with(data::WorkDir(folder))?,
        None => services,
    };
    Ok(services.build())
}
