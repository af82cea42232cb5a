//! The `Cache` node: stores values by key across nodes and runs.

use std::time::Duration;

use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    exec::Timestamp,
    import::SdkNode,
    node::{
        Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Restore, Role, Run, Setup,
        Spec,
    },
    ports,
    validate::Issue,
};
use kailash_nodes_kit::operation;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::cache::{Cache, ReplayedChange, too_large};

/// Stores values by key in the memory of the host, for later nodes and runs.
///
/// When the cache is full, the least recently used entry is evicted. A restart clears the cache, except that a resumed
/// run restores the values that it set.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CacheNode {
    /// The namespace of the keys. Namespaces are isolated from each other.
    #[schemars(transform = Role::Data)]
    namespace: String,
    /// The time to live of a value, in seconds. Without it, a value stays until it is evicted.
    #[serde(alias = "ttl")]
    ttl_s: Option<f64>,
}

impl Default for CacheNode {
    fn default() -> Self {
        Self { namespace: "default".into(), ttl_s: None }
    }
}

/// The names of the operations.
const OPERATIONS: &str = "get set delete exists clear get_many set_many";

#[derive(Clone, Copy, PartialEq, Eq)]
enum CacheOperation {
    Get,
    Set,
    Delete,
    Exists,
    Clear,
    GetMany,
    SetMany,
}

impl CacheOperation {
    fn parse(name: &str) -> Result<Self> {
        Ok(match name {
            "get" => Self::Get,
            "set" => Self::Set,
            "delete" => Self::Delete,
            "exists" => Self::Exists,
            "clear" => Self::Clear,
            "get_many" => Self::GetMany,
            "set_many" => Self::SetMany,
            other => return Err(operation::unknown_operation("cache.operation", other, OPERATIONS)),
        })
    }
}

ports! {
    inputs In {
        OPERATION as Data: with_default(
            Kind::Text,
            "get",
            "The operation: get, set, delete, exists, clear (the whole namespace), get_many or set_many.",
        ),
        KEY as Data: optional(Kind::Text, "The key; for get, set, delete and exists."),
        VALUE as Data: optional(Kind::Any, "The value; for set."),
        KEYS as Data: optional(Kind::List, "The keys; for get_many."),
        ITEMS as Data: optional(Kind::Map, "The values by key; for set_many."),
    }
    outputs Out {
        VALUE: new(Kind::Any, "The value that was found, null if there is none; for set, the value."),
        HIT: new(
            Kind::Bool,
            "Whether the key had a value; for get_many, whether every key had one. Absent for set, set_many and clear.",
        ),
        SUCCESS: new(Kind::Bool, "Always true."),
        VALUES: new(Kind::Map, "The values that were found, by key; for get_many."),
        MISSING: new(Kind::List, "The keys without a value; for get_many."),
        COUNT: new(Kind::Int, "The number of values that were set, found or removed."),
        ON_HIT: new(Kind::Any, "The value, if get found one."),
        ON_MISS: new(Kind::Any, "The key, if get found no value."),
    }
}

impl NodeType for CacheNode {
    fn spec() -> Spec {
        Spec::new("Cache", "operations", "Stores values by key, across nodes and runs.")
            .ports(In)
            .ports(Out)
            .effect(Effect::Idempotent)
            .host_local()
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().rewrite(crate::sdk::cache)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if let Some(seconds) = self.ttl_s
            && !Duration::try_from_secs_f64(seconds).is_ok_and(|ttl| !ttl.is_zero())
        {
            let issue = Issue::error(
                "config.seconds",
                format!("ttl_s is {seconds}, but must be a positive number of seconds"),
            );
            setup.issues.push(issue.at("config.ttl_s"));
        }
        operation::validate_configured(setup, CacheOperation::parse)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let body = CacheBody {
            cache: cx.services.get::<Cache>().cloned().unwrap_or_default(),
            namespace: self.namespace.as_str().into(),
            ttl: self.ttl_s.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()),
        };
        Ok(Body::compute_with(body))
    }
}

struct CacheBody {
    cache: Cache,
    namespace: Text,
    ttl: Option<Duration>,
}

/// The outputs by name, in the order of the spec.
#[derive(Default)]
struct CacheOutputs {
    value: Option<Value>,
    hit: Option<bool>,
    values: Option<Map>,
    missing: Option<Vec<Value>>,
    count: Option<usize>,
    on_hit: Option<Value>,
    on_miss: Option<Value>,
}

impl From<CacheOutputs> for Outputs {
    fn from(result: CacheOutputs) -> Self {
        let outputs = [
            (Out::VALUE, result.value),
            (Out::HIT, result.hit.map(Into::into)),
            (Out::SUCCESS, Some(true.into())),
            (Out::VALUES, result.values.map(Into::into)),
            (Out::MISSING, result.missing.map(Into::into)),
            (Out::COUNT, result.count.map(Into::into)),
            (Out::ON_HIT, result.on_hit),
            (Out::ON_MISS, result.on_miss),
        ];
        Outputs::of_optional(outputs)
    }
}

impl Run for CacheBody {
    fn run(&self, inputs: Inputs, _: &Context) -> Result<Outcome> {
        self.execute(inputs).map(Into::into)
    }

    fn restore(&self) -> Option<&dyn Restore> {
        Some(self)
    }
}

impl Restore for CacheBody {
    fn restore(&self, mut inputs: Inputs, at: Timestamp, cx: &Context) -> Result<()> {
        let change = ReplayedChange { run: cx.unit().run, at };
        let age = cx.clock().now().saturating_since(at);
        let ttl = match self.ttl {
            None => None,
            Some(ttl) if age < ttl => Some(ttl - age),
            // The value has expired, and the value that it replaced must not reappear.
            Some(_) => Some(Duration::ZERO),
        };
        let (mut entries, now) = self.cache.lock();
        let mut set = |key: &Text, value: Value| {
            entries.restore(&self.namespace, key, value, ttl, now, change);
        };
        match CacheOperation::parse(&inputs.text(In::OPERATION)?)? {
            CacheOperation::Set => {
                let key = key(&mut inputs)?;
                inputs.take(In::VALUE).into_iter().for_each(|value| set(&key, value));
            }
            CacheOperation::SetMany => {
                let items = inputs.map(In::ITEMS)?;
                items.iter().for_each(|(key, value)| set(key, value.clone()));
            }
            CacheOperation::Delete => {
                entries.remove_restored(&self.namespace, Some(&key(&mut inputs)?), change);
            }
            CacheOperation::Clear => entries.remove_restored(&self.namespace, None, change),
            CacheOperation::Get | CacheOperation::Exists | CacheOperation::GetMany => {}
        }
        Ok(())
    }
}

impl CacheBody {
    fn execute(&self, mut inputs: Inputs) -> Result<Outputs> {
        let operation = CacheOperation::parse(&inputs.text(In::OPERATION)?)?;
        let result = match operation {
            CacheOperation::Get => self.get(&key(&mut inputs)?),
            CacheOperation::Set => {
                let key = key(&mut inputs)?;
                let value = inputs
                    .take(In::VALUE)
                    .ok_or_else(|| operation::missing_input("cache.input", "set", "value"))?;
                self.set(&key, &value)?;
                CacheOutputs { value: Some(value), count: Some(1), ..CacheOutputs::default() }
            }
            CacheOperation::Delete => {
                let key = key(&mut inputs)?;
                let (mut entries, now) = self.cache.lock();
                let existed = entries.remove(&self.namespace, &key, now);
                CacheOutputs {
                    hit: Some(existed),
                    count: Some(usize::from(existed)),
                    ..CacheOutputs::default()
                }
            }
            CacheOperation::Exists => {
                let key = key(&mut inputs)?;
                let (entries, now) = self.cache.lock();
                CacheOutputs {
                    hit: Some(entries.contains(&self.namespace, &key, now)),
                    ..CacheOutputs::default()
                }
            }
            CacheOperation::Clear => {
                let (mut entries, now) = self.cache.lock();
                CacheOutputs { count: Some(entries.clear(&self.namespace, now)), ..CacheOutputs::default() }
            }
            CacheOperation::GetMany => {
                self.get_many(required_input(&mut inputs, In::KEYS, "keys", "get_many")?)?
            }
            CacheOperation::SetMany => {
                let items = required_input(&mut inputs, In::ITEMS, "items", "set_many")?;
                let items = items
                    .as_map()
                    .ok_or_else(|| operation::missing_input("cache.input", "set_many", "items"))?;
                items.iter().try_for_each(|(key, value)| self.set(key, value))?;
                CacheOutputs { count: Some(items.len()), ..CacheOutputs::default() }
            }
        };
        Ok(result.into())
    }

    fn get(&self, key: &Text) -> CacheOutputs {
        let (mut entries, now) = self.cache.lock();
        match entries.get(&self.namespace, key, now) {
            Some(value) => CacheOutputs {
                value: Some(value.clone()),
                hit: Some(true),
                count: Some(1),
                on_hit: Some(value),
                ..CacheOutputs::default()
            },
            None => CacheOutputs {
                value: Some(Value::Null),
                hit: Some(false),
                count: Some(0),
                on_miss: Some(key.clone().into()),
                ..CacheOutputs::default()
            },
        }
    }

    fn get_many(&self, keys: Value) -> Result<CacheOutputs> {
        let keys =
            keys.into_list().map_err(|_| operation::missing_input("cache.input", "get_many", "keys"))?;
        let mut values = Map::with_capacity(keys.len());
        let mut missing = Vec::new();
        let (mut entries, now) = self.cache.lock();
        for key in keys {
            let Value::Str(key) = key else {
                let message = format!("a key must be text, not {}", key.kind());
                return Err(Error::invalid("cache.key", message).at("keys"));
            };
            match entries.get(&self.namespace, &key, now) {
                Some(value) => drop(values.insert(key, value)),
                None => missing.push(key.into()),
            }
        }
        let hit = Some(missing.is_empty());
        let count = Some(values.len());
        Ok(CacheOutputs {
            hit,
            count,
            values: Some(values),
            missing: Some(missing),
            ..CacheOutputs::default()
        })
    }

    fn set(&self, key: &Text, value: &Value) -> Result<()> {
        let (mut entries, now) = self.cache.lock();
        if entries.set(&self.namespace, key, value.clone(), self.ttl, now) {
            return Ok(());
        }
        Err(too_large(key))
    }
}

fn key(inputs: &mut Inputs) -> Result<Text> {
    match inputs.take(In::KEY) {
        Some(Value::Str(key)) => Ok(key),
        _ => Err(Error::missing("cache.key", "this operation needs `key`").at("key")),
    }
}

fn required_input(inputs: &mut Inputs, index: usize, name: &str, operation: &str) -> Result<Value> {
    inputs
        .take(index)
        .filter(|value| !value.is_null())
        .ok_or_else(|| operation::missing_input("cache.input", operation, name))
}

#[cfg(test)]
mod tests;
