//! Executes one SQL statement on a pooled connection, and collects or streams its rows.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Result, Text, Value,
    exec::Monotonic,
    node::{BoxFuture, Context, Emit, Inputs, Item, Outputs, Progress, Source},
    ports,
};
use kailash_nodes_kit::output_form::OutputForm;
use tokio::{sync::mpsc, time::timeout};

use crate::{
    ResultFormat, SqlPools, error,
    pool::{ConnectionPool, PooledConnection},
    pool_registry::PoolConfig,
    row_batcher::{RowBatcher, RowCollector, RowSink},
    sdk_rows,
    statement::SqlStatement,
};

ports! {
    /// The ports of `SQLDatabase`.
    pub(crate) inputs In {
        QUERY as Sql { parameters: "parameters" }: required(
            Kind::Text,
            "One statement, with `?`, `$1` or `:name` for parameters.",
        ),
        PARAMETERS as Data: optional(
            Kind::Any,
            "The parameters: a list for `?` and `$1`, a map for `:name`.",
        ),
    }
    pub(crate) outputs Out {
        DATA: new(Kind::List, "The rows, as maps or lists.").streaming(),
        ROW_COUNT: new(Kind::Int, "The number of rows."),
        COLUMNS: new(Kind::List, "The names of the columns in order."),
        EXECUTION_TIME_MS: new(Kind::Number, "The execution time in milliseconds."),
        ROWS_AFFECTED: new(Kind::Int, "The number of rows inserted, updated or deleted."),
    }
}

pub(crate) fn read_inputs(inputs: &mut Inputs) -> Result<(Text, Value)> {
    Ok((inputs.text(In::QUERY)?, inputs.take(In::PARAMETERS).unwrap_or_default()))
}

/// Runs statements with the settings of one node.
pub(crate) struct QueryExecutor {
    pub(crate) pools: SqlPools,
    pub(crate) pool_config: PoolConfig,
    pub(crate) timeout: Duration,
    pub(crate) max_rows: usize,
    pub(crate) max_bytes: usize,
    pub(crate) format: ResultFormat,
    pub(crate) form: OutputForm,
}

/// The columns and row counts of a finished statement.
pub(crate) struct StatementSummary {
    pub(crate) columns: Vec<Text>,
    rows: u64,
    pub(crate) changed: u64,
}

impl QueryExecutor {
    pub(crate) async fn collect(&self, mut inputs: Inputs, cx: &Context) -> Result<Outputs> {
        let (query, parameters) = read_inputs(&mut inputs)?;
        let pool = self.pool(cx).await?;
        let dialect = pool.target.dialect();
        let (query, parameters) = match self.form {
            OutputForm::Own => (query, parameters),
            OutputForm::Sdk => sdk_rows::normalize_query(query, parameters, dialect),
        };
        let statement = SqlStatement::new(query, parameters, dialect)?;

        let (rows, mut summary, duration) = self.execute(&pool, &statement, cx).await?;
        if self.form.is_sdk() {
            if summary.columns.is_empty() {
                summary.rows = summary.changed;
            }
            let mut outputs = summary.outputs(duration);
            outputs.set(Out::DATA, rows.into_iter().map(sdk_rows::encode_bytes).collect::<Vec<_>>());
            outputs.set(Out::EXECUTION_TIME_MS, duration.as_secs_f64());
            // The SDK has no `rows_affected`.
            outputs.take(Out::ROWS_AFFECTED);
            return Ok(outputs);
        }
        let mut outputs = summary.outputs(duration);
        outputs.set(Out::DATA, rows);
        Ok(outputs)
    }

    /// Returns a source of the rows of the statement in `inputs`.
    pub(crate) fn stream(self: &Arc<Self>, mut inputs: Inputs, cx: &Context) -> Result<Box<dyn Source>> {
        let (query, parameters) = read_inputs(&mut inputs)?;
        let (sender, rows) = mpsc::channel(1);
        let producer = Arc::clone(self).produce(query, parameters, cx.clone(), ChannelSink(sender));
        Ok(Box::new(RowSource {
            producer: Some(Box::pin(producer)),
            rows,
            // The first rows also wait for the connection.
            next_timeout: self.timeout * 2,
            batch_timeout: self.timeout,
            read_only: self.pool_config.read_only,
            elapsed: Duration::ZERO,
            summary: None,
        }))
    }

    /// Runs `statement`, and returns its rows, its summary and its duration.
    pub(crate) async fn execute(
        &self,
        pool: &Arc<ConnectionPool>,
        statement: &SqlStatement,
        cx: &Context,
    ) -> Result<(Vec<Value>, StatementSummary, Duration)> {
        let pooled = pool.acquire(self.timeout).await?;
        let mut sink = RowCollector::new(self.max_rows, self.max_bytes).within(cx.reservation("the rows"));
        let started = cx.clock().monotonic();
        let run = self.run(pooled, statement, &mut sink, cx);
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
        let pool = self.pool(&cx).await?;
        let statement = SqlStatement::new(query, parameters, pool.target.dialect())?;
        let pooled = pool.acquire(self.timeout).await?;
        let outcome = self.run(pooled, &statement, &mut sink, &cx).await;
        outcome.map_err(|error| pool.target.locate(in_doubt(error, self.pool_config.read_only)))
    }

    /// Returns the pool of the database. Its address may be a secret, so only the pool knows the dialect.
    pub(crate) async fn pool(&self, cx: &Context) -> Result<Arc<ConnectionPool>> {
        self.pools.get(&self.pool_config, cx).await
    }

    async fn run(
        &self,
        mut pooled: PooledConnection,
        statement: &SqlStatement,
        sink: &mut dyn RowSink,
        cx: &Context,
    ) -> Result<StatementSummary> {
        let mut batcher = RowBatcher::new(self.format, self.max_bytes, sink);
        let read_only = self.pool_config.read_only;
        match pooled.connection.run_for_node(statement, read_only, &mut batcher, self.form, cx).await {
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
        let started = cx.clock().monotonic();
        let limit = self.next_timeout;
        let Ok(next) = timeout(limit, self.next()).await else {
            return Err(in_doubt(error::timeout(self.batch_timeout), self.read_only));
        };
        self.next_timeout = self.batch_timeout;
        self.elapsed += elapsed(started, cx);
        match next? {
            Some(rows) => out.emit(Out::DATA, Item::all(rows)).await.map(|()| Progress::More),
            None => Ok(Progress::End),
        }
    }

    fn has_backlog(&self) -> bool {
        true
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        let summary = self.summary.take().ok_or_else(|| Error::internal("a stream of rows ended twice"))?;
        Ok(summary.outputs(self.elapsed))
    }
}
