//! Maps the database node parameters of the Kailash SDK for Python to this crate's configs.

use kailash_core::{Map, Value, import::SdkNode};

/// Returns the mapping for `SQLDatabaseNode`.
pub(crate) fn database() -> SdkNode {
    let locking = "compare the version in the statement; `row_count` shows whether it changed a row";
    SdkNode::new()
        .without_effect(&[
            "max_overflow",
            "pool_timeout",
            "pool_recycle",
            "pool_pre_ping",
            "echo",
            "version_field",
            "expected_version",
            "conflict_resolution",
            "max_retries",
            "operation",
        ])
        .only("optimistic_locking", false, locking)
        .only("user_context", Value::Null, "the host decides who may run a workflow")
        .only("connect_args", Map::new(), "put server options in the connection string")
        .unsupported(&["access_control_manager"])
        .set("outputs", "sdk")
        .rewrite(|config| {
            let format = config.get("result_format").and_then(Value::as_str).map(str::to_owned);
            match format.as_deref() {
                None | Some("dict" | "list") => {}
                // The raw rows of the SDK's driver are lists too.
                Some("raw") => config.set("result_format", "list"),
                Some(other) => {
                    config.warn(
                        "result_format",
                        format!("unknown format `{other}`: rows are returned as maps"),
                    );
                    config.take("result_format");
                }
            }
        })
}

/// Returns the mapping for `AsyncSQLDatabaseNode`.
pub(crate) fn async_database() -> SdkNode {
    let locking = "compare the version in the statement; `rows_affected` shows whether it changed a row";
    let password = "set `connection_string` to `env:NAME` or `file:PATH`";
    SdkNode::new()
        .without_effect(&[
            "pool_size",
            "min_pool_size",
            "share_pool",
            "enable_analytics",
            "enable_adaptive_sizing",
            "health_check_interval",
            "circuit_breaker_enabled",
            // The types of parameters follow from the statement.
            "parameter_types",
            // A node has `retry` for this.
            "retry_config",
            "max_retries",
            "retry_delay",
            "version_field",
            "conflict_resolution",
            "version_retry_attempts",
        ])
        .only("enable_optimistic_locking", false, locking)
        .only_of(
            "transaction_mode",
            ["auto".into(), "none".into()],
            "each statement runs in its own transaction",
        )
        .only("user_context", Value::Null, "the host decides who may run a workflow")
        .only("connection_name", Value::Null, "set `connection_string`")
        .only("config_file", Value::Null, "set `connection_string`")
        .only("password", Value::Null, password)
        .unsupported(&["access_control_manager", "credential_provider"])
}
