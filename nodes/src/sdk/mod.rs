//! What documents of the Kailash SDK for Python expect of nodes that give something else here.
//!
//! Most nodes have an option for it, [`OutputForm`] among them. Six types of the SDK do another job than the ones of the
//! same name here: import makes them the types of this family.

mod audit_log;
mod batch_processor;
mod cache;
mod health_check;
mod machine;
mod metric_format;
mod metrics_collector;
mod output_form;
mod parameter;
mod saga_coordinator;
#[cfg(test)]
mod tests;

use kailash_core::{Registry, Result, Text, Value, import::SdkConfig};

pub use output_form::OutputForm;

/// Adds the types of this family.
///
/// # Errors
/// A name that is taken.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<audit_log::SdkAuditLog>()?;
    registry.register_code_body(batch_processor::spec(), &["processing_code"], batch_processor::build)?;
    registry.register_body(cache::spec(), cache::build)?;
    registry.register_body(health_check::spec(), health_check::build)?;
    registry.register_body(metrics_collector::spec(), |_| Ok(metrics_collector::body()))?;
    registry.register_body(saga_coordinator::spec(), |_| Ok(saga_coordinator::body()))
}

/// Whether a config is one of the SDK, and not one of ours in a document without `format`.
fn is_of_sdk(config: &SdkConfig<'_>, keys: &[&str]) -> bool {
    let is_known = |key: &Text| keys.contains(&key.as_str()) || config.get(key).is_none();
    config.type_name().ends_with("Node") && config.keys().iter().all(is_known)
}

/// Drops keys that change no result.
fn drop_keys(config: &mut SdkConfig<'_>, keys: &[&str]) {
    for key in keys {
        config.take(key);
    }
}

/// Drops a key at one of the values that are `accepted`, and refuses any other for this `reason`.
fn only(config: &mut SdkConfig<'_>, key: &str, accepted: &[Value], reason: &str) {
    if let Some(value) = config.get(key).filter(|value| !accepted.contains(value)) {
        let message = format!("`{key}` cannot be `{}`: {reason}", value.to_json().unwrap_or_default());
        config.refuse(key, message);
    } else {
        config.take(key);
    }
}

/// The node that `AuditLogNode` of the SDK becomes.
pub(crate) fn audit_log(config: &mut SdkConfig<'_>) {
    if is_of_sdk(config, audit_log::KEYS) {
        config.set_type("SDKAuditLog");
        audit_log::translate(config);
    }
}

/// The node that `BatchProcessorNode` of the SDK becomes.
pub(crate) fn batch_processor(config: &mut SdkConfig<'_>) {
    if !is_of_sdk(config, batch_processor::KEYS) {
        return;
    }
    config.set_type("SDKBatchProcessor");
    only(config, "operation", &["process_data".into()], "use HTTPRequest or SQLDatabase in a ForEach");
    only(config, "processing_function", &[], "a document holds no function; give `processing_code`");
    drop_keys(config, &["progress_callback", "api_endpoint", "api_headers", "database_config"]);
}

/// The node that `CacheNode` of the SDK becomes.
pub(crate) fn cache(config: &mut SdkConfig<'_>) {
    if !is_of_sdk(config, cache::KEYS) {
        return;
    }
    config.set_type("SDKCache");
    let reason = "values are kept in the memory of the host; Cache shares them between nodes and runs";
    only(config, "backend", &["memory".into()], reason);
    only(config, "eviction_policy", &["lru".into(), "fifo".into()], "the oldest value goes first");
    drop_keys(config, &["redis_url", "serialization", "compression", "compression_threshold"]);
}

/// The node that `HealthCheckNode` of the SDK becomes.
pub(crate) fn health_check(config: &mut SdkConfig<'_>) {
    if is_of_sdk(config, health_check::KEYS) {
        config.set_type("SDKHealthCheck");
    }
}

/// The node that `MetricsCollectorNode` of the SDK becomes.
pub(crate) fn metrics_collector(config: &mut SdkConfig<'_>) {
    if is_of_sdk(config, metrics_collector::KEYS) {
        config.set_type("SDKMetricsCollector");
    }
}

/// The node that `SagaCoordinatorNode` of the SDK becomes.
pub(crate) fn saga_coordinator(config: &mut SdkConfig<'_>) {
    if is_of_sdk(config, saga_coordinator::KEYS) {
        config.set_type("SDKSagaCoordinator");
    }
}
