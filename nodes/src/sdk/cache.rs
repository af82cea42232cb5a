//! `SDKCache`: a cache that one node keeps for one run, as a node of the SDK has it.
//!
//! What it holds is one value in the host's cache, under a key that no other node and no other run has.

use std::time::Duration;

use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Text, Value,
    exec::Timestamp,
    node::{Body, BuildContext, Context, Effect, Input, Inputs, Output, Outputs, Spec},
    value,
};

use super::parameter::{number, text};
use crate::{operation, ops::Cache};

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
/// How long a run's cache is kept after its last use.
const KEPT: Duration = Duration::from_secs(86_400);
/// The most values that a pattern finds.
const MOST: usize = 1000;

const OUTPUTS: [(&str, Kind, &str); 18] = [
    ("success", Kind::Bool, "True."),
    ("key", Kind::Text, "The key with its tenant and namespace."),
    ("value", Kind::Any, "The value that was found, null if there is none."),
    ("hit", Kind::Bool, "Whether there was a value."),
    ("version", Kind::Int, "How often the key was set."),
    ("ttl_remaining", Kind::Number, "Seconds for which the value is kept; -1 until the run ends."),
    ("deleted", Kind::Bool, "Whether there was a value to delete."),
    ("exists", Kind::Bool, "Whether there is a value."),
    ("cleared_count", Kind::Int, "How many values were cleared."),
    ("stats", Kind::Map, "What this node has done so far."),
    ("values", Kind::Map, "The values that were found, by key."),
    ("hits", Kind::Int, "How many keys had a value."),
    ("total_keys", Kind::Int, "How many keys were given."),
    ("set_count", Kind::Int, "How many values were set."),
    ("count", Kind::Int, "How many values a pattern found."),
    ("pattern", Kind::Text, "The pattern with its namespace."),
    ("backend_used", Kind::Text, "`memory`."),
    ("operation_time", Kind::Number, "How long it took, in seconds."),
];

pub(super) fn spec() -> Spec {
    Spec::new("SDKCache", "sdk", "Remembers values by key, for one node and one run.")
        .inputs([
            Input::required(
                "operation",
                Kind::Text,
                "Get, set, delete, exists, clear, stats, get_pattern, mget or mset.",
            ),
            Input::optional("key", Kind::Text, "The key; for get, set, delete and exists."),
            Input::optional("value", Kind::Any, "The value; for set."),
            Input::optional("keys", Kind::List, "The keys; for mget."),
            Input::optional("values", Kind::Map, "The values by key; for mset."),
            Input::optional("pattern", Kind::Text, "Which keys, with `*` and `?`; for get_pattern."),
            Input::with_default(
                "ttl",
                Kind::Number,
                3600,
                "Seconds for which a value is kept; 0 for as long as the run takes.",
            ),
            Input::with_default("namespace", Kind::Text, "", "Keys of different namespaces don't meet."),
            Input::with_default("tenant_id", Kind::Text, "", "Keys of different tenants don't meet."),
            Input::optional("expected_version", Kind::Int, "The version that the key must have; for set."),
            Input::with_default(
                "max_memory_items",
                Kind::Int,
                10_000,
                "The most values; the oldest goes first.",
            ),
        ])
        .outputs(OUTPUTS.map(|(name, kind, doc)| Output::new(name, kind, doc)))
        .effect(Effect::Idempotent)
        .host_local()
}

pub(super) fn build(cx: &BuildContext<'_>) -> Result<Body> {
    let cache = cx.services.get::<Cache>().cloned().unwrap_or_default();
    Ok(Body::inline(move |inputs, cx| run(&cache, inputs, cx).map(Into::into)))
}

/// What a node remembers.
struct Memory {
    /// Values with `until` (milliseconds since the epoch, or null) and `version`, by key; the oldest first.
    entries: Map,
    /// How often it did what.
    counts: Map,
}

impl Memory {
    fn count(&mut self, name: &str, by: usize) {
        let before = self.counts.get(name).and_then(Value::as_u64).unwrap_or(0);
        self.counts.insert(name, before + by as u64);
    }

    fn forget_old(&mut self, now: Timestamp) {
        let now = now.unix_millis();
        self.entries
            .retain(|_, entry| entry.get("until").and_then(Value::as_i64).is_none_or(|until| now < until));
    }

    fn value(&self, key: &str) -> Option<Value> {
        self.entries.get(key).and_then(|entry| entry.get("value")).cloned()
    }

    fn version(&self, key: &str) -> u64 {
        self.entries.get(key).and_then(|entry| entry.get("version")).and_then(Value::as_u64).unwrap_or(0)
    }

    fn set(&mut self, key: Text, value: Value, until: Option<i64>, most: usize) -> u64 {
        let version = self.version(&key) + 1;
        self.entries.remove(&key);
        while self.entries.len() >= most.max(1) {
            let Some(oldest) = self.entries.keys().next().cloned() else { break };
            self.entries.remove(&oldest);
            self.count("evictions", 1);
        }
        self.entries.insert(key, value!({"value": value, "until": until, "version": version}));
        self.count("sets", 1);
        version
    }
}

fn run(cache: &Cache, mut inputs: Inputs, cx: &Context) -> Result<Outputs> {
    let began = cx.clock().monotonic();
    let unit = cx.unit();
    // The same node has the same cache in every turn of a cycle.
    let path: Vec<&str> = unit.path.iter().map(|step| step.node.as_str()).collect();
    let place = Text::from(format!("{} {}", unit.run, path.join("/")));
    let kept = cache.load(&NAMESPACE.into(), &place).unwrap_or_default();
    let part = |name: &str| kept.get(name).and_then(Value::as_map).cloned().unwrap_or_default();
    let mut memory = Memory { entries: part("entries"), counts: part("counts") };
    memory.forget_old(cx.clock().now());
    let answer = answer(&mut memory, &mut inputs, cx.clock().now())?;
    let kept = value!({"entries": (memory.entries), "counts": (memory.counts)});
    cache.store(&NAMESPACE.into(), &place, kept, KEPT);
    let mut outputs = Outputs::none(OUTPUTS.len());
    for (at, (name, ..)) in OUTPUTS.iter().enumerate() {
        if let Some(value) = answer.get(name) {
            outputs.set(at, value.clone());
        }
    }
    outputs.set(0, true);
    outputs.set(16, "memory");
    outputs.set(17, cx.clock().monotonic().saturating_since(began).as_secs_f64());
    Ok(outputs)
}

fn answer(memory: &mut Memory, inputs: &mut Inputs, now: Timestamp) -> Result<Value> {
    let operation = inputs.text(0)?;
    operation::check("cache.operation", &operation, OPERATIONS)?;
    let scope: Vec<Text> =
        [8, 7].into_iter().filter_map(|at| text(inputs, at)).filter(|part| !part.is_empty()).collect();
    let full = |key: &str| {
        let parts = scope.iter().map(Text::as_str).chain([key]);
        Text::from(parts.collect::<Vec<_>>().join(":"))
    };
    let needed = |name: &str| operation::needs("cache.input", &operation, name);
    let key = text(inputs, 1).map(|key| full(&key)).ok_or_else(|| needed("key"));
    let ttl = number(inputs, 6, 3600.0);
    let until =
        (ttl > 0.0).then(|| now.after(Duration::try_from_secs_f64(ttl).unwrap_or(KEPT)).unix_millis());
    let most = inputs.int(10)?.and_then(|most| usize::try_from(most).ok()).unwrap_or(10_000);
    Ok(match operation.as_str() {
        "get" => {
            let key = key?;
            let value = memory.value(&key);
            memory.count(if value.is_some() { "hits" } else { "misses" }, 1);
            let version = Some(memory.version(&key)).filter(|version| *version > 0);
            value!({"hit": (value.is_some()), "value": value, "key": key, "version": version})
        }
        "set" => {
            let key = key?;
            let value = inputs.take(2).filter(|value| !value.is_null()).ok_or_else(|| needed("value"))?;
            if let Some(expected) = inputs.int(9)? {
                let version = memory.version(&key);
                if u64::try_from(expected).ok() != Some(version) || version == 0 {
                    let message = format!("`{key}` has version {version}, not {expected}");
                    return Err(Error::new(ErrorKind::Conflict, "cache.version", message));
                }
            }
            let version = memory.set(key.clone(), value, until, most);
            let left = if ttl > 0.0 { ttl } else { -1.0 };
            value!({"key": key, "ttl_remaining": left, "version": version})
        }
        "delete" => {
            let key = key?;
            let deleted = memory.entries.remove(&key).is_some();
            memory.count("deletes", usize::from(deleted));
            value!({"key": key, "deleted": deleted})
        }
        "exists" => {
            let key = key?;
            value!({"exists": (memory.entries.contains_key(&key)), "key": key})
        }
        "clear" => {
            let (before, prefix) = (memory.entries.len(), full(""));
            memory.entries.retain(|key, _| !key.starts_with(prefix.as_str()));
            value!({"cleared_count": (before - memory.entries.len())})
        }
        "stats" => stats(memory),
        "get_pattern" => {
            let pattern = full(&text(inputs, 5).ok_or_else(|| needed("pattern"))?);
            let fits = |key: &&Text| fast_glob::glob_match(pattern.as_str(), key.as_str());
            let found: Vec<Text> = memory.entries.keys().filter(fits).take(MOST).cloned().collect();
            let values: Map =
                found.into_iter().filter_map(|key| Some((key.clone(), memory.value(&key)?))).collect();
            value!({"count": (values.len()), "values": values, "pattern": pattern})
        }
        "mget" => {
            let keys = inputs.take(3).and_then(|keys| keys.into_list().ok()).ok_or_else(|| needed("keys"))?;
            let names = keys.iter().filter_map(Value::as_str).map(full);
            let values: Map = names.filter_map(|key| Some((key.clone(), memory.value(&key)?))).collect();
            memory.count("hits", values.len());
            memory.count("misses", keys.len() - values.len());
            value!({"hits": (values.len()), "values": values, "total_keys": (keys.len())})
        }
        _ => {
            let values = inputs.take(4).and_then(|values| values.into_map().ok());
            let values = values.filter(|values| !values.is_empty()).ok_or_else(|| needed("values"))?;
            let count = values.len();
            for (key, value) in values {
                memory.set(full(&key), value, None, most);
            }
            value!({"set_count": count, "total_keys": count})
        }
    })
}

fn stats(memory: &Memory) -> Value {
    let names = ["hits", "misses", "sets", "deletes", "evictions", "cas_successes", "cas_failures"];
    let count = |name: &str| memory.counts.get(name).and_then(Value::as_u64).unwrap_or(0);
    let mut stats: Map = names.into_iter().map(|name| (name.into(), count(name).into())).collect();
    let bytes =
        memory.entries.keys().filter_map(|key| memory.value(key)?.to_json().ok()).map(|json| json.len());
    stats.insert("memory_size_bytes", bytes.sum::<usize>());
    stats.insert("memory_items", memory.entries.len());
    stats.insert("redis_connected", false);
    let reads = count("hits") + count("misses");
    stats.insert("hit_rate", if reads > 0 { count("hits") as f64 / reads as f64 } else { 0.0 });
    value!({"stats": stats})
}
