//! The Kailash SDK for Python's default values for the parameters of edge nodes.

use kailash_core::{Value, import::SdkConfig};

/// Sets the missing parameters to `defaults` if the config selects `operation`.
fn apply_defaults<const N: usize>(config: &mut SdkConfig<'_>, operation: &str, defaults: [(&str, Value); N]) {
    if config.get("operation").and_then(Value::as_str) != Some(operation) {
        return;
    }
    for (name, value) in defaults {
        if config.get(name).is_none() {
            config.set(name, value);
        }
    }
}

fn unknown() -> Value {
    "unknown".into()
}

pub(super) fn monitoring(config: &mut SdkConfig<'_>) {
    let latency = || Value::from("latency");
    let record = [("edge_node", unknown()), ("metric_type", latency()), ("value", 0.0.into())];
    apply_defaults(config, "record_metric", record);
    apply_defaults(config, "set_threshold", [("metric_type", latency()), ("threshold_value", 1.0.into())]);
}

pub(super) fn warming(config: &mut SdkConfig<'_>) {
    apply_defaults(config, "record_usage", [("edge_node", unknown())]);
    // The SDK never reports a failure of this operation, so no document looks for one.
    apply_defaults(config, "start_auto", [("fail_on_error", true.into())]);
    apply_defaults(config, "evaluate", [("edge_node", unknown()), ("was_used", false.into())]);
    if config.get("auto_execute").and_then(Value::as_bool) != Some(true) {
        apply_defaults(config, "warm_nodes", [("nodes_to_warm", Value::list(Vec::new()))]);
    }
}

pub(super) fn analyzer(config: &mut SdkConfig<'_>) {
    let record = [
        ("edge_node", unknown()),
        ("resource_type", "cpu".into()),
        ("used", 0.0.into()),
        ("total", 0.0.into()),
    ];
    apply_defaults(config, "record_metric", record);
}

pub(super) fn optimizer(config: &mut SdkConfig<'_>) {
    let record = [
        ("edge_node", unknown()),
        ("resource_type", unknown()),
        ("cost_per_hour", 0.0.into()),
        ("usage_hours", 0.0.into()),
    ];
    apply_defaults(config, "record_cost", record);
}

pub(super) fn scaler(config: &mut SdkConfig<'_>) {
    let record = [
        ("edge_node", unknown()),
        ("resource_type", unknown()),
        ("usage", 0.0.into()),
        ("capacity", 1.0.into()),
    ];
    apply_defaults(config, "record_usage", record);
    apply_defaults(config, "get_forecast", [("edge_node", unknown()), ("resource_type", unknown())]);
}
