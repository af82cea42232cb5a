//! The roles of all fields and inputs of a node type, as one tree.

use serde::Deserialize;
use serde_json::Value as Json;

use super::durations::{FORM_KEYS, UNIT_KEY};
use crate::{
    Map, Result, Text, Value,
    node::{ROLE_KEY, Role, Spec},
};

/// The step of a path that stands for every key of a map.
const ANY_KEY: &str = "*";

/// The role of a field, and those of the entries in it. A list has the roles of its items.
#[derive(Clone, Debug, Default)]
pub struct FieldRoles {
    role: Option<Role>,
    entries: Vec<(Text, FieldRoles)>,
}

/// The value of a field that has a role.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct DeclaredValue<'v> {
    /// What the value is.
    pub role: Role,
    /// The value, which may be a list.
    pub value: &'v Value,
    /// The map that holds the value, if one does.
    pub siblings: Option<&'v Map>,
}

impl FieldRoles {
    /// Collects the roles that `spec` and the `schema` of its type declare.
    pub(super) fn of(spec: &Spec, schema: &Json) -> Self {
        let mut roles = Self::default();
        for (name, property) in properties(schema) {
            if property.get("x-input").is_none() {
                roles.add_schema(name, property);
            }
        }

        for (path, role) in &spec.roles {
            let field = path.split('.').fold(&mut roles, Self::entry_mut);
            field.role = Some(*role);
        }
        roles
    }

    /// Adds the roles in `schema`, which describes the entry `name`.
    fn add_schema(&mut self, name: &str, schema: &Json) {
        if let Some(role) = schema.get(ROLE_KEY).and_then(|role| Role::deserialize(role).ok()) {
            self.entry_mut(name).role.get_or_insert(role);
        }
        for part in forms_and_items(schema) {
            self.add_schema(name, part);
        }
        for (entry, property) in properties(schema).chain(other_keys(schema)) {
            self.entry_mut(name).add_schema(entry, property);
        }
    }

    fn entry_mut(&mut self, name: &str) -> &mut Self {
        let known = self.entries.iter().position(|(entry, _)| entry == name);
        let position = known.unwrap_or_else(|| {
            self.entries.push((name.into(), Self::default()));
            self.entries.len() - 1
        });
        &mut self.entries[position].1
    }

    /// Returns the role of the field itself.
    #[must_use]
    pub fn role(&self) -> Option<Role> {
        self.role
    }

    /// Returns the roles of the entry `name`.
    #[must_use]
    pub fn entry(&self, name: &str) -> Option<&Self> {
        let find = |key: &str| self.entries.iter().find(|(entry, _)| entry == key);
        let (_, roles) = find(name).or_else(|| find(ANY_KEY))?;
        Some(roles)
    }

    /// Returns the entries that have roles, by name.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &Self)> {
        self.entries.iter().map(|(name, roles)| (name.as_str(), roles))
    }

    /// Returns the first role of the field, or of an entry at any depth, that `matches`.
    pub fn find(&self, matches: &dyn Fn(Role) -> bool) -> Option<Role> {
        let own = self.role.filter(|role| matches(*role));
        own.or_else(|| self.entries.iter().find_map(|(_, roles)| roles.find(matches)))
    }

    /// Calls `visit` for the `value` of this field, and for each entry in it that has a role.
    ///
    /// # Errors
    /// The first error of `visit`.
    pub fn visit<'v>(
        &self,
        value: &'v Value,
        siblings: Option<&'v Map>,
        visit: &mut dyn FnMut(DeclaredValue<'v>) -> Result<()>,
    ) -> Result<()> {
        if let Some(role) = self.role {
            visit(DeclaredValue { role, value, siblings })?;
        }
        if self.entries.is_empty() {
            return Ok(());
        }

        let items = value.as_list().unwrap_or(std::slice::from_ref(value));
        for map in items.iter().filter_map(Value::as_map) {
            for (name, entry) in map {
                if let Some(roles) = self.entry(name) {
                    roles.visit(entry, Some(map), visit)?;
                }
            }
        }
        Ok(())
    }

    /// Returns `value` with each text that has a role replaced by what `edit` makes of it.
    pub(crate) fn edit_texts(&self, value: &Value, edit: &dyn Fn(Role, &Text) -> Text) -> Value {
        match (value, self.role) {
            (Value::Str(text), Some(role)) => edit(role, text).into(),
            (Value::List(items), _) => items.iter().map(|item| self.edit_texts(item, edit)).collect(),
            (Value::Map(map), _) => {
                let entries = map.iter().map(|(name, entry)| match self.entry(name) {
                    Some(roles) => (name.clone(), roles.edit_texts(entry, edit)),
                    None => (name.clone(), entry.clone()),
                });
                entries.collect::<Map>().into()
            }
            _ => value.clone(),
        }
    }
}

impl<'v> DeclaredValue<'v> {
    /// Creates one that stands alone.
    #[must_use]
    pub fn new(role: Role, value: &'v Value) -> Self {
        Self { role, value, siblings: None }
    }

    /// Returns the value if it is a text, or else the texts of its list.
    pub fn texts(&self) -> impl Iterator<Item = &'v str> + use<'v> {
        let items = self.value.as_list().unwrap_or(std::slice::from_ref(self.value));
        items.iter().filter_map(Value::as_str)
    }

    /// Returns the value of the field `name` beside this one.
    #[must_use]
    pub fn sibling(&self, name: &str) -> Option<&'v Value> {
        self.siblings?.get(name)
    }
}

/// Returns the paths of the fields in the `schema` of a type that can hold text and have no role.
pub(super) fn undeclared_fields(schema: &Json) -> Vec<String> {
    let mut paths = Vec::new();
    for (name, property) in properties(schema) {
        add_undeclared(property, name, false, &mut paths);
    }
    paths.dedup();
    paths
}

/// A role covers the forms and items of its field, and the values of a map with free keys, but no named field in it.
fn add_undeclared(schema: &Json, path: &str, is_covered: bool, paths: &mut Vec<String>) {
    let is_covered = is_covered || schema.get(ROLE_KEY).is_some();
    if !is_covered && holds_free_text(schema) {
        paths.push(path.to_owned());
    }

    for part in forms_and_items(schema) {
        add_undeclared(part, path, is_covered, paths);
    }
    if let Some((key, values)) = other_keys(schema) {
        add_undeclared(values, &format!("{path}.{key}"), is_covered, paths);
    }
    for (name, property) in properties(schema) {
        add_undeclared(property, &format!("{path}.{name}"), false, paths);
    }
}

/// Returns whether `schema` allows any text, directly or in a list or map that it does not describe.
fn holds_free_text(schema: &Json) -> bool {
    let has = |key: &str| schema.get(key).is_some();
    if has("enum") || has("const") || has(UNIT_KEY) || FORM_KEYS.into_iter().any(has) {
        return false;
    }

    let Some(types) = schema.get("type") else { return *schema != false };
    let types = types.as_array().map_or(std::slice::from_ref(types), Vec::as_slice);
    types.iter().any(|name| match name.as_str() {
        Some("string") => true,
        Some("array") => !has("items") && !has("prefixItems"),
        Some("object") => !has("properties") && !has("additionalProperties"),
        _ => false,
    })
}

fn properties(schema: &Json) -> impl Iterator<Item = (&str, &Json)> {
    let properties = schema.get("properties").and_then(Json::as_object);
    properties.into_iter().flatten().map(|(name, property)| (name.as_str(), property))
}

/// Returns the schema for the values of a map with free keys.
fn other_keys(schema: &Json) -> Option<(&str, &Json)> {
    Some((ANY_KEY, schema.get("additionalProperties").filter(|values| **values != false)?))
}

/// Returns the schemas that describe the same field as `schema`: its alternatives, and the items of its list.
fn forms_and_items(schema: &Json) -> impl Iterator<Item = &Json> {
    let lists = FORM_KEYS.into_iter().chain(["prefixItems"]).filter_map(|key| schema.get(key)?.as_array());
    lists.flatten().chain(schema.get("items"))
}
