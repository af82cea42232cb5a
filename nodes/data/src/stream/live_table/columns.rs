//! Finds the columns and the keys of a table, however they are typed.

use std::collections::HashMap;

use kailash_core::{
    Error, Map, Result, Text, Value,
    node::{Context, Role},
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{
    keyed::{Key, KeyReader},
    table::edited::{plain_name, trim_cell},
};

/// The cells that lose the spaces around them.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::stream) enum Trimming {
    AllColumns,
    KnownColumns,
}

/// Returns `rows` with trimmed cells, and with the columns that a node reads spelled as in `known`.
pub(in crate::stream) fn tidy_rows(
    rows: &[Value],
    known: &[Text],
    trimming: Trimming,
    cx: &Context,
) -> Vec<Value> {
    let mut tidier = RowTidier { known, trimming, names: HashMap::new(), cx };
    rows.iter().map(|row| tidier.tidy(row)).collect()
}

struct RowTidier<'t> {
    known: &'t [Text],
    trimming: Trimming,
    /// The name for each header that has occurred.
    names: HashMap<Text, Text>,
    cx: &'t Context,
}

impl RowTidier<'_> {
    fn tidy(&mut self, row: &Value) -> Value {
        let Some(cells) = row.as_map() else { return row.clone() };

        // A row that is tidy stays shared with the table, which may be large.
        let is_tidy =
            |(header, cell)| self.name_of(header) == *header && self.trimmed(header, cell).is_none();
        if cells.iter().all(is_tidy) {
            return row.clone();
        }

        let mut tidy = Map::with_capacity(cells.len());
        for (header, cell) in cells {
            let mut name = self.name_of(header);
            if name != *header && (cells.contains_key(&name) || tidy.contains_key(&name)) {
                self.cx.warn(&format!("table.column {header}"), 1, || {
                    let message =
                        format!("the column `{header}` does not count as `{name}`, because another one does");
                    Error::invalid("table.column", message).with_hint("remove or rename one of them")
                });
                name = header.clone();
            }
            let cell = self.trimmed(&name, cell).unwrap_or_else(|| cell.clone());
            tidy.insert(name, cell);
        }
        tidy.into()
    }

    fn name_of(&mut self, header: &Text) -> Text {
        if self.known.contains(header) {
            return header.clone();
        }
        if let Some(name) = self.names.get(header) {
            return name.clone();
        }

        let plain = plain_name(header);
        let name = match self.known.iter().find(|known| plain_name(known) == plain) {
            Some(known) => known.clone(),
            None if self.trimming == Trimming::AllColumns => trim_cell(header).into(),
            None => header.clone(),
        };
        self.names.insert(header.clone(), name.clone());
        name
    }

    fn trimmed(&self, column: &Text, cell: &Value) -> Option<Value> {
        if self.trimming == Trimming::KnownColumns && !self.known.contains(column) {
            return None;
        }
        trimmed(cell)
    }
}

/// Returns `value` without the spaces around it, or `None` if it has none.
fn trimmed(value: &Value) -> Option<Value> {
    let text = value.as_str()?;
    let trimmed = trim_cell(text);
    (trimmed.len() < text.len()).then(|| trimmed.into())
}

/// Returns the entry of an item's `key`. The keys of a table are trimmed, so spaces around `key` do not count either.
pub(in crate::stream) fn find_by_key<'t, T>(entries: &'t HashMap<Key, T>, key: &Key) -> Option<&'t T> {
    if let Some(entry) = entries.get(key) {
        return Some(entry);
    }

    let value = key.to_value();
    let parts = value.as_list().unwrap_or(std::slice::from_ref(&value));
    if parts.iter().all(|part| trimmed(part).is_none()) {
        return None;
    }
    let parts = parts.iter().map(|part| trimmed(part).unwrap_or_else(|| part.clone()));
    entries.get(&Key::for_matching(parts).ok()?)
}

/// Returns the error for a `column` that no row has.
pub(in crate::stream) fn unknown_column(column: &str, parameter: &str, rows: &[Value]) -> Error {
    let columns: Vec<&str> =
        rows.iter().take(1).filter_map(Value::as_map).flat_map(Map::keys).map(Text::as_str).collect();
    Error::missing("table.column", format!("the table has no column `{column}`"))
        .with_hint(format!("set `{parameter}` to one of: {}", columns.join(", ")))
}

/// The columns of a table that hold the parts of a key.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a column or a list of columns")]
#[schemars(transform = Role::Data)]
pub(in crate::stream) enum KeyColumns {
    One(Text),
    Several(Vec<Text>),
}

impl KeyColumns {
    /// Returns the columns for the parts of `key`, which by default have their names.
    pub(in crate::stream) fn resolve(columns: Option<&Self>, key: &KeyReader) -> Result<Vec<Text>> {
        let columns = match columns {
            Some(Self::One(column)) => vec![column.clone()],
            Some(Self::Several(columns)) => columns.clone(),
            None => key.names().cloned().collect(),
        };
        if columns.len() != key.names().len() {
            return Err(Error::invalid(
                "table.column",
                "`match` must name one column for each part of `key`",
            )
            .at("match"));
        }
        Ok(columns)
    }
}
