//! When a key is required, and its restrictions: expiry, workflows, hidden data and limits.

use std::{sync::Arc, time::Duration};

use kailash_core::exec::{Clock, SystemClock};
use kailash_host_base::keys::{Restrictions, Scopes};
use reqwest::{Method, Response, StatusCode};
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, inputs, read_response};

/// Creates a restricted key with the scopes `read` and `execute`.
fn restricted_key(server: &TestServer, restrict: impl FnOnce(&mut Restrictions)) -> String {
    let mut restrictions = Restrictions::default();
    restrict(&mut restrictions);
    server.host.keys.add_restricted("restricted", "read,execute".parse().unwrap(), restrictions).unwrap().1
}

async fn send_get(server: &TestServer, key: &str, path: &str) -> Response {
    server.request(Method::GET, path).bearer_auth(key).send().await.unwrap()
}

async fn get(server: &TestServer, key: &str, path: &str) -> (StatusCode, Json) {
    read_response(send_get(server, key, path).await).await
}

async fn post(server: &TestServer, key: &str, path: &str, body: &Json) -> (StatusCode, Json) {
    read_response(server.request(Method::POST, path).bearer_auth(key).json(body).send().await.unwrap()).await
}

fn code((status, body): &(StatusCode, Json)) -> (u16, &str) {
    (status.as_u16(), body["code"].as_str().unwrap_or_default())
}

/// Reads a stream up to its first `run.finished`.
async fn read_until_finished(mut stream: Response) -> String {
    let mut text = String::new();
    while !text.contains("run.finished") {
        text += &String::from_utf8_lossy(&stream.chunk().await.unwrap().unwrap());
    }
    text
}

async fn stream_ends(stream: Response) -> bool {
    tokio::time::timeout(Duration::from_secs(10), stream.text()).await.is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_key_closes_loopback_and_revoking_it_does_not_open_it() {
    let data = tempfile::tempdir().unwrap();
    std::fs::create_dir(data.path().join("workflows")).unwrap();
    let server = TestServer::with_data::<1>(Arc::new(data), &[]).await;
    let stream = server.request(Method::GET, "/events").send().await.unwrap();
    assert_eq!(stream.status(), StatusCode::OK);
    let (_, key) = server.host.keys.add("first", Scopes::all()).unwrap();
    assert_eq!(code(&server.get("/runs").await), (401, "key.none"));
    assert!(stream_ends(stream).await);
    assert_eq!(get(&server, &key, "/runs").await.0, StatusCode::OK);
    server.host.keys.revoke("first").unwrap();
    let server = server.restarted(&[]).await;
    assert_eq!(code(&server.get("/runs").await), (401, "key.none"));
    let server = server.restarted(&["http.trust_loopback=true"]).await;
    assert_eq!(server.get("/runs").await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_key_closes_loopback_in_a_data_folder_of_an_earlier_release() {
    let data = tempfile::tempdir().unwrap();
    std::fs::write(data.path().join("host-id"), "host-of-0.1.0").unwrap();
    let server = TestServer::with_data::<1>(Arc::new(data), &[]).await;
    server.host.keys.add("first", Scopes::all()).unwrap();
    let server = server.restarted(&[]).await;
    assert_eq!(code(&server.get("/runs").await), (401, "key.none"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_key_is_rejected_and_its_stream_ends() {
    let server = TestServer::new().await;
    let expires = SystemClock::default().now().after(Duration::from_secs(3));
    let key = restricted_key(&server, |key| key.expires = Some(expires));
    let stream = send_get(&server, &key, "/events").await;
    assert_eq!(stream.status(), StatusCode::OK);
    assert!(stream_ends(stream).await);
    assert!(SystemClock::default().now() >= expires);
    assert_eq!(code(&get(&server, &key, "/runs").await), (401, "key.expired"));
    let server = server.restarted(&[]).await;
    assert_eq!(code(&get(&server, &key, "/runs").await), (401, "key.expired"));
}

#[tokio::test(flavor = "multi_thread")]
async fn revoking_a_key_ends_every_kind_of_stream() {
    use futures_util::StreamExt;
    use tokio_tungstenite::tungstenite::client::IntoClientRequest;
    let server = TestServer::new().await;
    let run = server.start_run("hold").await;
    let key = restricted_key(&server, |_| {});
    let mut streams = Vec::new();
    for path in ["/events", "/cluster/events", "/cluster/watch", &format!("/runs/{run}/events")] {
        streams.push(send_get(&server, &key, path).await);
    }
    let execute = server.request(Method::POST, "/workflows/hold/execute").json(&json!({"mode": "stream"}));
    streams.push(execute.bearer_auth(&key).send().await.unwrap());
    let mut request = format!("ws://{}/ws", server.address).into_client_request().unwrap();
    request.headers_mut().insert("x-api-key", key.parse().unwrap());
    let connection = tokio::net::TcpStream::connect(server.address).await.unwrap();
    let (socket, _) = tokio_tungstenite::client_async(request, connection).await.unwrap();

    server.host.keys.revoke("restricted").unwrap();
    for stream in streams {
        let url = stream.url().clone();
        assert!(stream.status().is_success() && stream_ends(stream).await, "{url}");
    }
    let messages = socket.take_while(|message| std::future::ready(message.is_ok())).count();
    tokio::time::timeout(Duration::from_secs(10), messages).await.expect("the socket is closed");
    server.probe.release(2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_with_a_list_sees_and_runs_only_those_workflows() {
    let server = TestServer::new().await;
    let other = server.start_run("wait").await;
    let key = restricted_key(&server, |key| key.workflows = Some(vec!["cou*".to_owned()]));
    let (_, admin) = server.host.keys.add("admin", Scopes::all()).unwrap();
    let events = send_get(&server, &key, "/events").await;
    post(&server, &admin, "/workflows/broken/execute", &json!({})).await;
    let (status, own) = post(&server, &key, "/execute", &inputs(1)).await;
    assert_eq!((status, &own["workflow_id"]), (StatusCode::OK, &json!("count")));
    let events = read_until_finished(events).await;
    assert!(events.contains(own["run_id"].as_str().unwrap()) && !events.contains("broken"), "{events}");
    for (path, list) in [("/workflows", "workflows"), ("/runs", "runs")] {
        let (_, page) = get(&server, &key, path).await;
        assert!(page[list].as_array().unwrap().len() == 1 && page.to_string().contains("count"), "{page}");
    }
    for path in [
        "/workflows/wait",
        "/workflows/%77ait/schema",
        "/workflows/absent/graph",
        "/flows/wait",
        "/metrics",
        "/security",
        "/monitor/metrics",
        "/cluster/map",
    ] {
        assert_eq!(code(&get(&server, &key, path).await), (403, "key.workflow"), "{path}");
    }
    assert_eq!(get(&server, &admin, "/workflows/coutn").await.1["hint"], "did you mean `count`?");
    let (status, refusal) = get(&server, &key, "/workflows/coutn").await;
    assert!(status == 404 && !refusal.to_string().contains("did you mean"), "{refusal}");
    for (path, body) in [("/workflows/wait/execute", json!({})), ("/execute", json!({"workflow": "wait"}))] {
        assert_eq!(code(&post(&server, &key, path, &body).await), (403, "key.workflow"), "{path}");
    }
    for path in ["/status/RUN", "/runs/RUN/history", "/runs/RUN/events", "/workflows/count/status/RUN"] {
        assert_eq!(
            code(&get(&server, &key, &path.replace("RUN", &other)).await),
            (404, "run.unknown"),
            "{path}"
        );
    }
    for action in ["cancel", "signal"] {
        let response = post(&server, &key, &format!("/runs/{other}/{action}"), &json!({"name": "go"})).await;
        assert_eq!(code(&response), (404, "run.unknown"), "{action}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn key_can_hide_outputs_messages_and_entries() {
    let server = TestServer::new().await;
    let key = restricted_key(&server, |key| (key.hide_outputs, key.hide_entries) = (true, true));
    let (_, admin) = server.host.keys.add("admin", Scopes::all()).unwrap();
    let events = send_get(&server, &key, "/events").await;
    let (_, failed) = post(&server, &admin, "/workflows/broken/execute", &json!({})).await;
    let (_, completed) = post(&server, &admin, "/workflows/count/execute", &inputs("a salary")).await;
    let events = read_until_finished(events).await;
    assert!(events.contains("test.broken") && !events.contains("it is broken"), "{events}");
    assert!(!get(&server, &key, "/runs").await.1.to_string().contains("it is broken"));
    assert!(!get(&server, &key, "/monitor/alerts").await.1.to_string().contains("it is broken"));
    for (caller, expected) in [(&admin, 1), (&key, 0)] {
        let found = get(&server, caller, "/runs?error=is%20broken").await.1;
        assert_eq!(found["runs"].as_array().unwrap().len(), expected, "a filter reveals no hidden message");
    }
    for (run, secret, path) in [
        (&completed, "a salary", ""),
        (&completed, "a salary", "/nodes"),
        (&failed, "it is broken", ""),
        (&failed, "it is broken", "/history"),
        (&failed, "it is broken", "/nodes"),
    ] {
        let path = format!("/runs/{}{path}", run["run_id"].as_str().unwrap());
        assert!(get(&server, &admin, &path).await.1.to_string().contains(secret), "{path}");
        let (status, body) = get(&server, &key, &path).await;
        assert!(status.is_success() && !body.to_string().contains(secret), "{body}");
    }
    let execute = async |key: &str| {
        let request =
            server.request(Method::POST, "/workflows/count/execute").header("idempotency-key", "same");
        read_response(request.bearer_auth(key).json(&inputs(1)).send().await.unwrap()).await.1["run_id"]
            .clone()
    };
    let of_admin = execute(&admin).await;
    let own = execute(&key).await;
    assert!(own != of_admin && own == execute(&key).await, "a key replays only its own requests");
    for path in ["/cluster/map", "/cluster/map/x", "/cluster/leases", "/cluster/watch"] {
        assert_eq!(code(&get(&server, &key, path).await), (403, "key.entries"), "{path}");
    }
    assert_eq!(get(&server, &key, "/cluster").await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn per_key_limits_apply_and_runs_count_after_a_restart() {
    let server = TestServer::new().await;
    let slow = restricted_key(&server, |key| key.rate_per_s = 1.try_into().ok());
    let key = restricted_key(&server, |key| {
        key.max_runs = 1.try_into().ok();
        key.max_streams = 1.try_into().ok();
    });
    let burst = futures_util::future::join_all((0..10).map(|_| get(&server, &slow, "/runs"))).await;
    assert!(burst.iter().any(|response| code(response) == (429, "http.rate")));

    let stream = send_get(&server, &key, "/events").await;
    assert_eq!(code(&get(&server, &key, "/events").await), (429, "http.streams"));
    drop(stream);

    let (_, waiting) = post(&server, &key, "/workflows/wait/execute", &json!({})).await;
    let server = server.restarted(&[]).await;
    assert_eq!(code(&post(&server, &key, "/workflows/count/execute", &inputs(1)).await), (429, "key.runs"));
    let cancel =
        server.request(Method::POST, &format!("/runs/{}/cancel", waiting["run_id"].as_str().unwrap()));
    let (_, cancelled) = read_response(cancel.bearer_auth(&key).send().await.unwrap()).await;
    assert_eq!(cancelled["status"], "cancelled", "{cancelled}");
    let (status, body) = post(&server, &key, "/workflows/count/execute", &inputs(1)).await;
    assert_eq!(status, StatusCode::OK, "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restricted_key_never_becomes_an_unrestricted_one() {
    let server = TestServer::new().await;
    let key = restricted_key(&server, |key| key.hide_outputs = true);
    let data = server.host.config.host.data.clone();
    let stored: Json = serde_json::from_slice(&std::fs::read(data.join("keys.json")).unwrap()).unwrap();
    let mut fields: Vec<&String> = stored[0].as_object().unwrap().keys().collect();
    fields.sort();
    assert_eq!(fields, ["created", "hash", "id", "name", "scopes"], "release 0.1.0 rejects any other field");
    std::fs::remove_file(data.join("key-restrictions.json")).unwrap();
    let server = server.restarted(&[]).await;
    assert_eq!(code(&get(&server, &key, "/runs").await), (401, "key.wrong"));

    let mut restrictions = Restrictions::default();
    restrictions.workflows = Some(vec!["count".to_owned()]);
    let error = server.host.keys.add_restricted("manager", Scopes::all(), restrictions).unwrap_err();
    assert_eq!(error.code(), "key.restriction");
}
