//! A compact parsed form of the outer levels of a document, which avoids a map for each node and connection.
//!
//! A document with 100,000 nodes repeats the same few field names. Recognized names are not allocated here, and only
//! data that stays in the document (configs, unknown fields) becomes a [`Value`].

use std::{iter, ops::Deref};

use indexmap::IndexMap;
use smallvec::SmallVec;

use crate::{Map, Text, Value, workflow::Dialect};

/// The name of a field.
#[derive(Debug)]
pub(super) enum FieldName {
    /// A name that a dialect defines.
    Static(&'static str),
    /// Any other name.
    Owned(Text),
}

impl Deref for FieldName {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Self::Static(name) => name,
            Self::Owned(name) => name,
        }
    }
}

impl From<FieldName> for Text {
    fn from(name: FieldName) -> Self {
        match name {
            FieldName::Static(name) => name.into(),
            FieldName::Owned(name) => name,
        }
    }
}

/// The fields of one level, with unique names.
#[derive(Debug, Default)]
pub(super) struct RawFields {
    inline: InlineFields,
    other: Option<Box<Map>>,
}

/// Most nodes and connections have two fields.
type InlineFields = SmallVec<[(&'static str, Value); 2]>;

impl RawFields {
    /// Adds a field whose name is not present yet.
    pub(super) fn add(&mut self, name: FieldName, value: Value) {
        match name {
            FieldName::Static(name) => self.inline.push((name, value)),
            FieldName::Owned(name) => drop(self.other.get_or_insert_default().insert(name, value)),
        }
    }

    /// Whether the field is present.
    pub(super) fn has(&self, name: &str) -> bool {
        self.inline.iter().any(|(field, _)| *field == name)
            || self.other.as_ref().is_some_and(|other| other.contains_key(name))
    }
}

impl From<Map> for RawFields {
    fn from(other: Map) -> Self {
        Self { inline: InlineFields::new(), other: Some(Box::new(other)) }
    }
}

type InlineFieldIter =
    iter::Map<<InlineFields as IntoIterator>::IntoIter, fn((&'static str, Value)) -> (FieldName, Value)>;
type MapFieldIter = iter::Map<<Map as IntoIterator>::IntoIter, fn((Text, Value)) -> (FieldName, Value)>;

impl IntoIterator for RawFields {
    type Item = (FieldName, Value);
    type IntoIter = iter::Chain<InlineFieldIter, MapFieldIter>;

    fn into_iter(self) -> Self::IntoIter {
        let inline: InlineFieldIter =
            self.inline.into_iter().map(|(name, value)| (FieldName::Static(name), value));
        let other: MapFieldIter = self
            .other
            .map(|other| *other)
            .unwrap_or_default()
            .into_iter()
            .map(|(name, value)| (FieldName::Owned(name), value));
        inline.chain(other)
    }
}

/// The parsed value of a node or a connection, which should be a map.
#[derive(Debug)]
pub(super) enum RawEntry {
    Fields(RawFields),
    Other(Value),
}

impl From<Value> for RawEntry {
    fn from(value: Value) -> Self {
        value.into_map().map_or_else(Self::Other, |map| Self::Fields(map.into()))
    }
}

/// The parsed value of `nodes` or `connections`.
#[derive(Debug)]
pub(super) enum RawSection {
    Map(IndexMap<Text, RawEntry>),
    List(Vec<RawEntry>),
    Other(Value),
}

impl RawSection {
    /// The number of entries.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Map(entries) => entries.len(),
            Self::List(entries) => entries.len(),
            Self::Other(_) => 0,
        }
    }
}

impl From<Value> for RawSection {
    fn from(value: Value) -> Self {
        match value.into_map() {
            Ok(map) => Self::Map(map.into_iter().map(|(id, entry)| (id, entry.into())).collect()),
            Err(other) => match other.into_list() {
                Ok(list) => Self::List(list.into_iter().map(RawEntry::from).collect()),
                Err(other) => Self::Other(other),
            },
        }
    }
}

/// A whole document.
#[derive(Debug, Default)]
pub(super) struct RawDocument {
    pub(super) fields: RawFields,
    pub(super) nodes: Option<RawSection>,
    pub(super) connections: Option<RawSection>,
    /// The top-level value, if it is not a map.
    pub(super) other: Option<Value>,
}

impl RawDocument {
    /// Detects the dialect of the document.
    pub(super) fn dialect(&self) -> Dialect {
        let is_export = |node: &RawEntry| matches!(node, RawEntry::Fields(fields) if fields.has("node_type"));
        match &self.nodes {
            _ if self.fields.has("format") => Dialect::Own,
            Some(RawSection::Map(nodes)) if nodes.values().any(is_export) => Dialect::Export,
            _ => Dialect::Builder,
        }
    }
}

impl From<Value> for RawDocument {
    fn from(value: Value) -> Self {
        match value.into_map() {
            Ok(mut map) => {
                let nodes = map.remove("nodes").map(RawSection::from);
                let connections = map.remove("connections").map(RawSection::from);
                Self { fields: map.into(), nodes, connections, other: None }
            }
            Err(other) => Self { other: Some(other), ..Self::default() },
        }
    }
}
