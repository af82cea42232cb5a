//! The key of an item: how a config names it, and its form in a table of states.

#![expect(missing_docs, reason = "a comment on a variant would change the schemas of configs")]

use std::sync::Arc;

use kailash_core::{Error, Map, Result, Text, Value, comparison::plain_number, expr::Expr};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::field::ITEM;

/// The maximum size of a key. A longer one is data that was taken for a key by mistake.
const MAX_KEY_BYTES: usize = 4096;

/// One expression, several, or several by name.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected an expression, a list of them, or a map of them by name")]
pub enum KeyConfig {
    One(String),
    Several(Vec<String>),
    Named(#[schemars(with = "std::collections::BTreeMap<String, String>")] Map),
}

impl KeyConfig {
    /// Returns each expression with its name, which for a plain lookup is its last step.
    pub fn named(&self) -> Result<Vec<(Text, &str)>> {
        fn name(source: &str) -> Option<Text> {
            let is_path = source.trim().chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '.'));
            source.trim().rsplit('.').next().filter(|_| is_path).map(Text::from)
        }
        match self {
            Self::One(source) => Ok(vec![(name(source).unwrap_or_else(|| "key".into()), source)]),
            Self::Several(sources) => {
                let named = (1..).zip(sources).map(|(number, source)| {
                    (name(source).unwrap_or_else(|| format!("key{number}").into()), source.as_str())
                });
                Ok(named.collect())
            }
            Self::Named(sources) => {
                let named = sources.iter().map(|(name, source)| {
                    let not_text =
                        || Error::invalid("config.invalid", format!("`{name}` must be an expression"));
                    Ok((name.clone(), source.as_str().ok_or_else(not_text)?))
                });
                named.collect()
            }
        }
    }
}

/// A key. Short texts and numbers need no allocation, and 1 and 1.0 are the same key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Key {
    Null,
    Int(i64),
    Text(Text),
    /// Any other value, as JSON.
    Json(Text),
}

impl Key {
    pub fn new(value: Value) -> Result<Self> {
        let key = match value {
            Value::Null => Self::Null,
            Value::Str(text) => Self::Text(text),
            Value::List(parts) => {
                let parts = parts.iter().map(|part| part.as_i64().map_or_else(|| part.clone(), Value::Int));
                Self::Json(parts.collect::<Value>().to_json()?.into())
            }
            other => match other.as_i64() {
                Some(number) => Self::Int(number),
                None => Self::Json(other.to_json()?.into()),
            },
        };
        match &key {
            Self::Text(text) | Self::Json(text) if text.len() > MAX_KEY_BYTES => {
                Err(Error::invalid("state.key", format!("the key has more than {MAX_KEY_BYTES} bytes")))
            }
            _ => Ok(key),
        }
    }

    /// Returns the key of `parts` for a match with another source, in which the text `7` equals the number 7.
    pub fn for_matching(parts: impl IntoIterator<Item = Value>) -> Result<Self> {
        let mut parts: Vec<Value> =
            parts.into_iter().map(|part| part.as_str().and_then(plain_number).unwrap_or(part)).collect();
        Self::new(if parts.len() > 1 { Value::list(parts) } else { parts.pop().unwrap_or_default() })
    }

    pub fn to_value(&self) -> Value {
        match self {
            Self::Null => Value::Null,
            Self::Int(number) => Value::Int(*number),
            Self::Text(text) => text.clone().into(),
            Self::Json(json) => Value::from_json(json).unwrap_or_default(),
        }
    }
}

/// Reads the key of an item.
#[derive(Clone, Debug, Default)]
pub struct KeyReader {
    parts: Arc<[(Text, Expr)]>,
    /// Whether the keys are matched with those of another source.
    pub is_matched: bool,
}

impl KeyReader {
    pub fn new(config: Option<&KeyConfig>) -> Result<Self> {
        let named = config.map(KeyConfig::named).transpose().map_err(|error| error.at("key"))?;
        let parts = named.into_iter().flatten().map(|(name, source)| Ok((name, Expr::compile(source)?)));
        Ok(Self { parts: parts.collect::<Result<_>>().map_err(|error| error.at("key"))?, is_matched: false })
    }

    pub fn names(&self) -> impl ExactSizeIterator<Item = &Text> {
        self.parts.iter().map(|(name, _)| name)
    }

    pub fn expressions(&self) -> impl Iterator<Item = &Expr> {
        self.parts.iter().map(|(_, expression)| expression)
    }

    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    pub fn read(&self, item: &Value) -> Result<Key> {
        let values = || {
            self.expressions().map(|expression| expression.eval_item(ITEM, item)).collect::<Result<Vec<_>>>()
        };
        match &*self.parts {
            [] => Ok(Key::Null),
            _ if self.is_matched => Key::for_matching(values()?),
            [(_, only)] => Key::new(only.eval_item(ITEM, item)?),
            _ => Key::new(Value::list(values()?)),
        }
    }

    /// Returns the parts of `key` by name.
    pub fn fields(&self, key: &Key) -> impl Iterator<Item = (Text, Value)> {
        let value = key.to_value();
        let part = move |index| match value.as_list().filter(|_| self.parts.len() > 1) {
            Some(values) => values.get(index).cloned().unwrap_or_default(),
            None => value.clone(),
        };
        self.names().cloned().zip((0_usize..).map(part))
    }
}
