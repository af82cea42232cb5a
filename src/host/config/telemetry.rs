//! The section on logs, traces and metrics.

use std::path::PathBuf;

use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

use super::Endpoint;

/// What is logged, and where traces and metrics go.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TelemetrySection {
    /// What is logged on stderr: a level such as `info`, or levels for parts such as `warn,kailash=debug`. `-v` and the
    /// variable RUST_LOG go before it.
    pub log: String,
    /// The form of the log.
    pub log_format: LogFormat,
    /// Where spans of runs and nodes are sent, and the metrics of a host: an OTLP collector that takes protobuf over HTTP,
    /// such as `http://127.0.0.1:4318`. `/v1/traces` and `/v1/metrics` are added to it. The variable
    /// OTEL_EXPORTER_OTLP_ENDPOINT is its default. Headers, which may be secret, come from OTEL_EXPORTER_OTLP_HEADERS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub otlp_endpoint: Option<Endpoint>,
    /// A PEM file with the certificate of the collector, or of its authority. No other server is trusted then.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, with = "kailash_core::path_text::optional")]
    pub otlp_ca_file: Option<PathBuf>,
    /// What this host is called in traces and metrics.
    pub service_name: String,
}

/// The form of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogFormat {
    /// Lines for people.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

impl Default for TelemetrySection {
    fn default() -> Self {
        Self {
            // What the Raft library warns of is told by the cluster itself.
            log: "info,openraft=error".to_owned(),
            log_format: LogFormat::default(),
            otlp_endpoint: None,
            otlp_ca_file: None,
            service_name: "kailash".to_owned(),
        }
    }
}

impl TelemetrySection {
    /// Refuses what this build cannot do.
    pub(super) fn validate(&self) -> Result<()> {
        if cfg!(feature = "otlp") || self.otlp_endpoint.is_none() {
            return Ok(());
        }
        Err(Error::invalid("config.otlp", "this build sends neither traces nor metrics")
            .at("telemetry.otlp_endpoint")
            .with_hint("build Kailash with the feature `otlp`, or leave the endpoint out"))
    }
}

/// The endpoint that OpenTelemetry's standard `variables` name, if this build can send to it. Any other is no error: a platform may
/// set the variables for all of its programs.
pub(super) fn standard_endpoint(variables: &[(String, String)]) -> Option<Endpoint> {
    let get = |wanted: &str| {
        let value = variables.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.trim());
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
    use crate::host::config::Layers;

    #[test]
    fn the_standard_variable_is_the_default_endpoint_and_never_an_error() {
        let endpoint = |file: &str, variables: &[(&str, &str)]| {
            let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            let config = Layers::new().text(file).unwrap().variables(variables).unwrap().config();
            config.ok().map(|config| config.telemetry.otlp_endpoint.map(String::from).unwrap_or_default())
        };
        let (standard, is_built) =
            (("OTEL_EXPORTER_OTLP_ENDPOINT", "http://standard"), cfg!(feature = "otlp"));
        assert_eq!(endpoint("", &[standard]).unwrap(), if is_built { "http://standard" } else { "" });
        let own = "[telemetry]\notlp_endpoint = 'http://own'";
        assert_eq!(endpoint(own, &[standard]).as_deref(), is_built.then_some("http://own"));
        for other in [("OTEL_SDK_DISABLED", "TRUE"), ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")] {
            assert_eq!(endpoint("", &[standard, other]).unwrap(), "");
        }
        assert_eq!(endpoint("", &[(standard.0, "collector:4317")]).unwrap(), "");
    }

    #[test]
    fn a_build_without_export_refuses_an_endpoint_and_says_what_to_do() {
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
