//! Maps the columns of both sides of a join to their names in the result.

use std::collections::{HashMap, HashSet};

use kailash_core::{Error, Map, Result, Text, Value};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::field::Field;

/// How to handle a non-key column that both sides have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum SameNames {
    /// Keep both, and add `suffix` to the name of the right one.
    #[default]
    Both,
    /// Keep the left one.
    Left,
    /// Use the right one where a row matches, and the left one elsewhere.
    Right,
    /// Fail the join.
    Refuse,
}

/// The rules for naming the columns of the right side.
#[derive(Clone, Debug)]
pub(super) struct NamingRules {
    pub(super) same: SameNames,
    pub(super) prefix: String,
    pub(super) suffix: String,
}

/// The column names of a set of rows, in order of first appearance.
#[derive(Clone, Default)]
pub(super) struct ColumnSet {
    names: Vec<Text>,
    seen: HashSet<Text>,
}

impl ColumnSet {
    /// Adds the columns of `row`.
    pub(super) fn add(&mut self, row: &Map) {
        for (index, name) in row.keys().enumerate() {
            // Most rows have the same columns in the same order.
            if self.names.get(index) != Some(name) && self.seen.insert(name.clone()) {
                self.names.push(name.clone());
            }
        }
    }

    pub(super) fn names(&self) -> &[Text] {
        &self.names
    }

    fn contains(&self, name: &str) -> bool {
        self.seen.contains(name)
    }
}

/// A column of the right side.
struct RightColumn {
    name: Text,
    /// Its name in matched rows, or `None` if they omit it.
    joined: Option<Text>,
    /// Its name in unmatched rows of the right side.
    unmatched: Option<Text>,
}

/// The columns of the right side with their names in the result.
pub(super) struct ColumnMapping {
    columns: Vec<RightColumn>,
    positions: HashMap<Text, usize>,
    /// The result names that are assigned to columns of the right side.
    used_names: HashSet<Text>,
}

impl ColumnMapping {
    /// # Errors
    /// Kind `Invalid`, code `join.columns`, if two columns of the result would have the same name.
    pub(super) fn new(
        rules: &NamingRules,
        keys: &[Field],
        left: &ColumnSet,
        right: &ColumnSet,
    ) -> Result<Self> {
        let is_key = |name: &Text| keys.iter().any(|key| key.name() == name.as_str());
        let mut columns = Vec::with_capacity(right.names().len());
        let mut used_names = HashSet::new();
        for name in right.names() {
            if is_key(name) {
                columns.push(RightColumn { name: name.clone(), joined: None, unmatched: None });
                continue;
            }
            let prefixed = Text::from(format!("{}{name}", rules.prefix));
            let (joined, unmatched) = match rules.same {
                _ if !left.contains(&prefixed) => (Some(prefixed.clone()), prefixed),
                SameNames::Both => {
                    let renamed = Text::from(format!("{prefixed}{}", rules.suffix));
                    (Some(renamed.clone()), renamed)
                }
                SameNames::Left => (None, prefixed),
                SameNames::Right => (Some(prefixed.clone()), prefixed),
                SameNames::Refuse => {
                    return Err(Error::invalid(
                        "join.columns",
                        format!("both sides have a column `{prefixed}`"),
                    )
                    .with_hint("set `same_names` to both, left or right, or set `prefix`"));
                }
            };
            let is_new = joined.as_ref().is_none_or(|joined| used_names.insert(joined.clone()));
            if !is_new || rules.same == SameNames::Both && left.contains(&unmatched) {
                let message = format!(
                    "column `{name}` of `right` would be named `{unmatched}`, which is already in use"
                );
                return Err(Error::invalid("join.columns", message)
                    .with_hint("set `prefix` or `suffix` to a text that makes the name unique"));
            }
            columns.push(RightColumn { name: name.clone(), joined, unmatched: Some(unmatched) });
        }
        let positions =
            columns.iter().enumerate().map(|(index, column)| (column.name.clone(), index)).collect();
        Ok(Self { columns, positions, used_names })
    }

    fn column(&self, index: usize, name: &Text) -> Option<&RightColumn> {
        // Most rows have the same columns in the same order.
        let at_index = self.columns.get(index).filter(|column| column.name == *name);
        at_index.or_else(|| self.positions.get(name).map(|index| &self.columns[*index]))
    }

    /// Checks and records the columns of a left row that arrives after the names were assigned.
    ///
    /// # Errors
    /// Kind `Invalid`, code `join.columns`, if the row has a new column whose name is assigned to the right side.
    pub(super) fn check_late_row(&self, left: &mut ColumnSet, row: &Map) -> Result<()> {
        if row.keys().all(|name| left.contains(name)) {
            return Ok(());
        }
        match row.keys().find(|name| !left.contains(name) && self.used_names.contains(*name)) {
            None => {
                left.add(row);
                Ok(())
            }
            Some(name) => {
                let message = format!(
                    "both sides have a column `{name}`, but earlier rows of the stream at `left` lack it"
                );
                Err(Error::invalid("join.columns", message).with_hint(
                    "set `prefix`, so that the names of right columns do not depend on the left side",
                ))
            }
        }
    }

    /// Merges two matching rows.
    pub(super) fn join(&self, mut left: Map, right: &Map) -> Value {
        for (index, (name, value)) in right.iter().enumerate() {
            if let Some(joined) = self.column(index, name).and_then(|column| column.joined.as_ref()) {
                left.insert(joined.clone(), value.clone());
            }
        }
        left.into()
    }

    /// Builds the result for an unmatched left row.
    pub(super) fn unmatched_left(&self, mut left: Map) -> Value {
        for joined in self.columns.iter().filter_map(|column| column.joined.as_ref()) {
            if !left.contains_key(joined) {
                left.insert(joined.clone(), Value::Null);
            }
        }
        left.into()
    }

    /// Builds the result for an unmatched right row. Its key is stored in the key columns of the left side.
    pub(super) fn unmatched_right(
        &self,
        left: &ColumnSet,
        (left_keys, right_keys): (&[Field], &[Field]),
        row: &Value,
    ) -> Value {
        let mut map: Map = left.names().iter().map(|name| (name.clone(), Value::Null)).collect();
        for (index, (name, value)) in row.as_map().into_iter().flatten().enumerate() {
            if let Some(unmatched) = self.column(index, name).and_then(|column| column.unmatched.as_ref()) {
                map.insert(unmatched.clone(), value.clone());
            }
        }
        for (left, right) in left_keys.iter().zip(right_keys) {
            map.insert(left.name(), right.get(row).unwrap_or_default());
        }
        map.into()
    }
}
