//! The query of a poll, which reads one page of its rows at a time.
//!
//! ```text
//! select * from (QUERY) polled where "changed" >= ? order by "changed" limit 1000
//! ```
//! The node writes the condition and the order itself, because a `>` or a missing order would lose rows unnoticed.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Value,
    node::{Context, Inputs},
};
use kailash_nodes_kit::poll::{Fetch, Position};

use crate::{
    mysql,
    query_executor::{QueryExecutor, read_inputs},
    statement::SqlStatement,
    tokens::{Dialect, SqlToken, scan},
    upsert,
};

pub(crate) struct PolledQuery {
    pub(crate) executor: Arc<QueryExecutor>,
    /// The columns of the cursor. Without any, the query is sent as it is.
    pub(crate) columns: Vec<String>,
}

#[async_trait]
impl Fetch for PolledQuery {
    async fn fetch(&self, mut inputs: Inputs, position: Position, cx: Context) -> Result<Value> {
        let (query, parameters) = read_inputs(&mut inputs)?;
        let pool = self.executor.pool(&cx).await?;
        let dialect = pool.target.dialect();

        let mut statement = SqlStatement::new(query.clone(), parameters.clone(), dialect)?;
        if statement.may_change {
            let error = Error::invalid("poll.invalid", "the query of a poll must not change rows");
            return Err(error
                .at("query")
                .with_hint("a crash could lose its answer; change them in a later node"));
        }
        if !self.columns.is_empty() {
            statement = self.page_statement(&query, parameters, &position, dialect)?;
        }

        let (rows, ..) = self.executor.execute(&pool, &statement, &cx).await?;
        Ok(Value::list(rows))
    }
}

impl PolledQuery {
    /// Returns the statement for the rows of `query` at `position`.
    fn page_statement(
        &self,
        query: &str,
        parameters: Value,
        position: &Position,
        dialect: Dialect,
    ) -> Result<SqlStatement> {
        let tokens = scan(query, dialect);
        let last_token = tokens.iter().rfind(|(token, _)| *token != SqlToken::Semicolon);
        let query = &query[..last_token.map_or(0, |(_, span)| span.end)];
        // PostgreSQL reads `?` as an operator of JSON in a query without parameters.
        let has_numbers = tokens.iter().any(|(token, _)| matches!(token, SqlToken::Numbered(_)))
            || dialect == Dialect::Postgres && parameters.as_list().is_none_or(<[Value]>::is_empty);
        let mut parameters = Parameters { values: parameters, has_numbers };

        // SQLite takes an unknown name in quotes for a text, unless it has a table.
        let mut columns = Vec::new();
        for name in &self.columns {
            let quoted = if dialect == Dialect::MySql { mysql::quote(name) } else { upsert::quote(name)? };
            columns.push(format!("polled.{quoted}"));
        }

        let mut conditions: Vec<String> =
            columns.iter().map(|column| format!("{column} is not null")).collect();
        match position.cursor.as_list() {
            _ if position.cursor.is_null() => {}
            Some(values) => conditions.push(from_row(&columns, values, &mut parameters)),
            None => {
                conditions.push(from_row(&columns, std::slice::from_ref(&position.cursor), &mut parameters));
            }
        }

        let condition = conditions.join(" and ");
        let order = columns.join(", ");
        let text = format!(
            "select * from ({query}) polled where {condition} order by {order} limit {}",
            position.limit
        );
        SqlStatement::new(text.into(), parameters.values, dialect)
    }
}

/// Returns the condition for the rows whose `columns` are `values` or later. Not every database uses an index for the
/// shorter `(a, b) >= (?, ?)`.
fn from_row(columns: &[String], values: &[Value], parameters: &mut Parameters) -> String {
    let ([column, later_columns @ ..], [value, later_values @ ..]) = (columns, values) else {
        return "1 = 1".to_owned();
    };

    let from_here = format!("{column} >= {}", parameters.add(value));
    if later_columns.is_empty() {
        return from_here;
    }
    let beyond = format!("{column} > {}", parameters.add(value));
    format!("{from_here} and ({beyond} or {})", from_row(later_columns, later_values, parameters))
}

/// The parameters of the query, to which those of the cursor are added in the same style.
struct Parameters {
    values: Value,
    has_numbers: bool,
}

impl Parameters {
    /// Adds `value`, and returns its placeholder.
    fn add(&mut self, value: &Value) -> String {
        match std::mem::take(&mut self.values).into_map() {
            Ok(mut by_name) => {
                let name = format!("polled_{}", by_name.len());
                by_name.insert(name.as_str(), value.clone());
                self.values = by_name.into();
                format!(":{name}")
            }
            Err(other) => {
                let mut values = other.into_list().unwrap_or_default();
                values.push(value.clone());
                let placeholder =
                    if self.has_numbers { format!("${}", values.len()) } else { "?".to_owned() };
                self.values = Value::list(values);
                placeholder
            }
        }
    }
}
