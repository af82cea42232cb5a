//! `SDKCache`: a cache private to one node and one run, as in the SDK.
//!
//! Its contents are a single value in the host's cache, under a key that is unique to the node and the run.

use std::time::Duration;

use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Text, Value,
    exec::Timestamp,
    node::{Body, BuildContext, Context, Effect, Inputs, Output, Outputs, Spec},
    ports, value,
};
use kailash_nodes_kit::{
    operation,
    parameter::{number, text},
};

use crate::cache::Cache;

/// The SDK's parameters.
pub(super) const KEYS: &[&str] = &[
    "operation",
    "key",
    "value",
    "keys",
    "values",
    "pattern",
    "ttl",
    "namespace",
    "tenant_id",
    "expected_version",
    "max_memory_items",
    "backend",
    "redis_url",
    "serialization",
    "compression",
    "compression_threshold",
    "eviction_policy",
];

const OPERATIONS: &str = "get set delete exists clear stats get_pattern mget mset";
const NAMESPACE: &str = "\0sdk";
/// How long a run's cache is retained after its last use.
const RETENTION: Duration = Duration::from_secs(86_400);
/// The maximum number of values that a pattern returns.
const MAX_PATTERN_MATCHES: usize = 1000;

const OUTPUTS: [(&str, Kind, &str); 18] = [
    ("success", Kind::Bool, "True."),
    ("key", Kind::Text, "The key with its tenant and namespace."),
    ("value", Kind::Any, "The cached value, or null if there is none."),
    ("hit", Kind::Bool, "Whether the key had a value."),
    ("version", Kind::Int, "The number of times the key was set."),
    (
        "ttl_remaining",
        Kind::Number,
        "Time until the value expires, in seconds; -1 if it lasts until the run ends.",
    ),
    ("deleted", Kind::Bool, "Whether there was a value to delete."),
    ("exists", Kind::Bool, "Whether the key has a value."),
    ("cleared_count", Kind::Int, "The number of cleared values."),
    ("stats", Kind::Map, "The counters of this node's cache."),
    ("values", Kind::Map, "The matching values, by key."),
    ("hits", Kind::Int, "The number of keys that had a value."),
    ("total_keys", Kind::Int, "The number of keys in the request."),
    ("set_count", Kind::Int, "The number of values set."),
    ("count", Kind::Int, "The number of values that matched the pattern."),
    ("pattern", Kind::Text, "The pattern with its namespace."),
    ("backend_used", Kind::Text, "`memory`."),
    ("operation_time", Kind::Number, "The duration, in seconds."),
];

ports! {
    inputs In {
        OPERATION as Data: required(
            Kind::Text,
            "One of get, set, delete, exists, clear, stats, get_pattern, mget and mset.",
        ),
        KEY as Data: optional(Kind::Text, "The key; for get, set, delete and exists."),
        VALUE as Data: optional(Kind::Any, "The value; for set."),
        KEYS as Data: optional(Kind::List, "The keys; for mget."),
        VALUES as Data: optional(Kind::Map, "The values by key; for mset."),
        PATTERN as Data: optional(Kind::Text, "A key pattern with `*` and `?`; for get_pattern."),
        TTL: with_default(
            Kind::Number,
            3600,
            "Time to live of a value, in seconds; 0 for the duration of the run.",
        ),
        NAMESPACE as Data: with_default(
            Kind::Text,
            "",
            "The namespace. Keys of different namespaces are separate.",
        ),
        TENANT_ID as Data: with_default(
            Kind::Text,
            "",
            "The tenant. Keys of different tenants are separate.",
        ),
        EXPECTED_VERSION: optional(Kind::Int, "The version that the key must have; for set."),
        MAX_MEMORY_ITEMS: with_default(
            Kind::Int,
            10_000,
            "Maximum number of values; the oldest is evicted first.",
        ),
    }
}

pub(super) fn spec() -> Spec {
    Spec::new("SDKCache", "sdk", "Caches values by key, for one node and one run.")
        .ports(In)
        .outputs(OUTPUTS.map(|(name, kind, doc)| Output::new(name, kind, doc)))
        .effect(Effect::Idempotent)
        .host_local()
        .seconds(&["ttl"])
}

pub(super) fn build(cx: &BuildContext<'_>) -> Result<Body> {
    let cache = cx.services.get::<Cache>().cloned().unwrap_or_default();
    Ok(Body::inline(move |inputs, cx| run(&cache, inputs, cx).map(Into::into)))
}

/// The contents of one node's cache.
struct NodeCache {
    /// Values with `until` (milliseconds since the epoch, or null) and `version`, by key, oldest first.
    entries: Map,
    /// Operation counters, by name.
    counts: Map,
}

impl NodeCache {
    fn increment(&mut self, name: &str, amount: usize) {
        let current = self.counts.get(name).and_then(Value::as_u64).unwrap_or(0);
        self.counts.insert(name, current + amount as u64);
    }

    fn evict_expired(&mut self, now: Timestamp) {
        let now = now.unix_millis();
        self.entries.retain(|_, entry| {
            entry.get("until").and_then(Value::as_i64).is_none_or(|expires_at| now < expires_at)
        });
    }

    fn value(&self, key: &str) -> Option<Value> {
        self.entries.get(key).and_then(|entry| entry.get("value")).cloned()
    }

    fn version(&self, key: &str) -> u64 {
        self.entries.get(key).and_then(|entry| entry.get("version")).and_then(Value::as_u64).unwrap_or(0)
    }

    fn set(&mut self, key: Text, value: Value, expires_at: Option<i64>, max_entries: usize) -> u64 {
        let version = self.version(&key) + 1;
        self.entries.remove(&key);
        while self.entries.len() >= max_entries.max(1) {
            let Some(oldest) = self.entries.keys().next().cloned() else { break };
            self.entries.remove(&oldest);
            self.increment("evictions", 1);
        }
        self.entries.insert(key, value!({"value": value, "until": expires_at, "version": version}));
        self.increment("sets", 1);
        version
    }
}

fn run(cache: &Cache, mut inputs: Inputs, cx: &Context) -> Result<Outputs> {
    let started = cx.clock().monotonic();
    let unit = cx.unit();
    // A node uses the same cache in every iteration of a cycle.
    let path: Vec<&str> = unit.path.iter().map(|step| step.node.as_str()).collect();
    let store_key = Text::from(format!("{} {}", unit.run, path.join("/")));
    let stored = cache.load(&NAMESPACE.into(), &store_key).unwrap_or_default();
    let part = |name: &str| stored.get(name).and_then(Value::as_map).cloned().unwrap_or_default();
    let mut state = NodeCache { entries: part("entries"), counts: part("counts") };
    state.evict_expired(cx.clock().now());
    let mut response = execute(&mut state, &mut inputs, cx.clock().now())?.into_map().unwrap_or_default();
    let stored = value!({"entries": (state.entries), "counts": (state.counts)});
    cache.store(&NAMESPACE.into(), &store_key, stored, RETENTION);

    response.insert("success", true);
    response.insert("backend_used", "memory");
    response.insert("operation_time", cx.clock().monotonic().saturating_since(started).as_secs_f64());
    Ok(OUTPUTS.iter().map(|(name, ..)| response.get(name).cloned()).collect())
}

fn execute(state: &mut NodeCache, inputs: &mut Inputs, now: Timestamp) -> Result<Value> {
    let operation = inputs.text(In::OPERATION)?;
    operation::validate("cache.operation", &operation, OPERATIONS)?;
    let scope: Vec<Text> = [In::TENANT_ID, In::NAMESPACE]
        .into_iter()
        .filter_map(|index| text(inputs, index))
        .filter(|part| !part.is_empty())
        .collect();
    let full_key = |key: &str| {
        let parts = scope.iter().map(Text::as_str).chain([key]);
        Text::from(parts.collect::<Vec<_>>().join(":"))
    };
    let missing = |name: &str| operation::missing_input("cache.input", &operation, name);
    let key = text(inputs, In::KEY).map(|key| full_key(&key)).ok_or_else(|| missing("key"));
    let ttl = number(inputs, In::TTL, 3600.0);
    let expires_at =
        (ttl > 0.0).then(|| now.after(Duration::try_from_secs_f64(ttl).unwrap_or(RETENTION)).unix_millis());
    let max_entries = inputs
        .int(In::MAX_MEMORY_ITEMS)?
        .and_then(|max_entries| usize::try_from(max_entries).ok())
        .unwrap_or(10_000);
    Ok(match operation.as_str() {
        "get" => {
            let key = key?;
            let value = state.value(&key);
            state.increment(if value.is_some() { "hits" } else { "misses" }, 1);
            let version = Some(state.version(&key)).filter(|version| *version > 0);
            value!({"hit": (value.is_some()), "value": value, "key": key, "version": version})
        }
        "set" => {
            let key = key?;
            let value =
                inputs.take(In::VALUE).filter(|value| !value.is_null()).ok_or_else(|| missing("value"))?;
            if let Some(expected) = inputs.int(In::EXPECTED_VERSION)? {
                let version = state.version(&key);
                if u64::try_from(expected).ok() != Some(version) || version == 0 {
                    let message = format!("`{key}` has version {version}, not {expected}");
                    return Err(Error::new(ErrorKind::Conflict, "cache.version", message));
                }
            }
            let version = state.set(key.clone(), value, expires_at, max_entries);
            let remaining = if ttl > 0.0 { ttl } else { -1.0 };
            value!({"key": key, "ttl_remaining": remaining, "version": version})
        }
        "delete" => {
            let key = key?;
            let deleted = state.entries.remove(&key).is_some();
            state.increment("deletes", usize::from(deleted));
            value!({"key": key, "deleted": deleted})
        }
        "exists" => {
            let key = key?;
            value!({"exists": (state.entries.contains_key(&key)), "key": key})
        }
        "clear" => {
            let before = state.entries.len();
            let prefix = full_key("");
            state.entries.retain(|key, _| !key.starts_with(prefix.as_str()));
            value!({"cleared_count": (before - state.entries.len())})
        }
        "stats" => stats(state),
        "get_pattern" => {
            let pattern = full_key(&text(inputs, In::PATTERN).ok_or_else(|| missing("pattern"))?);
            kailash_nodes_kit::glob::check_combinations(&pattern)?;
            let is_match = |key: &&Text| fast_glob::glob_match(pattern.as_str(), key.as_str());
            let matching: Vec<Text> =
                state.entries.keys().filter(is_match).take(MAX_PATTERN_MATCHES).cloned().collect();
            let values: Map =
                matching.into_iter().filter_map(|key| Some((key.clone(), state.value(&key)?))).collect();
            value!({"count": (values.len()), "values": values, "pattern": pattern})
        }
        "mget" => {
            let keys = inputs
                .take(In::KEYS)
                .and_then(|keys| keys.into_list().ok())
                .ok_or_else(|| missing("keys"))?;
            let names = keys.iter().filter_map(Value::as_str).map(full_key);
            let values: Map = names.filter_map(|key| Some((key.clone(), state.value(&key)?))).collect();
            state.increment("hits", values.len());
            state.increment("misses", keys.len() - values.len());
            value!({"hits": (values.len()), "values": values, "total_keys": (keys.len())})
        }
        _ => {
            let values = inputs.take(In::VALUES).and_then(|values| values.into_map().ok());
            let values = values.filter(|values| !values.is_empty()).ok_or_else(|| missing("values"))?;
            let count = values.len();
            for (key, value) in values {
                state.set(full_key(&key), value, None, max_entries);
            }
            value!({"set_count": count, "total_keys": count})
        }
    })
}

fn stats(state: &NodeCache) -> Value {
    let names = ["hits", "misses", "sets", "deletes", "evictions", "cas_successes", "cas_failures"];
    let count = |name: &str| state.counts.get(name).and_then(Value::as_u64).unwrap_or(0);
    let mut stats: Map = names.into_iter().map(|name| (name.into(), count(name).into())).collect();
    let bytes =
        state.entries.keys().filter_map(|key| state.value(key)?.to_json().ok()).map(|json| json.len());
    stats.insert("memory_size_bytes", bytes.sum::<usize>());
    stats.insert("memory_items", state.entries.len());
    stats.insert("redis_connected", false);
    let reads = count("hits") + count("misses");
    stats.insert("hit_rate", if reads > 0 { count("hits") as f64 / reads as f64 } else { 0.0 });
    value!({"stats": stats})
}
