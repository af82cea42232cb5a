//! The stored definition of a model: the union of its versions, and the rules by which it changes.
//!
//! A column is never removed, and its member in the records keeps its first name. Programs of all versions therefore
//! write the same member, and their concurrent writes merge or conflict as those of one version do.

use std::{collections::BTreeSet, iter};

use kailash_core::{Error, ErrorKind, FormatVersion, Result, Text, Value, from_value, workflow::Coordinates};
use serde::{Deserialize, Serialize};

use super::{
    FieldSchema, FieldType, ModelSchema,
    schema::{MAX_FIELDS, check_key, check_name},
};

const FORMAT: FormatVersion = FormatVersion::new(1, 0);

/// All that is stored about a model. Field names are stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ModelDefinition {
    format: FormatVersion,
    /// The highest version that has opened the model.
    pub(super) version: u32,
    pub(super) key: ModelColumn,
    /// The other columns, in the order in which they were added.
    pub(super) columns: Vec<ModelColumn>,
    pub(super) placement: ModelPlacement,
}

/// A field of any version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ModelColumn {
    /// The name in the records of the collection.
    pub(super) member: Text,
    /// The latest form. A removed field is optional. A default stays, because stored records show it.
    pub(super) field: FieldSchema,
    /// All names that the field has had.
    pub(super) names: BTreeSet<Text>,
}

/// The placement that the highest version declares.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct ModelPlacement {
    pub(super) replication_factor: u32,
    pub(super) near: Option<Coordinates>,
    pub(super) zones: BTreeSet<Text>,
    pub(super) regions: BTreeSet<Text>,
}

impl ModelPlacement {
    fn of(schema: &ModelSchema) -> Self {
        Self {
            replication_factor: schema.replication_factor,
            near: schema.near,
            zones: schema.zones.iter().cloned().collect(),
            regions: schema.regions.iter().cloned().collect(),
        }
    }
}

impl ModelColumn {
    fn new(field: &FieldSchema) -> Self {
        // A host that has never seen the earlier version must choose the same member as those that have.
        let member = field.renamed_from.as_ref().unwrap_or(&field.name).clone();
        let names = BTreeSet::from([member.clone(), field.name.clone()]);
        Self { member, field: FieldSchema { renamed_from: None, ..field.clone() }, names }
    }

    fn matches(&self, field: &FieldSchema) -> bool {
        self.names.contains(&field.name)
            || field.renamed_from.as_ref().is_some_and(|name| self.names.contains(name))
    }

    fn mark_removed(&mut self) {
        self.field.optional = true;
        self.field.index = false;
    }

    /// Takes over `field` from a newer version.
    fn upgrade(&mut self, field: &FieldSchema) -> Result<(), Refusal> {
        let name = &field.name;
        let old = &self.field;
        if *name != old.name && !field.renamed_from.as_ref().is_some_and(|name| self.names.contains(name)) {
            return Err(Refusal::name_in_use(name, &old.name));
        }
        if !old.field_type.widens_to(field.field_type) {
            return Err(Refusal::other_type(name, old.field_type, field.field_type));
        }
        let default = if old.default.is_null() && !field.optional { &field.default } else { &old.default };
        if old.optional && !field.optional && default.is_null() {
            return Err(Refusal::needs_default(name));
        }
        let upgraded = FieldSchema { default: default.clone(), renamed_from: None, ..field.clone() };
        // The old default stays, and may not fit the wider type.
        if upgraded.validate().is_err() {
            return Err(Refusal::other_type(name, old.field_type, field.field_type));
        }
        self.field = upgraded;
        self.names.insert(name.clone());
        Ok(())
    }
}

impl ModelDefinition {
    /// Defines a new model by a valid schema.
    pub(super) fn new(schema: &ModelSchema) -> Result<Self> {
        Ok(Self {
            format: FORMAT,
            version: schema.version,
            key: ModelColumn::new(schema.key_field()?),
            columns: schema
                .fields
                .iter()
                .filter(|field| field.name != schema.key)
                .map(ModelColumn::new)
                .collect(),
            placement: ModelPlacement::of(schema),
        })
    }

    /// Reads the definition of the model `name`. Clients can store any value, and its names become SQL identifiers.
    pub(super) fn parse(name: &str, value: &Value) -> Result<Self> {
        let parse = || {
            check_name("model", name)?;
            FORMAT.check(from_value(value.get("format").unwrap_or(&Value::Null))?)?;
            let definition: Self = from_value(value)?;
            definition.all_columns().try_for_each(|column| column.field.validate())?;
            check_key(&definition.key.field)?;
            let names: BTreeSet<_> = definition.all_columns().map(|column| &column.field.name).collect();
            let members: BTreeSet<_> = definition.all_columns().map(|column| &column.member).collect();
            let count = definition.columns.len() + 1;
            if count > MAX_FIELDS || names.len() < count || members.len() < count {
                return Err(Error::invalid("model.schema", "it has too many fields, or one of them twice"));
            }
            Ok(definition)
        };
        parse().map_err(|error: Error| {
            let message =
                format!("the stored definition of the model `{name}` is unusable: {}", error.message());
            Error::invalid("model.definition", message)
                .with_hint("use the release that wrote it, or drop the model and create it again")
        })
    }

    /// Returns the key and then the other columns. Rows have this order.
    pub(super) fn all_columns(&self) -> impl Iterator<Item = &ModelColumn> + Clone {
        iter::once(&self.key).chain(&self.columns)
    }

    /// Returns the column of a field of a schema that has passed [`Self::evolve`], with its position in a row.
    pub(super) fn column_of(&self, field: &FieldSchema) -> Result<(usize, &ModelColumn)> {
        let found = self.all_columns().enumerate().find(|(_, column)| column.matches(field));
        found.ok_or_else(|| Error::internal(format!("the field `{}` has no column", field.name)))
    }

    pub(super) fn member(&self, member: &Text) -> Option<&ModelColumn> {
        self.all_columns().find(|column| column.member == *member)
    }

    /// Returns whether this definition can have evolved from `earlier`.
    pub(super) fn succeeds(&self, earlier: &Self) -> bool {
        let is_kept = |old: &ModelColumn| {
            self.member(&old.member).is_some_and(|new| {
                old.field.field_type.widens_to(new.field.field_type) && old.names.is_subset(&new.names)
            })
        };
        self.version >= earlier.version
            && (&self.key.member, self.key.field.field_type)
                == (&earlier.key.member, earlier.key.field.field_type)
            && earlier.all_columns().all(is_kept)
    }

    /// Returns the definition with which a program with the valid `schema` can work. An older program only adds the
    /// fields that it alone has, as removed ones.
    ///
    /// # Errors
    /// Kind `Conflict`: `model.change` for an impossible change, `model.version` for one without a new version.
    pub(super) fn evolve(&self, schema: &ModelSchema) -> Result<Self> {
        let name = &schema.name;
        let version = schema.version;
        let next = self.merge(schema, schema.key_field()?).map_err(|Refusal { reason, hint }| {
            let message =
                format!("version {version} of the model `{name}` does not fit its stored data: {reason}");
            Error::new(ErrorKind::Conflict, "model.change", message).with_hint(hint)
        })?;
        if version != self.version || next == *self {
            return Ok(next);
        }
        let changed = next.all_columns().find(|column| self.member(&column.member) != Some(*column));
        let subject =
            changed.map_or("the placement".into(), |column| format!("the field `{}`", column.field.name));
        let message = format!("{subject} differs from the stored version {version} of the model `{name}`");
        Err(Error::new(ErrorKind::Conflict, "model.version", message)
            .with_hint(format!("set `version` to {}", version.saturating_add(1))))
    }

    fn merge(&self, schema: &ModelSchema, key: &FieldSchema) -> Result<Self, Refusal> {
        let is_older = schema.version < self.version;
        if !self.key.matches(key) || self.key.field.field_type != key.field_type {
            let name = &self.key.field.name;
            let field_type = self.key.field.field_type;
            let reason = format!("the key is `{name}` of the type {field_type}, and cannot become another");
            return Err(Refusal { reason, hint: "create another model, and copy the records".into() });
        }
        let mut next = self.clone();
        let mut used = BTreeSet::new();
        for field in &schema.fields {
            let mut matching =
                iter::once(&mut next.key).chain(&mut next.columns).filter(|column| column.matches(field));
            match (matching.next(), matching.next()) {
                (Some(first), Some(second)) => {
                    let other = if first.names.contains(&field.name) { first } else { second };
                    return Err(Refusal::name_in_use(&field.name, &other.field.name));
                }
                (Some(column), _) if !used.insert(column.member.clone()) => {
                    return Err(Refusal::name_in_use(&field.name, &column.field.name));
                }
                (Some(column), _) if !is_older => column.upgrade(field)?,
                (Some(column), _) if field.field_type.widens_to(column.field.field_type) => {}
                (Some(column), _) => {
                    return Err(Refusal::other_type(&field.name, column.field.field_type, field.field_type));
                }
                (None, _) => {
                    let mut column = ModelColumn::new(field);
                    if is_older {
                        column.mark_removed();
                    } else if !field.optional && field.default.is_null() {
                        return Err(Refusal::needs_default(&field.name));
                    }
                    used.insert(column.member.clone());
                    next.columns.push(column);
                }
            }
        }
        if next.columns.len() >= MAX_FIELDS {
            let reason = format!(
                "it would have more than {MAX_FIELDS} fields (a fixed limit), including the removed ones"
            );
            return Err(Refusal { reason, hint: "create another model, and copy the records".into() });
        }
        if !is_older {
            next.columns
                .iter_mut()
                .filter(|column| !used.contains(&column.member))
                .for_each(ModelColumn::mark_removed);
            next.version = schema.version;
            next.placement = ModelPlacement::of(schema);
        }
        Ok(next)
    }
}

/// Why a change is impossible, and the way out.
struct Refusal {
    reason: String,
    hint: String,
}

impl Refusal {
    fn needs_default(name: &str) -> Self {
        let reason = format!("stored records may have no value for the field `{name}`");
        Self { reason, hint: format!("give `{name}` a default, or make it optional") }
    }

    fn other_type(name: &str, stored: FieldType, wanted: FieldType) -> Self {
        let reason = format!("the field `{name}` has the type {stored}, which cannot become {wanted}");
        Self { reason, hint: format!("keep `{name}` as it is, and add a field with another name") }
    }

    fn name_in_use(name: &str, owner: &str) -> Self {
        let reason = format!("the name `{name}` belongs to the data of the field `{owner}`");
        Self { reason, hint: "choose a name that the model has never used".into() }
    }
}
