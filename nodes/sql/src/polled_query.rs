//! The query of a poll, which reads one page of its rows at a time.
//!
//! ```text
//! select * from (QUERY) polled where "changed" >= ? order by "changed" limit 1000
//! ```
//! The node writes the condition and the order itself, because a `>` or a missing order would lose rows unnoticed.
//! The cursor goes back with the type of its column in the result, so that the condition agrees with the order.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Text, Value,
    node::{Context, Inputs},
};
use kailash_nodes_kit::{
    column_names::number_repeats,
    poll::{Fetch, Position, query_answer},
};

use crate::{
    comparisons::Operand,
    mysql,
    pool::ConnectionPool,
    query_executor::{QueryExecutor, read_inputs},
    statement::SqlStatement,
    tokens::{Dialect, SqlToken, scan},
    upsert,
};

/// The types of PostgreSQL and MySQL that arrive as text, and are ordered as times.
const TIME_TYPES: [&str; 4] = ["date", "datetime", "timestamp", "timestamptz"];
/// Those that arrive as text, and are ordered as numbers.
const DECIMAL_TYPES: [&str; 2] = ["decimal", "numeric"];

pub(crate) struct PolledQuery {
    executor: Arc<QueryExecutor>,
    /// The columns of the cursor. Without any, the query is sent as it is.
    cursor: Vec<String>,
}

/// The columns of the result of a query.
struct ResultColumns {
    /// The names as in a row, where a second `id` is `id_2`.
    names: Vec<Text>,
    types: Vec<Text>,
    has_repeats: bool,
}

impl ResultColumns {
    /// Returns the type of the column `name`. The database reports an unknown name when it gets the statement.
    fn type_of(&self, name: &str) -> &str {
        self.names
            .iter()
            .position(|known| known.as_str() == name)
            .map_or("", |index| self.types[index].as_str())
    }
}

#[async_trait]
impl Fetch for PolledQuery {
    async fn fetch(&self, mut inputs: Inputs, position: Position, cx: Context) -> Result<Value> {
        let (query, parameters) = read_inputs(&mut inputs)?;
        let pool = self.executor.pool(&cx).await?;
        let dialect = pool.target.dialect();

        let statement = SqlStatement::new(query.clone(), parameters.clone(), dialect)?;
        if statement.may_change {
            let error = Error::invalid("poll.invalid", "the query of a poll must not change rows");
            return Err(error
                .at("query")
                .with_hint("a crash could lose its answer; change them in a later node"));
        }
        let Some(first_field) = self.cursor.first() else {
            let (rows, ..) = self.executor.execute(&pool, &statement, &cx).await?;
            return Ok(query_answer(rows, false));
        };

        // A column may have changed its type since the last page.
        let columns = self.describe(&pool, statement, &cx).await?;
        let page = self.page_statement(&query, parameters, &columns, &position, dialect)?;
        let (rows, summary, _) = self.executor.execute(&pool, &page, &cx).await?;
        // PostgreSQL accepts too few names, which would then belong to other columns.
        if columns.has_repeats && !rows.is_empty() && summary.columns.len() != columns.names.len() {
            let error =
                Error::new(ErrorKind::Unavailable, "sql.stale", "the columns of the query have changed");
            return Err(error.with_retry(Retry::Now));
        }

        let first_type = columns.type_of(first_field);
        let is_typed = TIME_TYPES.contains(&first_type) || DECIMAL_TYPES.contains(&first_type);
        // SQLite has neither kind of type, whatever a column declares.
        Ok(query_answer(rows, dialect == Dialect::Sqlite || !is_typed))
    }
}

impl PolledQuery {
    pub(crate) fn new(executor: Arc<QueryExecutor>, cursor: Vec<String>) -> Self {
        Self { executor, cursor }
    }

    async fn describe(
        &self,
        pool: &Arc<ConnectionPool>,
        mut statement: SqlStatement,
        cx: &Context,
    ) -> Result<ResultColumns> {
        statement.is_described = true;
        let (rows, ..) = self.executor.execute(pool, &statement, cx).await?;
        let cells = |name: &str| -> Vec<Text> {
            rows.iter().map(|row| row.get(name).and_then(Value::as_str).unwrap_or_default().into()).collect()
        };

        let mut names = cells("name");
        number_repeats(&mut names);
        Ok(ResultColumns { has_repeats: names != cells("name"), names, types: cells("type") })
    }

    /// Returns the statement for the rows of `query` at `position`.
    fn page_statement(
        &self,
        query: &str,
        parameters: Value,
        result: &ResultColumns,
        position: &Position,
        dialect: Dialect,
    ) -> Result<SqlStatement> {
        let tokens = scan(query, dialect);
        let last_token = tokens.iter().rfind(|(token, _)| *token != SqlToken::Semicolon);
        let query = &query[..last_token.map_or(0, |(_, span)| span.end)];
        // PostgreSQL reads `?` as an operator of JSON in a query without parameters.
        let has_numbers = tokens.iter().any(|(token, _)| matches!(token, SqlToken::Numbered(_)))
            || dialect == Dialect::Postgres && parameters.as_list().is_none_or(<[Value]>::is_empty);
        let mut parameters = Parameters { values: parameters, has_numbers, added_types: Vec::new() };

        let mut columns = Vec::new();
        for name in &self.cursor {
            columns.push(CursorColumn::new(name, result.type_of(name), dialect)?);
        }

        let mut conditions: Vec<String> = columns.iter().map(CursorColumn::has_value).collect();
        match position.cursor.as_list() {
            _ if position.cursor.is_null() => {}
            Some(values) => conditions.push(from_row(&columns, values, &mut parameters)),
            None => {
                conditions.push(from_row(&columns, std::slice::from_ref(&position.cursor), &mut parameters));
            }
        }

        let condition = conditions.join(" and ");
        let order = columns.iter().map(|column| column.sql.as_str()).collect::<Vec<_>>().join(", ");
        let all_rows = if result.has_repeats {
            let names = result.names.iter().map(|name| quote(name, dialect)).collect::<Result<Vec<_>>>()?;
            format!("with polled ({}) as ({query}) select * from polled", names.join(", "))
        } else {
            format!("select * from ({query}) polled")
        };
        let text = format!("{all_rows} where {condition} order by {order} limit {}", position.limit);

        let mut statement = SqlStatement::new(text.into(), parameters.values, dialect)?;
        // The placeholders of the cursor are the last ones.
        let operands = statement.comparisons.operands.iter_mut().rev();
        for (operand, type_name) in operands.zip(parameters.added_types.into_iter().rev()) {
            *operand = Some(Operand::Typed(type_name));
        }
        Ok(statement)
    }
}

fn quote(name: &str, dialect: Dialect) -> Result<String> {
    if dialect == Dialect::MySql { Ok(mysql::quote(name)) } else { upsert::quote(name) }
}

/// A column of the cursor.
struct CursorColumn<'a> {
    /// The expression by which the rows are compared and ordered.
    sql: String,
    /// Its type in MySQL, and else empty. PostgreSQL infers the type of a parameter, and in SQLite each value has its own.
    mysql_type: &'a str,
}

impl<'a> CursorColumn<'a> {
    fn new(name: &str, type_name: &'a str, dialect: Dialect) -> Result<Self> {
        let mysql_type = if dialect == Dialect::MySql { type_name } else { "" };
        // SQLite takes an unknown name in quotes for a text, unless it has a table.
        let column = format!("polled.{}", quote(name, dialect)?);
        // MySQL orders these by the positions of their members, but compares them as texts.
        let sql = if matches!(mysql_type, "enum" | "set") { format!("concat({column})") } else { column };
        Ok(Self { sql, mysql_type })
    }

    /// Returns the condition for the rows in which the column does not arrive as null, as `0000-00-00` does.
    fn has_value(&self) -> String {
        if TIME_TYPES.contains(&self.mysql_type) {
            return format!("{} + 0 <> 0", self.sql);
        }
        format!("{} is not null", self.sql)
    }

    /// Returns the comparison of the column with `value`, which it adds to the `parameters`.
    #[expect(clippy::cast_possible_truncation, reason = "the value came from a column of that precision")]
    fn compare(&self, operator: &str, value: &Value, parameters: &mut Parameters) -> String {
        let value = match (self.mysql_type, value) {
            ("float", Value::Float(number)) => f64::from(*number as f32).into(),
            _ => value.clone(),
        };
        parameters.added_types.push(self.mysql_type.to_owned());
        let placeholder = parameters.add(&value);

        // MySQL compares a decimal number with a text as floats, which have fewer digits.
        if self.mysql_type == "decimal" {
            return format!("{} {operator} cast({placeholder} as decimal(65, 30))", self.sql);
        }
        format!("{} {operator} {placeholder}", self.sql)
    }
}

/// Returns the condition for the rows whose `columns` are `values` or later. Not every database uses an index for the
/// shorter `(a, b) >= (?, ?)`.
fn from_row(columns: &[CursorColumn<'_>], values: &[Value], parameters: &mut Parameters) -> String {
    let ([column, later_columns @ ..], [value, later_values @ ..]) = (columns, values) else {
        return "1 = 1".to_owned();
    };

    let from_here = column.compare(">=", value, parameters);
    if later_columns.is_empty() {
        return from_here;
    }
    let beyond = column.compare(">", value, parameters);
    format!("{from_here} and ({beyond} or {})", from_row(later_columns, later_values, parameters))
}

/// The parameters of the query, to which those of the cursor are added in the same style.
struct Parameters {
    values: Value,
    has_numbers: bool,
    /// The type in MySQL of each value that was added.
    added_types: Vec<String>,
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
