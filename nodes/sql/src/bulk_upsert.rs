//! `SQLBulkUpsert`: inserts or updates many rows of a table in batches.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Kind, Result, Value,
    import::SdkNode,
    node::{
        Body, BuildContext, Context, Effect, Emit, Inputs, Item, NodeType, Outputs, Role, Setup, Spec, Stage,
    },
    ports,
    validate::Issue,
};
use kailash_nodes_kit::{policy::FileAccess, seconds::seconds};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{
    SqlPools,
    address::Address,
    database::{check_limits, default_pool_size, default_timeout},
    error::{self, SqlResult},
    pool::{ConnectionPool, PooledConnection},
    pool_registry::PoolConfig,
    upsert::{OnConflict, UpsertTable},
};

/// Which rows are written in one transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TransactionScope {
    /// All rows. Over a stream connection the transaction stays open until the last row.
    #[default]
    All,
    /// Each batch of rows.
    Batch,
}

/// Writes many rows to a table: inserts new rows, and updates rows whose key exists.
///
/// Each row is a map of column to value; columns that it omits are not changed. Rows are written in order, so the last
/// row with a given key wins. An empty text becomes null in a column of numbers, times or booleans.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlBulkUpsert {
    /// The database, as for SQLDatabase: `sqlite:PATH`, `sqlite::memory:`, `postgres://USER@HOST:PORT/DATABASE`,
    /// `mysql://USER@HOST:PORT/DATABASE`, or a reference `env:NAME` or `file:PATH` to a connection string. All
    /// workflows and runs of a host share `sqlite::memory:` until the host restarts.
    connection_string: Address,
    /// The table, as `table` or `schema.table`, spelled as the database stores it. PostgreSQL stores unquoted names in
    /// lower case.
    #[schemars(transform = Role::Data)]
    table: String,
    /// The columns that identify a row: a primary key or a unique index. Only `on_conflict: update` requires them.
    /// Without them, `on_conflict: ignore` may append the same rows twice, so the node is not repeated.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    key_columns: Vec<String>,
    /// The columns to update. Default: all columns except the key columns.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    update_columns: Option<Vec<String>>,
    /// What to do with a row whose key already exists in the table.
    #[serde(default)]
    on_conflict: OnConflict,
    /// The number of rows written at a time.
    #[serde(default = "default_batch_size")]
    batch_size: usize,
    /// Which rows are written in one transaction.
    #[serde(default)]
    transaction: TransactionScope,
    /// The maximum number of connections to this database. Nodes with the same connection string and size share a pool.
    #[serde(default = "default_pool_size")]
    pool_size: usize,
    /// Seconds allowed for getting a connection, and for writing each batch.
    #[serde(default = "default_timeout", alias = "timeout")]
    timeout_s: f64,
}

fn default_batch_size() -> usize {
    1000
}

/// The maximum batch size. A batch is held in memory.
const MAX_BATCH_ROWS: usize = 1_000_000;

ports! {
    inputs In {
        ROWS as Data: required(Kind::List, "The rows: maps of column to value.").streaming(),
    }
    outputs Out {
        ROWS_WRITTEN: new(Kind::Int, "The number of rows inserted or updated."),
        BATCHES: new(Kind::Int, "The number of batches written."),
    }
}

impl NodeType for SqlBulkUpsert {
    fn spec() -> Spec {
        Spec::new("SQLBulkUpsert", "data", "Inserts or updates many rows of a table.")
            .ports(In)
            .ports(Out)
            .effect(Effect::Idempotent)
            .with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if !self.is_idempotent() {
            setup.effect = Effect::Effectful;
        }
        check_limits(self.timeout_s, self.pool_size, setup);
        if !(1..=MAX_BATCH_ROWS).contains(&self.batch_size) {
            let message = format!("`batch_size` is {}, but must be 1 to {MAX_BATCH_ROWS}", self.batch_size);
            setup.issues.push(Issue::error("sql.batch_size", message).at("config.batch_size"));
        }
        self.connection_string.validate().map_err(|error| error.at("connection_string"))?;
        self.table().map(drop)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().unsupported(&["conflict_columns", "database_type", "records", "table_name"])
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let settings = Arc::new(UpsertSettings {
            pools: cx.services.get::<SqlPools>().cloned().unwrap_or_default(),
            pool_config: PoolConfig {
                address: self.connection_string.clone(),
                files: FileAccess::of(cx),
                size: self.pool_size,
                read_only: false,
            },
            table: self.table()?,
            batch_size: self.batch_size,
            scope: self.transaction,
            idempotent: self.is_idempotent(),
            timeout: seconds(self.timeout_s)?,
        });
        let shared = Arc::clone(&settings);
        let staged = Arc::clone(&settings);
        let write_list = move |mut inputs: Inputs, cx: Context| {
            let mut writer = UpsertWriter::new(Arc::clone(&settings));
            async move {
                writer.add(inputs.list(In::ROWS)?, &cx).await?;
                writer.complete(&cx).await.map(Into::into)
            }
        };
        let stage = move |_: Inputs, cx: &Context| {
            if cx.is_behind_durable_link() {
                return Ok(
                    Box::new(CommittedBatches { settings: Arc::clone(&staged), written: 0, batches: 0 })
                        as Box<dyn Stage>,
                );
            }
            Ok(Box::new(UpsertWriter::new(Arc::clone(&staged))) as Box<dyn Stage>)
        };
        Ok(shared.pools.with_warmup(&shared.pool_config, Body::future(write_list).with_stage(stage)))
    }
}

impl SqlBulkUpsert {
    /// Returns whether writing the same rows again is harmless. Without key columns, a table with generated keys treats
    /// them as new rows.
    fn is_idempotent(&self) -> bool {
        self.on_conflict != OnConflict::Error && !self.key_columns.is_empty()
    }

    fn table(&self) -> Result<UpsertTable> {
        UpsertTable::new(&self.table, self.key_columns.clone(), self.update_columns.clone(), self.on_conflict)
    }
}

/// The validated settings of a `SQLBulkUpsert` node.
struct UpsertSettings {
    pools: SqlPools,
    pool_config: PoolConfig,
    table: UpsertTable,
    batch_size: usize,
    scope: TransactionScope,
    /// Whether writing the same rows again is harmless.
    idempotent: bool,
    timeout: Duration,
}

/// Writes rows batch by batch. Dropping it early rolls back the open transaction.
struct UpsertWriter {
    settings: Arc<UpsertSettings>,
    pool: Option<Arc<ConnectionPool>>,
    /// The connection of the open transaction.
    transaction: Option<PooledConnection>,
    pending: Vec<Value>,
    received: u64,
    written: u64,
    batches: u64,
}

impl UpsertWriter {
    fn new(settings: Arc<UpsertSettings>) -> Self {
        Self {
            settings,
            pool: None,
            transaction: None,
            pending: Vec::new(),
            received: 0,
            written: 0,
            batches: 0,
        }
    }

    async fn add(&mut self, rows: Vec<Value>, cx: &Context) -> Result<()> {
        self.pending.extend(rows);
        while self.pending.len() >= self.settings.batch_size {
            let rest = self.pending.split_off(self.settings.batch_size);
            let batch = std::mem::replace(&mut self.pending, rest);
            self.write(&batch, cx).await?;
        }
        Ok(())
    }

    async fn complete(&mut self, cx: &Context) -> Result<Outputs> {
        if !self.pending.is_empty() {
            let batch = std::mem::take(&mut self.pending);
            self.write(&batch, cx).await?;
        }
        if let Some(mut pooled) = self.transaction.take() {
            let result = self.with_timeout(pooled.connection.end("COMMIT")).await;
            self.rollback_on_failure(pooled, result, "the end of the transaction").await?.release();
        }
        Ok(Outputs::of([(Out::ROWS_WRITTEN, self.written.into()), (Out::BATCHES, self.batches.into())]))
    }

    async fn write(&mut self, batch: &[Value], cx: &Context) -> Result<()> {
        cx.check()?;
        let settings = Arc::clone(&self.settings);
        let first = self.received + 1;
        let pool = match &self.pool {
            Some(pool) => Arc::clone(pool),
            None => Arc::clone(self.pool.insert(settings.pools.get(&settings.pool_config, cx).await?)),
        };
        let groups = settings.table.groups(batch, first, pool.target.dialect())?;
        let (mut pooled, in_transaction) = match self.transaction.take() {
            Some(pooled) => (pooled, true),
            None => (pool.acquire(settings.timeout).await?, false),
        };
        let writing = async {
            if !in_transaction {
                pooled.connection.begin().await?;
            }
            let mut written = 0;
            for group in groups {
                written += pooled.connection.insert(&settings.table, group).await?;
            }
            if settings.scope == TransactionScope::Batch {
                pooled.connection.end("COMMIT").await?;
            }
            Ok(written)
        };
        let written = self.with_timeout(writing).await;
        self.received += batch.len() as u64;
        let location = format!("rows {first} to {}", self.received);
        let mut count = 0;
        let pooled =
            self.rollback_on_failure(pooled, written.map(|written| count = written), &location).await?;
        self.written += count;
        self.batches += 1;
        match settings.scope {
            TransactionScope::All => self.transaction = Some(pooled),
            TransactionScope::Batch => pooled.release(),
        }
        Ok(())
    }

    async fn with_timeout<T>(&self, operation: impl Future<Output = SqlResult<T>>) -> SqlResult<T> {
        let limit = self.settings.timeout;
        timeout(limit, operation).await.unwrap_or_else(|_| Err(error::timeout(limit).into()))
    }

    /// Returns the connection if `outcome` is a success. Otherwise rolls back the transaction and returns the error.
    async fn rollback_on_failure(
        &self,
        mut pooled: PooledConnection,
        outcome: SqlResult<()>,
        location: &str,
    ) -> Result<PooledConnection> {
        let Err(failure) = outcome else { return Ok(pooled) };
        pooled.report_failure(&failure);
        if failure.usable && self.with_timeout(pooled.connection.end("ROLLBACK")).await.is_ok() {
            pooled.release();
        }
        let error = failure.error;
        let error = if error.place().is_some() { error } else { error.at(location) };
        Err(if self.settings.idempotent { error } else { error::in_doubt(error) })
    }
}

#[async_trait]
impl Stage for UpsertWriter {
    async fn process(&mut self, _: usize, rows: Vec<Item>, cx: &Context, _: &mut dyn Emit) -> Result<()> {
        self.add(Item::values(rows), cx).await
    }

    async fn finish(&mut self, cx: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        self.complete(cx).await
    }
}

/// Commits each batch of a durable link before the link lets go of it.
struct CommittedBatches {
    settings: Arc<UpsertSettings>,
    written: u64,
    batches: u64,
}

#[async_trait]
impl Stage for CommittedBatches {
    async fn process(&mut self, _: usize, rows: Vec<Item>, cx: &Context, _: &mut dyn Emit) -> Result<()> {
        let mut writer = UpsertWriter::new(Arc::clone(&self.settings));
        // In one transaction, so that a batch which fails can be repeated row by row.
        writer.write(&Item::values(rows), cx).await?;
        writer.complete(cx).await?;
        self.written += writer.written;
        self.batches += writer.batches;
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::of([(Out::ROWS_WRITTEN, self.written.into()), (Out::BATCHES, self.batches.into())]))
    }
}
