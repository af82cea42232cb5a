//! The schema of a model, as one program or document declares it.

use std::collections::BTreeSet;

use kailash_core::{Error, Result, Text, Value, node::Role, workflow::Coordinates};
use kailash_edge::{data::CollectionSpec, sync::MergeType};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{FieldType, field_type::excerpt};

/// The most fields of a model, including those that were removed.
pub(super) const MAX_FIELDS: usize = 200;
const MAX_NAME_BYTES: usize = 48;
/// Kailash and the databases name their own tables and columns with these.
const RESERVED_PREFIXES: [&str; 3] = ["kailash_", "pg_", "sqlite_"];
/// Every PostgreSQL table has these columns.
const SYSTEM_COLUMNS: [&str; 6] = ["cmax", "cmin", "ctid", "tableoid", "xmax", "xmin"];

/// The name, the fields and the placement of a model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ModelSchema {
    /// The name of the model and of its table: up to 48 lower-case letters, digits and `_`.
    #[schemars(transform = Role::Data)]
    pub name: Text,
    /// The field that identifies a record. Its type is `text` or `integer`.
    #[schemars(transform = Role::Data)]
    pub key: Text,
    /// The fields, including the key.
    pub fields: Vec<FieldSchema>,
    /// The version. Raise it with each change of the schema.
    #[serde(default = "first_version")]
    pub version: u32,
    /// Whether the records are replicated between hosts. Otherwise the model is a plain table. It cannot change.
    #[serde(default)]
    pub edge_enabled: bool,
    /// How the hosts of the replicas are chosen.
    #[serde(default)]
    pub edge_strategy: EdgeStrategy,
    /// The number of replicas that the placer fills up to. Each host that writes or queries has a replica too.
    #[serde(default = "default_replication_factor")]
    pub replication_factor: u32,
    /// The position that replicas should be close to. The default is the host that first opens the model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub near: Option<Coordinates>,
    /// The compliance zones that a host must be in to see the records, such as `gdpr`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(transform = Role::Data)]
    pub zones: Vec<Text>,
    /// The only regions whose hosts see the records, such as `eu-west`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(transform = Role::Data)]
    pub regions: Vec<Text>,
}

fn first_version() -> u32 {
    1
}

fn default_replication_factor() -> u32 {
    CollectionSpec::default().replication_factor
}

/// How the hosts of a model's replicas are chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum EdgeStrategy {
    /// The hosts nearest to `near`, or else to the host that first opens the model.
    #[default]
    Geographic,
}

/// One field of a model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FieldSchema {
    /// The name of the field and of its column: up to 48 lower-case letters, digits and `_`.
    #[schemars(transform = Role::Data)]
    pub name: Text,
    /// The type.
    #[serde(rename = "type")]
    pub field_type: FieldType,
    /// Whether the value may be null.
    #[serde(default)]
    pub optional: bool,
    /// The value in records that are created without the field, or that existed before it was added.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    #[schemars(transform = Role::Data)]
    pub default: Value,
    /// Whether the column has an index. Not for `bytes` and `json`.
    #[serde(default)]
    pub index: bool,
    /// The name that the field had in an earlier version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = Role::Data)]
    pub renamed_from: Option<Text>,
}

impl FieldSchema {
    /// Creates a required field.
    pub fn new(name: impl Into<Text>, field_type: FieldType) -> Self {
        Self {
            name: name.into(),
            field_type,
            optional: false,
            default: Value::Null,
            index: false,
            renamed_from: None,
        }
    }

    /// Returns the canonical form of `value`, or the default in place of a missing one. The error continues "the field".
    pub(super) fn normalize(&self, value: Option<&Value>) -> Result<Value, String> {
        match value {
            Some(Value::Null) if self.optional => Ok(Value::Null),
            None | Some(Value::Null) if !self.default.is_null() => self.field_type.normalize(&self.default),
            None if self.optional => Ok(Value::Null),
            None | Some(Value::Null) => Err("needs a value".into()),
            Some(value) => self.field_type.normalize(value),
        }
    }

    pub(super) fn validate(&self) -> Result<()> {
        let name = &self.name;
        for name in [name].into_iter().chain(&self.renamed_from) {
            check_name("field", name)?;
            if SYSTEM_COLUMNS.contains(&name.as_str()) {
                return Err(invalid(
                    format!("PostgreSQL reserves the column `{name}`"),
                    "choose another name",
                ));
            }
        }
        if self.index && !self.field_type.can_be_indexed() {
            let message = format!("the field `{name}` has the type {}, which has no index", self.field_type);
            return Err(invalid(message, "remove `index`"));
        }
        match self.normalize(None) {
            Err(problem) if !self.default.is_null() => {
                Err(invalid(format!("the default of the field `{name}` {problem}"), "correct `default`"))
            }
            _ => Ok(()),
        }
    }
}

impl ModelSchema {
    /// Creates version 1 of a plain table.
    pub fn new(name: impl Into<Text>, key: impl Into<Text>, fields: Vec<FieldSchema>) -> Self {
        Self {
            name: name.into(),
            key: key.into(),
            fields,
            version: first_version(),
            edge_enabled: false,
            edge_strategy: EdgeStrategy::default(),
            replication_factor: default_replication_factor(),
            near: None,
            zones: Vec::new(),
            regions: Vec::new(),
        }
    }

    /// Checks the schema by itself, without the stored versions.
    ///
    /// # Errors
    /// Kind `Invalid`, code `model.schema`, or the error of its placement.
    pub fn validate(&self) -> Result<()> {
        check_name("model", &self.name)?;
        if self.fields.len() > MAX_FIELDS {
            let message =
                format!("the model has {} fields, and the fixed limit is {MAX_FIELDS}", self.fields.len());
            return Err(invalid(message, "combine fields in one of the type json"));
        }
        let mut names = BTreeSet::new();
        for field in &self.fields {
            field.validate()?;
            if let Some(name) =
                [&field.name].into_iter().chain(&field.renamed_from).find(|name| !names.insert(*name))
            {
                let message =
                    format!("the name `{name}` occurs twice among the fields and their former names");
                return Err(invalid(message, "give each field a name that the model has never used"));
            }
        }
        check_key(self.key_field()?)?;
        if !self.edge_enabled && (self.near.is_some() || !self.zones.is_empty() || !self.regions.is_empty()) {
            return Err(invalid(
                "`near`, `zones` and `regions` do not apply to a plain table",
                "set `edge_enabled`",
            ));
        }
        let mut spec = CollectionSpec::new(MergeType::Map);
        spec.replication_factor = self.replication_factor;
        spec.place.near = self.near;
        spec.place.zones = self.zones.clone();
        spec.place.regions = self.regions.clone();
        spec.validate()
    }

    pub(super) fn key_field(&self) -> Result<&FieldSchema> {
        self.field(&self.key).ok_or_else(|| {
            invalid(format!("the key `{}` is not a field", excerpt(&self.key)), self.list_fields())
        })
    }

    pub(super) fn field(&self, name: &str) -> Option<&FieldSchema> {
        self.fields.iter().find(|field| field.name == name)
    }

    /// Returns the hint for an unknown field.
    pub(super) fn list_fields(&self) -> String {
        let names: Vec<_> = self.fields.iter().map(|field| field.name.as_str()).collect();
        format!("the fields of `{}` are: {}", self.name, names.join(", "))
    }
}

pub(super) fn check_key(key: &FieldSchema) -> Result<()> {
    if matches!(key.field_type, FieldType::Text | FieldType::Integer)
        && !key.optional
        && key.default.is_null()
    {
        return Ok(());
    }
    let message = format!("the field `{}` cannot be the key", key.name);
    Err(invalid(message, "use a field of the type text or integer, without `optional` and `default`"))
}

/// Checks a name that becomes a SQL identifier.
pub(super) fn check_name(role: &str, name: &str) -> Result<()> {
    let is_plain = name.len() <= MAX_NAME_BYTES
        && name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if is_plain && !RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
        return Ok(());
    }
    let hint = format!(
        "use up to {MAX_NAME_BYTES} lower-case letters, digits and `_`; start with a letter, but not with {}",
        RESERVED_PREFIXES.join(", ")
    );
    Err(invalid(format!("`{}` is not the name of a {role}", excerpt(name)), hint))
}

fn invalid(message: impl Into<String>, hint: impl Into<String>) -> Error {
    Error::invalid("model.schema", message).with_hint(hint)
}
