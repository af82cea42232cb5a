//! Validates the complete config after its layers are merged.

use std::time::Duration;

use kailash_core::{Error, Result};

use super::Config;

/// The upper bounds of counts and of durations in seconds.
const MAX_COUNT: usize = 1 << 24;
pub(super) const MAX_SECONDS: u64 = 366 * 24 * 60 * 60;

impl Config {
    /// Checks the ranges of the numbers, and that this build supports the settings.
    ///
    /// # Errors
    /// Kind `Invalid`, with every limit that is 0, or with a setting that this build does not support.
    pub fn validate(&self) -> Result<()> {
        let zeros = [
            ("http.max_body_bytes", self.http.max_body_bytes),
            ("http.max_connections", self.http.max_connections),
            ("http.max_requests", self.http.max_requests),
            ("http.max_streams_per_client", self.http.max_streams_per_client),
            ("audit.max_bytes", usize::from(self.audit.max_bytes > 0)),
            ("history.sample_days", usize::from(self.history.sample_days > 0)),
            ("history.summary_days", usize::from(self.history.summary_days > 0)),
            ("history.max_bytes", usize::from(self.history.max_bytes > 0)),
            ("history.max_series", self.history.max_series),
            ("runs.max_suspended", self.runs.max_suspended),
            ("http.head_timeout_s", usize::from(self.http.head_timeout_s > 0)),
            ("http.body_timeout_s", usize::from(self.http.body_timeout_s > 0)),
            ("journal.keep_runs", self.journal.keep_runs),
            ("journal.cluster_bytes", usize::from(self.journal.cluster_bytes > 0)),
            ("runs.max_running", self.runs.max_running),
            ("runs.max_concurrency", self.runs.max_concurrency),
            ("flows.max_memory_bytes", usize::from(self.flows.max_memory_bytes != Some(0))),
            ("runs.max_value_bytes", usize::from(self.runs.max_value_bytes != Some(0))),
        ];
        let zeros: Vec<&str> = zeros.iter().filter(|(_, value)| *value == 0).map(|(key, _)| *key).collect();
        if !zeros.is_empty() {
            return Err(
                Error::invalid("config.zero", "a limit of 0 would allow nothing").at(zeros.join(", "))
            );
        }
        self.check_bounds()?;
        self.check_needs_of_serve()?;
        self.http.check_public_url()?;
        if self.http.require_key && self.http.trust_loopback {
            let error =
                Error::invalid("config.invalid", "`require_key` and `trust_loopback` contradict each other");
            return Err(error.at("http").with_hint("remove one of them"));
        }
        let tls = &self.identity.tls;
        if tls.certificates.is_some() != tls.key.is_some() {
            let error = Error::invalid("config.tls", "TLS needs both a certificate and its key");
            return Err(error.at("identity.tls").with_hint("set both `certificates` and `key`, or neither"));
        }
        self.distributed.validate(self.runs.runtime)?;
        self.cluster.validate(&self.identity)?;
        self.identity.validate_profile()?;
        self.disk.validate()?;
        self.placement.validate()?;
        self.data.validate()?;
        self.models.validate()?;
        self.llm.validate()?;
        self.artifacts.validate()?;
        self.functions.validate()?;
        self.validate_model_cache()?;
        self.discovery.validate()?;
        self.validate_edge()?;
        self.devices.as_ref().map_or(Ok(()), super::DevicesSection::validate)?;
        self.monitor.validate()?;
        for (name, schedule) in &self.schedules {
            schedule.times().map_err(|error| error.at(format!("schedules.{name}")))?;
        }
        self.telemetry.validate()
    }

    /// Rejects the settings that a build without the feature `serve` would ignore.
    fn check_needs_of_serve(&self) -> Result<()> {
        let settings = [
            ("edge", self.edge.is_some()),
            ("monitor.webhook", self.monitor.webhook.is_some()),
            ("discovery.mdns", self.discovery.mdns),
        ];
        for (key, is_set) in settings {
            if is_set && !cfg!(feature = "serve") {
                let error = Error::invalid("config.invalid", "this build has only the feature `cluster`");
                return Err(error.at(key).with_hint("build Kailash with the feature `serve`"));
            }
        }
        Ok(())
    }

    /// Rejects counts and durations above their upper bounds.
    fn check_bounds(&self) -> Result<()> {
        let counts = [
            ("http.max_connections", self.http.max_connections),
            ("http.max_requests", self.http.max_requests),
            ("runs.max_running", self.runs.max_running),
            ("runs.max_waiting", self.runs.max_waiting),
            ("runs.max_concurrency", self.runs.max_concurrency),
        ];
        let seconds = [
            ("host.drain_s", self.host.drain_s),
            ("host.linger_s", self.host.linger_s),
            ("cluster.stop_wait_s", self.cluster.stop_wait_s),
            ("http.head_timeout_s", self.http.head_timeout_s),
            ("http.body_timeout_s", self.http.body_timeout_s),
            ("runs.timeout_s", self.runs.timeout_s),
            ("runs.slow_start_s", self.runs.slow_start_s),
        ];
        let counts = counts.iter().filter(|(_, count)| *count > MAX_COUNT).map(|(key, _)| *key);
        let seconds = seconds.iter().filter(|(_, seconds)| *seconds > MAX_SECONDS).map(|(key, _)| *key);
        let out_of_range: Vec<&str> = counts.chain(seconds).collect();
        if out_of_range.is_empty() {
            return Ok(());
        }
        let message = format!("a count must be at most {MAX_COUNT}, and a duration at most {MAX_SECONDS} s");
        Err(Error::invalid("config.bounds", message).at(out_of_range.join(", ")))
    }

    /// Returns the time that runs and requests get to finish when the host stops.
    #[must_use]
    pub fn drain(&self) -> Duration {
        Duration::from_secs(self.host.drain_s)
    }
}
