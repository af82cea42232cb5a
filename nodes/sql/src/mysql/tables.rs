//! Reads the columns and the unique keys of tables, and caches them briefly.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use sqlx::{AssertSqlSafe, Executor, Row, mysql::MySqlRow};
use tokio::time::Instant;

use super::{MySqlSession, column_kind::ColumnKind, error::to_failure};
use crate::error::SqlResult;

/// How long another client's change of a table may stay unnoticed. A busy connection reads a table once in this time.
const CACHE_LIFETIME: Duration = Duration::from_secs(2);

/// A column of a table.
pub(super) struct ColumnDescription {
    /// The name, in lower case.
    pub(super) name: String,
    pub(super) kind: ColumnKind,
    pub(super) is_auto_increment: bool,
    /// Whether an `INSERT` without a list of columns skips it.
    pub(super) is_invisible: bool,
}

/// The columns of each unique index, in lower case.
type UniqueKeys = Vec<BTreeSet<String>>;

/// What a connection has read about tables, by their quoted names.
#[derive(Default)]
pub(super) struct TableCache {
    columns: HashMap<String, Arc<[ColumnDescription]>>,
    unique_keys: HashMap<String, UniqueKeys>,
    expires: Option<Instant>,
}

impl TableCache {
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    fn drop_expired(&mut self) {
        let now = Instant::now();
        if self.expires.is_none_or(|expires| expires <= now) {
            *self = Self { expires: Some(now + CACHE_LIFETIME), ..Self::default() };
        }
    }
}

impl MySqlSession {
    /// Returns the columns of the table at `path`. It has none if the server does not show it to this user.
    pub(super) async fn columns_of(&mut self, path: &[String]) -> SqlResult<Arc<[ColumnDescription]>> {
        let table = quote_path(path);
        self.tables.drop_expired();
        if let Some(columns) = self.tables.columns.get(&table) {
            return Ok(Arc::clone(columns));
        }

        let rows = match self.show(format!("SHOW COLUMNS FROM {table}")).await {
            Ok(rows) => rows,
            // The name may belong to no table. If it must, the statement itself has the better error.
            Err(failure)
                if matches!(failure.error.code(), "sql.missing" | "sql.denied" | "sql.statement") =>
            {
                Vec::new()
            }
            Err(failure) => return Err(failure),
        };

        let describe = |row: &MySqlRow| ColumnDescription {
            name: cell(row, "Field"),
            kind: ColumnKind::parse(&cell(row, "Type")),
            is_auto_increment: cell(row, "Extra").contains("auto_increment"),
            is_invisible: cell(row, "Extra").contains("invisible"),
        };
        let columns: Arc<[_]> = rows.iter().map(describe).collect();
        self.tables.columns.insert(table, Arc::clone(&columns));
        Ok(columns)
    }

    /// Returns whether the table at `path` has a unique index of exactly the columns `keys`.
    pub(super) async fn has_unique_key(&mut self, path: &[String], keys: &[String]) -> SqlResult<bool> {
        let table = quote_path(path);
        let keys: BTreeSet<String> = keys.iter().map(|key| key.to_lowercase()).collect();
        self.tables.drop_expired();
        if let Some(unique_keys) = self.tables.unique_keys.get(&table) {
            return Ok(unique_keys.contains(&keys));
        }

        let mut indexes = BTreeMap::<String, BTreeSet<String>>::new();
        for row in self.show(format!("SHOW INDEX FROM {table}")).await? {
            if cell(&row, "Non_unique") == "0" {
                indexes.entry(cell(&row, "Key_name")).or_default().insert(cell(&row, "Column_name"));
            }
        }

        let unique_keys: UniqueKeys = indexes.into_values().collect();
        let is_unique = unique_keys.contains(&keys);
        self.tables.unique_keys.insert(table, unique_keys);
        Ok(is_unique)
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
