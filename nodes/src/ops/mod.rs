//! Operational nodes: batching, caching, metrics, health checks and audit logs.

mod audit;
mod batch;
mod cache;
mod health;
mod metrics;

pub use audit::{AuditLog, AuditLogs};
pub use batch::BatchProcessor;
pub use cache::CacheNode;
pub use health::HealthCheck;
use kailash_core::{Registry, Result, ServicesBuilder};
pub use kailash_nodes_kit::metrics::{Family, MetricKind, MetricsLimits, NodeMetrics, Sample, Series};
pub use metrics::MetricsCollector;

pub use crate::cache::{Cache, CacheSettings, EdgeCache, EdgeCacheStats};

/// Registers the operations node types.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<AuditLog>()?;
    registry.register::<BatchProcessor>()?;
    registry.register::<CacheNode>()?;
    registry.register::<HealthCheck>()?;
    registry.register::<MetricsCollector>()
}

/// Adds the services that the node types of this family need. Starts nothing.
///
/// # Errors
/// Fails if `services` already has one of them.
pub(crate) fn add_services(services: ServicesBuilder) -> Result<ServicesBuilder> {
    services.with(AuditLogs::default())?.with(Cache::default())?.with(NodeMetrics::default())
}
