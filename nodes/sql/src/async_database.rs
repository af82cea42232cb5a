//! `AsyncSQLDatabase`: runs one SQL statement and returns a single result map, like the Kailash SDK for Python.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Map, Result, Text, Value, from_value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{
    output_form::OutputForm,
    policy::{FileAccess, database::DatabaseLocation},
    seconds::seconds,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    ResultFormat, SqlPools,
    address::Address,
    database::check_limits,
    pool_registry::PoolConfig,
    query_executor::QueryExecutor,
    sdk_config,
    sdk_rows::{self, encode_bytes},
    statement::SqlStatement,
    tokens::{Dialect, scan},
    verbs::words,
};

/// Runs one SQL statement on SQLite, PostgreSQL, MySQL or MariaDB and returns its rows and metadata as one map.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AsyncSqlDatabase {
    /// The kind of database, if `connection_string` does not determine it.
    #[serde(default)]
    database_type: DatabaseType,
    /// The database, as for SQLDatabase. If omitted, `database`, `host`, `port` and `user` specify it.
    #[serde(default)]
    connection_string: Option<Address>,
    /// The SQLite file, or the name of the database on the server.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    database: Option<String>,
    /// The host of the server.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    host: Option<String>,
    /// The port of the server.
    #[serde(default)]
    port: Option<u16>,
    /// The user on the server. To use a password, set `connection_string` to `env:NAME` or `file:PATH`.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    user: Option<String>,
    /// How many rows to return: `all`, `many` (up to `fetch_size`), or `one`, which returns a row instead of a list.
    #[serde(default)]
    fetch_mode: FetchMode,
    /// The maximum number of rows for `fetch_mode` many.
    #[serde(default)]
    fetch_size: Option<usize>,
    /// The format of each row. `dataframe` is the same as `dict`.
    #[serde(default)]
    result_format: SdkResultFormat,
    /// Whether to reject statements that create, alter or drop objects, or grant privileges.
    #[serde(default = "default_validate_queries")]
    validate_queries: bool,
    /// Whether to allow administrative statements despite `validate_queries`.
    #[serde(default)]
    allow_admin: bool,
    /// The maximum number of connections to this database. Nodes with the same address and size share a pool.
    #[serde(default = "default_max_pool_size")]
    max_pool_size: usize,
    /// Seconds allowed for getting a connection, and again for running the statement.
    #[serde(default = "default_timeout", alias = "timeout_s")]
    timeout: f64,
    /// The maximum number of rows in a result.
    #[serde(default = "default_max_rows")]
    max_rows: usize,
    /// The maximum size of a result, in bytes.
    #[serde(default = "default_max_bytes")]
    max_bytes: usize,
}

fn default_validate_queries() -> bool {
    true
}

fn default_max_pool_size() -> usize {
    20
}

fn default_timeout() -> f64 {
    60.0
}

fn default_max_rows() -> usize {
    100_000
}

fn default_max_bytes() -> usize {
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
    /// MySQL or MariaDB.
    #[serde(alias = "mariadb")]
    MySql,
}

/// Returns the `database_type` of a result.
fn type_name(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Postgres => "postgresql",
        Dialect::Sqlite => "sqlite",
        Dialect::MySql => "mysql",
    }
}

/// How many rows to return.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum FetchMode {
    /// Every row.
    #[default]
    All,
    /// Up to `fetch_size` rows.
    Many,
    /// The first row.
    One,
}

/// The format of each row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum SdkResultFormat {
    /// A map of column to value.
    #[default]
    Dict,
    /// A list of values. `columns` in the result holds their names.
    List,
    /// The same as `dict`.
    DataFrame,
}

impl SdkResultFormat {
    fn name(self) -> &'static str {
        match self {
            Self::Dict => "dict",
            Self::List => "list",
            Self::DataFrame => "dataframe",
        }
    }
}

ports! {
    inputs In {
        QUERY as Sql { parameters: "params" }: required(
            Kind::Text,
            "One statement, with `?`, `$1` or `:name` for parameters.",
        ),
        PARAMS as Data: optional(Kind::Any, "The parameters: a list, a map for `:name`, or a single value."),
    }
    outputs Out {
        RESULT: new(
            Kind::Map,
            "A map of data (the rows, or `rows_affected` if the statement returns none), row_count, query, \
             database_type, format, and, for the format list, columns.",
        ),
    }
}

impl NodeType for AsyncSqlDatabase {
    fn spec() -> Spec {
        Spec::new("AsyncSQLDatabase", "data", "Runs a SQL statement and returns its whole result as a map.")
            .ports(In)
            .ports(Out)
            .effect(Effect::Effectful)
            .seconds(&["timeout"])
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

        let address = self.address()?;
        address.validate().map_err(|error| error.at("connection_string"))?;
        if let (None, Address::Plain(built)) = (&self.connection_string, &address) {
            setup.check_access("database", Role::Database, built);
        }

        match setup.config.get("query").and_then(Value::as_str) {
            Some(query) => self.check_admin(query, self.configured_dialect()),
            None => Ok(()),
        }
    }

    fn only_reads(&self, constants: &Inputs) -> bool {
        self.address().is_ok_and(|address| address.can_only_read(constants.get(In::QUERY)))
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let address = self.address()?;
        let format =
            if self.result_format == SdkResultFormat::List { ResultFormat::List } else { ResultFormat::Dict };
        let executor = QueryExecutor {
            pools: cx.services.get::<SqlPools>().cloned().unwrap_or_default(),
            pool_config: PoolConfig {
                address,
                files: FileAccess::of(cx),
                size: self.max_pool_size,
                read_only: false,
            },
            timeout: seconds(self.timeout)?,
            max_rows: self.max_rows,
            max_bytes: self.max_bytes,
            format,
            form: OutputForm::Sdk,
        };
        let this = Arc::new(self.clone());
        let executor = Arc::new(executor);
        Ok(Body::future(move |inputs, cx| {
            let this = Arc::clone(&this);
            let executor = Arc::clone(&executor);
            async move { this.run(&executor, inputs, &cx).await.map(|result| Outputs::one(result).into()) }
        }))
    }
}

impl AsyncSqlDatabase {
    /// Returns `connection_string`, or builds an address from the other fields.
    fn address(&self) -> Result<Address> {
        if let Some(address) = &self.connection_string {
            return Ok(address.clone());
        }
        let missing = |field: &str| {
            let message = format!("`{field}` is missing, and there is no `connection_string`");
            Error::missing("sql.address", message).at(field.to_owned())
        };
        let database = self.database.as_deref().ok_or_else(|| missing("database"))?;
        let (scheme, usual_port) = match self.database_type {
            DatabaseType::Sqlite => return from_value(&format!("sqlite:{database}").into()),
            DatabaseType::PostgreSql => ("postgres", 5432),
            DatabaseType::MySql => ("mysql", 3306),
        };

        let host = self.host.as_deref().ok_or_else(|| missing("host"))?;
        let user = self.user.as_ref().map_or_else(String::new, |user| format!("{user}@"));
        let port = self.port.unwrap_or(usual_port);
        from_value(&format!("{scheme}://{user}{host}:{port}/{database}").into())
    }

    /// Returns the dialect as far as the config shows it. A secret may hold the address of another kind of database.
    fn configured_dialect(&self) -> Dialect {
        if let Some(Address::Plain(text)) = &self.connection_string {
            return match DatabaseLocation::parse(text) {
                Ok(DatabaseLocation::Postgres(_)) => Dialect::Postgres,
                Ok(DatabaseLocation::MySql(_)) => Dialect::MySql,
                _ => Dialect::Sqlite,
            };
        }
        match self.database_type {
            DatabaseType::Sqlite => Dialect::Sqlite,
            DatabaseType::PostgreSql => Dialect::Postgres,
            DatabaseType::MySql => Dialect::MySql,
        }
    }

    /// Rejects administrative statements unless the config allows them.
    fn check_admin(&self, query: &str, dialect: Dialect) -> Result<()> {
        if !self.validate_queries || self.allow_admin {
            return Ok(());
        }

        let tokens = scan(query, dialect);
        let first = words(query, &tokens).next().unwrap_or_default().to_ascii_lowercase();
        if ["create", "alter", "drop", "rename", "truncate", "grant", "revoke"].contains(&first.as_str()) {
            let message = format!("`{first}` is an administrative statement");
            return Err(Error::invalid("sql.admin", message).with_hint("set `allow_admin`").at("query"));
        }
        Ok(())
    }

    async fn run(&self, executor: &QueryExecutor, mut inputs: Inputs, cx: &Context) -> Result<Map> {
        let query = inputs.text(In::QUERY)?;
        let pool = executor.pool(cx).await?;
        let dialect = pool.target.dialect();
        self.check_admin(&query, dialect)?;

        let params = inputs.take(In::PARAMS).unwrap_or_default();
        let (query, params) = sdk_rows::normalize_query(query, params, dialect);
        let is_numbered = params.as_list().is_some();
        let statement = SqlStatement::new(query.clone(), params, dialect)?;
        let (mut rows, summary, _) = executor.execute(&pool, &statement, cx).await?;
        let mut columns = summary.columns;
        if statement.changes_rows && columns.is_empty() {
            columns = vec!["rows_affected".into()];
            rows = match self.result_format {
                SdkResultFormat::List => vec![Value::list(vec![summary.changed.into()])],
                SdkResultFormat::Dict | SdkResultFormat::DataFrame => {
                    vec![Map::from_iter([("rows_affected".into(), summary.changed.into())]).into()]
                }
            };
        }
        match self.fetch_mode {
            FetchMode::All => {}
            FetchMode::Many => rows.truncate(self.fetch_size.unwrap_or(usize::MAX)),
            FetchMode::One => rows.truncate(1),
        }
        let count = rows.len();
        let mut rows = rows.into_iter().map(encode_bytes);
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
        result.insert("database_type", type_name(dialect));
        result.insert("format", self.result_format.name());
        if self.result_format == SdkResultFormat::List && count > 0 {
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
    async fn result_contains_rows_and_metadata() {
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
    async fn admin_statements_require_allow_admin() {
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
