//! `SQLDatabase`: runs one SQL statement and returns its rows as a list or a stream.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Output, Setup, Spec},
    validate::Issue,
};
use kailash_nodes_kit::{
    output_form::OutputForm,
    policy::FileAccess,
    poll::{self, Poll, PollConfig},
    seconds::{check_seconds, seconds},
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{
    ResultFormat, SqlPools,
    address::Address,
    polled_query::PolledQuery,
    pool_registry::PoolConfig,
    query_executor::{In, Out, QueryExecutor},
    sdk_config,
};

/// Runs one SQL statement on SQLite, PostgreSQL, MySQL or MariaDB and returns its rows.
///
/// Each statement runs in its own transaction. Parameters are always bound, never pasted into the text. Session changes
/// (`SET`, `PRAGMA`, `ATTACH`, temporary tables, session locks) end with the statement.
///
/// The date style and the time zone of a PostgreSQL server apply as in `psql`; dates and times in the result are ISO 8601.
/// A session of MySQL or MariaDB is in UTC, unless the connection string has `?timezone=`.
/// The parameter of `IN (?)` may be a list. An empty text is stored as null in a column of numbers, times or booleans.
///
/// PgBouncer works with its default settings, in session and in transaction pooling; only procedures that commit need session
/// pooling, and statement pooling is not supported. A write to a standby fails with `sql.read_only` and may be retried: the next attempt connects again.
///
/// In PostgreSQL, text for a `json` or `jsonb` parameter is parsed as JSON if it holds an object, an array or a quoted
/// string. Any other text becomes a JSON string, including `123` and `true`. `?::text::jsonb` always parses, and
/// `to_jsonb(?::text)` never does.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlDatabase {
    /// The database: `sqlite:PATH`, `sqlite::memory:`, `postgres://USER@HOST:PORT/DATABASE`, or
    /// `mysql://USER@HOST:PORT/DATABASE` for MySQL and MariaDB. Pass a connection string that contains a password as
    /// `env:NAME` or `file:PATH`. `sqlite:PATH` and `sqlite:///PATH` start where other relative paths do; four slashes
    /// start an absolute path. A SQLite file is created unless `read_only` is set. All workflows and runs of a host
    /// share `sqlite::memory:` until the host restarts. By default TLS is used only if the server offers it, and the
    /// certificate is not verified. Append `?sslmode=verify-full` for a remote server.
    connection_string: Address,
    /// Whether the database rejects all writes. A read-only node may run again after a crash, and in a flow it waits for no
    /// disk. A `SELECT` on a `sqlite:` address in the config does not wait either.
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
    /// Makes the node a source of a flow that repeats its query, and emits each new row once. With `cursor`, it reads the
    /// rows from there on, in their order and in pages. Its only output is then `items`, and it only reads.
    #[serde(default)]
    poll: Option<PollConfig>,
    #[serde(skip)]
    checked_poll: Option<Poll>,
}

pub(crate) fn default_pool_size() -> usize {
    5
}

pub(crate) fn default_timeout() -> f64 {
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

impl NodeType for SqlDatabase {
    fn spec() -> Spec {
        Spec::new(
            "SQLDatabase",
            "data",
            "Runs a SQL statement on SQLite, PostgreSQL or MySQL and returns its rows.",
        )
        .ports(In)
        .ports(Out)
        .effect(Effect::Effectful)
        .with_peer()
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
            outputs[Out::EXECUTION_TIME_MS] = time;
            setup.ports.outputs = outputs.into();
        }
        if let Some(poll) = &self.poll {
            if self.result_format != ResultFormat::Dict || self.outputs.is_sdk() {
                let error = Error::invalid("poll.invalid", "a poll emits its rows as maps");
                return Err(error.at("poll").with_hint("remove `result_format` and `outputs`"));
            }
            self.checked_poll = Some(poll.configure(setup)?.of_query()?);
            setup.effect = Effect::Idempotent;
        }
        if self.read_only && self.connection_string.is_memory() {
            let issue =
                Issue::error("sql.read_only", "a new in-memory database is empty, so it cannot be read-only");
            setup.issues.push(issue.at("config.read_only").hint("remove `read_only`"));
        }
        self.connection_string.validate().map_err(|error| error.at("connection_string"))
    }

    fn is_endless(&self) -> bool {
        self.poll.is_some()
    }

    fn poll_fields(&self) -> Option<&'static [&'static str]> {
        self.poll.as_ref().map(|_| poll::FIELDS)
    }

    fn only_reads(&self, constants: &Inputs) -> bool {
        self.read_only || self.connection_string.can_only_read(constants.get(In::QUERY))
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
        if let Some(poll) = self.checked_poll.clone() {
            let columns = poll.cursor_fields().to_vec();
            return Ok(poll.body(PolledQuery::new(executor, columns)));
        }

        let shared = Arc::clone(&executor);
        let streamed = Arc::clone(&executor);
        let run_collecting = move |inputs, cx| {
            let executor = Arc::clone(&executor);
            async move { executor.collect(inputs, &cx).await.map(Into::into) }
        };
        let source = move |inputs, cx: &Context| streamed.stream(inputs, cx);
        Ok(shared.pools.with_warmup(&shared.pool_config, Body::future(run_collecting).with_source(source)))
    }
}

/// Adds an issue for a timeout or pool size that is out of range.
pub(crate) fn check_limits(timeout_s: f64, pool_size: usize, setup: &mut Setup<'_>) {
    check_seconds(setup, "timeout_s", timeout_s);
    if !(1..=1000).contains(&pool_size) {
        let issue =
            Issue::error("sql.pool_size", format!("the pool size is {pool_size}, but must be 1 to 1000"));
        setup.issues.push(issue.at("config.pool_size"));
    }
}
