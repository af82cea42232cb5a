//! The fields that a node adds to its items, which must not replace those of the user.

use std::sync::Arc;

use kailash_core::{Error, Result, Text, Value};

use super::{Key, with_fields};

/// The fields that most keyed nodes add, so that each may replace those of the one before it. A field is that of a node
/// if the item also has one of the others that such a node gives it.
const FIELDS_OF_NODES: [(&str, &[&str]); 4] = [
    ("since", &["seconds", "limit", "alarm_at"]),
    ("seconds", &["since"]),
    ("previous", &["state", "difference"]),
    ("severity", &["since"]),
];

/// How a node names the fields that it adds.
#[derive(Clone)]
pub(crate) enum AddedFields {
    /// They have these names, which the items must leave free.
    Plain(Arc<[&'static str]>),
    /// The user has chosen their names by the setting `prefix`.
    Prefixed(Text),
}

impl AddedFields {
    pub(crate) fn new(prefix: Option<&Text>, names: &[&'static str]) -> Self {
        match prefix {
            Some(prefix) => Self::Prefixed(prefix.clone()),
            None => Self::Plain(names.into()),
        }
    }

    /// Checks that an `item` of `key` would lose no field. Each item is checked, so that the first one shows the mistake,
    /// and not the first alarm.
    pub(crate) fn check(&self, item: &Value, key: &Key) -> Result<()> {
        let Self::Plain(names) = self else { return Ok(()) };
        for name in names.iter() {
            let Some(own) = item.get(name).filter(|own| !own.is_null()) else { continue };
            let is_its_key = *name == "key" && Key::new(own.clone()).is_ok_and(|own| own == *key);
            if !is_its_key && !is_field_of_node(item, name) {
                return Err(field_is_taken("the item", name).with_hint(format!(
                    "set `prefix: new_` to get `new_{name}` beside it, or `prefix: ''` to replace it"
                )));
            }
        }
        Ok(())
    }

    /// Returns what the field `name` is called in an item.
    pub(crate) fn name(&self, name: &str) -> Text {
        match self {
            Self::Plain(_) => name.into(),
            Self::Prefixed(prefix) => format!("{prefix}{name}").into(),
        }
    }

    /// Returns `item` with `fields`.
    pub(crate) fn add<'n>(&self, item: Value, fields: impl IntoIterator<Item = (&'n str, Value)>) -> Value {
        if let Self::Plain(_) = self {
            return with_fields(item, fields);
        }
        let named: Vec<(Text, Value)> =
            fields.into_iter().map(|(name, value)| (self.name(name), value)).collect();
        with_fields(item, named.iter().map(|(name, value)| (name.as_str(), value.clone())))
    }
}

fn is_field_of_node(item: &Value, name: &str) -> bool {
    let has_any = |others: &[&str]| others.iter().any(|other| item.get(other).is_some());
    FIELDS_OF_NODES.iter().any(|(field, others)| *field == name && has_any(others))
}

/// Returns the error for an `owner`, such as "the item", whose field `name` a result would replace.
pub(crate) fn field_is_taken(owner: &str, name: &str) -> Error {
    Error::invalid(
        "state.field",
        format!("{owner} has a field `{name}`, which the node's own `{name}` would replace"),
    )
}
