//! Groups rows so that one statement can write each group, and generates that statement.
//!
//! ```text
//! rows ─> group: same columns, no duplicate key, within the parameter limit
//! ```

use std::collections::HashSet;

use kailash_core::{
    Error, Map, Result, Text, Value,
    data_warnings::{DataWarnings, SEPARATORS},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    error::{SqlFailure, SqlResult},
    statement::write,
    tokens::Dialect,
    value_text::to_text,
};

/// The maximum length of a name in PostgreSQL, which truncates longer ones.
const MAX_NAME_BYTES: usize = 63;

/// What to do with a row whose key already exists in the table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnConflict {
    /// Update the existing row.
    #[default]
    Update,
    /// Leave the existing row unchanged.
    Ignore,
    /// Fail the node.
    Error,
}

/// A target table and its conflict handling.
#[derive(Clone, Debug)]
pub(crate) struct UpsertTable {
    /// The name, quoted.
    name: String,
    /// The schema, if given, and the name.
    pub(crate) path: Vec<String>,
    /// The columns that identify a row.
    pub(crate) keys: Vec<String>,
    update: Option<Vec<String>>,
    pub(crate) on_conflict: OnConflict,
}

/// Rows with the same columns.
pub(crate) struct RowGroup {
    /// The number of the first row.
    pub(crate) first: u64,
    /// The columns.
    pub(crate) columns: Vec<Text>,
    /// The values by row and column.
    pub(crate) rows: Vec<Vec<Value>>,
}

impl UpsertTable {
    /// Creates the target for the table `name`, which may be qualified with a schema.
    ///
    /// # Errors
    /// Kind `Invalid`, code `sql.name` or `sql.keys`.
    pub(crate) fn new(
        name: &str,
        keys: Vec<String>,
        update: Option<Vec<String>>,
        on_conflict: OnConflict,
    ) -> Result<Self> {
        let parts: Vec<String> =
            name.split('.').map(quote).collect::<Result<_>>().map_err(|e| e.at("table"))?;
        if parts.len() > 2 {
            return Err(Error::invalid("sql.name", "the table must be written as `table` or `schema.table`")
                .at("table"));
        }
        for (field, names) in [("key_columns", &keys), ("update_columns", update.as_ref().unwrap_or(&keys))] {
            names.iter().try_for_each(|name| quote(name).map(drop)).map_err(|error| error.at(field))?;
        }
        if keys.is_empty() && on_conflict == OnConflict::Update {
            return Err(Error::invalid("sql.keys", "`on_conflict: update` requires `key_columns`")
                .at("key_columns")
                .with_hint("name the columns of the primary key or of a unique index"));
        }
        let path = name.split('.').map(str::to_owned).collect();
        Ok(Self { name: parts.join("."), path, keys, update, on_conflict })
    }

    /// Splits `rows`, numbered from `first`, into groups that each fit in one statement.
    ///
    /// # Errors
    /// Kind `Invalid`, code `sql.rows`, with the row as its location.
    pub(crate) fn groups(&self, rows: &[Value], first: u64, dialect: Dialect) -> Result<Vec<RowGroup>> {
        let mut groups: Vec<RowGroup> = Vec::new();
        let mut seen = HashSet::new();
        for (number, row) in (first..).zip(rows) {
            let row_error = |message: String| Error::invalid("sql.rows", message).at(format!("row {number}"));
            let row =
                row.as_map().ok_or_else(|| row_error(format!("a row must be a map, not {}", row.kind())))?;
            let key = self.conflict_key(row, dialect).map_err(|error| {
                let located = row_error(error.message().to_owned());
                match error.hint() {
                    Some(hint) => located.with_hint(hint),
                    None => located,
                }
            })?;
            let fits = |group: &RowGroup| {
                let same = group.columns.len() == row.len()
                    && group.columns.iter().all(|name| row.contains_key(name));
                let has_capacity = match dialect {
                    Dialect::Sqlite => (group.rows.len() + 1) * row.len() <= dialect.max_parameters(),
                    // A PostgreSQL statement has one parameter for each column.
                    Dialect::Postgres => true,
                    // The connection splits a group, because only it knows the server's limit on bytes.
                    Dialect::MySql => true,
                };
                same && has_capacity && key.as_ref().is_none_or(|key| !seen.contains(key))
            };
            if !groups.last().is_some_and(fits) {
                if row.is_empty() || row.len() > dialect.max_parameters() {
                    return Err(row_error(format!("a row cannot have {} columns", row.len())));
                }
                for name in row.keys() {
                    quote(name).map_err(|error| row_error(error.message().to_owned()))?;
                }
                groups.push(RowGroup {
                    first: number,
                    columns: row.keys().cloned().collect(),
                    rows: Vec::new(),
                });
                seen.clear();
            }
            seen.extend(key);
            if let Some(group) = groups.last_mut() {
                let cell = |name: &Text| row.get(name).cloned().unwrap_or_default();
                let cells = group.columns.iter().map(cell).collect();
                group.rows.push(cells);
            }
        }
        Ok(groups)
    }

    /// Returns the key that must be unique within a statement: PostgreSQL rejects updating a row twice.
    fn conflict_key(&self, row: &Map, dialect: Dialect) -> Result<Option<Vec<String>>> {
        let mut key = Vec::with_capacity(self.keys.len());
        for name in &self.keys {
            let value = row.get(name).ok_or_else(|| {
                Error::invalid("sql.rows", format!("the row has no value for key column `{name}`"))
            })?;
            if value.is_null() && self.on_conflict != OnConflict::Error {
                let message = format!("key column `{name}` of the row is null");
                return Err(Error::invalid("sql.rows", message).with_hint(
                    "a null equals no other key: the row would be inserted each time it is written",
                ));
            }
            key.push(to_text(value)?);
        }
        Ok((dialect == Dialect::Postgres && self.on_conflict == OnConflict::Update).then_some(key))
    }

    /// Replaces each cell for which `convert` has a value, given the index of its column.
    ///
    /// # Errors
    /// Kind `Invalid`: code `sql.rows` if a key becomes null, and `compare.separators` for `1.250` beside `7,5`.
    pub(crate) fn convert_cells(
        &self,
        group: &mut RowGroup,
        convert: impl Fn(usize, &Value) -> Option<Value>,
    ) -> SqlResult<()> {
        let convert_all = || {
            for (number, row) in (group.first..).zip(&mut group.rows) {
                for (index, (cell, column)) in row.iter_mut().zip(&group.columns).enumerate() {
                    let Some(converted) = convert(index, cell) else { continue };
                    if converted.is_null() && self.keys.iter().any(|key| key == column.as_str()) {
                        return Err(Error::invalid(
                            "sql.rows",
                            format!("key column `{column}` of the row is empty"),
                        )
                        .at(format!("row {number}"))
                        .with_hint("fill in the key, or remove such rows with a Filter"));
                    }
                    *cell = converted;
                }
            }
            Ok(())
        };

        let mut warnings = DataWarnings::default();
        let converted = warnings.collect(convert_all);
        match converted.err().or_else(|| warnings.find(SEPARATORS).cloned()) {
            Some(error) => Err(SqlFailure { usable: true, ..SqlFailure::from(error) }),
            None => Ok(()),
        }
    }

    /// Returns those of `columns` that change in a row whose key exists.
    pub(crate) fn updated_columns<'a>(&self, columns: &'a [Text]) -> Vec<&'a str> {
        if self.on_conflict != OnConflict::Update {
            return Vec::new();
        }

        let should_update = |name: &&str| match &self.update {
            Some(update) => update.iter().any(|update| update == name),
            None => !self.keys.iter().any(|key| key == name),
        };
        columns.iter().map(Text::as_str).filter(should_update).collect()
    }

    /// Returns the statement of SQLite and PostgreSQL that inserts `columns` from `source`.
    pub(crate) fn insert_sql(&self, columns: &[Text], source: &str) -> Result<String> {
        let names = quoted_list(columns.iter().map(Text::as_str))?;
        let mut sql = format!("INSERT INTO {} ({names}) {source}", self.name);
        if self.on_conflict == OnConflict::Error {
            return Ok(sql);
        }
        sql.push_str(" ON CONFLICT");
        if !self.keys.is_empty() {
            let keys = quoted_list(self.keys.iter().map(String::as_str))?;
            write(&mut sql, format_args!(" ({keys})"));
        }
        let update: Vec<String> = self
            .updated_columns(columns)
            .into_iter()
            .map(|name| quote(name).map(|name| format!("{name} = EXCLUDED.{name}")))
            .collect::<Result<_>>()?;
        if update.is_empty() {
            sql.push_str(" DO NOTHING");
        } else {
            write(&mut sql, format_args!(" DO UPDATE SET {}", update.join(", ")));
        }
        Ok(sql)
    }
}

fn quoted_list<'a>(names: impl Iterator<Item = &'a str>) -> Result<String> {
    Ok(names.map(quote).collect::<Result<Vec<_>>>()?.join(", "))
}

/// Quotes `name` as an identifier, so that none of its characters is interpreted as SQL.
pub(crate) fn quote(name: &str) -> Result<String> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES || name.chars().any(char::is_control) {
        let printable: String =
            name.chars().filter(|character| !character.is_control()).take(MAX_NAME_BYTES).collect();
        let message = format!(
            "`{printable}` is not a valid name: use 1 to {MAX_NAME_BYTES} bytes without control characters"
        );
        return Err(Error::invalid("sql.name", message));
    }
    Ok(format!("\"{}\"", name.replace('"', "\"\"")))
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn table(on_conflict: OnConflict, update: Option<Vec<String>>) -> UpsertTable {
        UpsertTable::new("shop.Orders", vec!["id".into()], update, on_conflict).unwrap()
    }

    #[test]
    fn names_are_quoted_as_identifiers() {
        let columns = ["id".into(), "a\"; DROP TABLE t; --".into()];
        let sql = table(OnConflict::Update, None).insert_sql(&columns, "VALUES").unwrap();
        assert_eq!(
            sql,
            "INSERT INTO \"shop\".\"Orders\" (\"id\", \"a\"\"; DROP TABLE t; --\") VALUES ON CONFLICT (\"id\") \
             DO UPDATE SET \"a\"\"; DROP TABLE t; --\" = EXCLUDED.\"a\"\"; DROP TABLE t; --\""
        );
        for name in ["", "a\0b", "a.b.c", "x\n", &"x".repeat(64)] {
            let error = UpsertTable::new(name, vec!["id".into()], None, OnConflict::Update).unwrap_err();
            assert_eq!((error.code(), error.place()), ("sql.name", Some("table")));
        }
    }

    #[test]
    fn only_supplied_and_selected_columns_are_updated() {
        let columns = ["id".into(), "a".into(), "b".into()];
        let end = |table: UpsertTable| {
            table.insert_sql(&columns, "").unwrap().split("CONFLICT").nth(1).map(str::to_owned)
        };
        let some = |text: &str| Some(text.to_owned());
        let only = |name: &str| Some(vec![name.to_owned()]);
        assert_eq!(
            end(table(OnConflict::Update, only("b"))),
            some(" (\"id\") DO UPDATE SET \"b\" = EXCLUDED.\"b\"")
        );
        assert_eq!(end(table(OnConflict::Update, only("c"))), some(" (\"id\") DO NOTHING"));
        assert_eq!(end(table(OnConflict::Ignore, None)), some(" (\"id\") DO NOTHING"));
        assert_eq!(end(table(OnConflict::Error, None)), None);
        assert!(UpsertTable::new("t", Vec::new(), None, OnConflict::Update).is_err());
    }

    #[test]
    fn rows_are_grouped_by_columns_without_duplicate_keys() {
        let rows = value!([
            {"id": 1, "a": 1}, {"a": 2, "id": 2}, {"id": 3}, {"id": 4, "a": 1}, {"id": 4, "a": 2}, {"id": "4", "a": 3},
        ]);
        let sizes = |dialect| -> Vec<usize> {
            let groups = table(OnConflict::Update, None).groups(rows.as_list().unwrap(), 1, dialect).unwrap();
            groups.iter().map(|group| group.rows.len()).collect()
        };
        assert_eq!(sizes(Dialect::Sqlite), [2, 1, 3]);
        assert_eq!(sizes(Dialect::Postgres), [2, 1, 1, 1, 1]);
        let groups =
            table(OnConflict::Update, None).groups(rows.as_list().unwrap(), 1, Dialect::Sqlite).unwrap();
        assert_eq!(groups[0].rows[1], [value!(2), value!(2)]);
    }

    #[test]
    fn groups_respect_the_parameter_limit() {
        let rows: Vec<Value> = (0..20_000).map(|id| value!({"id": id, "a": 1})).collect();
        let groups = table(OnConflict::Update, None).groups(&rows, 1, Dialect::Sqlite).unwrap();
        assert_eq!(groups.iter().map(|group| group.rows.len()).collect::<Vec<_>>(), [16_383, 3_617]);
    }

    #[test]
    fn invalid_rows_are_reported_with_their_number() {
        for row in [value!(1), value!({"a": 1}), value!({}), value!({"id": 1, "": 2})] {
            let error = table(OnConflict::Update, None).groups(&[row], 7, Dialect::Sqlite).err().unwrap();
            assert_eq!((error.code(), error.place()), ("sql.rows", Some("row 7")));
        }
        let null = [value!({"id": null, "a": 1})];
        for on_conflict in [OnConflict::Update, OnConflict::Ignore] {
            let error = table(on_conflict, None).groups(&null, 7, Dialect::Sqlite).err().unwrap();
            assert_eq!((error.code(), error.place()), ("sql.rows", Some("row 7")));
            assert!(error.hint().is_some(), "{error:?}");
        }
        assert!(table(OnConflict::Error, None).groups(&null, 7, Dialect::Sqlite).is_ok());
    }
}
