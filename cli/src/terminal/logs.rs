//! Sets up logging to stderr, and span export for hosts and workers.

mod fields;
mod json_lines;
mod uplink;

use kailash_core::{Error, Result};
use kailash_host::lifecycle::Host;
use kailash_host_base::config::{LogFormat, TelemetrySection};
use tracing_subscriber::{
    EnvFilter, Layer, Registry,
    filter::{LevelFilter, filter_fn},
    fmt::format::{FmtSpan, JsonFields},
    layer::SubscriberExt,
    util::SubscriberInitExt,
};

use self::{fields::LogFields, json_lines::MaskedJsonLines, uplink::UplinkLayer};
use crate::terminal::{
    term::{TermPainter, err},
    warning::warn,
};

/// The filters for `-v` and `-vv`.
const INFO_FILTER: &str = "info,openraft=error";
const DEBUG_FILTER: &str = "info,openraft=error,kailash=debug,kailash_core=debug,kailash_runtime=debug,kailash_nodes=debug,kailash_edge=debug";

/// The filter for `-vvv`. A target is a prefix, so this covers all Kailash crates. Traces of libraries would drown them
/// out.
const TRACE_FILTER: &str = "info,openraft=error,kailash=trace";

/// What `-v` adds outside hosts and workers, which have too many runs for it.
const RUN_SPANS_FILTER: &str = "kailash::run=debug,kailash::node=debug";

/// The default filter: warnings that data is probably not what a workflow expects, and what the processes of nodes print.
const DEFAULT_FILTER: &str = "off,kailash::data=warn,kailash::print=info,kailash::python=info";

/// OpenTelemetry's variables for the address of a collector.
const OTLP_ENDPOINTS: [&str; 3] = [
    "OTEL_EXPORTER_OTLP_ENDPOINT",
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    "OTEL_EXPORTER_OTLP_METRICS_ENDPOINT",
];

/// Starts logging with the filter from RUST_LOG or `-v`. Without either, logs only warnings about data.
pub(crate) fn init(verbose: u8) {
    let filter = match requested_filter(verbose) {
        Some(filter) if verbose == 1 && filter == INFO_FILTER => format!("{filter},{RUN_SPANS_FILTER}"),
        filter => filter.unwrap_or_else(|| DEFAULT_FILTER.to_owned()),
    };
    let logs =
        tracing_subscriber::fmt().with_env_filter(EnvFilter::builder().parse_lossy(without_noise(&filter)));
    let logs = logs.fmt_fields(LogFields { is_brief: true }).with_span_events(FmtSpan::CLOSE);
    logs.with_writer(err).with_ansi(TermPainter::stderr().is_enabled()).init();
}

/// Returns the filter selected by RUST_LOG or `-v`, if any.
fn requested_filter(verbose: u8) -> Option<String> {
    match (std::env::var("RUST_LOG"), verbose) {
        (Ok(filter), _) if !filter.is_empty() => Some(with_level_aliases(&filter)),
        (_, 0) => None,
        (_, 1) => Some(INFO_FILTER.to_owned()),
        (_, 2) => Some(DEBUG_FILTER.to_owned()),
        _ => Some(TRACE_FILTER.to_owned()),
    }
}

/// Silences async-opcua, unless `filter` names it. It logs several errors for each one that its node reports.
fn without_noise(filter: &str) -> String {
    format!("opcua=off,{filter}")
}

/// Reads the level `warning` as `warn`.
fn with_level_aliases(filter: &str) -> String {
    let directives = filter.split(',').map(|directive| {
        let (target, level) = directive.split_at(directive.rfind('=').map_or(0, |offset| offset + 1));
        format!("{target}{}", if level.eq_ignore_ascii_case("warning") { "warn" } else { level })
    });
    directives.collect::<Vec<_>>().join(",")
}

/// Returns whether `directive` is a lone word that is neither a level nor one of our targets.
fn is_unknown_word(directive: &str) -> bool {
    directive.chars().all(char::is_alphabetic)
        && directive != "kailash"
        && directive.parse::<LevelFilter>().is_err()
}

/// Checks the log filter of the config. Its warnings bypass the log, which the filter may silence.
///
/// # Errors
/// Same as [`filter`].
pub(crate) fn check_filter(section: &TelemetrySection) -> Result<()> {
    for word in with_level_aliases(&section.log).split(',').filter(|word| is_unknown_word(word)) {
        let levels = "off, error, warn, info, debug or trace";
        warn(&format!("`{word}` in `telemetry.log` selects only a target of that name; a level is {levels}"))
            .ok();
    }
    filter(section).map(drop)
}

/// Parses the log filter of the config.
///
/// # Errors
/// Kind `Invalid`, code `config.log`, for an invalid filter.
fn filter(section: &TelemetrySection) -> Result<EnvFilter> {
    EnvFilter::builder().parse(without_noise(&with_level_aliases(&section.log))).map_err(|error| {
        Error::invalid("config.log", format!("`{}` is not a valid log filter: {error}", section.log))
            .at("telemetry.log")
            .with_hint("use a level such as `info` or `warn`, or levels per target: `warn,kailash=debug`")
    })
}

/// Owns the span exporter of a host. Shut it down after everything else.
#[must_use = "spans that are not flushed are lost"]
pub(crate) struct TelemetryGuard {
    uplink: UplinkLayer,
    #[cfg(feature = "otlp")]
    exporter: Option<kailash_host_base::trace::Exporter>,
}

impl TelemetryGuard {
    /// Starts logging with the filter from RUST_LOG or `-v`, or else from the config.
    ///
    /// # Errors
    /// Same as [`filter`].
    pub(crate) fn init(section: &TelemetrySection, verbose: u8) -> Result<Self> {
        let filter = match requested_filter(verbose) {
            Some(filter) => EnvFilter::builder().parse_lossy(without_noise(&filter)),
            None => filter(section)?,
        };
        // A span that passes the filter is also logged as a line when it closes.
        let lines = tracing_subscriber::fmt::layer().with_writer(err).with_span_events(FmtSpan::CLOSE);
        let lines: Box<dyn Layer<Registry> + Send + Sync> = match section.log_format {
            LogFormat::Text => {
                let lines = lines.fmt_fields(LogFields { is_brief: false });
                lines.with_ansi(TermPainter::stderr().is_enabled()).with_filter(filter).boxed()
            }
            LogFormat::Json => {
                let lines = lines
                    .with_writer(|| MaskedJsonLines(err()))
                    .json()
                    .flatten_event(true)
                    .with_span_list(false);
                lines.fmt_fields(JsonFields::new()).with_filter(filter).boxed()
            }
        };
        let uplink = UplinkLayer::default();
        let warnings = filter_fn(UplinkLayer::is_wanted).with_max_level_hint(LevelFilter::WARN);
        let logs = Registry::default().with(lines).with(uplink.clone().with_filter(warnings));
        #[cfg(feature = "otlp")]
        {
            let exported = section.otlp_endpoint.as_ref();
            let exported =
                exported.map(|endpoint| kailash_host_base::trace::export(endpoint, section)).transpose();
            let failure = exported.as_ref().err().cloned();
            let (layer, exporter) = exported.ok().flatten().unzip();
            logs.with(layer).init();
            if let Some(error) = failure {
                tracing::error!(target: "kailash::cli::logs", %error, "cannot export spans");
            }
            warn_of_ignored_endpoint(section);
            Ok(Self { uplink, exporter })
        }
        #[cfg(not(feature = "otlp"))]
        {
            logs.init();
            warn_of_ignored_endpoint(section);
            Ok(Self { uplink })
        }
    }

    /// Sends warnings and errors to the hub of `host`, if it is a device.
    pub(crate) fn forward_warnings(&self, host: &Host) {
        self.uplink.connect(host.device.as_ref());
    }

    /// Flushes the remaining spans.
    pub(crate) fn shutdown(self) {
        self.uplink.connect(None);
        #[cfg(feature = "otlp")]
        if let Some(exporter) = self.exporter
            && let Err(error) = exporter.shut_down()
        {
            tracing::warn!(target: "kailash::cli::logs", %error, "cannot flush the remaining spans");
        }
    }
}

fn warn_of_ignored_endpoint(section: &TelemetrySection) {
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    if let (Some(variable), None) = (OTLP_ENDPOINTS.into_iter().find(is_set), &section.otlp_endpoint) {
        let hint = match cfg!(feature = "otlp") {
            true => {
                "export needs an HTTP URL in OTEL_EXPORTER_OTLP_ENDPOINT, no protocol `grpc` and no OTEL_SDK_DISABLED"
            }
            false => "build Kailash with the feature `otlp`",
        };
        tracing::warn!(
            target: "kailash::cli::logs", variable,
            hint,
            "the OTLP endpoint variable is ignored: neither spans nor metrics are sent"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_distinguished_from_other_words() {
        assert_eq!(with_level_aliases("WARNING,a=warning,warning=info"), "warn,a=warn,warning=info");
        for word in ["verbose", "INFO", "kailash", "kailash::run", "hyper=debug"] {
            assert_eq!(is_unknown_word(word), word == "verbose", "{word}");
        }
    }

    #[test]
    fn invalid_config_filter_is_rejected() {
        let section = |log: &str| TelemetrySection { log: log.into(), ..TelemetrySection::default() };
        assert!(filter(&section("warn,kailash_runtime=debug")).is_ok());
        let error = filter(&section("kailash=loud")).unwrap_err();
        assert_eq!((error.code(), error.place()), ("config.log", Some("telemetry.log")));
    }
}
