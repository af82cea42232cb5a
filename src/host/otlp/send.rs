//! Sends everything that a host counts to an OTLP collector, now and then and when the host stops.
//!
//! Sums and counts go on from when the host began: what the collector missed is in what it takes next, so nothing waits here.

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
use crate::host::{
    Metrics,
    client::{cause, client},
    config::TelemetrySection,
    supervise::{Policy, Supervisor},
    trace::{resource, signal_url},
    unusable::UnusableFiles,
};

/// The standard variable that says whither metrics go; `none` for nowhere.
const EXPORTER: &str = "OTEL_METRICS_EXPORTER";

/// The standard variable that says how many milliseconds are between two sends.
const INTERVAL: &str = "OTEL_METRIC_EXPORT_INTERVAL";

/// How long the last send may take: less than a task of the host has to stop.
const LAST: Duration = Duration::from_secs(4);

/// Who sends what to whom.
#[derive(Clone)]
struct Sender {
    client: Client,
    url: Url,
    headers: HeaderMap,
    resource: Resource,
    metrics: Metrics,
    /// When the host began, in microseconds since the Unix epoch.
    began: i64,
    every: Duration,
}

/// Sends what `metrics` tell of the host `id` to the collector that `section` names, if it does, until the supervisor stops.
///
/// # Errors
/// Kind `Invalid`, code `config.otlp`, for an endpoint that cannot be asked; no HTTP client.
pub(in crate::host) fn begin(
    section: &TelemetrySection,
    id: &str,
    metrics: &Metrics,
    supervisor: &mut Supervisor,
    unusable: &UnusableFiles,
) -> Result<()> {
    let Some(endpoint) = &section.otlp_endpoint else { return Ok(()) };
    // Some collectors take spans alone.
    if env::var(EXPORTER).is_ok_and(|exporter| exporter == "none") {
        return Ok(());
    }
    let url = signal_url(OTEL_EXPORTER_OTLP_METRICS_ENDPOINT).unwrap_or_else(|| endpoint.metrics());
    let url = url.parse::<Url>().map_err(|error| {
        Error::invalid("config.otlp", format!("that is no URL: {error}")).at("telemetry.otlp_endpoint")
    })?;
    let told = env::var(OTEL_EXPORTER_OTLP_METRICS_HEADERS).or_else(|_| env::var(OTEL_EXPORTER_OTLP_HEADERS));
    let ca_file = section.otlp_ca_file.as_deref();
    let client = match (client(&url, ca_file), ca_file) {
        (Err(error), Some(file)) => {
            unusable.report(file, "neither spans nor metrics are sent", error);
            return Ok(());
        }
        (client, _) => client?,
    };
    let sender = Sender {
        client,
        url,
        headers: headers(&told.unwrap_or_default()),
        resource: resource(section)
            .with_attribute(KeyValue::new("service.instance.id", id.to_owned()))
            .build(),
        metrics: metrics.clone(),
        began: now(),
        every: interval(&env::var(INTERVAL).unwrap_or_default()),
    };
    supervisor.start("metrics", Policy::Restart, move |stop| sender.clone().send_all(stop));
    Ok(())
}

impl Sender {
    /// Sends everything now and then until `stop`, and once more then.
    async fn send_all(self, stop: CancellationToken) -> Result<()> {
        let mut away = false;
        while stop.run_until_cancelled(sleep(self.every)).await.is_some() {
            let Some(sent) = stop.run_until_cancelled(self.send()).await else { break };
            match &sent {
                Ok(()) if away => tracing::info!("the collector takes metrics again"),
                Ok(()) => {}
                Err(error) if away => tracing::debug!(%error, "the collector still takes no metrics"),
                Err(error) => tracing::warn!(%error, "the collector takes no metrics"),
            }
            away = sent.is_err();
        }
        match timeout(LAST, self.send()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the last metrics did not reach the collector"),
            Err(_) => tracing::warn!("the last metrics did not reach the collector in time"),
        }
        Ok(())
    }

    /// Sends everything once.
    async fn send(&self) -> Result<()> {
        let text = self.metrics.text().await?;
        let request = self.client.post(self.url.clone()).header(CONTENT_TYPE, "application/x-protobuf");
        let request = request.headers(self.headers.clone());
        let request = request.body(encode(&text, &self.resource, self.began, now()));
        let failed = |message: String| Error::new(ErrorKind::Unavailable, "otlp.metrics", message);
        let mut response = request.send().await.map_err(|error| failed(cause(&error)))?;
        if !response.status().is_success() {
            return Err(failed(format!("it answers {}", response.status())));
        }
        // Some bytes at most say what was refused; whatever is longer is not read.
        let answer = response.chunk().await.ok().flatten().unwrap_or_default();
        let answer = ExportMetricsServiceResponse::decode(answer).unwrap_or_default();
        match answer.partial_success {
            Some(partial) if partial.rejected_data_points > 0 => {
                let (count, why) = (partial.rejected_data_points, partial.error_message);
                Err(failed(format!("it refuses {count} points: {why}")))
            }
            _ => Ok(()),
        }
    }
}

/// The headers in `text`, as those of spans are told: `name=value`, with commas between them and values percent-encoded.
fn headers(text: &str) -> HeaderMap {
    let header = |pair: &str| {
        let (name, value) = pair.split_once('=')?;
        let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
        let mut value = HeaderValue::from_str(&value).ok()?;
        value.set_sensitive(true);
        Some((name.trim().parse::<HeaderName>().ok()?, value))
    };
    text.split(',').filter_map(header).collect()
}

/// How long to wait between two sends if `text` says so many milliseconds: a second to an hour, a minute if it says none.
fn interval(text: &str) -> Duration {
    let millis = text.trim().parse::<u64>().unwrap_or(60_000);
    Duration::from_millis(millis.clamp(1_000, 3_600_000))
}

/// Microseconds since the Unix epoch.
fn now() -> i64 {
    SystemClock::default().now().unix_micros()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_read_as_those_of_spans_are_and_never_shown() {
        let read = headers("Authorization=Basic%20aHVudGVyMg==, x-scope = edge ,nothing,b d=1");
        assert_eq!(read.len(), 2, "{read:?}");
        assert_eq!(read["authorization"], "Basic aHVudGVyMg==");
        assert_eq!(read["x-scope"], "edge");
        assert!(!format!("{read:?}").contains("aHVud"), "{read:?}");
    }

    #[test]
    fn metrics_are_sent_every_minute_or_as_the_variable_says_within_reason() {
        let seconds = ["", "soon", "15000", "0", "99999999999"].map(|text| interval(text).as_secs());
        assert_eq!(seconds, [60, 60, 15, 1, 3600]);
    }
}
