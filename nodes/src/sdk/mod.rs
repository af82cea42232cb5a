//! Compatibility with the Kailash SDK for Python, where its nodes behave differently from Kailash's.
//!
//! Most nodes have a compatibility option, such as [`OutputForm`]. Six SDK types do a different job from the Kailash
//! types of the same name. The importer maps them to the types of this family. Four more types exist only for imported
//! documents, and have the SDK's parameters and outputs.

mod audit_log;
mod batch_processor;
mod cache;
mod chunker;
mod convergence;
mod document_processor;
mod health_check;
mod metric_format;
mod metrics_collector;
mod multi_criteria;
mod saga_coordinator;
mod system_metrics;
#[cfg(test)]
mod tests;

use kailash_core::{
    Map, Registry, Result, Text, Value,
    import::{SdkConfig, SdkNode},
};

pub use kailash_nodes_kit::output_form::OutputForm;

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<audit_log::SdkAuditLog>()?;
    registry.register_code_body(batch_processor::spec(), &["processing_code"], batch_processor::build)?;
    registry.register_body(cache::spec(), cache::build)?;
    registry.register_body(health_check::spec(), health_check::build)?;
    registry.register_body(metrics_collector::spec(), |_| Ok(metrics_collector::body()))?;
    registry.register_body(saga_coordinator::spec(), |_| Ok(saga_coordinator::body()))
}

/// Registers the types that only imported documents use.
pub(crate) fn register_imported(registry: &mut Registry) -> Result<()> {
    registry.register::<convergence::ConvergenceReport>()?;
    registry.register::<multi_criteria::MultiCriteriaConvergence>()?;
    registry.register::<document_processor::DocumentProcessor>()?;
    registry.register::<chunker::HierarchicalChunker>()
}

/// Returns whether a config comes from the SDK, as opposed to a native config in a document without `format`.
fn is_sdk_config(config: &SdkConfig<'_>, keys: &[&str]) -> bool {
    let is_known = |key: &Text| keys.contains(&key.as_str()) || config.get(key).is_none();
    config.type_name().ends_with("Node") && config.keys().iter().all(is_known)
}

/// Drops keys that do not affect the result.
fn drop_keys(config: &mut SdkConfig<'_>, keys: &[&str]) {
    for key in keys {
        config.take(key);
    }
}

/// Drops `key` if its value is one of `accepted`, and otherwise rejects it with `reason`.
fn accept_only(config: &mut SdkConfig<'_>, key: &str, accepted: &[Value], reason: &str) {
    if let Some(value) = config.get(key).filter(|value| !accepted.contains(value)) {
        let message = format!("`{key}` cannot be `{}`: {reason}", value.to_json().unwrap_or_default());
        config.refuse(key, message);
    } else {
        config.take(key);
    }
}

/// Imports the SDK's `AuditLogNode`.
pub(crate) fn audit_log(config: &mut SdkConfig<'_>) {
    if is_sdk_config(config, audit_log::KEYS) {
        config.set_type("SDKAuditLog");
        audit_log::translate(config);
    }
}

/// Imports the SDK's `BatchProcessorNode`.
pub(crate) fn batch_processor(config: &mut SdkConfig<'_>) {
    if !is_sdk_config(config, batch_processor::KEYS) {
        return;
    }
    config.set_type("SDKBatchProcessor");
    accept_only(config, "operation", &["process_data".into()], "use HTTPRequest or SQLDatabase in a ForEach");
    accept_only(
        config,
        "processing_function",
        &[],
        "a document cannot contain a function; use `processing_code`",
    );
    drop_keys(config, &["progress_callback", "api_endpoint", "api_headers", "database_config"]);
}

/// Imports the SDK's `CacheNode`.
pub(crate) fn cache(config: &mut SdkConfig<'_>) {
    if !is_sdk_config(config, cache::KEYS) {
        return;
    }
    config.set_type("SDKCache");
    let reason = "values are stored in the host's memory; Cache shares them between nodes and runs";
    accept_only(config, "backend", &["memory".into()], reason);
    accept_only(
        config,
        "eviction_policy",
        &["lru".into(), "fifo".into()],
        "the oldest value is evicted first",
    );
    drop_keys(config, &["redis_url", "serialization", "compression", "compression_threshold"]);
}

/// Imports the SDK's `HealthCheckNode`.
pub(crate) fn health_check(config: &mut SdkConfig<'_>) {
    if is_sdk_config(config, health_check::KEYS) {
        config.set_type("SDKHealthCheck");
    }
}

/// Imports the SDK's `MetricsCollectorNode`.
pub(crate) fn metrics_collector(config: &mut SdkConfig<'_>) {
    if is_sdk_config(config, metrics_collector::KEYS) {
        config.set_type("SDKMetricsCollector");
    }
}

/// Imports the SDK's `SagaCoordinatorNode`.
pub(crate) fn saga_coordinator(config: &mut SdkConfig<'_>) {
    if is_sdk_config(config, saga_coordinator::KEYS) {
        config.set_type("SDKSagaCoordinator");
    }
}

/// Imports the SDK's ConvergenceCheckerNode as a ConvergenceReport, unless the document uses features of Kailash's own
/// ConvergenceChecker.
pub(crate) fn convergence_checker() -> SdkNode {
    SdkNode::new().rewrite(|config| {
        let uses_native = config.has_input("history") || config.has_output("history");
        if uses_native || config.get("history").is_some() || config.get("expression").is_some() {
            return;
        }
        if config.get("custom_expression").is_some() {
            let message = "`custom_expression` is Python: write it as `expression`, without calls";
            config.refuse("custom_expression", message);
            return;
        }
        let mut criterion = Map::new();
        for key in convergence::FIELDS {
            if let Some(value) = config.take(key) {
                criterion.insert(key, value);
            }
        }
        config.take("custom_expression");
        if !criterion.is_empty() {
            config.set("criterion", criterion);
        }
        config.set_type("ConvergenceReport");
        config.keep_state("_cycle_state");
    })
}
