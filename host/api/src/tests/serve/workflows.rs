//! Registering, versioning and deleting workflows.

use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, read_response};

fn document(name: &str, expression: &str) -> Json {
    json!({
        "format": "1.0", "name": name,
        "nodes": [{"id": "one", "type": "Expression", "config": {"expression": expression}}],
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn workflow_versions_survive_a_restart() {
    let server = TestServer::new().await;
    let (status, body) = server.post("/workflows", &document("sum", "item + 1")).await;
    assert_eq!((status, &body["version"], &body["name"]), (StatusCode::CREATED, &json!(1), &json!("sum")));
    let (status, body) = server.post("/workflows", &document("sum", "item + 1")).await;
    assert_eq!(
        (status, &body["version"]),
        (StatusCode::OK, &json!(1)),
        "an unchanged document creates no new version"
    );
    let put = server.request(Method::PUT, "/workflows/sum").json(&document("sum", "item + 2"));
    let (status, body) = read_response(put.send().await.unwrap()).await;
    assert_eq!((status, &body["version"]), (StatusCode::CREATED, &json!(2)));

    let server = server.restarted(&[]).await;
    let (_, body) = server.get("/workflows/sum/versions").await;
    assert_eq!(body["versions"].as_array().unwrap().len(), 2);
    for (version, result) in [(1, 11), (2, 12)] {
        let body = json!({"inputs": {"item": 10}, "version": version});
        let (_, response) = server.post("/workflows/sum/execute", &body).await;
        assert_eq!(
            (&response["outputs"]["one"]["result"], &response["version"]),
            (&json!(result), &json!(version))
        );
    }
    let (_, body) = server.get("/workflows/sum?version=1").await;
    assert_eq!(body["document"]["nodes"][0]["config"]["expression"], "item + 1");

    let deleted = server.request(Method::DELETE, "/workflows/sum?version=2").send().await.unwrap();
    assert_eq!(deleted.status(), StatusCode::NO_CONTENT);
    assert_eq!(server.get("/workflows/sum").await.1["version"], 1);
    let deleted = server.request(Method::DELETE, "/workflows/sum").send().await.unwrap();
    assert_eq!(deleted.status(), StatusCode::NO_CONTENT);
    let (status, body) = server.get("/workflows/sum").await;
    assert_eq!((status, &body["code"]), (StatusCode::NOT_FOUND, &json!("workflow.unknown")));
}

#[tokio::test(flavor = "multi_thread")]
async fn version_number_is_not_reused_while_the_host_runs() {
    let server = TestServer::new().await;
    server.post("/workflows", &document("sum", "1")).await;
    server.post("/workflows", &document("sum", "2")).await;
    server.request(Method::DELETE, "/workflows/sum?version=1").send().await.unwrap();
    let (_, body) = server.post("/workflows", &document("sum", "3")).await;
    assert_eq!(body["version"], 3);
    server.request(Method::DELETE, "/workflows/sum?version=3").send().await.unwrap();
    assert_eq!(
        server.post("/workflows", &document("sum", "4")).await.1["version"],
        4,
        "the number of the deleted newest version is not reused"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn workflows_are_listed_in_pages() {
    let server = TestServer::new().await;
    let (_, first) = server.get("/workflows?limit=3").await;
    assert_eq!(first["next"], "count");
    let (_, rest) = server.get("/workflows?limit=3&after=count").await;
    let names = |body: &Json| -> Vec<String> {
        let listed = body["workflows"].as_array().unwrap();
        listed.iter().map(|workflow| workflow["name"].as_str().unwrap().to_owned()).collect()
    };
    assert_eq!(
        (names(&first), names(&rest)),
        (vec!["aging".into(), "broken".into(), "count".into()], vec!["hold".into(), "wait".into()])
    );
    assert_eq!(rest["next"], Json::Null);
}

#[tokio::test(flavor = "multi_thread")]
async fn yaml_document_is_accepted() {
    let server = TestServer::new().await;
    let yaml =
        "format: '1.0'\nname: greeting\nnodes:\n  - {id: hi, type: Template, config: {template: hello}}\n";
    let post =
        server.request(Method::POST, "/workflows").header("content-type", "application/yaml").body(yaml);
    let (status, body) = read_response(post.send().await.unwrap()).await;
    assert_eq!((status, &body["name"]), (StatusCode::CREATED, &json!("greeting")));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_problem_of_a_document_is_reported() {
    let server = TestServer::new().await;
    let document = json!({
        "format": "1.0", "name": "wrong",
        "nodes": [{"id": "a", "type": "CSVReadr", "config": {}}, {"id": "b", "type": "Expression", "config": {}}],
        "connections": [{"from": "a.data", "to": "c.item"}],
    });
    let (status, body) = server.post("/workflows", &document).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY);
    let issues = body["issues"].as_array().unwrap();
    assert!(issues.len() >= 2, "{body}");
    assert!(body.to_string().contains("did you mean `CSVReader`?"), "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unsafe_names_are_rejected_and_touch_no_file() {
    let server = TestServer::new().await;
    for name in ["../../etc/passwd", "..", "a/b", "a b", "", "-x", "x\u{0}y"] {
        let (status, body) = server.post("/workflows", &document(name, "1")).await;
        assert_eq!(
            (status, &body["code"]),
            (StatusCode::UNPROCESSABLE_ENTITY, &json!("workflow.name")),
            "{name:?}"
        );
    }
    for path in ["/workflows/..%2F..%2Fetc%2Fpasswd", "/workflows/a%00b", "/workflows/%ff"] {
        let response = server.request(Method::GET, path).send().await.unwrap();
        let (status, _) = read_response(response).await;
        assert!(
            [StatusCode::NOT_FOUND, StatusCode::UNPROCESSABLE_ENTITY].contains(&status),
            "{path}: {status}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn workflow_schema_describes_its_inputs() {
    let server = TestServer::new().await;
    let (_, schema) = server.get("/workflows/count/schema").await;
    assert_eq!(schema["required"], json!(["count"]));
    assert_eq!(schema["properties"]["count"]["required"], json!(["x"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn node_types_are_listed_with_their_schemas() {
    let server = TestServer::new().await;
    let (_, body) = server.get("/nodes").await;
    assert!(body["nodes"].as_array().unwrap().len() > 30);
    let (_, body) = server.get("/nodes/CSVReaderNode").await;
    assert_eq!((&body["type"], &body["schema"]["title"]), (&json!("CSVReader"), &json!("CSVReader")));
    let (status, body) = server.get("/nodes/CSVReadr").await;
    assert_eq!((status, body["hint"].as_str()), (StatusCode::NOT_FOUND, Some("did you mean `CSVReader`?")));
}

#[tokio::test(flavor = "multi_thread")]
async fn two_files_with_the_same_workflow_name_are_both_skipped() {
    let data = tempfile::tempdir().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let document = |value: u32| json!({"format": "1.0", "name": "flow", "nodes": [{"id": "n", "type": "Expression", "config": {"expression": value.to_string()}}]});
    for (file, value) in [("a.json", 1), ("b.json", 2)] {
        std::fs::write(folder.path().join(file), document(value).to_string()).unwrap();
    }
    let settings = [
        format!("host.data={}", data.path().display()),
        format!("workflows.folder={}", folder.path().display()),
    ];
    let config = || {
        kailash_host_base::config::Layers::new()
            .settings(settings.iter().map(String::as_str))
            .unwrap()
            .config()
            .unwrap()
    };
    let host = kailash_host::lifecycle::Host::start(config()).await.unwrap();
    assert_eq!((host.workflows.names().len(), host.unusable_files()), (0, 2));
    let refused = kailash_host::preflight::check_files(&config(), host.workflows.registry()).remove(0);
    assert_eq!(refused.code(), "workflow.twice");
    assert!(["a.json", "b.json", "`flow`"].iter().all(|part| refused.message().contains(part)), "{refused}");
    host.stop().await;
    drop(host);
    std::fs::remove_file(folder.path().join("b.json")).unwrap();
    let host = kailash_host::lifecycle::Host::start(config()).await.unwrap();
    assert_eq!(host.workflows.versions("flow").unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_failure_returns_503_without_a_path_of_the_host() {
    let server = TestServer::new().await;
    let data = &server.host.config.host.data;
    // A file blocks the path of the workflow's folder.
    std::fs::write(data.join("workflows/sum"), "").unwrap();
    let (status, body) = server.post("/workflows", &document("sum", "item + 1")).await;
    assert_eq!(
        (status, &body["code"]),
        (StatusCode::SERVICE_UNAVAILABLE, &json!("workflow.storage")),
        "{body}"
    );
    assert!(!body.to_string().contains(&data.display().to_string()), "{body}");
}
