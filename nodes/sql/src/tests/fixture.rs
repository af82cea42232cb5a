//! A private database for one test, and helpers that build nodes for it.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Map, Result, Services, Text, Value, from_value,
    node::{BuildContext, Context, Emit, Inputs, Item, NodeType, Source, Stage, Streaming},
    testing::NodeTest,
    value,
};
use kailash_nodes_kit::{files::WorkDir, policy::FileAccess, testing};
use kailash_test_support::{
    mariadb::{self, MariaDbServer},
    postgres::TestServer,
};

use crate::{SqlBulkUpsert, SqlDatabase, SqlLease, SqlPools, pool_registry::PoolConfig, tokens::Dialect};

/// A database that only one test uses.
pub(super) struct TestDatabase {
    dir: tempfile::TempDir,
    pub(super) services: Services,
    address: String,
    pub(super) dialect: Dialect,
}

impl TestDatabase {
    /// Creates a SQLite file database.
    pub(super) fn sqlite() -> Self {
        Self::new("sqlite:test.db".into(), Dialect::Sqlite)
    }

    /// Creates a database on the shared server.
    pub(super) async fn postgres() -> Self {
        Self::on_server(TestServer::shared()).await
    }

    /// Like [`Self::postgres`], with `options` at the end of the address.
    pub(super) async fn postgres_with(options: &str) -> Self {
        let server = TestServer::shared();
        let name = Self::with_secret(&server.address("postgres")).create_database().await;
        Self::with_secret(&format!("{}{options}", server.address(&name)))
    }

    /// Creates a database on `server`. Its address contains a password, so it is passed as a secret reference.
    pub(super) async fn on_server(server: &TestServer) -> Self {
        let name = Self::with_secret(&server.address("postgres")).create_database().await;
        Self::with_secret(&server.address(&name))
    }

    /// Creates a database on the shared MariaDB server.
    pub(super) async fn mariadb() -> Self {
        Self::mariadb_with("").await
    }

    /// Like [`Self::mariadb`], with `options` at the end of the address.
    pub(super) async fn mariadb_with(options: &str) -> Self {
        let server = MariaDbServer::shared();
        let name = Self::with_secret(&server.address(mariadb::DATABASE)).create_database().await;
        Self::with_secret(&format!("{}{options}", server.address(&name)))
    }

    /// Creates another database on this server, and returns its name.
    async fn create_database(&self) -> String {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let name = format!("test_{}", COUNT.fetch_add(1, Ordering::Relaxed));
        self.sql(&format!("CREATE DATABASE {name}"), Value::Null).await.unwrap();
        name
    }

    /// Uses the database at `address`, which it stores in a secret file.
    pub(super) fn with_secret(address: &str) -> Self {
        let dialect = match address.split(':').next() {
            Some("sqlite") => Dialect::Sqlite,
            Some("mysql") => Dialect::MySql,
            _ => Dialect::Postgres,
        };
        let mut db = Self::new(String::new(), dialect);
        let file = db.dir.path().join("secret");
        std::fs::write(&file, address).unwrap();
        db.address = format!("file:{}", file.display());
        db
    }

    fn new(address: String, dialect: Dialect) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let services = Services::builder().with(WorkDir(dir.path().into())).unwrap();
        let services = services.with(SqlPools::default()).unwrap().build();
        Self { dir, services, address, dialect }
    }

    /// Returns the one of three texts that is meant for this database.
    pub(super) fn choose<'a>(&self, sqlite: &'a str, postgres: &'a str, mysql: &'a str) -> &'a str {
        match self.dialect {
            Dialect::Sqlite => sqlite,
            Dialect::Postgres => postgres,
            Dialect::MySql => mysql,
        }
    }

    /// Builds a `SQLDatabase` node with additional config.
    pub(super) fn node(&self, config: Value) -> NodeTest {
        NodeTest::new::<SqlDatabase>(self.config(config), &self.services).unwrap()
    }

    /// Builds a `SQLBulkUpsert` node with additional config.
    pub(super) fn bulk(&self, config: Value) -> NodeTest {
        NodeTest::new::<SqlBulkUpsert>(self.config(config), &self.services).unwrap()
    }

    /// Adds the connection string of this database to a config.
    pub(super) fn config(&self, overrides: Value) -> Value {
        let mut config = overrides.into_map().unwrap();
        config.insert("connection_string", self.address.as_str());
        config.into()
    }

    /// Opens `SQLDatabase` as a source that has not been pulled yet.
    pub(super) fn source(&self, config: Value, inputs: Inputs) -> Box<dyn Source> {
        match self.streaming::<SqlDatabase>(config, &["query", "parameters"]) {
            Streaming::Source(factory) => factory.open(inputs, &context()).unwrap(),
            Streaming::Stage(_) => panic!("expected a source"),
        }
    }

    /// Opens `SQLBulkUpsert` as a stage that has no rows yet.
    pub(super) fn stage(&self, config: Value) -> Box<dyn Stage> {
        match self.streaming::<SqlBulkUpsert>(config, &["rows"]) {
            Streaming::Stage(factory) => factory.open(Inputs::new(), &context()).unwrap(),
            Streaming::Source(_) => panic!("expected a stage"),
        }
    }

    fn streaming<T: NodeType>(&self, config: Value, inputs: &[&str]) -> Streaming {
        let node: T = from_value(&self.config(config)).unwrap();
        let names: Vec<Text> = inputs.iter().map(|name| Text::from(*name)).collect();
        let cx = BuildContext { services: &self.services, node: &"node".into(), inputs: &names };
        node.build(&cx).unwrap().streaming.unwrap()
    }

    /// Runs a statement and returns its outputs.
    pub(super) async fn sql(&self, query: &str, parameters: Value) -> Result<Map> {
        self.node(value!({})).run(value!({"query": query, "parameters": parameters})).await
    }

    /// Runs a statement and returns its rows as lists.
    pub(super) async fn rows(&self, query: &str, parameters: Value) -> Value {
        let node = self.node(value!({"result_format": "list"}));
        let outputs = node.run(value!({"query": query, "parameters": parameters})).await.unwrap();
        outputs.get("data").cloned().unwrap()
    }

    /// Begins a transaction on a connection of its own.
    pub(super) async fn begin(&self) -> SqlLease {
        let address = from_value(&self.address.as_str().into()).unwrap();
        let config = PoolConfig { address, files: FileAccess::default(), size: 1, read_only: false };
        let pool = self.services.get::<SqlPools>().unwrap().get(&config, &context()).await.unwrap();

        let limit = Duration::from_secs(30);
        SqlLease::new(pool.acquire(limit).await.unwrap(), limit).begin(true).await.unwrap()
    }

    /// Runs statements without parameters in order.
    pub(super) async fn execute_all<const N: usize>(&self, queries: [&str; N]) {
        for query in queries {
            self.sql(query, Value::Null).await.unwrap();
        }
    }

    /// Like [`Self::execute_all`], on a connection that no other node uses.
    pub(super) async fn execute_elsewhere<const N: usize>(&self, queries: [&str; N]) {
        for query in queries {
            self.node(value!({"pool_size": 2})).run(value!({"query": query})).await.unwrap();
        }
    }
}

/// Returns a SQLite, a PostgreSQL and a MariaDB database.
pub(super) async fn all_databases() -> [TestDatabase; 3] {
    [TestDatabase::sqlite(), TestDatabase::postgres().await, TestDatabase::mariadb().await]
}

/// Counts the rows that a source emits, and records the largest batch.
#[derive(Default)]
pub(super) struct RowCounter {
    pub(super) rows: usize,
    pub(super) largest_batch: usize,
}

#[async_trait]
impl Emit for RowCounter {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        self.rows += items.len();
        self.largest_batch = self.largest_batch.max(items.len());
        Ok(())
    }
}

/// Returns the context of a run that never ends.
pub(super) fn context() -> Context {
    testing::context(0)
}
