//! Tests of requests configured as in documents of the Kailash SDK for Python.

use kailash_core::{Map, Registry, Result, Services, Value, testing::NodeTest, validate::Nesting, value};
use wiremock::{
    Mock, MockServer, ResponseTemplate,
    matchers::{body_string, header, method, path, query_param},
};

use crate::http::{GraphQl, HttpRequest, RestClient, register};

async fn server(mock: wiremock::MockBuilder, template: ResponseTemplate) -> MockServer {
    let server = MockServer::start().await;
    mock.respond_with(template).mount(&server).await;
    server
}

async fn request(config: Value, inputs: Value) -> Result<Map> {
    NodeTest::new::<HttpRequest>(config, &Services::default())?.run(inputs).await
}

#[tokio::test]
async fn secret_from_an_input_authenticates_the_request() {
    for (config, inputs, name, sent) in [
        (value!({"auth_type": "bearer"}), value!({"auth_token": "t"}), "authorization", "Bearer t"),
        (
            value!({"auth_type": "basic"}),
            value!({"auth_username": "ada", "auth_password": "pw"}),
            "authorization",
            "Basic YWRhOnB3",
        ),
        (value!({"auth_type": "api_key", "api_key_header": "x-k"}), value!({"auth_token": "t"}), "x-k", "t"),
    ] {
        let server = server(Mock::given(header(name, sent)), ResponseTemplate::new(200)).await;
        let mut inputs = inputs.into_map().unwrap();
        inputs.insert("url", server.uri());
        let outputs = request(config, inputs.into()).await.unwrap();
        assert_eq!(outputs.get("status_code"), Some(&value!(200)), "{name}: {sent}");
    }
}

#[test]
fn literal_secret_causes_a_warning_that_does_not_show_it() {
    let mut registry = Registry::new();
    register(&mut registry).unwrap();
    let config = value!({"url": "http://a", "auth_type": "bearer", "auth_token": "hunter2"});
    let node = registry.get("HTTPRequest").unwrap();
    let node = node.configure(config.as_map().unwrap(), &registry, &Nesting::default()).unwrap();
    let codes: Vec<&str> = node.warnings.iter().map(|issue| issue.code.as_str()).collect();
    assert_eq!(codes, ["http.auth.literal", "http.auth.cleartext"]);
    assert!(!format!("{:?}", node.warnings).contains("hunter2"));
}

#[test]
fn reference_to_a_secret_in_a_header_causes_a_warning() {
    let mut registry = Registry::new();
    register(&mut registry).unwrap();
    let headers = value!({"Authorization": "Bearer env:TOKEN", "X-Source": "file:a.csv"});
    let config = value!({"url": "https://a", "headers": headers});
    let node = registry.get("HTTPRequest").unwrap();
    let node = node.configure(config.as_map().unwrap(), &registry, &Nesting::default()).unwrap();
    let codes: Vec<&str> = node.warnings.iter().map(|issue| issue.code.as_str()).collect();
    assert_eq!(codes, ["http.auth.unused"]);
}

#[tokio::test]
async fn data_is_sent_as_a_form() {
    let mock = Mock::given(method("POST"))
        .and(header("content-type", "application/x-www-form-urlencoded"))
        .and(body_string("a=1&b=True"));
    let server = server(mock, ResponseTemplate::new(200)).await;
    let inputs = value!({"url": (server.uri()), "method": "POST", "data": {"a": 1, "b": true}});
    let outputs = request(value!({"outputs": "sdk"}), inputs).await.unwrap();
    assert_eq!(outputs.get("status_code"), Some(&value!(200)));
}

#[tokio::test]
async fn sdk_outputs_have_capitalized_headers_and_text_for_invalid_json() {
    let template = ResponseTemplate::new(200)
        .insert_header("ETag", "\"1\"")
        .append_header("Set-Cookie", "a=1")
        .append_header("Set-Cookie", "b=2")
        .set_body_raw("not json", "application/json");
    let server = server(Mock::given(method("GET")), template).await;
    let config = value!({"outputs": "sdk", "response_format": "json"});
    let outputs = request(config, value!({"url": (server.uri())})).await.unwrap();
    let response = outputs.get("response").unwrap();
    let headers = response.get("headers").unwrap();
    let read =
        ["ETag", "Content-Type", "Set-Cookie"].map(|name| headers.get(name).and_then(Value::as_str).unwrap());
    assert_eq!(read, ["\"1\"", "application/json", "a=1, b=2"]);
    assert_eq!(response.get("content"), Some(&value!("not json")));
}

#[tokio::test]
async fn base_url_can_be_supplied_by_a_run() {
    let mock = Mock::given(path("/v2/users"))
        .and(query_param("all", "True"))
        .and(header("accept", "application/json"));
    let template = ResponseTemplate::new(200).set_body_json(serde_json::json!({"total": 3}));
    let server = server(mock, template).await;
    let config = value!({"outputs": "sdk", "version": "v2"});
    let node = NodeTest::new::<RestClient>(config, &Services::default()).unwrap();
    let inputs = value!({"base_url": (server.uri()), "resource": "users", "query_params": {"all": true}});
    let outputs = node.run(inputs).await.unwrap();
    let metadata = outputs.get("metadata").unwrap();
    assert_eq!(metadata.get("url"), Some(&Value::from(format!("{}/v2/users", server.uri()))));
    assert_eq!(metadata.get("pagination"), Some(&value!({"total": 3})));
    let error = NodeTest::new::<RestClient>(value!({}), &Services::default()).err().unwrap();
    assert!(error.message().contains("missing field `base_url`"), "{error}");
}

#[tokio::test]
async fn graphql_returns_metadata_and_flattens_the_response() {
    let template = ResponseTemplate::new(200).set_body_json(serde_json::json!({"data": {"user": {"id": 1}}}));
    let server = server(Mock::given(method("POST")), template).await;
    let config = value!({"endpoint": (server.uri()), "flatten_response": true, "query": "{ user { id } }"});
    let outputs =
        NodeTest::new::<GraphQl>(config, &Services::default()).unwrap().run(value!({})).await.unwrap();
    assert_eq!(outputs.get("data"), Some(&value!({"id": 1})));
    assert_eq!(outputs.get("metadata").unwrap().get("status_code"), Some(&value!(200)));
}
