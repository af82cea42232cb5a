//! Tests of models on SQLite and on a private PostgreSQL server.

mod changes;
mod projection;
mod records;

use std::{
    path::Path,
    sync::atomic::{AtomicUsize, Ordering},
};

use kailash_core::{Map, Services, ServicesBuilder, Value, from_value, testing::NodeTest, value};
use kailash_nodes_kit::files::WorkDir;
use kailash_nodes_sql::SqlDatabase;
use kailash_test_support::postgres::TestServer;

use super::{DynamicModel, ModelQuery, ModelService};

/// Services with a database that only one test uses.
struct ModelFixture {
    services: Services,
    service: ModelService,
    address: String,
    folder: tempfile::TempDir,
}

impl ModelFixture {
    fn sqlite() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let services = services_in(folder.path()).build();
        let address = "sqlite:test.db".to_owned();
        let service = ModelService::of(&services).unwrap().with_database(address.as_str()).unwrap();
        Self { services, service, address, folder }
    }

    async fn postgres() -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let name = format!("models_{}", COUNT.fetch_add(1, Ordering::Relaxed));
        let mut fixture = Self::sqlite();
        let secret = fixture.folder.path().join("secret");
        fixture.address = format!("file:{}", secret.display());
        std::fs::write(&secret, TestServer::shared().address("postgres")).unwrap();
        fixture.sql(&format!("CREATE DATABASE {name}")).await;
        std::fs::write(&secret, TestServer::shared().address(&name)).unwrap();
        fixture.service = fixture.service.with_database(fixture.address.as_str()).unwrap();
        fixture
    }

    async fn both() -> [Self; 2] {
        [Self::sqlite(), Self::postgres().await]
    }

    /// Returns a handle to a model with the text key `id` and further `fields`.
    fn model(&self, edge_enabled: bool, version: u32, fields: Value) -> DynamicModel {
        let name = if edge_enabled { "item" } else { "plain" };
        let fields = [vec![value!({"name": "id", "type": "text"})], fields.into_list().unwrap()].concat();
        let schema = value!({"name": name, "key": "id", "edge_enabled": edge_enabled, "version": version, "fields": fields});
        self.service.model(from_value(&schema).unwrap()).unwrap()
    }

    /// Runs a statement as another SQL tool, and returns its rows as lists.
    async fn sql(&self, query: &str) -> Value {
        let config = value!({"connection_string": (self.address.as_str()), "result_format": "list"});
        let node = NodeTest::new::<SqlDatabase>(config, &self.services).unwrap();
        node.run(value!({"query": query})).await.unwrap().get_cloned("data").unwrap()
    }
}

fn map(value: Value) -> Map {
    value.into_map().unwrap()
}

async fn records(model: &DynamicModel) -> Value {
    model.query(&ModelQuery::default()).await.unwrap().found.into_iter().map(Value::from).collect()
}

/// Returns the ids of the records that a query selects, separated by spaces.
async fn ids(model: &DynamicModel, filter: Value, order_by: &[&str]) -> String {
    let order_by = order_by.iter().map(|name| (*name).into()).collect();
    let found = model
        .query(&ModelQuery { filter: map(filter), order_by, ..ModelQuery::default() })
        .await
        .unwrap()
        .found;
    found.iter().map(|record| record.get("id").unwrap().as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

/// Returns the services that models need, with `folder` as the base of relative paths.
fn services_in(folder: &Path) -> ServicesBuilder {
    let services = Services::builder().with(WorkDir(folder.into())).unwrap();
    let services = kailash_nodes_sql::add_services(services).unwrap();
    crate::add_services(services, crate::EdgeServices::default()).unwrap()
}
