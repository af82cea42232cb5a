//! Deploys and calls functions through the API.

use std::time::Duration;

use kailash_core::artifact::ArtifactHash;
use kailash_test_support::wait::Wait;
use reqwest::Method;
use serde_json::{Value as Json, json};

use super::TestServer;

/// Returns the status as a number, and the JSON of the response. A null `body` is not sent.
pub async fn send(host: &TestServer, method: Method, path: &str, body: Json) -> (u16, Json) {
    let (status, body) = host.send(method, path, &body).await;
    (status.as_u16(), body)
}

/// Calls a function, and returns the response.
pub async fn invoke(host: &TestServer, name: &str, input: Json) -> Json {
    send(host, Method::POST, &format!("/functions/{name}/invoke"), input).await.1
}

/// Polls `path` until `is_reached` accepts the response, and returns that.
pub async fn wait_for(host: &TestServer, path: &str, is_reached: impl Fn(&Json) -> bool) -> Json {
    let get = async || send(host, Method::GET, path, Json::Null).await.1;
    Wait::new(path).within(Duration::from_secs(120)).value(get, is_reached).await
}

/// Uploads `code` and starts its rollout. Returns the response.
pub async fn start_rollout(host: &TestServer, name: &str, code: &str, mut deployment: Json) -> (u16, Json) {
    let hash = ArtifactHash::of(code.as_bytes());
    let upload = host.request(Method::PUT, &format!("/artifacts/{hash}")).body(code.to_owned());
    upload.send().await.unwrap().error_for_status().unwrap();
    deployment["hash"] = json!(hash);
    send(host, Method::PUT, &format!("/functions/{name}"), deployment).await
}

/// Deploys `code`, and returns the status of the rollout when it has ended.
pub async fn deploy(host: &TestServer, name: &str, code: &str, deployment: Json) -> Json {
    let (status, started) = start_rollout(host, name, code, deployment).await;
    assert_eq!(status, 202, "{started}");
    let has_ended = |rollout: &Json| rollout["state"] == "completed" || rollout["state"] == "rolled_back";
    wait_for(host, started["rollout"].as_str().unwrap(), has_ended).await
}
