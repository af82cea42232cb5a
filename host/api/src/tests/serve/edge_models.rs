//! Edge models on real hosts: an edge on SQLite, and a centre that follows it into PostgreSQL.

use kailash_test_support::{free_address, postgres, wait::Wait};
use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, listen};

/// Runs a document with one node, and returns the response.
async fn execute(host: &TestServer, node_type: &str, config: &Json) -> Json {
    let document = json!({"workflow": {"nodes": {"n": {"type": node_type, "config": config}}}});
    let response = host.request(Method::POST, "/execute").json(&document).send().await.unwrap();
    response.json().await.unwrap()
}

/// Runs an operation of `model`, and returns the outputs.
async fn operate(host: &TestServer, model: &Json, mut config: Json) -> Json {
    config["model"] = model.clone();
    let response = execute(host, "EdgeModel", &config).await;
    assert_eq!(response["status"], "completed", "{config}: {response}");
    response["outputs"]["n"].clone()
}

/// Waits until `query` returns `rows` from the database at `address`.
async fn wait_for_rows(host: &TestServer, address: &str, query: &str, rows: Json) {
    let config = json!({"connection_string": address, "query": query, "result_format": "list"});
    let run = async || execute(host, "SQLDatabase", &config).await;
    Wait::new(&format!("{rows} from {query}")).value(run, |body| body["outputs"]["n"]["data"] == rows).await;
}

mod needs_postgres {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn centre_follows_an_edge_through_an_outage_a_new_version_and_a_drop() {
        let server = postgres::TestServer::start();
        let data = tempfile::tempdir().unwrap();
        let first = free_address();
        let secret = data.path().join("database");
        std::fs::write(&secret, server.address("postgres")).unwrap();
        let database = format!("file:{}", secret.display());
        let edge =
            TestServer::member(&data, "edge", &[listen(&first), "identity.zones=[\"gdpr\"]".into()]).await;
        let settings = [
            listen(&free_address()),
            format!("cluster.join=[\"{first}\"]"),
            format!("models.database={database}"),
            "models.follow=true".into(),
        ];
        let centre = TestServer::member(&data, "centre", &settings).await;
        let central = async |query: &str, rows| wait_for_rows(&centre, &database, query, rows).await;

        let sku = json!({"name": "sku", "type": "text"});
        let stock = json!({"name": "stock", "type": "integer"});
        let product = json!({"name": "product", "key": "sku", "edge_enabled": true, "replication_factor": 1, "fields": [sku, stock]});
        let patient = json!({"name": "patient", "key": "sku", "edge_enabled": true, "zones": ["gdpr"], "fields": [sku]});
        operate(&edge, &patient, json!({"operation": "create", "record": {"sku": "ada"}})).await;
        operate(&edge, &product, json!({"operation": "create", "record": {"sku": "bolt", "stock": 7}})).await;
        assert_eq!(
            operate(&edge, &product, json!({"operation": "count", "filter": {"stock": 7}})).await["count"],
            1
        );
        let local = format!("sqlite:{}", data.path().join("edge/models.sqlite").display());
        wait_for_rows(&edge, &local, "SELECT sku, stock FROM product", json!([["bolt", 7]])).await;
        central("SELECT sku, stock FROM product", json!([["bolt", 7]])).await;

        let refused = execute(&centre, "EdgeModel", &json!({"model": patient, "operation": "query"})).await;
        assert!(refused.to_string().contains("data.zone"), "{refused}");
        central("SELECT name FROM kailash_models", json!([["product"]])).await;

        // Both hosts take writes while the database is down.
        server.control("stop");
        operate(&edge, &product, json!({"operation": "update", "key": "bolt", "record": {"stock": 6}})).await;
        operate(&centre, &product, json!({"operation": "create", "record": {"sku": "nut", "stock": 1}}))
            .await;
        server.control("start");
        central("SELECT sku, stock FROM product ORDER BY sku", json!([["bolt", 6], ["nut", 1]])).await;

        let mut second = product.clone();
        second["version"] = json!(2);
        second["fields"] = json!([
            sku,
            {"name": "units", "type": "float", "renamed_from": "stock"},
            {"name": "shelf", "type": "text", "default": "none"},
        ]);
        operate(&edge, &second, json!({"operation": "update", "key": "bolt", "record": {"shelf": "top"}}))
            .await;
        operate(&centre, &product, json!({"operation": "update", "key": "bolt", "record": {"stock": 5}}))
            .await;
        let query = "SELECT sku, units::bigint, shelf FROM product ORDER BY sku";
        central(query, json!([["bolt", 5, "top"], ["nut", 1, "none"]])).await;

        let dropped = edge.request(Method::DELETE, "/data/model.product").send().await.unwrap();
        assert!(dropped.status().is_success(), "{dropped:?}");
        central("SELECT to_regclass('product') IS NULL", json!([[true]])).await;
        wait_for_rows(&edge, &local, "SELECT name FROM sqlite_master WHERE name = 'product'", json!([]))
            .await;
    }
}
