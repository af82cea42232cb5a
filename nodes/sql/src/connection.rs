//! Database targets and connections, with dispatch to SQLite, PostgreSQL or MySQL.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, SyncBox, node::Context};
use kailash_nodes_kit::{
    output_form::OutputForm,
    policy::{
        NodePolicy,
        database::{self, DatabaseLocation, invalid_address, mysql::MySqlOptions},
    },
};
use sqlx::{
    ConnectOptions,
    mysql::{MySqlConnectOptions, MySqlSslMode},
    postgres::{PgConnectOptions, PgSslMode},
    sqlite::SqliteConnectOptions,
};

use crate::{
    address::has_password,
    error::{SqlResult, login_fault},
    mysql, postgres,
    row_batcher::RowBatcher,
    sqlite,
    statement::SqlStatement,
    tokens::Dialect,
    upsert::{RowGroup, UpsertTable},
};

/// How long SQLite waits for a lock that another connection holds.
const SQLITE_BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// A database to connect to.
pub(crate) enum DatabaseTarget {
    /// A SQLite file or in-memory database.
    Sqlite { options: SqliteConnectOptions, memory: bool, confined: bool },
    /// A PostgreSQL server. Unless the address sets `sslmode`, TLS is used if the server offers it, and the certificate
    /// is not verified.
    Postgres {
        options: PgConnectOptions,
        policy: NodePolicy,
        /// Whether statements may depend on the server's date style and time zone, which cost a second login.
        uses_dates: bool,
    },
    /// A MySQL or MariaDB server. Its default for TLS is that of PostgreSQL.
    MySql { options: MySqlOptions, policy: NodePolicy },
}

impl DatabaseTarget {
    /// Creates the target for `location`; `path` is the file of a SQLite database. Blocks, because the driver may read
    /// its config files.
    pub(crate) fn new(
        location: &DatabaseLocation,
        path: PathBuf,
        read_only: bool,
        policy: NodePolicy,
    ) -> Result<Self> {
        let confined = policy.settings().is_some();
        Ok(match location {
            DatabaseLocation::Memory => {
                let options: SqliteConnectOptions =
                    "sqlite::memory:".parse().map_err(|_| invalid_address())?;
                Self::Sqlite {
                    options: options.busy_timeout(SQLITE_BUSY_TIMEOUT).disable_statement_logging(),
                    memory: true,
                    confined,
                }
            }
            DatabaseLocation::File(_) => {
                let options = SqliteConnectOptions::new()
                    .filename(path)
                    .create_if_missing(!read_only)
                    .read_only(read_only)
                    .busy_timeout(SQLITE_BUSY_TIMEOUT);
                Self::Sqlite { options: options.disable_statement_logging(), memory: false, confined }
            }
            DatabaseLocation::Postgres(text) => {
                let options = database::postgres::options(text, &policy)?;
                if has_password(text) && may_be_unencrypted(&options) {
                    warn_of_plain_login(options.get_host());
                }
                Self::Postgres { options: postgres::configure(options), policy, uses_dates: true }
            }
            DatabaseLocation::MySql(text) => {
                let options = database::mysql::options(text, &policy)?;
                if has_password(text) && mysql_may_be_unencrypted(&options.driver) {
                    warn_of_plain_login(options.driver.get_host());
                }
                Self::MySql { options, policy }
            }
        })
    }

    /// Returns the SQL dialect of the database.
    pub(crate) fn dialect(&self) -> Dialect {
        match self {
            Self::Sqlite { .. } => Dialect::Sqlite,
            Self::Postgres { .. } => Dialect::Postgres,
            Self::MySql { .. } => Dialect::MySql,
        }
    }

    /// Returns the path, if the database is a file.
    pub(crate) fn file(&self) -> Option<&Path> {
        let Self::Sqlite { options, memory: false, .. } = self else { return None };
        Some(options.get_filename())
    }

    /// Returns the address for display, without credentials.
    pub(crate) fn display_name(&self) -> String {
        match self {
            Self::Sqlite { memory: true, .. } => "sqlite::memory:".into(),
            Self::Sqlite { options, .. } => format!("sqlite:{}", options.get_filename().display()),
            Self::Postgres { options, .. } => {
                let host = match options.get_socket() {
                    Some(socket) => socket.display().to_string(),
                    None => options.get_host().to_owned(),
                };
                let database = options.get_database().unwrap_or(options.get_username());
                format!("postgres://{host}:{}/{database}", options.get_port())
            }
            Self::MySql { options: MySqlOptions { driver, .. }, .. } => {
                let database = driver.get_database().unwrap_or_default();
                match driver.get_socket() {
                    Some(socket) => format!("mysql://localhost/{database}?socket={}", socket.display()),
                    None => format!("mysql://{}:{}/{database}", driver.get_host(), driver.get_port()),
                }
            }
        }
    }

    /// Opens a connection.
    ///
    /// # Errors
    /// Code `sql.connect` and others, with the database as their location.
    pub(crate) async fn connect(&self) -> Result<SqlConnection> {
        let result = match self {
            Self::Sqlite { options, confined, .. } => sqlite::InterruptibleSqlite::open(options, *confined)
                .boxed()
                .await
                .map(SyncBox::new)
                .map(SqlConnection::Sqlite),
            Self::Postgres { options, policy, uses_dates } => connect_postgres(options, policy, *uses_dates)
                .boxed()
                .await
                .map(SyncBox::new)
                .map(SqlConnection::Postgres),
            Self::MySql { options, policy } => {
                connect_mysql(options, policy).boxed().await.map(SyncBox::new).map(SqlConnection::MySql)
            }
        };
        result.map_err(|error| self.locate(error))
    }

    /// Sets the location of `error` to this database, unless it has one.
    pub(crate) fn locate(&self, error: Error) -> Error {
        if error.place().is_some() { error } else { error.at(self.display_name()) }
    }
}

/// Connects to the first reachable server address that the policy allows.
async fn connect_postgres(
    options: &PgConnectOptions,
    policy: &NodePolicy,
    uses_dates: bool,
) -> Result<postgres::PostgresConnection> {
    let mut result = Err(invalid_address());
    for options in database::postgres::pin_addresses(options, policy).await? {
        result = if uses_dates {
            postgres::PostgresConnection::open_with_date_settings(&options).await
        } else {
            postgres::PostgresConnection::open(&options).await
        };
        if !result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unavailable) {
            break;
        }
    }
    result.map_err(login_fault)
}

/// Connects to the first server address that the policy allows and that accepts the login.
async fn connect_mysql(options: &MySqlOptions, policy: &NodePolicy) -> Result<mysql::MySqlSession> {
    let mut result = Err(invalid_address());
    for driver in database::mysql::pin_addresses(&options.driver, policy).await? {
        result = mysql::MySqlSession::open(driver, options.time_zone.clone()).await;
        if !result.as_ref().is_err_and(|error| error.code() == "sql.connect") {
            break;
        }
    }
    result
}

/// Returns whether traffic may go to another machine without TLS.
fn may_be_unencrypted(options: &PgConnectOptions) -> bool {
    let is_local = options.get_socket().is_some() || is_local_host(options.get_host());
    !is_local && matches!(options.get_ssl_mode(), PgSslMode::Disable | PgSslMode::Allow | PgSslMode::Prefer)
}

/// Like [`may_be_unencrypted`], for MySQL.
fn mysql_may_be_unencrypted(options: &MySqlConnectOptions) -> bool {
    let is_local = options.get_socket().is_some() || is_local_host(options.get_host());
    !is_local && matches!(options.get_ssl_mode(), MySqlSslMode::Disabled | MySqlSslMode::Preferred)
}

fn is_local_host(host: &str) -> bool {
    host.starts_with('/')
        || host == "localhost"
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

fn warn_of_plain_login(host: &str) {
    tracing::warn!(
        target: "kailash_nodes::sql::connection",
        host,
        "a database password may be sent without TLS; set sslmode=verify-full"
    );
}

/// A database connection. Dropping it cancels the running statement.
pub(crate) enum SqlConnection {
    /// A SQLite connection, which has a dedicated thread.
    Sqlite(SyncBox<sqlite::InterruptibleSqlite>),
    /// A PostgreSQL connection.
    Postgres(SyncBox<postgres::PostgresConnection>),
    /// A MySQL or MariaDB connection.
    MySql(SyncBox<mysql::MySqlSession>),
}

impl SqlConnection {
    /// Returns whether the connection is still usable.
    pub(crate) async fn is_alive(&mut self) -> bool {
        match self {
            Self::Sqlite(_) => true,
            Self::Postgres(connection) => connection.is_alive().boxed().await,
            Self::MySql(connection) => connection.is_alive().boxed().await,
        }
    }

    /// Runs `statement`, passes its rows to `batcher`, and returns the number of changed rows.
    pub(crate) async fn run(
        &mut self,
        statement: &SqlStatement,
        read_only: bool,
        batcher: &mut RowBatcher<'_>,
    ) -> SqlResult<u64> {
        match self {
            Self::Sqlite(connection) => connection.run(statement, batcher).boxed().await,
            Self::Postgres(connection) => connection.run(statement, read_only, batcher).boxed().await,
            Self::MySql(connection) => connection.run(statement, read_only, batcher).boxed().await,
        }
    }

    /// Like [`run`](Self::run), for the statement of a node, whose parameters may be the cells of a file.
    pub(crate) async fn run_for_node(
        &mut self,
        statement: &SqlStatement,
        read_only: bool,
        batcher: &mut RowBatcher<'_>,
        form: OutputForm,
        cx: &Context,
    ) -> SqlResult<u64> {
        let fitted = match self {
            Self::Sqlite(connection) => connection.fit_statement(statement, form, cx).boxed().await?,
            // The server names the type of each parameter.
            Self::Postgres(_) => None,
            // It fits the values while it binds them.
            Self::MySql(_) => None,
        };
        self.run(fitted.as_ref().unwrap_or(statement), read_only, batcher).await
    }

    /// Writes the rows of `group` to `table`, and returns the number of changed rows.
    pub(crate) async fn insert(&mut self, table: &UpsertTable, group: RowGroup) -> SqlResult<u64> {
        match self {
            Self::Sqlite(connection) => connection.insert(table, group).boxed().await,
            Self::Postgres(connection) => connection.insert(table, group).boxed().await,
            Self::MySql(connection) => connection.insert(table, group).boxed().await,
        }
    }

    /// Begins a write transaction.
    pub(crate) async fn begin(&mut self) -> SqlResult<()> {
        match self {
            // Waits for other writers now instead of failing at its first change.
            Self::Sqlite(connection) => connection.control("BEGIN IMMEDIATE").boxed().await,
            Self::Postgres(connection) => connection.begin(false).boxed().await,
            Self::MySql(connection) => connection.begin().boxed().await,
        }
    }

    /// Ends a transaction.
    pub(crate) async fn end(&mut self, sql: &'static str) -> SqlResult<()> {
        match self {
            Self::Sqlite(connection) => connection.control(sql).boxed().await,
            Self::Postgres(connection) => connection.end(sql).boxed().await,
            Self::MySql(connection) => connection.end(sql).boxed().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remote_server_without_required_tls_may_be_unencrypted() {
        let unencrypted = |text: &str| may_be_unencrypted(&text.parse().unwrap());
        assert!(unencrypted("postgres://app@db.example:5432/shop"));
        assert!(unencrypted("postgres://app@10.0.0.7/shop?sslmode=allow"));
        for text in [
            "postgres://app@localhost/shop",
            "postgres://app@127.0.0.1/shop",
            "postgres://app@db.example/shop?sslmode=require",
            "postgres://app@db.example/shop?sslmode=verify-full",
        ] {
            assert!(!unencrypted(text), "{text}");
        }
    }

    #[test]
    fn policy_checks_the_address_to_which_the_driver_connects() {
        let settings = kailash_core::from_value(&kailash_core::value!({"hosts": ["localhost"]})).unwrap();
        let policy = NodePolicy::new(&settings, None).unwrap();
        assert!(database::postgres::options("postgres://app@localhost/shop", &policy).is_ok());

        let other = database::postgres::options("postgres://app@localhost/shop?hostaddr=127.0.0.2", &policy);
        assert_eq!(other.unwrap_err().code(), "policy.host");
    }
}
