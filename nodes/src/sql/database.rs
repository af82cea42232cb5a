//! `SQLDatabase`: runs one SQL statement and returns its rows as a list or a stream.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Result, Text, Value,
    exec::Monotonic,
    import::SdkNode,
    node::{
        Body, BoxFuture, BuildContext, Context, Effect, Emit, Input, Inputs, Item, NodeType, Output, Outputs,
        Progress, Setup, Source, Spec,
    },
    validate::Issue,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::{sync::mpsc, time::timeout};

use super::{
    SqlPools,
    address::Address,
    error,
    pool::{ConnectionPool, PooledConnection},
    pool_registry::PoolConfig,
    row_batcher::{RowBatcher, RowCollector, RowSink},
    sdk_config, sdk_rows,
    statement::SqlStatement,
};
use crate::policy::FileAccess;
use crate::{
    sdk::OutputForm,
    seconds::{check_seconds, seconds},
};

/// The format of each row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ResultFormat {
    /// A map of column to value. If two columns have the same name, the last one wins.
    #[default]
    Dict,
    /// A list of values in the order of the columns.
    List,
}

/// Runs one SQL statement on SQLite or PostgreSQL and returns its rows.
///
/// Each statement runs in its own transaction. Parameters are always bound, never pasted into the text. Session changes
/// (`SET`, `PRAGMA`, `ATTACH`, temporary tables, session locks) end with the statement.
///
/// PgBouncer works with its default settings, in session and in transaction pooling; only procedures that commit need session
/// pooling, and statement pooling is not supported. A write to a standby fails with `sql.read_only` and may be retried: the next attempt connects again.
///
/// Text for a `json` or `jsonb` parameter is parsed as JSON if it holds an object, an array or a quoted string. Any
/// other text becomes a JSON string, including `123` and `true`. `?::text::jsonb` always parses, and
/// `to_jsonb(?::text)` never does.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlDatabase {
    /// The database: `sqlite:PATH`, `sqlite::memory:` or `postgres://USER@HOST:PORT/DATABASE`. Pass a connection string
    /// that contains a password as `env:NAME` or `file:PATH`. `sqlite:PATH` and `sqlite:///PATH` are relative to the
    /// working directory; four slashes start an absolute path. A SQLite file is created unless `read_only` is set. All
    /// workflows and runs of a host share `sqlite::memory:` until the host restarts. By default TLS is used only if the
    /// server offers it, and the certificate is not verified. Append `?sslmode=verify-full` for a remote server.
    connection_string: Address,
    /// Whether the database rejects all writes. A read-only node may run again after a crash.
    #[serde(default)]
    read_only: bool,
    /// The maximum number of connections to this database. Nodes with the same connection string and size share a pool.
    #[serde(default = "default_pool_size")]
    pool_size: usize,
    /// Seconds allowed for getting a connection, and again for running the statement. In a stream it applies to each
    /// batch of rows.
    #[serde(default = "default_timeout", alias = "timeout")]
    timeout_s: f64,
    /// The maximum number of rows in a result. It does not apply to a stream.
    #[serde(default = "default_max_rows")]
    max_rows: usize,
    /// The maximum size of a result in memory, in bytes. In a stream it applies to each row.
    #[serde(default = "default_max_bytes")]
    max_bytes: usize,
    /// The format of each row.
    #[serde(default)]
    result_format: ResultFormat,
    /// The form of the outputs: `own`, or `sdk` to match the Kailash SDK for Python. With `sdk`, `row_count` counts the
    /// changed rows if the statement returns none, and `execution_time` is in seconds. Bytes become base64 text, and
    /// `%s` is also a placeholder.
    #[serde(default)]
    outputs: OutputForm,
}

pub(super) fn default_pool_size() -> usize {
    5
}

pub(super) fn default_timeout() -> f64 {
    30.0
}

fn default_max_rows() -> usize {
    100_000
}

fn default_max_bytes() -> usize {
    256 << 20
}

/// The output that replaces `execution_time_ms` in the SDK form.
const EXECUTION_TIME: &str = "execution_time";
const QUERY: usize = 0;
const PARAMETERS: usize = 1;

impl NodeType for SqlDatabase {
    fn spec() -> Spec {
        Spec::new("SQLDatabase", "data", "Runs a SQL statement on SQLite or PostgreSQL and returns its rows.")
            .inputs([
                Input::required(
                    "query",
                    Kind::Text,
                    "One statement, with `?`, `$1` or `:name` for parameters.",
                ),
                Input::optional(
                    "parameters",
                    Kind::Any,
                    "The parameters: a list for `?` and `$1`, a map for `:name`.",
                ),
            ])
            .outputs([
                Output::new("data", Kind::List, "The rows, as maps or lists.").streaming(),
                Output::new("row_count", Kind::Int, "The number of rows."),
                Output::new("columns", Kind::List, "The names of the columns in order."),
                Output::new("execution_time_ms", Kind::Number, "The execution time in milliseconds."),
                Output::new("rows_affected", Kind::Int, "The number of rows inserted, updated or deleted."),
            ])
            .effect(Effect::Effectful)
    }

    fn sdk(_: &str) -> SdkNode {
        sdk_config::database()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.read_only {
            setup.effect = Effect::Idempotent;
        }
        check_limits(self.timeout_s, self.pool_size, setup);
        if self.outputs.is_sdk() {
            let time = Output::new(EXECUTION_TIME, Kind::Number, "The execution time in seconds.");
            let mut outputs = setup.ports.outputs.to_vec();
            outputs[3] = time;
            setup.ports.outputs = outputs.into();
        }
        if self.read_only && self.connection_string.is_memory() {
            let issue =
                Issue::error("sql.read_only", "a new in-memory database is empty, so it cannot be read-only");
            setup.issues.push(issue.at("config.read_only").hint("remove `read_only`"));
        }
        self.connection_string.validate().map_err(|error| error.at("connection_string"))
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let executor = Arc::new(QueryExecutor {
            pools: cx.services.get::<SqlPools>().cloned().unwrap_or_default(),
            pool_config: PoolConfig {
                address: self.connection_string.clone(),
                files: FileAccess::of(cx),
                size: self.pool_size,
                read_only: self.read_only,
            },
            timeout: seconds(self.timeout_s)?,
            max_rows: self.max_rows,
            max_bytes: self.max_bytes,
            format: self.result_format,
            form: self.outputs,
        });
        let (shared, streamed) = (Arc::clone(&executor), Arc::clone(&executor));
        let run_collecting = move |inputs, cx| {
            let executor = Arc::clone(&executor);
            async move { executor.collect(inputs, &cx).await.map(Into::into) }
        };
        let source = move |mut inputs: Inputs, cx: &Context| {
            let (query, parameters) = read_inputs(&mut inputs)?;
            let (sender, rows) = mpsc::channel(1);
            let producer = Arc::clone(&streamed).produce(query, parameters, cx.clone(), ChannelSink(sender));
            let stream = RowSource {
                producer: Some(Box::pin(producer)),
                rows,
                // The first rows also wait for the connection.
                next_timeout: streamed.timeout * 2,
                batch_timeout: streamed.timeout,
                read_only: streamed.pool_config.read_only,
                elapsed: Duration::ZERO,
                summary: None,
            };
            Ok(Box::new(stream) as Box<dyn Source>)
        };
        Ok(shared.pools.with_warmup(&shared.pool_config, Body::future(run_collecting).with_source(source)))
    }
}

/// Adds an issue for a timeout or pool size that is out of range.
pub(super) fn check_limits(timeout_s: f64, pool_size: usize, setup: &mut Setup<'_>) {
    check_seconds(setup, "timeout_s", timeout_s);
    if !(1..=1000).contains(&pool_size) {
        let issue =
            Issue::error("sql.pool_size", format!("the pool size is {pool_size}, but must be 1 to 1000"));
        setup.issues.push(issue.at("config.pool_size"));
    }
}

fn read_inputs(inputs: &mut Inputs) -> Result<(Text, Value)> {
    Ok((inputs.text(QUERY)?, inputs.take(PARAMETERS).unwrap_or_default()))
}

/// Runs statements with the settings of one node.
pub(super) struct QueryExecutor {
    pub(super) pools: SqlPools,
    pub(super) pool_config: PoolConfig,
    pub(super) timeout: Duration,
    pub(super) max_rows: usize,
    pub(super) max_bytes: usize,
    pub(super) format: ResultFormat,
    pub(super) form: OutputForm,
}

/// The columns and row counts of a finished statement.
pub(super) struct StatementSummary {
    pub(super) columns: Vec<Text>,
    rows: u64,
    pub(super) changed: u64,
}

impl QueryExecutor {
    async fn collect(&self, mut inputs: Inputs, cx: &Context) -> Result<Outputs> {
        let (query, parameters) = read_inputs(&mut inputs)?;
        let (query, parameters) = match self.form {
            OutputForm::Own => (query, parameters),
            OutputForm::Sdk => sdk_rows::normalize_query(query, parameters),
        };
        let (pool, statement) = self.statement(query, parameters, cx).await?;
        let (rows, mut summary, duration) = self.execute(&pool, &statement, cx).await?;
        if self.form.is_sdk() {
            if summary.columns.is_empty() {
                summary.rows = summary.changed;
            }
            let mut outputs = summary.outputs(duration);
            outputs.set(0, rows.into_iter().map(sdk_rows::encode_bytes).collect::<Vec<_>>());
            outputs.set(3, duration.as_secs_f64());
            // The SDK has no `rows_affected`.
            outputs.take(4);
            return Ok(outputs);
        }
        let mut outputs = summary.outputs(duration);
        outputs.set(0, rows);
        Ok(outputs)
    }

    /// Runs `statement`, and returns its rows, its summary and its duration.
    pub(super) async fn execute(
        &self,
        pool: &Arc<ConnectionPool>,
        statement: &SqlStatement,
        cx: &Context,
    ) -> Result<(Vec<Value>, StatementSummary, Duration)> {
        let pooled = pool.acquire(self.timeout).await?;
        let mut sink = RowCollector::new(self.max_rows, self.max_bytes);
        let started = cx.clock().monotonic();
        let run = self.run(pooled, statement, &mut sink);
        let outcome = timeout(self.timeout, run).await.unwrap_or_else(|_| Err(error::timeout(self.timeout)));
        let summary =
            outcome.map_err(|error| pool.target.locate(in_doubt(error, self.pool_config.read_only)))?;
        Ok((sink.rows, summary, elapsed(started, cx)))
    }

    async fn produce(
        self: Arc<Self>,
        query: Text,
        parameters: Value,
        cx: Context,
        mut sink: ChannelSink,
    ) -> Result<StatementSummary> {
        let (pool, statement) = self.statement(query, parameters, &cx).await?;
        let pooled = pool.acquire(self.timeout).await?;
        let outcome = self.run(pooled, &statement, &mut sink).await;
        outcome.map_err(|error| pool.target.locate(in_doubt(error, self.pool_config.read_only)))
    }

    pub(super) async fn statement(
        &self,
        query: Text,
        parameters: Value,
        cx: &Context,
    ) -> Result<(Arc<ConnectionPool>, SqlStatement)> {
        let pool = self.pools.get(&self.pool_config, cx).await?;
        let statement = SqlStatement::new(query, parameters, pool.target.dialect())?;
        Ok((pool, statement))
    }

    async fn run(
        &self,
        mut pooled: PooledConnection,
        statement: &SqlStatement,
        sink: &mut dyn RowSink,
    ) -> Result<StatementSummary> {
        let mut batcher = RowBatcher::new(self.format, self.max_bytes, sink);
        match pooled.connection.run(statement, self.pool_config.read_only, &mut batcher).await {
            Ok(changed) => {
                if !statement.changes_session {
                    pooled.release();
                }
                let ended = batcher.finish().await;
                let (columns, rows) =
                    ended.map_err(|error| error::result_error(error, statement.may_change))?;
                Ok(StatementSummary { columns, rows, changed })
            }
            Err(failure) => {
                pooled.report_failure(&failure);
                if failure.usable && !statement.changes_session {
                    pooled.release();
                }
                Err(failure.error)
            }
        }
    }
}

fn in_doubt(error: Error, read_only: bool) -> Error {
    if read_only { error } else { error::in_doubt(error) }
}

fn elapsed(started: Monotonic, cx: &Context) -> Duration {
    cx.clock().monotonic().saturating_since(started)
}

impl StatementSummary {
    /// Returns every output except the rows.
    fn outputs(self, duration: Duration) -> Outputs {
        let columns = Value::list(self.columns.into_iter().map(Value::from).collect());
        let time = duration.as_secs_f64() * 1000.0;
        [None, Some(self.rows.into()), Some(columns), Some(time.into()), Some(self.changed.into())]
            .into_iter()
            .collect()
    }
}

/// Passes batches to a [`RowSource`], one at a time.
struct ChannelSink(mpsc::Sender<Vec<Value>>);

#[async_trait]
impl RowSink for ChannelSink {
    async fn accept(&mut self, rows: Vec<Value>, _: usize) -> Result<()> {
        let closed = |_| Error::internal("the receiver of the rows was dropped");
        self.0.send(rows).await.map_err(closed)
    }
}

/// A source of the rows of one statement. The statement makes progress only while the source is pulled.
struct RowSource {
    producer: Option<BoxFuture<'static, Result<StatementSummary>>>,
    rows: mpsc::Receiver<Vec<Value>>,
    next_timeout: Duration,
    batch_timeout: Duration,
    read_only: bool,
    elapsed: Duration,
    summary: Option<StatementSummary>,
}

impl RowSource {
    /// Returns the next batch of rows, or `None` at the end.
    async fn next(&mut self) -> Result<Option<Vec<Value>>> {
        if let Some(producer) = &mut self.producer {
            tokio::select! {
                biased;
                Some(rows) = self.rows.recv() => return Ok(Some(rows)),
                summary = producer => {
                    self.producer = None;
                    self.summary = Some(summary?);
                }
            }
        }
        Ok(self.rows.recv().await)
    }
}

#[async_trait]
impl Source for RowSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let (started, limit) = (cx.clock().monotonic(), self.next_timeout);
        let Ok(next) = timeout(limit, self.next()).await else {
            return Err(in_doubt(error::timeout(self.batch_timeout), self.read_only));
        };
        self.next_timeout = self.batch_timeout;
        self.elapsed += elapsed(started, cx);
        match next? {
            Some(rows) => out.emit(0, Item::all(rows)).await.map(|()| Progress::More),
            None => Ok(Progress::End),
        }
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        let summary = self.summary.take().ok_or_else(|| Error::internal("a stream of rows ended twice"))?;
        Ok(summary.outputs(self.elapsed))
    }
}
