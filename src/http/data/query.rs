//! The query parameters of the routes of edge data.

use std::time::Duration;

use kailash_core::{Error, Result, Text};
use kailash_edge::data::{AccessOptions, DataConsistency, KeyRange};
use serde::Deserialize;

/// The number of entries or conflicts in a page without a `limit`.
pub(in crate::http) const DEFAULT_PAGE_SIZE: usize = 100;

/// The longest wait for other hosts that a request may ask for.
pub(in crate::http) const MAX_TIMEOUT_MS: u64 = 60_000;

/// How long a sync or a new replica may take without `timeout_ms`. It is below the idle timeouts of common proxies.
pub(in crate::http) const DEFAULT_TRANSFER_MS: u64 = 20_000;

/// A key that cannot be in a path. URL parsers remove these segments, even if they are percent-encoded.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) enum DotKey {
    #[serde(rename = ".")]
    One,
    #[serde(rename = "..")]
    Two,
}

/// Returns the key that a request names.
pub(super) fn entry_key(in_path: Text, in_query: Option<DotKey>) -> Text {
    match in_query {
        None => in_path,
        Some(DotKey::One) => ".".into(),
        Some(DotKey::Two) => "..".into(),
    }
}

/// The parameters for reading an entry.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct ReadEntryQuery {
    pub(super) key: Option<DotKey>,
    consistency: Option<DataConsistency>,
    max_staleness_ms: Option<u32>,
    #[serde(default)]
    token: Text,
    timeout_ms: Option<u64>,
}

impl ReadEntryQuery {
    pub(super) fn options(&self) -> Result<AccessOptions> {
        access_options(self.consistency, self.max_staleness_ms, &self.token, self.timeout_ms)
    }
}

/// The parameters for listing entries.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct ListEntriesQuery {
    #[serde(default)]
    prefix: Text,
    #[serde(default)]
    after: Text,
    limit: Option<usize>,
    consistency: Option<DataConsistency>,
    max_staleness_ms: Option<u32>,
    #[serde(default)]
    token: Text,
    timeout_ms: Option<u64>,
}

impl ListEntriesQuery {
    pub(super) fn into_parts(self) -> Result<(KeyRange, AccessOptions)> {
        let options = access_options(self.consistency, self.max_staleness_ms, &self.token, self.timeout_ms)?;
        Ok((key_range(self.prefix, self.after, self.limit)?, options))
    }
}

/// The parameters for listing conflicts.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct ListConflictsQuery {
    #[serde(default)]
    prefix: Text,
    #[serde(default)]
    after: Text,
    limit: Option<usize>,
}

impl ListConflictsQuery {
    /// Like [`Self::into_range`], with the largest page as the default.
    #[cfg(feature = "sql")]
    pub(in crate::http) fn into_widest_range(self) -> Result<KeyRange> {
        key_range(self.prefix, self.after, self.limit.or(Some(KeyRange::MAX_LIMIT)))
    }

    pub(in crate::http) fn into_range(self) -> Result<KeyRange> {
        key_range(self.prefix, self.after, self.limit)
    }
}

/// The parameters of a write.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct WriteEntryQuery {
    pub(super) key: Option<DotKey>,
    consistency: Option<DataConsistency>,
    #[serde(default)]
    token: Text,
    #[serde(default)]
    wait_for_replicas: u32,
    timeout_ms: Option<u64>,
}

impl WriteEntryQuery {
    pub(super) fn options(&self) -> Result<AccessOptions> {
        let mut options = access_options(self.consistency, None, &self.token, self.timeout_ms)?;
        options.wait_for_replicas = self.wait_for_replicas;
        Ok(options)
    }
}

/// The parameter of a request that moves entries between replicas.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct TransferQuery {
    timeout_ms: Option<u64>,
}

impl TransferQuery {
    pub(super) fn timeout(&self) -> Result<Duration> {
        timeout(self.timeout_ms.unwrap_or(DEFAULT_TRANSFER_MS))
    }
}

/// Without `consistency`, a token or a bound selects the guarantee that uses it.
fn access_options(
    consistency: Option<DataConsistency>,
    max_staleness_ms: Option<u32>,
    token: &Text,
    timeout_ms: Option<u64>,
) -> Result<AccessOptions> {
    let implied = match (token.is_empty(), max_staleness_ms) {
        (false, _) => DataConsistency::Causal,
        (true, Some(_)) => DataConsistency::BoundedStaleness,
        (true, None) => DataConsistency::Eventual,
    };
    let mut options = AccessOptions::new(consistency.unwrap_or(implied));
    options.token = token.clone();
    options.max_staleness =
        max_staleness_ms.map_or(options.max_staleness, |millis| Duration::from_millis(millis.into()));
    options.timeout = timeout_ms.map_or(Ok(options.timeout), timeout)?;
    Ok(options)
}

fn timeout(millis: u64) -> Result<Duration> {
    if millis > MAX_TIMEOUT_MS {
        let message = format!("`timeout_ms` must be at most {MAX_TIMEOUT_MS}, not {millis}");
        return Err(Error::invalid("http.query", message).at("timeout_ms"));
    }
    Ok(Duration::from_millis(millis))
}

fn key_range(prefix: Text, after: Text, limit: Option<usize>) -> Result<KeyRange> {
    let limit = limit.unwrap_or(DEFAULT_PAGE_SIZE);
    if !(1..=KeyRange::MAX_LIMIT).contains(&limit) {
        let message = format!("the page size must be from 1 to {}, not {limit}", KeyRange::MAX_LIMIT);
        return Err(Error::invalid("http.limit", message).at("limit"));
    }
    Ok(KeyRange { prefix, after, limit })
}
