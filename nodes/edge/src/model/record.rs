//! Converts between a program's records, the members that are stored, and the rows of a table.

use kailash_core::{Error, ErrorKind, Map, Result, Text, Value};
use kailash_edge::sync::MAX_KEY_BYTES;

use super::{
    FieldSchema, FieldType, ModelSchema,
    definition::ModelDefinition,
    field_type::{describe, excerpt},
};

/// A valid key.
pub(super) struct RecordKey {
    /// The value of the key field.
    pub(super) value: Value,
    /// The key of the entry in the collection.
    pub(super) text: Text,
}

impl RecordKey {
    pub(super) fn new(field: &FieldSchema, value: Option<&Value>) -> Result<Self> {
        let value = normalize(field, value)?;
        let text: Text = value.as_str().map_or_else(|| describe(&value).into(), Text::from);
        if !(1..=MAX_KEY_BYTES).contains(&text.len()) {
            let problem = format!("must have 1 to {MAX_KEY_BYTES} bytes, not {}", text.len());
            return Err(unfit(field, &problem));
        }
        Ok(Self { value, text })
    }

    /// Reads the key of an entry. An integer has one spelling, so that two entries never share a row.
    pub(super) fn parse(field: &FieldSchema, text: &Text) -> Result<Self> {
        let integer = text
            .parse::<i64>()
            .ok()
            .filter(|number| field.field_type == FieldType::Integer && number.to_string() == text.as_str());
        Self::new(field, Some(&integer.map_or_else(|| text.clone().into(), Value::Int)))
    }

    pub(super) fn exists_error(&self, model: &str) -> Error {
        let message = format!("the model `{model}` already has the record {}", describe(&self.value));
        Error::new(ErrorKind::Conflict, "model.exists", message).with_hint("update it, or use another key")
    }

    pub(super) fn missing_error(&self, model: &str) -> Error {
        let message = format!("the model `{model}` has no record {}", describe(&self.value));
        Error::missing("model.missing", message).with_hint("create it first")
    }
}

/// A program's view of a stored model.
#[derive(Clone, Copy)]
pub(super) struct RecordCodec<'a> {
    pub(super) schema: &'a ModelSchema,
    pub(super) definition: &'a ModelDefinition,
}

impl RecordCodec<'_> {
    /// Returns the members of a new record.
    pub(super) fn members(self, record: &Map) -> Result<Map> {
        self.encode(record, |_| true)
    }

    /// Returns the members that `changes` sets to another value than the `stored` one.
    pub(super) fn changed_members(self, key: &RecordKey, stored: &Map, changes: &Map) -> Result<Map> {
        if let Some(other) = changes.get(&self.schema.key).filter(|value| **value != key.value) {
            let message = format!("the key {} cannot change to {}", describe(&key.value), describe(other));
            return Err(Error::invalid("model.record", message).with_hint("create another record"));
        }
        let mut members = self.encode(changes, |field| changes.contains_key(&field.name))?;
        members.retain(|member, value| stored.get(member) != Some(&*value));
        Ok(members)
    }

    fn encode(self, record: &Map, is_wanted: impl Fn(&FieldSchema) -> bool) -> Result<Map> {
        if let Some(name) = record.keys().find(|name| self.schema.field(name).is_none()) {
            let message = format!("the record has the unknown field `{}`", excerpt(name));
            return Err(Error::invalid("model.record", message).with_hint(self.schema.list_fields()));
        }
        let fields =
            self.schema.fields.iter().filter(|field| field.name != self.schema.key && is_wanted(field));
        let encode = |field: &FieldSchema| {
            let (_, column) = self.definition.column_of(field)?;
            let value = normalize(field, record.get(&field.name))?;
            Ok((column.member.clone(), normalize(&column.field, Some(&value))?))
        };
        fields.map(encode).collect()
    }

    /// Returns the program's record for stored members.
    pub(super) fn record(self, key: &RecordKey, members: &Map) -> Result<Map> {
        let row = to_row(self.definition, key, members).map_err(|error| self.locate(error, &key.value))?;
        self.record_of_row(&row)
    }

    /// Returns the program's record for a row with all columns.
    pub(super) fn record_of_row(self, row: &[Value]) -> Result<Map> {
        let decode = |field: &FieldSchema| {
            let (position, _) = self.definition.column_of(field)?;
            Ok((field.name.clone(), normalize(field, row.get(position))?))
        };
        let record: Result<Map> = self.schema.fields.iter().map(decode).collect();
        record.map_err(|error| self.locate(error, row.first().unwrap_or(&Value::Null)))
    }

    fn locate(self, error: Error, key: &Value) -> Error {
        let own = self.schema.version;
        let stored = self.definition.version;
        let hint = match own < stored {
            true => format!(
                "this program has version {own} of the model: use version {stored}, or update the record"
            ),
            false => "update the field, or delete the record".into(),
        };
        error.at(format!("record {} of `{}`", describe(key), self.schema.name)).with_hint(hint)
    }
}

/// Returns a value for each column. Members without a column stay in the collection only.
pub(super) fn to_row(definition: &ModelDefinition, key: &RecordKey, members: &Map) -> Result<Vec<Value>> {
    let mut row = vec![key.value.clone()];
    for column in &definition.columns {
        // A host that created the collection offline may have used another of the field's names.
        let other_name = || column.names.iter().find_map(|name| members.get(name));
        row.push(normalize(&column.field, members.get(&column.member).or_else(other_name))?);
    }
    Ok(row)
}

fn normalize(field: &FieldSchema, value: Option<&Value>) -> Result<Value> {
    field.normalize(value).map_err(|problem| unfit(field, &problem))
}

fn unfit(field: &FieldSchema, problem: &str) -> Error {
    Error::invalid("model.record", format!("the field `{}` {problem}", field.name))
}
