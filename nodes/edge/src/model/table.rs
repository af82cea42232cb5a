//! The table of one model within a transaction, and the bookkeeping that the same transaction stores.

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, Text, Value, from_value, to_value};
use kailash_edge::sync::Cursor;
use kailash_nodes_sql::{PooledDatabase, SqlDialect, SqlTransaction};
use serde::{Deserialize, Serialize};

use super::{
    FieldType, boxed,
    definition::{ModelColumn, ModelDefinition},
};

/// The table with a row for each model's table.
const MODELS: &str = "kailash_models";
/// The table of the records that do not fit their model.
pub(super) const REJECTED: &str = "kailash_rejected_records";
/// The most parameters of one insert. SQLite needs quadratic time to number them.
const MAX_PARAMETERS: usize = 1000;

/// How a transaction shares a model's table with others.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TableLock {
    Shared,
    Exclusive,
}

/// What a database holds about a model's table.
#[derive(Clone, PartialEq)]
pub(super) struct TableState {
    pub(super) definition: ModelDefinition,
    /// `None` for a plain table.
    pub(super) progress: Option<ProjectionProgress>,
}

/// The changes that a projection includes. Field names are stored.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct ProjectionProgress {
    /// The host of the replica. The cursor means nothing to another one.
    pub(super) host: Text,
    pub(super) generation: u64,
    pub(super) cursor: Cursor,
}

/// What a table must agree with before it is used.
#[async_trait]
pub(super) trait TableSource: Sync {
    /// Returns the table's definition once it is up to date, or `None` if it needs a further, exclusive transaction.
    async fn prepare(&self, table: &mut ModelTable) -> Result<Option<ModelDefinition>>;
}

/// A transaction that holds the lock of a model.
pub(super) struct ModelTable {
    transaction: SqlTransaction,
    pub(super) name: Text,
    pub(super) lock: TableLock,
    /// Whether the database has a table of this name.
    pub(super) exists: bool,
    has_bookkeeping: bool,
}

impl ModelTable {
    /// Begins a transaction in which the table agrees with `source`.
    pub(super) async fn open(
        database: &PooledDatabase,
        name: &Text,
        mut lock: TableLock,
        source: &dyn TableSource,
    ) -> Result<(Self, ModelDefinition)> {
        loop {
            let mut table = Self::begin(database, name, lock).await?;
            match source.prepare(&mut table).await {
                Ok(Some(definition)) => return Ok((table, definition)),
                other => table.finish(other).await?,
            };
            lock = TableLock::Exclusive;
        }
    }

    /// Begins a transaction, whatever state the table is in.
    pub(super) async fn begin(database: &PooledDatabase, name: &Text, lock: TableLock) -> Result<Self> {
        let transaction = boxed(database.begin(lock == TableLock::Exclusive)).await?;
        let mut table = Self { transaction, name: name.clone(), lock, exists: false, has_bookkeeping: false };
        table.acquire(name, lock).await?;
        let sql = match table.dialect() {
            SqlDialect::Sqlite => "SELECT lower(name) FROM sqlite_master WHERE lower(name) IN (?, ?)",
            SqlDialect::Postgres => {
                "SELECT relname FROM pg_catalog.pg_class JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace \
                 WHERE nspname = current_schema() AND relname IN (?, ?)"
            }
        };
        let found = table.run(sql, vec![name.clone().into(), MODELS.into()]).await?.concat();
        table.exists = found.contains(&name.clone().into());
        table.has_bookkeeping = found.contains(&MODELS.into());
        Ok(table)
    }

    /// Returns the models whose tables are projections.
    pub(super) async fn projections(database: &PooledDatabase) -> Result<Vec<Text>> {
        let mut table = Self::begin(database, &MODELS.into(), TableLock::Shared).await?;
        let rows = match table.has_bookkeeping {
            true => {
                table.run(&format!("SELECT name FROM {MODELS} WHERE progress IS NOT NULL"), Vec::new()).await
            }
            false => Ok(Vec::new()),
        };
        table.finish(rows).await?.concat().iter().map(from_value).collect()
    }

    pub(super) fn dialect(&self) -> SqlDialect {
        self.transaction.dialect()
    }

    pub(super) async fn run(&mut self, sql: &str, values: Vec<Value>) -> Result<Vec<Vec<Value>>> {
        boxed(self.transaction.run(sql, values)).await
    }

    pub(super) async fn execute(&mut self, sql: &str) -> Result<()> {
        self.run(sql, Vec::new()).await.map(drop)
    }

    /// Commits if `result` is a success, and rolls back otherwise.
    pub(super) async fn finish<T: Send>(self, result: Result<T>) -> Result<T> {
        boxed(self.transaction.finish(result)).await
    }

    /// Returns the stored state.
    ///
    /// # Errors
    /// Code `model.table` if the table belongs to no model.
    pub(super) async fn state(&mut self) -> Result<Option<TableState>> {
        let sql = format!("SELECT definition, progress FROM {MODELS} WHERE name = ?");
        let name = self.name.clone();
        let rows =
            if self.has_bookkeeping { self.run(&sql, vec![name.clone().into()]).await? } else { Vec::new() };
        let is_foreign = self.exists && !self.has_own_key().await?;
        match rows.first().filter(|_| !is_foreign).map(Vec::as_slice) {
            Some([Value::Str(definition), progress]) => {
                let definition = ModelDefinition::parse(&name, &Value::from_json(definition)?)?;
                let progress =
                    progress.as_str().map(|json| from_value(&Value::from_json(json)?)).transpose()?;
                Ok(Some(TableState { definition, progress }))
            }
            _ if self.exists => Err(self.unavailable("belongs to no model", "rename the model or the table")),
            _ => Ok(None),
        }
    }

    /// Returns whether a model has created the table. Another tool may have replaced it, and left its state.
    async fn has_own_key(&mut self) -> Result<bool> {
        let sql = match self.dialect() {
            SqlDialect::Sqlite => "SELECT 1 FROM sqlite_master WHERE name = ? AND instr(sql, ?) > 0",
            SqlDialect::Postgres => {
                "SELECT 1 FROM pg_catalog.pg_constraint \
                 WHERE conrelid = to_regclass(quote_ident(?)) AND CAST(conname AS TEXT) = ?"
            }
        };
        let values = vec![self.name.clone().into(), self.index_name("").into()];
        Ok(!self.run(sql, values).await?.is_empty())
    }

    pub(super) async fn save(&mut self, state: &TableState) -> Result<()> {
        self.create_bookkeeping().await?;
        let progress = state.progress.as_ref().map(|progress| to_value(progress)?.to_json()).transpose()?;
        let sql = format!(
            "INSERT INTO {MODELS} (name, definition, progress) VALUES (?, ?, ?) \
             ON CONFLICT (name) DO UPDATE SET definition = excluded.definition, progress = excluded.progress"
        );
        let values =
            vec![self.name.clone().into(), to_value(&state.definition)?.to_json()?.into(), progress.into()];
        self.run(&sql, values).await.map(drop)
    }

    pub(super) async fn create_bookkeeping(&mut self) -> Result<()> {
        if self.has_bookkeeping {
            return Ok(());
        }
        // In PostgreSQL, `IF NOT EXISTS` does not cover a concurrent creation.
        self.acquire(MODELS, TableLock::Exclusive).await?;
        let models = "name TEXT PRIMARY KEY, definition TEXT NOT NULL, progress TEXT";
        self.execute(&format!("CREATE TABLE IF NOT EXISTS {MODELS} ({models})")).await?;
        let rejected =
            "model TEXT, key_hash TEXT, record_key TEXT, reason TEXT, PRIMARY KEY (model, key_hash)";
        self.execute(&format!("CREATE TABLE IF NOT EXISTS {REJECTED} ({rejected})")).await?;
        self.has_bookkeeping = true;
        Ok(())
    }

    /// Deletes all rows, and the list of rejected records.
    pub(super) async fn clear(&mut self) -> Result<()> {
        if self.exists {
            self.execute(&format!("DELETE FROM {}", quote(&self.name))).await?;
        }
        self.run(&format!("DELETE FROM {REJECTED} WHERE model = ?"), vec![self.name.clone().into()])
            .await
            .map(drop)
    }

    /// Drops the table and its state.
    pub(super) async fn remove(&mut self) -> Result<()> {
        // `IF EXISTS` would also find a table of that name in another schema of the search path.
        if self.exists {
            self.execute(&format!("DROP TABLE {}", quote(&self.name))).await?;
        }
        self.exists = false;
        self.run(&format!("DELETE FROM {MODELS} WHERE name = ?"), vec![self.name.clone().into()])
            .await
            .map(drop)
    }

    /// Returns the rows that `clauses` select, with a value for each column.
    pub(super) async fn select(
        &mut self,
        definition: &ModelDefinition,
        clauses: &str,
        values: Vec<Value>,
    ) -> Result<Vec<Vec<Value>>> {
        let cells = join(definition.all_columns(), |column| match column.field.field_type {
            FieldType::Json => format!("CAST({} AS TEXT)", quote(&column.field.name)),
            _ => quote(&column.field.name),
        });
        let rows = self
            .run_for(definition, &format!("SELECT {cells} FROM {} {clauses}", quote(&self.name)), values)
            .await?;
        let decode = |row: Vec<Value>| {
            definition
                .all_columns()
                .zip(row)
                .map(|(column, cell)| column.field.field_type.read_cell(cell))
                .collect()
        };
        Ok(rows.into_iter().map(decode).collect())
    }

    /// Inserts or replaces rows with distinct keys.
    pub(super) async fn upsert(&mut self, definition: &ModelDefinition, rows: &[Vec<Value>]) -> Result<()> {
        let name = |column: &ModelColumn| quote(&column.field.name);
        let names = join(definition.all_columns(), name);
        let dialect = self.dialect();
        let tuple =
            join(definition.all_columns(), |column| column.field.field_type.placeholder(dialect).into());
        let action = match join(&definition.columns, |column| format!("{0} = excluded.{0}", name(column))) {
            assignments if assignments.is_empty() => "NOTHING".into(),
            assignments => format!("UPDATE SET {assignments}"),
        };
        for chunk in rows.chunks(MAX_PARAMETERS / (definition.columns.len() + 1)) {
            let table = quote(&self.name);
            let key = name(&definition.key);
            let tuples = join(chunk, |_| format!("({tuple})"));
            let sql =
                format!("INSERT INTO {table} ({names}) VALUES {tuples} ON CONFLICT ({key}) DO {action}");
            let mut values = Vec::new();
            for row in chunk {
                for (column, value) in definition.all_columns().zip(row) {
                    values.push(column.field.field_type.to_sql(value)?);
                }
            }
            self.run_for(definition, &sql, values).await?;
        }
        Ok(())
    }

    /// Deletes the rows with `keys`, and returns how many there were.
    pub(super) async fn delete(&mut self, definition: &ModelDefinition, keys: Vec<Value>) -> Result<usize> {
        if keys.is_empty() {
            return Ok(0);
        }
        let table = quote(&self.name);
        let key = quote(&definition.key.field.name);
        let sql = format!("DELETE FROM {table} WHERE {key} IN ({}) RETURNING 1", placeholders(keys.len()));
        Ok(self.run_for(definition, &sql, keys).await?.len())
    }

    /// Runs a statement that depends on the types of the columns. They become part of its text, so that a connection
    /// never reuses what it has prepared for other types.
    pub(super) async fn run_for(
        &mut self,
        definition: &ModelDefinition,
        sql: &str,
        values: Vec<Value>,
    ) -> Result<Vec<Vec<Value>>> {
        let types = join(definition.all_columns(), |column| column.field.field_type.to_string());
        self.run(&format!("/* {types} */ {sql}"), values).await
    }

    /// Returns the error for a table that the model must not touch.
    pub(super) fn unavailable(&self, reason: &str, hint: &str) -> Error {
        Error::new(ErrorKind::Conflict, "model.table", format!("the table `{}` {reason}", self.name))
            .with_hint(hint)
    }

    /// Locks `name` until the transaction ends. A SQLite transaction locks the whole database instead.
    async fn acquire(&mut self, name: &str, lock: TableLock) -> Result<()> {
        if self.dialect() == SqlDialect::Sqlite {
            return Ok(());
        }
        let [a, b, c, d, e, f, g, h, ..] = blake3::derive_key("kailash model lock", name.as_bytes());
        let sql = match lock {
            TableLock::Shared => "SELECT pg_advisory_xact_lock_shared(?)",
            TableLock::Exclusive => "SELECT pg_advisory_xact_lock(?)",
        };
        self.run(sql, vec![i64::from_le_bytes([a, b, c, d, e, f, g, h]).into()]).await.map(drop)
    }
}

/// Quotes an identifier.
pub(super) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(super) fn placeholders(count: usize) -> String {
    vec!["?"; count].join(", ")
}

pub(super) fn join<T>(items: impl IntoIterator<Item = T>, render: impl FnMut(T) -> String) -> String {
    items.into_iter().map(render).collect::<Vec<_>>().join(", ")
}
