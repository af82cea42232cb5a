//! The query parameters of the routes of edge data.

use std::time::Duration;

use kailash_core::{Error, Result, Text};
use kailash_edge::data::{AccessOptions, DataConsistency, KeyRange};
use schemars::{JsonSchema, Schema};
use serde::Deserialize;
use serde_json::json;

/// The number of entries or conflicts in a page without a `limit`.
const DEFAULT_PAGE_SIZE: usize = 100;

/// The longest wait for other hosts that a request may ask for.
const MAX_TIMEOUT_MS: u64 = 60_000;

/// How long a sync or a new replica may take without `timeout_ms`. It is below the idle timeouts of common proxies.
const DEFAULT_TRANSFER_MS: u64 = 20_000;

const CONSISTENCY: &str = "\
The guarantee. The default is `causal` with a `token`, `bounded_staleness` with `max_staleness_ms`, and else \
`eventual`.";

const TOKEN: &str = "For `causal`: the `token` of the caller's last access to this collection, on any host.";

fn describe_timeout(schema: &mut Schema) {
    schema.insert("description".into(), "How long to wait for other hosts.".into());
    schema.insert("maximum".into(), MAX_TIMEOUT_MS.into());
    schema.insert("default".into(), json!(AccessOptions::default().timeout.as_millis()));
}

fn describe_staleness(schema: &mut Schema) {
    let text =
        "For `bounded_staleness`: the read has every write that was acknowledged longer ago than this.";
    schema.insert("description".into(), text.into());
    schema.insert("maximum".into(), u32::MAX.into());
    schema.insert("default".into(), json!(AccessOptions::default().max_staleness.as_millis()));
}

/// Replaces the key of the path. URL parsers remove these two segments from a path, even if they are percent-encoded.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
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
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReadEntryQuery {
    pub(super) key: Option<DotKey>,
    #[schemars(description = CONSISTENCY)]
    consistency: Option<DataConsistency>,
    #[schemars(transform = describe_staleness)]
    max_staleness_ms: Option<u32>,
    #[serde(default)]
    #[schemars(description = TOKEN)]
    token: Text,
    #[schemars(transform = describe_timeout)]
    timeout_ms: Option<u64>,
}

impl ReadEntryQuery {
    pub(super) fn options(&self) -> Result<AccessOptions> {
        access_options(self.consistency, self.max_staleness_ms, &self.token, self.timeout_ms)
    }
}

/// The parameters for listing entries.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListEntriesQuery {
    /// Only keys with this prefix.
    #[serde(default)]
    prefix: Text,
    /// Only keys that sort after this one: `next` of the previous page.
    #[serde(default)]
    after: Text,
    /// The maximum number of results. A page with large values has fewer.
    #[schemars(range(min = 1, max = KeyRange::MAX_LIMIT), extend("default" = DEFAULT_PAGE_SIZE))]
    limit: Option<usize>,
    #[schemars(description = CONSISTENCY)]
    consistency: Option<DataConsistency>,
    #[schemars(transform = describe_staleness)]
    max_staleness_ms: Option<u32>,
    #[serde(default)]
    #[schemars(description = TOKEN)]
    token: Text,
    #[schemars(transform = describe_timeout)]
    timeout_ms: Option<u64>,
}

impl ListEntriesQuery {
    pub(super) fn into_parts(self) -> Result<(KeyRange, AccessOptions)> {
        let options = access_options(self.consistency, self.max_staleness_ms, &self.token, self.timeout_ms)?;
        Ok((key_range(self.prefix, self.after, self.limit)?, options))
    }
}

/// The parameters for listing conflicts.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListConflictsQuery {
    /// Only keys with this prefix.
    #[serde(default)]
    prefix: Text,
    /// Only keys that sort after this one: `next` of the previous page.
    #[serde(default)]
    after: Text,
    /// The maximum number of results. A page with large values has fewer.
    #[schemars(range(min = 1, max = KeyRange::MAX_LIMIT), extend("default" = DEFAULT_PAGE_SIZE))]
    limit: Option<usize>,
}

impl ListConflictsQuery {
    /// Like [`Self::into_range`], with the largest page as the default.
    #[cfg(feature = "sql")]
    pub(crate) fn into_widest_range(self) -> Result<KeyRange> {
        key_range(self.prefix, self.after, self.limit.or(Some(KeyRange::MAX_LIMIT)))
    }

    pub(crate) fn into_range(self) -> Result<KeyRange> {
        key_range(self.prefix, self.after, self.limit)
    }
}

/// The parameters of a write.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct WriteEntryQuery {
    pub(super) key: Option<DotKey>,
    #[schemars(description = CONSISTENCY)]
    consistency: Option<DataConsistency>,
    #[serde(default)]
    #[schemars(description = TOKEN)]
    token: Text,
    /// The number of other replicas to wait for. If time runs out, the write still succeeds; see `replication`.
    #[serde(default)]
    #[schemars(range(max = u32::MAX))]
    wait_for_replicas: u32,
    #[schemars(transform = describe_timeout)]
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
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TransferQuery {
    /// How long to wait for other hosts.
    #[schemars(range(max = MAX_TIMEOUT_MS), extend("default" = DEFAULT_TRANSFER_MS))]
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
