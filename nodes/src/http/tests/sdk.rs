//! Requests with what documents of the Kailash SDK for Python say of them.

use kailash_core::{Map, Registry, Result, Services, Value, testing::NodeTest, validate::Nesting, value};
use wiremock::{
    Mock, MockServer, ResponseTemplate,
    matchers::{body_string, header, method, path, query_param},
};

use crate::http::{GraphQl, HttpRequest, RestClient, register};

async fn server(mock: wiremock::MockBuilder, answer: ResponseTemplate) -> MockServer {
    let server = MockServer::start().await;
    mock.respond_with(answer).mount(&server).await;
    server
}

async fn request(config: Value, given: Value) -> Result<Map> {
    NodeTest::new::<HttpRequest>(config, &Services::default())?.run(given).await
}

#[tokio::test]
async fn a_token_that_arrives_as_an_input_proves_who_sends_a_request() {
    for (config, given, name, sent) in [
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
        let mut given = given.into_map().unwrap();
        given.insert("url", server.uri());
        let outputs = request(config, given.into()).await.unwrap();
        assert_eq!(outputs.get("status_code"), Some(&value!(200)), "{name}: {sent}");
    }
}

#[test]
fn a_secret_in_a_document_is_accepted_with_a_warning_that_does_not_show_it() {
    let mut registry = Registry::new();
    register(&mut registry).unwrap();
    let config = value!({"url": "http://a", "auth_type": "bearer", "auth_token": "hunter2"});
    let node = registry.get("HTTPRequest").unwrap();
    let node = node.configure(config.as_map().unwrap(), &registry, &Nesting::default()).unwrap();
    let codes: Vec<&str> = node.warnings.iter().map(|issue| issue.code.as_str()).collect();
    assert_eq!(codes, ["http.auth.literal", "http.auth.cleartext"]);
    assert!(!format!("{:?}", node.warnings).contains("hunter2"));
}

#[tokio::test]
async fn data_is_sent_as_a_form() {
    let mock = Mock::given(method("POST"))
        .and(header("content-type", "application/x-www-form-urlencoded"))
        .and(body_string("a=1&b=True"));
    let server = server(mock, ResponseTemplate::new(200)).await;
    let given = value!({"url": (server.uri()), "method": "POST", "data": {"a": 1, "b": true}});
    let outputs = request(value!({"outputs": "sdk"}), given).await.unwrap();
    assert_eq!(outputs.get("status_code"), Some(&value!(200)));
}

#[tokio::test]
async fn answers_have_the_names_and_the_text_that_the_sdk_gives() {
    let answer = ResponseTemplate::new(200)
        .insert_header("ETag", "\"1\"")
        .append_header("Set-Cookie", "a=1")
        .append_header("Set-Cookie", "b=2")
        .set_body_raw("not json", "application/json");
    let server = server(Mock::given(method("GET")), answer).await;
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
async fn the_address_of_a_service_can_come_with_a_run() {
    let mock = Mock::given(path("/v2/users"))
        .and(query_param("all", "True"))
        .and(header("accept", "application/json"));
    let answer = ResponseTemplate::new(200).set_body_json(serde_json::json!({"total": 3}));
    let server = server(mock, answer).await;
    let config = value!({"outputs": "sdk", "version": "v2"});
    let node = NodeTest::new::<RestClient>(config, &Services::default()).unwrap();
    let given = value!({"base_url": (server.uri()), "resource": "users", "query_params": {"all": true}});
    let outputs = node.run(given).await.unwrap();
    let metadata = outputs.get("metadata").unwrap();
    assert_eq!(metadata.get("url"), Some(&Value::from(format!("{}/v2/users", server.uri()))));
    assert_eq!(metadata.get("pagination"), Some(&value!({"total": 3})));
    let error = NodeTest::new::<RestClient>(value!({}), &Services::default()).err().unwrap();
    assert!(error.message().contains("missing field `base_url`"), "{error}");
}

#[tokio::test]
async fn graphql_says_where_it_asked_and_can_leave_a_level_out() {
    let answer = ResponseTemplate::new(200).set_body_json(serde_json::json!({"data": {"user": {"id": 1}}}));
    let server = server(Mock::given(method("POST")), answer).await;
    let config = value!({"endpoint": (server.uri()), "flatten_response": true, "query": "{ user { id } }"});
    let outputs =
        NodeTest::new::<GraphQl>(config, &Services::default()).unwrap().run(value!({})).await.unwrap();
    assert_eq!(outputs.get("data"), Some(&value!({"id": 1})));
    assert_eq!(outputs.get("metadata").unwrap().get("status_code"), Some(&value!(200)));
}
