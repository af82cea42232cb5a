//! Exports spans to an OTLP collector in batches, on a separate thread, with a flush at shutdown.

use std::{thread, time::Duration};

use kailash_core::{Error, ErrorKind, Result};
use opentelemetry::{KeyValue, trace::TracerProvider};
use opentelemetry_otlp::{
    OTEL_EXPORTER_OTLP_TRACES_ENDPOINT, Protocol, SpanExporter, WithExportConfig, WithHttpConfig,
};
use opentelemetry_sdk::{Resource, resource::ResourceBuilder, trace::SdkTracerProvider};
use reqwest::blocking;
use tracing::Subscriber;
use tracing_subscriber::{
    Layer,
    filter::{LevelFilter, Targets},
    registry::LookupSpan,
};

use super::{NODES, PEERS, RUNS, TASKS};
use crate::{
    config::{Endpoint, TelemetrySection},
    http_client::client_builder,
};

/// The timeout of one request to the collector.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for the shutdown of the exporter.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends spans until it is shut down.
pub struct Exporter(SdkTracerProvider);

impl Exporter {
    /// Flushes the remaining spans and stops the exporter. Blocks for a few seconds at most.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `otlp.flush`, if the collector did not accept the spans in time.
    pub fn shut_down(self) -> Result<()> {
        // Only the flush reports whether the collector accepted the spans. Its timeout is 5 s.
        let flushed = self.0.force_flush();
        flushed.and(self.0.shutdown_with_timeout(SHUTDOWN_TIMEOUT)).map_err(|error| {
            let message = format!("the last spans did not reach the collector: {error}");
            Error::new(ErrorKind::Unavailable, "otlp.flush", message)
        })
    }
}

/// Returns the OpenTelemetry resource for spans and metrics.
pub(crate) fn resource(section: &TelemetrySection) -> ResourceBuilder {
    Resource::builder()
        .with_service_name(section.service_name.clone())
        .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
}

/// Returns the full URL for one signal, if the standard `variable` holds one.
pub(crate) fn signal_url(variable: &str) -> Option<String> {
    std::env::var(variable).ok()?.trim().parse::<Endpoint>().ok().map(String::from)
}

/// Builds the client that posts spans.
fn client(section: &TelemetrySection) -> Result<blocking::Client> {
    let failed = |message: String| Error::new(ErrorKind::Internal, "otlp.start", message);
    let builder = blocking::ClientBuilder::from(client_builder(section.otlp_ca_file.as_deref(), false)?);
    // A blocking client cannot be built on a thread of an async runtime.
    let building = thread::Builder::new().spawn(move || builder.timeout(REQUEST_TIMEOUT).build());
    let built = building.map_err(|error| failed(error.to_string()))?.join();
    built
        .map_err(|_| failed("building the client panicked".to_owned()))?
        .map_err(|error| failed(error.to_string()))
}

/// Returns the layer that exports Kailash's spans to `endpoint`, and the handle that flushes it.
///
/// # Errors
/// Kind `Internal`, code `otlp.start`, if the thread or the client cannot be created; an unusable `otlp_ca_file`.
pub fn export<S>(endpoint: &Endpoint, section: &TelemetrySection) -> Result<(impl Layer<S>, Exporter)>
where
    S: Subscriber + for<'s> LookupSpan<'s>,
{
    let exporter = SpanExporter::builder()
        .with_http()
        .with_http_client(client(section)?)
        .with_protocol(Protocol::HttpBinary)
        .with_endpoint(signal_url(OTEL_EXPORTER_OTLP_TRACES_ENDPOINT).unwrap_or_else(|| endpoint.traces()))
        .with_timeout(REQUEST_TIMEOUT)
        .build()
        .map_err(|error| Error::new(ErrorKind::Internal, "otlp.start", error.to_string()))?;
    let resource = resource(section).build();
    let provider = SdkTracerProvider::builder().with_resource(resource).with_batch_exporter(exporter).build();
    let layer = tracing_opentelemetry::layer()
        .with_location(false)
        .with_threads(false)
        .with_target(false)
        .with_level(false)
        .with_tracked_inactivity(false)
        .with_context_activation(false)
        .with_tracer(provider.tracer("kailash"));
    // Exclude the spans of other crates: those of the exporter's own requests would cause an endless loop.
    let targets =
        Targets::new().with_targets([RUNS, NODES, PEERS, TASKS].map(|target| (target, LevelFilter::DEBUG)));
    Ok((layer.with_filter(targets), Exporter(provider)))
}
