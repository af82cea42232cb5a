//! Command-line options that mirror the `[telemetry]` section, for a process without a config file.

use kailash_core::Result;
use kailash_host_base::config::{Layers, TelemetrySection};

/// The default service name of a worker in traces.
const DEFAULT_SERVICE_NAME: &str = "kailash-worker";

/// Logging and tracing options. They use the same environment variables as a host.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Logs and traces")]
pub(crate) struct TelemetryOptions {
    /// Log filter for stderr: a level, or levels per target such as `warn,kailash=debug`. RUST_LOG and -v override it
    #[arg(long, value_name = "FILTER", env = "KAILASH_TELEMETRY__LOG")]
    log: Option<String>,
    /// Log format: `text`, or `json` for one object per line
    #[arg(long, value_name = "FORMAT", env = "KAILASH_TELEMETRY__LOG_FORMAT")]
    log_format: Option<String>,
    /// OTLP collector that receives spans as protobuf over HTTP, such as http://127.0.0.1:4318 [default:
    /// OTEL_EXPORTER_OTLP_ENDPOINT]
    #[arg(long, value_name = "URL", env = "KAILASH_TELEMETRY__OTLP_ENDPOINT", hide_env_values = true)]
    otlp_endpoint: Option<String>,
    /// Service name in traces
    #[arg(long, value_name = "NAME", env = "KAILASH_TELEMETRY__SERVICE_NAME", default_value = DEFAULT_SERVICE_NAME)]
    service_name: String,
}

impl TelemetryOptions {
    /// Builds the `[telemetry]` section from these options.
    ///
    /// # Errors
    /// Fails like a config file with the same values.
    pub(crate) fn section(&self) -> Result<TelemetrySection> {
        let settings = [
            ("log", self.log.as_deref()),
            ("log_format", self.log_format.as_deref()),
            ("otlp_endpoint", self.otlp_endpoint.as_deref()),
            ("service_name", Some(self.service_name.as_str())),
        ];
        let settings =
            settings.iter().filter_map(|(key, value)| Some(format!("telemetry.{key}={}", (*value)?)));
        let settings: Vec<String> = settings.collect();
        let otel_variables =
            crate::local::host_config::env_variables().filter(|(name, _)| name.starts_with("OTEL_"));
        Ok(Layers::new()
            .variables(otel_variables)?
            .settings(settings.iter().map(String::as_str))?
            .config()?
            .telemetry)
    }
}
