//! The key of an item: how a config names it, and its form in a table of states.

#![expect(missing_docs, reason = "a comment on a variant would change the schemas of configs")]

mod entries;
mod former;

use std::{
    cmp::Ordering,
    collections::HashMap,
    fmt::Write,
    hash::{Hash, Hasher},
    sync::Arc,
};

use kailash_core::{
    Error, Map, Result, Text, Value,
    expr::Expr,
    node::Role,
    reading::{coarse_form, matching_form},
};
use schemars::JsonSchema;
use serde::Deserialize;

pub use self::{entries::KeyEntries, former::FormerKeys};
use crate::field::ITEM;

/// The maximum size of a key. A longer one is data that was taken for a key by mistake.
const MAX_KEY_BYTES: usize = 4096;

/// One expression, several, or several by name.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected an expression, a list of them, or a map of them by name")]
#[schemars(transform = Role::Expression)]
pub enum KeyConfig {
    One(String),
    Several(Vec<String>),
    Named(#[schemars(with = "std::collections::BTreeMap<String, String>")] Map),
}

impl KeyConfig {
    /// Returns each expression with its name, which for a plain lookup is its last step. Lookups with the same last step
    /// are named by all their steps, as in `hall_id` and `machine_id`.
    ///
    /// # Errors
    /// Code `config.invalid` if two parts have the same name even so.
    pub fn named(&self) -> Result<Vec<(Text, &str)>> {
        match self {
            Self::One(source) => Ok(vec![(last_step(source).unwrap_or("key").into(), source)]),
            Self::Several(sources) => distinct_names(sources, last_step),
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

/// Returns the last step of `source`, if that is a plain lookup.
fn last_step(source: &str) -> Option<&str> {
    let is_path = source.trim().chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '.'));
    source.trim().rsplit('.').next().filter(|_| is_path)
}

/// Returns each of `sources` with its name: its `last_step`, or all its steps if another source has the same last one.
///
/// # Errors
/// Code `config.invalid` if two have the same name even so.
pub fn distinct_names(sources: &[String], last_step: fn(&str) -> Option<&str>) -> Result<Vec<(Text, &str)>> {
    let mut uses_of_step: HashMap<&str, usize> = HashMap::new();
    for step in sources.iter().filter_map(|source| last_step(source)) {
        *uses_of_step.entry(step).or_default() += 1;
    }

    let mut source_of_name = HashMap::new();
    let mut named: Vec<(Text, &str)> = Vec::new();
    for (number, source) in (1..).zip(sources) {
        let path = source.trim();
        let name: Text = match last_step(source) {
            None => format!("key{number}").into(),
            Some(step) if uses_of_step[step] > 1 => {
                path.strip_prefix("item.").unwrap_or(path).replace('.', "_").into()
            }
            Some(step) => step.into(),
        };
        if let Some(other) = source_of_name.insert(name.clone(), source) {
            let message = format!("`{other}` and `{source}` would both have the name `{name}`");
            return Err(Error::invalid("config.invalid", message)
                .with_hint(format!("name the parts, as in `{{first: {other}, second: {source}}}`")));
        }
        named.push((name, source));
    }
    Ok(named)
}

/// A key. `1`, `1.0` and `"1"` are the same key, also as a part, and `"01"` and `"1.0"` are others. A key remembers
/// whether it was written as text. Short texts and whole numbers need no allocation.
#[derive(Clone, Debug)]
pub enum Key {
    Null,
    Int(i64),
    /// A text that is not the plain spelling of a number.
    Text(Text),
    /// Any other value, as JSON.
    Json(Text),
    /// A whole number that is written as text.
    IntAsText(i64),
    /// Any other key that is not written in its matching form.
    Respelled(Arc<RespelledKey>),
}

/// A key in its matching form, with the JSON of the way it was written.
#[derive(Debug)]
pub struct RespelledKey {
    matched: Key,
    json: Text,
}

/// What keys are compared by.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Identity<'k> {
    Null,
    Int(i64),
    Text(&'k Text),
    Json(&'k Text),
}

impl Key {
    pub fn new(value: Value) -> Result<Self> {
        if let Value::Int(number) = value {
            return Ok(Self::Int(number));
        }

        let matched = match (matching_form(&value), &value) {
            (None, _) => return Self::as_written(value),
            (Some(whole), Value::Float(_)) => return Self::as_written(whole),
            (Some(Value::Int(number)), _) => return Ok(Self::IntAsText(number)),
            (Some(matched), _) => Self::as_written(matched)?,
        };

        // Stored entries are named by this JSON, in which a whole number has no point.
        let whole = |part: &Value| part.as_i64().map_or_else(|| part.clone(), Value::Int);
        let json = match value.as_list() {
            Some(parts) => parts.iter().map(whole).collect::<Value>().to_json()?,
            None => value.to_json()?,
        };
        Ok(Self::Respelled(Arc::new(RespelledKey { matched, json: json.into() })))
    }

    /// Returns the key of a value that is in its matching form.
    fn as_written(value: Value) -> Result<Self> {
        let key = match value {
            Value::Null => Self::Null,
            Value::Str(text) => Self::Text(text),
            Value::Int(number) => Self::Int(number),
            other => Self::Json(other.to_json()?.into()),
        };
        match &key {
            Self::Text(text) | Self::Json(text) if text.len() > MAX_KEY_BYTES => {
                Err(Error::invalid("state.key", format!("the key has more than {MAX_KEY_BYTES} bytes")))
            }
            _ => Ok(key),
        }
    }

    /// Returns the key of `parts` in its matching form, so that the text `7` is also shown as the number 7.
    pub fn for_matching(parts: impl IntoIterator<Item = Value>) -> Result<Self> {
        let mut parts: Vec<Value> = parts.into_iter().collect();
        let value = if parts.len() > 1 { Value::list(parts) } else { parts.pop().unwrap_or_default() };
        Self::as_written(matching_form(&value).unwrap_or(value))
    }

    /// Returns the key in its [`coarse_form`], if that is another key.
    pub fn coarse(&self) -> Option<Self> {
        // Only a text that ends in a zero can differ, which spares nearly all keys the parsing.
        let may_differ = match self.identity() {
            Identity::Text(text) => text.ends_with('0'),
            Identity::Json(json) => json.contains("0\""),
            Identity::Null | Identity::Int(_) => false,
        };
        if !may_differ {
            return None;
        }
        Self::as_written(coarse_form(&self.to_value())?).ok().filter(|coarse| coarse != self)
    }

    /// Returns the key as it was written.
    pub fn to_value(&self) -> Value {
        match self {
            Self::Null => Value::Null,
            Self::Int(number) => Value::Int(*number),
            Self::Text(text) => text.clone().into(),
            Self::Json(json) => Value::from_json(json).unwrap_or_default(),
            Self::IntAsText(number) => number.to_string().into(),
            Self::Respelled(key) => Value::from_json(&key.json).unwrap_or_default(),
        }
    }

    /// Appends the JSON of the key as it was written to `out`.
    pub fn write_json(&self, out: &mut String) -> Result<()> {
        match self {
            Self::Int(number) => write!(out, "{number}").map_err(|error| Error::internal(error.to_string())),
            _ => self.to_value().to_json().map(|json| out.push_str(&json)),
        }
    }

    /// Returns whether the key is null, or a list with a null part.
    pub fn has_missing_part(&self) -> bool {
        match self.identity() {
            Identity::Null => true,
            // The search spares nearly all keys the parsing.
            Identity::Json(json) if json.contains("null") => {
                self.to_value().as_list().is_some_and(|parts| parts.iter().any(Value::is_null))
            }
            _ => false,
        }
    }

    #[inline]
    fn identity(&self) -> Identity<'_> {
        let mut key = self;
        loop {
            match key {
                Self::Null => return Identity::Null,
                Self::Int(number) | Self::IntAsText(number) => return Identity::Int(*number),
                Self::Text(text) => return Identity::Text(text),
                Self::Json(json) => return Identity::Json(json),
                Self::Respelled(respelled) => key = &respelled.matched,
            }
        }
    }
}

impl PartialEq for Key {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        if let (Self::Int(own), Self::Int(other)) = (self, other) {
            return own == other;
        }
        self.identity() == other.identity()
    }
}

impl Eq for Key {}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        // Each timer compares its key with some twenty others.
        if let (Self::Int(own), Self::Int(other)) = (self, other) {
            return own.cmp(other);
        }
        self.identity().cmp(&other.identity())
    }
}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for Key {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        // The kind of the key would double the work for a number, and keys of different kinds rarely collide without it.
        match self.identity() {
            Identity::Null => {}
            Identity::Int(number) => number.hash(state),
            Identity::Text(text) | Identity::Json(text) => text.hash(state),
        }
    }
}

/// The expression for one part of a key.
#[derive(Debug)]
struct KeyPart {
    name: Text,
    expression: Expr,
    /// Whether the expression uses `item` itself, and none of its fields.
    uses_bare_item: bool,
}

impl KeyPart {
    fn new(name: Text, source: &str) -> Result<Self> {
        let expression = Expr::compile(source)?;
        let uses_item = expression.variables().iter().any(|variable| variable.name == ITEM);
        let takes_field = source.split(ITEM).skip(1).any(|rest| rest.trim_start().starts_with(['.', '[']));
        Ok(Self { name, expression, uses_bare_item: uses_item && !takes_field })
    }

    fn read(&self, item: &Value) -> Result<Value> {
        // The author means the column `item`, because the whole row would give each row a key of its own.
        if self.uses_bare_item
            && let Value::Map(fields) = item
            && fields.contains_key(ITEM)
        {
            return self.expression.eval(Arc::clone(fields));
        }
        self.expression.eval_item(ITEM, item)
    }
}

/// Reads the key of an item.
#[derive(Clone, Debug, Default)]
pub struct KeyReader {
    parts: Arc<[KeyPart]>,
    /// Whether the keys are shown and stored in their matching form, whichever source has sent them first.
    pub is_matched: bool,
}

impl KeyReader {
    pub fn new(config: Option<&KeyConfig>) -> Result<Self> {
        let named = config.map(KeyConfig::named).transpose().map_err(|error| error.at("key"))?;
        let parts = named.into_iter().flatten().map(|(name, source)| KeyPart::new(name, source));
        Ok(Self { parts: parts.collect::<Result<_>>().map_err(|error| error.at("key"))?, is_matched: false })
    }

    pub fn names(&self) -> impl ExactSizeIterator<Item = &Text> {
        self.parts.iter().map(|part| &part.name)
    }

    pub fn expressions(&self) -> impl Iterator<Item = &Expr> {
        self.parts.iter().map(|part| &part.expression)
    }

    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    pub fn read(&self, item: &Value) -> Result<Key> {
        let values = || self.parts.iter().map(|part| part.read(item)).collect::<Result<Vec<_>>>();
        match &*self.parts {
            [] => Ok(Key::Null),
            _ if self.is_matched => Key::for_matching(values()?),
            [only] => Key::new(only.read(item)?),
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

#[cfg(test)]
mod tests;
