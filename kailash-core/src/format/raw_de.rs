//! Deserializes the outer levels of a document from JSON or YAML.

use std::fmt;

use indexmap::IndexMap;
use serde::{
    Deserialize, Deserializer,
    de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor},
};

use super::raw::{FieldName, RawDocument, RawEntry, RawFields, RawSection};
use crate::{ARRAY_TAG, BYTES_TAG, Text, Value};

/// The node fields of all dialects, most common first.
const NODE_FIELDS: &[&str] = &[
    "type",
    "config",
    "node_id",
    "node_type",
    "position",
    "id",
    "parameters",
    "timeout_ms",
    "retry",
    "breaker",
    "queue",
    "capability",
    "priority",
    "flow",
    "extra",
];

/// The connection fields of all dialects, most common first.
const CONNECTION_FIELDS: &[&str] = &[
    "from",
    "to",
    "source_node",
    "source_output",
    "target_node",
    "target_input",
    "from_node",
    "from_output",
    "to_node",
    "to_input",
    "cycle",
    "stream",
    "max_iterations",
    "convergence_check",
    "cycle_id",
    "timeout",
    "memory_limit",
    "condition",
    "parent_cycle",
    "extra",
];

impl<'de> Deserialize<'de> for RawDocument {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(DocumentVisitor)
    }
}

/// Visitor methods for scalars that appear where a map is expected.
macro_rules! otherwise {
    () => {
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a JSON value")
        }

        fn visit_unit<E>(self) -> Result<Self::Value, E> {
            Ok(Value::Null.into())
        }

        fn visit_bool<E>(self, v: bool) -> Result<Self::Value, E> {
            Ok(Value::from(v).into())
        }

        fn visit_i64<E>(self, v: i64) -> Result<Self::Value, E> {
            Ok(Value::from(v).into())
        }

        fn visit_u64<E>(self, v: u64) -> Result<Self::Value, E> {
            Ok(Value::from(v).into())
        }

        fn visit_f64<E>(self, v: f64) -> Result<Self::Value, E> {
            Ok(Value::from(v).into())
        }

        fn visit_str<E>(self, v: &str) -> Result<Self::Value, E> {
            Ok(Value::from(v).into())
        }
    };
}

macro_rules! list_otherwise {
    () => {
        fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
            let mut list = Vec::new();
            while let Some(item) = items.next_element::<Value>()? {
                list.push(item);
            }
            Ok(Value::list(list).into())
        }
    };
}

struct DocumentVisitor;

impl<'de> Visitor<'de> for DocumentVisitor {
    type Value = RawDocument;

    otherwise!();
    list_otherwise!();

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<RawDocument, A::Error> {
        let mut document = RawDocument::default();
        while let Some(name) = entries.next_key::<Text>()? {
            let section = match name.as_str() {
                "nodes" => (&mut document.nodes, NODE_FIELDS),
                "connections" => (&mut document.connections, CONNECTION_FIELDS),
                _ => {
                    if document.fields.has(&name) {
                        return Err(duplicate(&name));
                    }
                    document.fields.add(FieldName::Owned(name), entries.next_value()?);
                    continue;
                }
            };
            if section.0.is_some() {
                return Err(duplicate(&name));
            }
            *section.0 = Some(entries.next_value_seed(SectionVisitor(section.1))?);
        }
        Ok(document)
    }
}

/// Reads nodes or connections, with these recognized field names.
#[derive(Clone, Copy)]
struct SectionVisitor(&'static [&'static str]);

impl<'de> DeserializeSeed<'de> for SectionVisitor {
    type Value = RawSection;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<RawSection, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for SectionVisitor {
    type Value = RawSection;

    otherwise!();

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<RawSection, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element_seed(EntryVisitor(self.0))? {
            list.push(item);
        }
        Ok(RawSection::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<RawSection, A::Error> {
        let mut by_id = IndexMap::new();
        while let Some(id) = entries.next_key::<Text>()? {
            let entry = match by_id.entry(id) {
                indexmap::map::Entry::Vacant(entry) => entry,
                indexmap::map::Entry::Occupied(entry) => return Err(duplicate(entry.key())),
            };
            entry.insert(entries.next_value_seed(EntryVisitor(self.0))?);
        }
        match by_id.first() {
            Some((id, _)) if by_id.len() == 1 && [BYTES_TAG, ARRAY_TAG].contains(&id.as_str()) => {
                Err(de::Error::custom(format!("a map whose only key is `{id}` is not a node")))
            }
            _ => Ok(RawSection::Map(by_id)),
        }
    }
}

/// Reads a node or a connection, with these recognized field names.
struct EntryVisitor(&'static [&'static str]);

impl<'de> DeserializeSeed<'de> for EntryVisitor {
    type Value = RawEntry;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<RawEntry, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for EntryVisitor {
    type Value = RawEntry;

    otherwise!();
    list_otherwise!();

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<RawEntry, A::Error> {
        let mut fields = RawFields::default();
        while let Some(name) = entries.next_key_seed(FieldNameVisitor(self.0))? {
            if fields.has(&name) {
                return Err(duplicate(&name));
            }
            fields.add(name, entries.next_value()?);
        }
        Ok(RawEntry::Fields(fields))
    }
}

/// Reads the name of a field, without allocating if it is recognized.
struct FieldNameVisitor(&'static [&'static str]);

impl<'de> DeserializeSeed<'de> for FieldNameVisitor {
    type Value = FieldName;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<FieldName, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldNameVisitor {
    type Value = FieldName;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E>(self, name: &str) -> Result<FieldName, E> {
        let static_name = self.0.iter().find(|static_name| **static_name == name);
        Ok(static_name
            .map_or_else(|| FieldName::Owned(name.into()), |static_name| FieldName::Static(static_name)))
    }
}

fn duplicate<E: de::Error>(name: &str) -> E {
    E::custom(format!("duplicate key `{name}`"))
}
