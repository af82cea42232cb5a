//! Reads the columns and the unique keys of tables.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use sqlx::{AssertSqlSafe, Executor, Row, mysql::MySqlRow};

use super::{MySqlSession, column_kind::ColumnKind, error::to_failure};
use crate::error::SqlResult;

/// A column of a table.
pub(super) struct ColumnDescription {
    /// The name, in lower case.
    pub(super) name: String,
    pub(super) kind: ColumnKind,
    pub(super) is_auto_increment: bool,
    /// Whether an `INSERT` without a list of columns skips it.
    pub(super) is_invisible: bool,
}

/// The columns that a connection has read, by the quoted name of their table, each with the definition that they had.
pub(super) type TableCache = HashMap<String, (String, Arc<[ColumnDescription]>)>;

impl MySqlSession {
    /// Returns the present columns of the table at `path`. It has none if the server does not show it to this user.
    pub(super) async fn columns_of(&mut self, path: &[String]) -> SqlResult<Arc<[ColumnDescription]>> {
        let table = quote_path(path);
        // `SHOW COLUMNS` fills a temporary table, and so takes several times as long as reading the definition.
        let definition = self.definition_of(&table).await?;
        if let Some((known, columns)) = self.tables.get(&table)
            && definition.as_ref() == Some(known)
        {
            return Ok(Arc::clone(columns));
        }

        let rows = self.show_if_visible(format!("SHOW COLUMNS FROM {table}")).await?;
        let describe = |row: &MySqlRow| ColumnDescription {
            name: cell(row, "Field"),
            kind: ColumnKind::parse(&cell(row, "Type")),
            is_auto_increment: cell(row, "Extra").contains("auto_increment"),
            is_invisible: cell(row, "Extra").contains("invisible"),
        };
        let columns: Arc<[_]> = rows.iter().map(describe).collect();
        if let Some(definition) = definition {
            self.tables.insert(table, (definition, Arc::clone(&columns)));
        }
        Ok(columns)
    }

    /// Returns the statement that would create the columns of `table`. A view has none, because it follows its tables.
    async fn definition_of(&mut self, table: &str) -> SqlResult<Option<String>> {
        let rows = self.show_if_visible(format!("SHOW CREATE TABLE {table}")).await?;
        let statement = rows.first().map(|row| cell(row, "Create Table")).unwrap_or_default();
        // The options after the columns have the next value of `AUTO_INCREMENT`.
        Ok(statement.split_once("\n)").map(|(columns, _)| columns.to_owned()))
    }

    /// Returns whether the table at `path` has a unique index of exactly the columns `keys`.
    pub(super) async fn has_unique_key(&mut self, path: &[String], keys: &[String]) -> SqlResult<bool> {
        let table = quote_path(path);
        let keys: BTreeSet<String> = keys.iter().map(|key| key.to_lowercase()).collect();

        let mut indexes = BTreeMap::<String, BTreeSet<String>>::new();
        for row in self.show(format!("SHOW INDEX FROM {table}")).await? {
            if cell(&row, "Non_unique") == "0" {
                indexes.entry(cell(&row, "Key_name")).or_default().insert(cell(&row, "Column_name"));
            }
        }

        Ok(indexes.values().any(|index| *index == keys))
    }

    /// Returns no rows for a name that belongs to no table. If it must, the statement itself has the better error.
    async fn show_if_visible(&mut self, sql: String) -> SqlResult<Vec<MySqlRow>> {
        match self.show(sql).await {
            Err(failure)
                if matches!(failure.error.code(), "sql.missing" | "sql.denied" | "sql.statement") =>
            {
                Ok(Vec::new())
            }
            outcome => outcome,
        }
    }

    async fn show(&mut self, sql: String) -> SqlResult<Vec<MySqlRow>> {
        self.driver()?.fetch_all(AssertSqlSafe(sql)).await.map_err(|error| to_failure(&error))
    }
}

/// Returns the column called `name`, in any letter case.
pub(super) fn named<'a>(columns: &'a [ColumnDescription], name: &str) -> Option<&'a ColumnDescription> {
    let name = name.to_lowercase();
    columns.iter().find(|column| column.name == name)
}

/// Quotes `name` as an identifier, in every `sql_mode`.
pub(crate) fn quote(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Quotes the name of a table, with its database if `path` has one.
pub(super) fn quote_path(path: &[String]) -> String {
    path.iter().map(|part| quote(part)).collect::<Vec<_>>().join(".")
}

/// Returns a cell of the result of `SHOW` in lower case. Null is empty.
fn cell(row: &MySqlRow, column: &str) -> String {
    row.try_get_unchecked::<&str, _>(column).unwrap_or_default().to_lowercase()
}
