//! What a process without a config logs, and where its traces go: the section `[telemetry]` of a host, as options.

use kailash::host::config::{Layers, TelemetrySection};
use kailash_core::Result;

/// What a worker is called in traces if it is not told.
const NAME: &str = "kailash-worker";

/// Options of logs and traces. The variables are those of a host.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Logs and traces")]
pub(super) struct Options {
    /// What is logged on stderr: a level, or levels for parts: `warn,kailash=debug`. RUST_LOG and -v go before it
    #[arg(long, value_name = "FILTER", env = "KAILASH_TELEMETRY__LOG")]
    log: Option<String>,
    /// The form of the log: `text`, or `json` for an object a line
    #[arg(long, value_name = "FORM", env = "KAILASH_TELEMETRY__LOG_FORMAT")]
    log_format: Option<String>,
    /// Where spans are sent: an OTLP collector that takes protobuf over HTTP, such as http://127.0.0.1:4318 [default: OTEL_EXPORTER_OTLP_ENDPOINT]
    #[arg(long, value_name = "URL", env = "KAILASH_TELEMETRY__OTLP_ENDPOINT", hide_env_values = true)]
    otlp_endpoint: Option<String>,
    /// What it is called in traces
    #[arg(long, value_name = "NAME", env = "KAILASH_TELEMETRY__SERVICE_NAME", default_value = NAME)]
    service_name: String,
}

impl Options {
    /// The section that they make.
    ///
    /// # Errors
    /// As a config file with the same.
    pub(super) fn section(&self) -> Result<TelemetrySection> {
        let given = [
            ("log", self.log.as_deref()),
            ("log_format", self.log_format.as_deref()),
            ("otlp_endpoint", self.otlp_endpoint.as_deref()),
            ("service_name", Some(self.service_name.as_str())),
        ];
        let given = given.iter().filter_map(|(key, value)| Some(format!("telemetry.{key}={}", (*value)?)));
        let given: Vec<String> = given.collect();
        let standard = super::serve::variables().filter(|(name, _)| name.starts_with("OTEL_"));
        Ok(Layers::new().variables(standard)?.settings(given.iter().map(String::as_str))?.config()?.telemetry)
    }
}
