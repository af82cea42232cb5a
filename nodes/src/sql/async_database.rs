//! `AsyncSQLDatabase`: a statement of SQL with everything about its result in one output, as the Kailash SDK for Python
//! has it.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Map, Result, Text, Value, from_value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Output, Outputs, Setup, Spec},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    SqlPools,
    address::Address,
    database::{ResultFormat, Work, check_limits},
    pools::Wanted,
    sdk_config,
    sdk_rows::{self, plain},
    tokens::{Dialect, scan},
    verbs::words,
};
use crate::policy::FileAccess;
use crate::{sdk::OutputForm, seconds::seconds};

/// Runs one statement of SQL at SQLite or PostgreSQL and gives its rows and what is known of them as one map.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AsyncSqlDatabase {
    /// Which database it is, if `connection_string` does not say it.
    #[serde(default)]
    database_type: DatabaseType,
    /// The database, as SQLDatabase has it. Without it `database` and the fields of a server say it.
    #[serde(default)]
    connection_string: Option<Address>,
    /// The file of SQLite, or the name of the database of a server.
    #[serde(default)]
    database: Option<String>,
    /// The host of the server.
    #[serde(default)]
    host: Option<String>,
    /// The port of the server.
    #[serde(default)]
    port: Option<u16>,
    /// The user of the server. A password stands in a `connection_string` that is given as `env:NAME` or `file:PATH`.
    #[serde(default)]
    user: Option<String>,
    /// How many rows become the data: all, many (`fetch_size` at most), or one, which is a map and not a list.
    #[serde(default)]
    fetch_mode: FetchMode,
    /// The most rows of `fetch_mode` many.
    #[serde(default)]
    fetch_size: Option<usize>,
    /// What a row becomes; for `dataframe` the same as for `dict`.
    #[serde(default)]
    result_format: Format,
    /// Whether statements are refused that create, alter or drop something, or grant rights.
    #[serde(default = "yes")]
    validate_queries: bool,
    /// Whether such statements are let through all the same.
    #[serde(default)]
    allow_admin: bool,
    /// The most connections to this database, shared by all nodes with the same address and number.
    #[serde(default = "max_pool_size")]
    max_pool_size: usize,
    /// Seconds that a connection may take, and then seconds that the statement may take.
    #[serde(default = "timeout", alias = "timeout_s")]
    timeout: f64,
    /// The most rows of a result.
    #[serde(default = "max_rows")]
    max_rows: usize,
    /// The most bytes of a result.
    #[serde(default = "max_bytes")]
    max_bytes: usize,
}

fn yes() -> bool {
    true
}

fn max_pool_size() -> usize {
    20
}

fn timeout() -> f64 {
    60.0
}

fn max_rows() -> usize {
    100_000
}

fn max_bytes() -> usize {
    256 << 20
}

/// A kind of database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum DatabaseType {
    /// PostgreSQL.
    #[default]
    #[serde(alias = "postgres")]
    PostgreSql,
    /// SQLite.
    Sqlite,
}

impl DatabaseType {
    fn name(self) -> &'static str {
        match self {
            Self::PostgreSql => "postgresql",
            Self::Sqlite => "sqlite",
        }
    }
}

/// How many rows become the data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum FetchMode {
    /// Every row.
    #[default]
    All,
    /// `fetch_size` rows at most.
    Many,
    /// The first row.
    One,
}

/// What a row becomes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Format {
    /// A map of column to value.
    #[default]
    Dict,
    /// A list of values; `columns` of the result says their names.
    List,
    /// As `dict`.
    DataFrame,
}

impl Format {
    fn name(self) -> &'static str {
        match self {
            Self::Dict => "dict",
            Self::List => "list",
            Self::DataFrame => "dataframe",
        }
    }
}

const QUERY: usize = 0;
const PARAMS: usize = 1;

impl NodeType for AsyncSqlDatabase {
    fn spec() -> Spec {
        let result = "Data (the rows, or `rows_affected` of a statement that gives none), row_count, query, \
                      database_type, format, and columns for the format list.";
        Spec::new("AsyncSQLDatabase", "data", "Runs a statement of SQL and gives all of its result as a map.")
            .inputs([
                Input::required(
                    "query",
                    Kind::Text,
                    "One statement, with `?`, `$1` or `:name` for parameters.",
                ),
                Input::optional(
                    "params",
                    Kind::Any,
                    "The parameters: a list, a map for `:name`, or a single one.",
                ),
            ])
            .outputs([Output::new("result", Kind::Map, result)])
            .effect(Effect::Effectful)
    }

    fn sdk(_: &str) -> SdkNode {
        sdk_config::async_database()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_limits(self.timeout, self.max_pool_size, setup);
        if self.fetch_mode == FetchMode::Many && self.fetch_size.is_none_or(|size| size == 0) {
            let message = "`fetch_mode` many needs `fetch_size` above 0";
            return Err(Error::invalid("sql.fetch_size", message).at("fetch_size"));
        }
        self.address()?.check().map_err(|error| error.at("connection_string"))?;
        match setup.config.get("query").and_then(Value::as_str) {
            Some(query) => self.check(query),
            None => Ok(()),
        }
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let address = self.address()?;
        let format = if self.result_format == Format::List { ResultFormat::List } else { ResultFormat::Dict };
        let work = Work {
            pools: cx.services.get::<SqlPools>().cloned().unwrap_or_default(),
            wanted: Wanted { address, dir: FileAccess::of(cx), size: self.max_pool_size, read_only: false },
            limit: seconds(self.timeout)?,
            max_rows: self.max_rows,
            max_bytes: self.max_bytes,
            format,
            form: OutputForm::Sdk,
        };
        let (this, work) = (Arc::new(self.clone()), Arc::new(work));
        Ok(Body::future(move |inputs, cx| {
            let (this, work) = (Arc::clone(&this), Arc::clone(&work));
            async move { this.run(&work, inputs, &cx).await.map(|result| Outputs::one(result).into()) }
        }))
    }
}

impl AsyncSqlDatabase {
    /// Where the database is.
    fn address(&self) -> Result<Address> {
        if let Some(address) = &self.connection_string {
            return Ok(address.clone());
        }
        let missing = |field: &str| {
            let message = format!("`{field}` is missing, and there is no `connection_string`");
            Error::missing("sql.address", message).at(field.to_owned())
        };
        let database = self.database.as_deref().ok_or_else(|| missing("database"))?;
        let text = match self.database_type {
            DatabaseType::Sqlite => format!("sqlite:{database}"),
            DatabaseType::PostgreSql => {
                let host = self.host.as_deref().ok_or_else(|| missing("host"))?;
                let user = self.user.as_ref().map_or_else(String::new, |user| format!("{user}@"));
                format!("postgres://{user}{host}:{}/{database}", self.port.unwrap_or(5432))
            }
        };
        from_value(&text.into())
    }

    fn kind(&self) -> DatabaseType {
        match &self.connection_string {
            Some(Address::Plain(text)) if text.trim_start().starts_with("sqlite") => DatabaseType::Sqlite,
            Some(Address::Plain(_)) => DatabaseType::PostgreSql,
            _ => self.database_type,
        }
    }

    /// Refuses what only administrators should do.
    fn check(&self, query: &str) -> Result<()> {
        if !self.validate_queries || self.allow_admin {
            return Ok(());
        }
        let dialect = match self.kind() {
            DatabaseType::Sqlite => Dialect::Sqlite,
            DatabaseType::PostgreSql => Dialect::Postgres,
        };
        let tokens = scan(query, dialect);
        let first = words(query, &tokens).next().unwrap_or_default().to_ascii_lowercase();
        if ["create", "alter", "drop", "truncate", "grant", "revoke"].contains(&first.as_str()) {
            let message = format!("`{first}` is a statement for administrators");
            return Err(Error::invalid("sql.admin", message).with_hint("set `allow_admin`").at("query"));
        }
        Ok(())
    }

    async fn run(&self, work: &Work, mut inputs: Inputs, cx: &Context) -> Result<Map> {
        let query = inputs.text(QUERY)?;
        self.check(&query)?;
        let (query, params) = sdk_rows::statement(query, inputs.take(PARAMS).unwrap_or_default());
        let is_numbered = params.as_list().is_some();
        let (pool, statement) = work.statement(query.clone(), params, cx).await?;
        let (mut rows, summary, _) = work.execute(&pool, &statement, cx).await?;
        let mut columns = summary.columns;
        if statement.changes_rows && columns.is_empty() {
            columns = vec!["rows_affected".into()];
            rows = match self.result_format {
                Format::List => vec![Value::list(vec![summary.changed.into()])],
                Format::Dict | Format::DataFrame => {
                    vec![Map::from_iter([("rows_affected".into(), summary.changed.into())]).into()]
                }
            };
        }
        match self.fetch_mode {
            FetchMode::All => {}
            FetchMode::Many => rows.truncate(self.fetch_size.unwrap_or(usize::MAX)),
            FetchMode::One => rows.truncate(1),
        }
        let (count, mut rows) = (rows.len(), rows.into_iter().map(plain));
        let data = match self.fetch_mode {
            FetchMode::One if count == 1 => rows.next().unwrap_or_default(),
            _ => rows.collect(),
        };
        let query: Text = if is_numbered {
            let rendered = statement.render(|index, text| {
                text.push_str(":p");
                text.push_str(&index.to_string());
            });
            rendered.sql.into()
        } else {
            query
        };
        let mut result = Map::with_capacity(6);
        result.insert("data", data);
        result.insert("row_count", count);
        result.insert("query", query);
        result.insert("database_type", self.kind().name());
        result.insert("format", self.result_format.name());
        if self.result_format == Format::List && count > 0 {
            result.insert("columns", columns.into_iter().map(Value::from).collect::<Vec<_>>());
        }
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    async fn run(config: Value) -> Result<Value> {
        let services = Services::builder().with(SqlPools::default())?.build();
        let node = NodeTest::new::<AsyncSqlDatabase>(config, &services)?;
        Ok(node.run(value!({})).await?.remove("result").unwrap())
    }

    #[tokio::test]
    async fn rows_come_with_what_is_known_of_them() {
        let config = value!({
            "database_type": "sqlite", "database": ":memory:", "query": "SELECT ? AS a", "params": [7]
        });
        let expected = value!({
            "data": [{"a": 7}], "row_count": 1, "query": "SELECT :p0 AS a", "database_type": "sqlite",
            "format": "dict"
        });
        assert_eq!(run(config).await.unwrap(), expected);
    }

    #[tokio::test]
    async fn one_row_is_a_map_and_lists_have_columns() {
        let query = "SELECT 1 AS a UNION SELECT 2 ORDER BY a";
        let config = |extra: Value| {
            let mut config = extra.into_map().unwrap();
            config.insert("connection_string", "sqlite::memory:");
            config.insert("query", query);
            Value::from(config)
        };
        let one = run(config(value!({"fetch_mode": "one"}))).await.unwrap();
        assert_eq!(one.get("data"), Some(&value!({"a": 1})));
        let many = config(value!({"fetch_mode": "many", "fetch_size": 1, "result_format": "list"}));
        let many = run(many).await.unwrap();
        assert_eq!((many.get("data"), many.get("columns")), (Some(&value!([[1]])), Some(&value!(["a"]))));
    }

    #[tokio::test]
    async fn statements_for_administrators_need_leave() {
        let config = |allow: bool| {
            value!({
                "database_type": "sqlite", "database": ":memory:", "query": "CREATE TABLE admin_test (id INT)",
                "allow_admin": allow
            })
        };
        assert!(run(config(false)).await.unwrap_err().message().contains("[sql.admin]"));
        assert_eq!(run(config(true)).await.unwrap().get("row_count"), Some(&value!(0)));
    }
}
