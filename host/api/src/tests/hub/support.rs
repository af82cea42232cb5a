//! [`HubScenario`]: a host with `[devices]` on a database of its own.

use std::{
    fs,
    ops::Deref,
    path::PathBuf,
    sync::atomic::{AtomicU32, Ordering},
};

use kailash_core::{Result, Value, value};
use kailash_host::lifecycle::Host;
use kailash_host_devices::hub::{Hub, PipelineAssignment, PipelineDraft, ResultQuery, TestRequest};
use kailash_test_support::postgres::TestServer;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection, SqliteConnection, sqlite::SqliteConnectOptions};
use tempfile::TempDir;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::testing::start_host;

/// The shared server has connections for this many hubs.
static POSTGRES_SLOTS: Semaphore = Semaphore::const_new(3);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Backend {
    Sqlite,
    Postgres,
}

pub(crate) struct HubScenario {
    pub(crate) host: Option<Host>,
    /// The address of the database, if it is PostgreSQL.
    pub(crate) address: Option<String>,
    /// Config keys for the next start.
    pub(crate) settings: Vec<String>,
    pub(crate) folder: TempDir,
    _slot: Option<SemaphorePermit<'static>>,
}

impl Deref for HubScenario {
    type Target = Hub;

    fn deref(&self) -> &Hub {
        self.host.as_ref().unwrap().hub.as_ref().unwrap()
    }
}

impl HubScenario {
    pub(crate) async fn start(backend: Backend, settings: &[&str]) -> Self {
        let (slot, address) = match backend {
            Backend::Sqlite => (None, None),
            Backend::Postgres => (POSTGRES_SLOTS.acquire().await.ok(), Some(new_database("template0").await)),
        };
        Self { _slot: slot, ..Self::start_at(address, settings).await }
    }

    pub(crate) async fn start_at(address: Option<String>, settings: &[&str]) -> Self {
        let settings = settings.iter().map(|setting| (*setting).to_owned()).collect();
        let mut hub = Self { host: None, address, settings, folder: TempDir::new().unwrap(), _slot: None };
        hub.restart().await.unwrap();
        hub
    }

    pub(crate) async fn stop(&mut self) {
        if let Some(host) = self.host.take() {
            host.shutdown().await;
            host.stop().await;
        }
    }

    pub(crate) async fn restart(&mut self) -> Result<()> {
        self.stop().await;
        let data = format!("host.data={}", self.folder.path().join("data").display());
        let mut settings = vec![data, "devices.sync=true".to_owned()];
        if let Some(address) = &self.address {
            let file = self.folder.path().join("address");
            fs::write(&file, address).unwrap();
            settings.push(format!("devices.database=file:{}", file.display()));
        }
        settings.extend_from_slice(&self.settings);
        self.host = Some(start_host(&settings).await?);
        Ok(())
    }

    pub(crate) fn sqlite_file(&self) -> PathBuf {
        self.folder.path().join("data/hub/hub.db")
    }

    /// Returns the path or the address of a copy of the database.
    pub(crate) async fn take_backup(&mut self) -> String {
        let Some(address) = self.address.clone() else {
            return self.backup().await.unwrap().path.display().to_string();
        };
        self.stop().await;
        let copy = new_database(address.rsplit('/').next().unwrap()).await;
        self.restart().await.unwrap();
        copy
    }

    pub(crate) async fn restore(&mut self, backup: &str) {
        self.stop().await;
        match &mut self.address {
            Some(address) => backup.clone_into(address),
            None => {
                let file = self.sqlite_file();
                let companions = ["db-wal", "db-shm"].map(|extension| file.with_extension(extension));
                companions
                    .iter()
                    .filter(|path| path.exists())
                    .for_each(|path| fs::remove_file(path).unwrap());
                fs::copy(backup, file).unwrap();
            }
        }
        self.restart().await.unwrap();
    }

    /// Runs `sql` behind the hub's back, and returns the integer in its first row, if it has one.
    pub(crate) async fn sql(&self, sql: &str) -> Option<i64> {
        match &self.address {
            Some(address) => {
                let mut connection = PgConnection::connect(address).await.unwrap();
                sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(&mut connection).await.unwrap().pop()
            }
            None => {
                let options = SqliteConnectOptions::new().filename(self.sqlite_file());
                let mut connection = SqliteConnection::connect_with(&options).await.unwrap();
                let number =
                    sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(&mut connection).await.unwrap().pop();
                connection.close().await.unwrap();
                number
            }
        }
    }

    /// Returns the value of the metric `kailash_hub_NAME`.
    pub(crate) async fn metric(&self, name: &str) -> u64 {
        let text = self.host.as_ref().unwrap().metrics.text().await.unwrap();
        let prefix = format!("kailash_hub_{name} ");
        text.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
    }

    /// Returns the `n` of each result of `device`, oldest first, and checks the device's count.
    pub(crate) async fn numbers(&self, device: &str) -> Vec<u64> {
        let mut query = ResultQuery::default();
        let mut numbers = Vec::new();
        query.device = Some(device.into());
        query.limit = Some(700);
        loop {
            let page = self.results(&query).await.unwrap();
            numbers
                .extend(page.results.iter().map(|result| result.output.get("n").unwrap().as_u64().unwrap()));
            query.before = page.next;
            if page.next.is_none() {
                break;
            }
        }
        assert_eq!(self.device(device).await.unwrap().results, numbers.len() as u64);
        numbers.reverse();
        numbers
    }

    /// Adds, tests and publishes a version of the pipeline `name`, and assigns it to all devices.
    pub(crate) async fn release(&self, name: &str, greeting: &str) {
        self.put_pipeline(name, PipelineDraft::new(pipeline(name, greeting))).await.unwrap();
        let report = self.test_pipeline(name, TestRequest::default()).await.unwrap();
        assert!(report.passed, "{report:?}");
        self.publish(name, None).await.unwrap();
        self.assign(name, request::<PipelineAssignment>(&value!({"all": true}))).await.unwrap();
    }
}

/// Returns a pipeline that fails without the input `name`.
pub(crate) fn pipeline(name: &str, greeting: &str) -> Value {
    let text = format!("{greeting} {}", "{{input.name}}");
    value!({
        "name": name,
        "version": "1.0.0",
        "description": greeting,
        "sample_input": {"name": "Ada"},
        "stages": [{"id": "greet", "component_type": "variable_set", "config": {"name": "text", "value": text}}],
        "output_stage_id": "greet",
    })
}

/// Reads a request as the HTTP API would.
pub(crate) fn request<T: serde::de::DeserializeOwned>(body: &Value) -> T {
    kailash_core::from_value(body).unwrap()
}

pub(crate) fn code<T: std::fmt::Debug>(result: Result<T>) -> String {
    result.unwrap_err().code().to_owned()
}

/// Creates a database on the shared server, and returns its address.
async fn new_database(template: &str) -> String {
    static DATABASES: AtomicU32 = AtomicU32::new(0);
    let server = TestServer::shared();
    let name = format!("hub_{}", DATABASES.fetch_add(1, Ordering::Relaxed));
    let mut connection = PgConnection::connect(&server.address("postgres")).await.unwrap();
    let sql = format!("CREATE DATABASE {name} TEMPLATE {template}");
    sqlx::raw_sql(AssertSqlSafe(sql)).execute(&mut connection).await.unwrap();
    server.address(&name)
}
