//! The catalog of node types.

pub mod code;
pub mod data;
#[cfg(feature = "edge")]
pub mod edge;
#[cfg(feature = "gateway")]
pub mod gateway;
#[cfg(feature = "http")]
pub mod http;
#[cfg(all(feature = "gateway", feature = "http"))]
pub mod http_server;
mod imported;
#[cfg(feature = "kafka")]
pub mod kafka;
pub mod logic;
#[cfg(any(feature = "kafka", feature = "mqtt"))]
pub mod messaging;
#[cfg(feature = "mqtt")]
pub mod mqtt;
mod operation;
pub mod ops;
pub mod policy;
mod promised;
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
#[cfg(feature = "vision")]
pub mod vision;
pub mod wait;

pub use data::{AtomicFile, TemporaryFolder};
pub use secret::SecretRef;

use std::path::PathBuf;

use kailash_core::{Registry, Result, Services};
#[cfg(feature = "edge")]
use kailash_edge::{
    coordination::Coordination,
    monitor::{Detectors, MonitorSettings, Monitoring},
    resources::Allocation,
    warming::Warming,
};

/// Adds every type of the catalog, and names those that are promised but not built yet.
///
/// # Errors
/// A name that is taken.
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
    #[cfg(feature = "kafka")]
    kafka::register(registry)?;
    #[cfg(feature = "mqtt")]
    mqtt::register(registry)?;
    #[cfg(feature = "sql")]
    sql::register(registry)?;
    #[cfg(feature = "vision")]
    vision::register(registry)?;
    promised::announce(registry);
    Ok(())
}

/// What the services of the catalog are given by whoever runs it.
#[derive(Clone, Default)]
pub struct Surroundings {
    /// Where relative paths of files start from; the folder of the process if it is not given.
    pub folder: Option<PathBuf>,
    /// What nodes may reach; everything by default. The registry needs it too: [`policy::NodePolicy::guard`].
    pub policy: policy::NodePolicy,
    /// The cluster; one of its own, for as long as the services live, if it is not given.
    #[cfg(feature = "edge")]
    pub coordination: Option<Coordination>,
    /// The monitor of the host; one that forgets everything with the services if it is not given.
    #[cfg(feature = "edge")]
    pub monitoring: Option<Monitoring>,
    /// What is known of resources and their costs; nothing, and for as long as the services live, if it is not given.
    #[cfg(feature = "edge")]
    pub allocation: Option<Allocation>,
    /// What is known of uses, and who warms what is used next; nobody if it is not given.
    #[cfg(feature = "edge")]
    pub warming: Option<Warming>,
}

/// The services that the types of the catalog need, with default settings. Starts nothing. Relative paths of files are
/// those of the process.
///
/// # Errors
/// None at present.
pub fn default_services() -> Result<Services> {
    services(Surroundings::default())
}

/// [`default_services`], with relative paths of files taken from `folder`.
///
/// # Errors
/// None at present.
pub fn default_services_in(folder: PathBuf) -> Result<Services> {
    services(Surroundings { folder: Some(folder), ..Surroundings::default() })
}

/// The services that the types of the catalog need, in `surroundings`. Starts nothing.
///
/// # Errors
/// None at present.
pub fn services(surroundings: Surroundings) -> Result<Services> {
    let python = surroundings.policy.python_settings();
    let services = Services::builder()
        .with(surroundings.policy)?
        .with(code::python::PythonPool::new(python))?
        .with(ops::AuditLogs::default())?
        .with(ops::Cache::default())?
        .with(ops::NodeMetrics::default())?;
    #[cfg(feature = "edge")]
    let services = {
        let temporary = || Monitoring::temporary(MonitorSettings::default(), Some(Detectors::default()));
        services
            .with(surroundings.coordination.unwrap_or_else(Coordination::temporary))?
            .with(surroundings.monitoring.unwrap_or_else(temporary))?
            .with(surroundings.allocation.map_or_else(Allocation::temporary, Ok)?)?
            .with(surroundings.warming.map_or_else(Warming::temporary, Ok)?)?
    };
    #[cfg(feature = "http")]
    let services = services
        .with(http::HttpClient::default())?
        .with(http::OAuthTokens::default())?
        .with(http::RateLimits::default())?;
    #[cfg(feature = "kafka")]
    let services = services.with(kafka::KafkaProducers::default())?;
    #[cfg(feature = "mqtt")]
    let services = services.with(mqtt::MqttClients::default())?;
    #[cfg(feature = "sql")]
    let services = services.with(sql::SqlPools::default())?;
    let services = match surroundings.folder {
        Some(folder) => services.with(data::WorkDir(folder))?,
        None => services,
    };
    Ok(services.build())
}
