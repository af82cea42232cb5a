//! The `[telemetry]` config section: logs, and the export of traces and metrics.

use std::path::PathBuf;

use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

use super::Endpoint;

/// Settings for logs, and for the export of traces and metrics.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TelemetrySection {
    /// Filter for the log on stderr: a level such as `info`, or levels per target such as `warn,kailash=debug`. `-v`
    /// and the variable RUST_LOG override it.
    pub log: String,
    /// Format of the log: `text` or `json`.
    pub log_format: LogFormat,
    /// Base URL of an OTLP collector (protobuf over HTTP) for spans and metrics, such as `http://127.0.0.1:4318`. The
    /// host appends `/v1/traces` and `/v1/metrics`. The default is the variable OTEL_EXPORTER_OTLP_ENDPOINT. Headers,
    /// which may be secret, come from OTEL_EXPORTER_OTLP_HEADERS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub otlp_endpoint: Option<Endpoint>,
    /// PEM file with the certificate of the collector or of its authority. If set, no other server is trusted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, with = "kailash_core::path_text::optional")]
    pub otlp_ca_file: Option<PathBuf>,
    /// Service name of this host in traces and metrics.
    pub service_name: String,
}

/// The format of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogFormat {
    /// Human-readable lines.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

impl Default for TelemetrySection {
    fn default() -> Self {
        Self {
            // The cluster logs its own events for the conditions that openraft warns about.
            log: "info,openraft=error".to_owned(),
            log_format: LogFormat::default(),
            otlp_endpoint: None,
            otlp_ca_file: None,
            service_name: "kailash".to_owned(),
        }
    }
}

impl TelemetrySection {
    /// Rejects an endpoint if this build cannot export.
    pub(super) fn validate(&self) -> Result<()> {
        if cfg!(feature = "otlp") || self.otlp_endpoint.is_none() {
            return Ok(());
        }
        Err(Error::invalid("config.otlp", "this build cannot export traces or metrics")
            .at("telemetry.otlp_endpoint")
            .with_hint("build Kailash with the feature `otlp`, or remove the endpoint"))
    }
}

/// Returns the endpoint in the standard OpenTelemetry `variables`, if this build can export to it. Any other endpoint
/// is ignored, because a platform may set the variables for all of its programs.
pub(super) fn standard_endpoint(variables: &[(String, String)]) -> Option<Endpoint> {
    let get = |variable: &str| {
        let value = variables.iter().find(|(name, _)| name == variable).map(|(_, value)| value.trim());
        value.filter(|value| !value.is_empty())
    };
    let is_disabled = get("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let is_grpc = get("OTEL_EXPORTER_OTLP_PROTOCOL") == Some("grpc");
    get("OTEL_EXPORTER_OTLP_ENDPOINT")
        .filter(|_| cfg!(feature = "otlp") && !is_disabled && !is_grpc)?
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use crate::config::Layers;

    #[test]
    fn the_standard_variable_is_the_default_endpoint_and_never_an_error() {
        let endpoint = |file: &str, variables: &[(&str, &str)]| {
            let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            let config = Layers::new().text(file).unwrap().variables(variables).unwrap().config();
            config.ok().map(|config| config.telemetry.otlp_endpoint.map(String::from).unwrap_or_default())
        };
        let standard = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://standard");
        let is_built = cfg!(feature = "otlp");
        assert_eq!(endpoint("", &[standard]).unwrap(), if is_built { "http://standard" } else { "" });
        let explicit = "[telemetry]\notlp_endpoint = 'http://own'";
        assert_eq!(endpoint(explicit, &[standard]).as_deref(), is_built.then_some("http://own"));
        for other in [("OTEL_SDK_DISABLED", "TRUE"), ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")] {
            assert_eq!(endpoint("", &[standard, other]).unwrap(), "");
        }
        assert_eq!(endpoint("", &[(standard.0, "collector:4317")]).unwrap(), "");
    }

    #[test]
    fn a_build_without_export_rejects_an_endpoint_with_a_hint() {
        let layers = Layers::new().settings(["telemetry.otlp_endpoint=http://127.0.0.1:4318"]).unwrap();
        match (layers.config(), cfg!(feature = "otlp")) {
            (Ok(config), true) => assert!(config.telemetry.otlp_endpoint.is_some()),
            (Err(error), false) => {
                assert_eq!((error.code(), error.place()), ("config.otlp", Some("telemetry.otlp_endpoint")));
                assert!(error.hint().is_some_and(|hint| hint.contains("feature `otlp`")), "{error:?}");
            }
            (config, built) => panic!("{config:?} where the feature is {built}"),
        }
    }
}
