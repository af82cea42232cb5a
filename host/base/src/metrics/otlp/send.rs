//! Sends the metrics of a host to an OTLP collector, periodically and at shutdown.
//!
//! Sums and counts are cumulative, so the next export includes the values of a failed one. Nothing is buffered.

use std::{env, time::Duration};

use kailash_core::{
    Error, ErrorKind, Result,
    exec::{Clock, SystemClock},
};
use opentelemetry::KeyValue;
use opentelemetry_otlp::{
    OTEL_EXPORTER_OTLP_HEADERS, OTEL_EXPORTER_OTLP_METRICS_ENDPOINT, OTEL_EXPORTER_OTLP_METRICS_HEADERS,
};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceResponse;
use opentelemetry_sdk::Resource;
use percent_encoding::percent_decode_str;
use prost::Message;
use reqwest::{
    Client, Url,
    header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue},
};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::encode::encode;
use crate::{
    config::TelemetrySection,
    http_client::{client, describe_error},
    metrics::Metrics,
    trace::{resource, signal_url},
    unusable_files::UnusableFiles,
};

/// The standard variable that selects the metrics exporter. `none` disables the export.
const EXPORTER_VARIABLE: &str = "OTEL_METRICS_EXPORTER";

/// The standard variable for the export interval, in milliseconds.
const INTERVAL_VARIABLE: &str = "OTEL_METRIC_EXPORT_INTERVAL";

/// The timeout of the export at shutdown. It is shorter than the stop timeout of a host task.
const FINAL_EXPORT_TIMEOUT: Duration = Duration::from_secs(4);

/// The exporter of a host's metrics.
#[derive(Clone)]
pub struct MetricsExporter {
    client: Client,
    url: Url,
    headers: HeaderMap,
    resource: Resource,
    metrics: Metrics,
    /// The start of the host, in microseconds since the Unix epoch.
    start_micros: i64,
    interval: Duration,
}

impl MetricsExporter {
    /// Returns the exporter for the `metrics` of the host `id`, if `section` names a collector.
    ///
    /// # Errors
    /// Kind `Invalid`, code `config.otlp`, for an invalid endpoint; an HTTP client that cannot be built.
    pub fn from_config(
        section: &TelemetrySection,
        id: &str,
        metrics: &Metrics,
        unusable: &UnusableFiles,
    ) -> Result<Option<Self>> {
        let Some(endpoint) = &section.otlp_endpoint else { return Ok(None) };
        // Some collectors accept only spans.
        if env::var(EXPORTER_VARIABLE).is_ok_and(|exporter| exporter == "none") {
            return Ok(None);
        }
        let url = signal_url(OTEL_EXPORTER_OTLP_METRICS_ENDPOINT).unwrap_or_else(|| endpoint.metrics());
        let url = url.parse::<Url>().map_err(|error| {
            Error::invalid("config.otlp", format!("invalid URL: {error}")).at("telemetry.otlp_endpoint")
        })?;
        let header_list =
            env::var(OTEL_EXPORTER_OTLP_METRICS_HEADERS).or_else(|_| env::var(OTEL_EXPORTER_OTLP_HEADERS));
        let ca_file = section.otlp_ca_file.as_deref();
        let client = match (client(&url, ca_file), ca_file) {
            (Err(error), Some(file)) => {
                unusable.report(file, "neither spans nor metrics are sent", error);
                return Ok(None);
            }
            (client, _) => client?,
        };
        Ok(Some(Self {
            client,
            url,
            headers: parse_headers(&header_list.unwrap_or_default()),
            resource: resource(section)
                .with_attribute(KeyValue::new("service.instance.id", id.to_owned()))
                .build(),
            metrics: metrics.clone(),
            start_micros: now(),
            interval: parse_interval(&env::var(INTERVAL_VARIABLE).unwrap_or_default()),
        }))
    }

    /// Exports periodically until `stop`, and then one last time.
    pub(crate) async fn export_until(self, stop: CancellationToken) -> Result<()> {
        let mut is_failing = false;
        while stop.run_until_cancelled(sleep(self.interval)).await.is_some() {
            let Some(sent) = stop.run_until_cancelled(self.send()).await else { break };
            match &sent {
                Ok(()) if is_failing => {
                    tracing::info!(target: "kailash::host::metrics::otlp::send", "the collector accepts metrics again");
                }
                Ok(()) => {}
                Err(error) if is_failing => {
                    tracing::debug!(
                        target: "kailash::host::metrics::otlp::send",
                        %error,
                        "still cannot export metrics to the collector"
                    );
                }
                Err(error) => {
                    tracing::warn!(
                        target: "kailash::host::metrics::otlp::send",
                        %error,
                        "cannot export metrics to the collector"
                    );
                }
            }
            is_failing = sent.is_err();
        }
        match timeout(FINAL_EXPORT_TIMEOUT, self.send()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::warn!(
                    target: "kailash::host::metrics::otlp::send",
                    %error,
                    "the last metrics did not reach the collector"
                );
            }
            Err(_) => {
                tracing::warn!(
                    target: "kailash::host::metrics::otlp::send",
                    "the last metrics did not reach the collector in time"
                );
            }
        }
        Ok(())
    }

    /// Exports all metrics once.
    async fn send(&self) -> Result<()> {
        let text = self.metrics.text().await?;
        let request = self.client.post(self.url.clone()).header(CONTENT_TYPE, "application/x-protobuf");
        let request = request.headers(self.headers.clone());
        let request = request.body(encode(&text, &self.resource, self.start_micros, now()));
        let failed = |message: String| Error::new(ErrorKind::Unavailable, "otlp.metrics", message);
        let mut response = request.send().await.map_err(|error| failed(describe_error(&error)))?;
        if !response.status().is_success() {
            return Err(failed(format!("the collector responded with {}", response.status())));
        }
        // The report of rejected points is short, so only the first chunk is read.
        let body = response.chunk().await.ok().flatten().unwrap_or_default();
        let body = ExportMetricsServiceResponse::decode(body).unwrap_or_default();
        match body.partial_success {
            Some(partial) if partial.rejected_data_points > 0 => {
                let count = partial.rejected_data_points;
                let reason = partial.error_message;
                Err(failed(format!("the collector rejected {count} points: {reason}")))
            }
            _ => Ok(()),
        }
    }
}

/// Parses headers in the same format as for spans: comma-separated `name=value` pairs with percent-encoded values.
fn parse_headers(text: &str) -> HeaderMap {
    let header = |pair: &str| {
        let (name, value) = pair.split_once('=')?;
        let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
        let mut value = HeaderValue::from_str(&value).ok()?;
        value.set_sensitive(true);
        Some((name.trim().parse::<HeaderName>().ok()?, value))
    };
    text.split(',').filter_map(header).collect()
}

/// Parses the export interval from milliseconds. Clamps it to between a second and an hour; the default is a minute.
fn parse_interval(text: &str) -> Duration {
    let millis = text.trim().parse::<u64>().unwrap_or(60_000);
    Duration::from_millis(millis.clamp(1_000, 3_600_000))
}

/// Returns the current time in microseconds since the Unix epoch.
fn now() -> i64 {
    SystemClock::default().now().unix_micros()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_parsed_as_for_spans_and_never_shown() {
        let parsed = parse_headers("Authorization=Basic%20aHVudGVyMg==, x-scope = edge ,nothing,b d=1");
        assert_eq!(parsed.len(), 2, "{parsed:?}");
        assert_eq!(parsed["authorization"], "Basic aHVudGVyMg==");
        assert_eq!(parsed["x-scope"], "edge");
        assert!(!format!("{parsed:?}").contains("aHVud"), "{parsed:?}");
    }

    #[test]
    fn the_interval_defaults_to_a_minute_and_is_clamped() {
        let seconds = ["", "soon", "15000", "0", "99999999999"].map(|text| parse_interval(text).as_secs());
        assert_eq!(seconds, [60, 60, 15, 1, 3600]);
    }
}
