//! When a key is needed, and what narrows it: expiry, workflows, hidden data, limits.

use std::{sync::Arc, time::Duration};

use kailash::{
    exec::{Clock, SystemClock},
    host::keys::{Restrictions, Scopes},
};
use reqwest::{Method, Response, StatusCode};
use serde_json::{Value as Json, json};

use crate::support::{Served, inputs, read};

/// A key with the scopes `read` and `execute`.
fn restricted(served: &Served, restrict: impl FnOnce(&mut Restrictions)) -> String {
    let mut restrictions = Restrictions::default();
    restrict(&mut restrictions);
    served.host.keys.add_restricted("restricted", "read,execute".parse().unwrap(), restrictions).unwrap().1
}

async fn open(served: &Served, key: &str, path: &str) -> Response {
    served.request(Method::GET, path).bearer_auth(key).send().await.unwrap()
}

async fn get(served: &Served, key: &str, path: &str) -> (StatusCode, Json) {
    read(open(served, key, path).await).await
}

async fn post(served: &Served, key: &str, path: &str, body: &Json) -> (StatusCode, Json) {
    read(served.request(Method::POST, path).bearer_auth(key).json(body).send().await.unwrap()).await
}

fn code((status, body): &(StatusCode, Json)) -> (u16, &str) {
    (status.as_u16(), body["code"].as_str().unwrap_or_default())
}

/// What a stream sends up to its first `run.finished`.
async fn until_finished(mut stream: Response) -> String {
    let mut text = String::new();
    while !text.contains("run.finished") {
        text += &String::from_utf8_lossy(&stream.chunk().await.unwrap().unwrap());
    }
    text
}

async fn ends(stream: Response) -> bool {
    tokio::time::timeout(Duration::from_secs(10), stream.text()).await.is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_key_closes_loopback_and_revoking_it_does_not_open_it() {
    let data = tempfile::tempdir().unwrap();
    std::fs::create_dir(data.path().join("workflows")).unwrap();
    let served = Served::again::<1>(Arc::new(data), &[]).await;
    let stream = served.request(Method::GET, "/events").send().await.unwrap();
    assert_eq!(stream.status(), StatusCode::OK);
    let (_, key) = served.host.keys.add("first", Scopes::all()).unwrap();
    assert_eq!(code(&served.get("/runs").await), (401, "key.none"));
    assert!(ends(stream).await);
    assert_eq!(get(&served, &key, "/runs").await.0, StatusCode::OK);
    served.host.keys.revoke("first").unwrap();
    let served = served.restarted(&[]).await;
    assert_eq!(code(&served.get("/runs").await), (401, "key.none"));
    let served = served.restarted(&["http.trust_loopback=true"]).await;
    assert_eq!(served.get("/runs").await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_folder_of_an_earlier_release_keeps_loopback_open_with_a_warning() {
    let data = tempfile::tempdir().unwrap();
    std::fs::write(data.path().join("host-id"), "host-of-0.1.0").unwrap();
    let served = Served::again::<1>(Arc::new(data), &[]).await;
    served.host.keys.add("first", Scopes::all()).unwrap();
    let served = served.restarted(&[]).await;
    let (_, security) = served.get("/security").await;
    let first = &security["findings"][0];
    assert_eq!((&first["code"], &first["warning"]), (&json!("keys.loopback"), &json!(true)), "{security}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_key_is_rejected_and_its_stream_ends() {
    let served = Served::new().await;
    let expires = SystemClock::default().now().after(Duration::from_secs(3));
    let key = restricted(&served, |key| key.expires = Some(expires));
    let stream = open(&served, &key, "/events").await;
    assert_eq!(stream.status(), StatusCode::OK);
    assert!(ends(stream).await);
    assert!(SystemClock::default().now() >= expires);
    assert_eq!(code(&get(&served, &key, "/runs").await), (401, "key.expired"));
    let served = served.restarted(&[]).await;
    assert_eq!(code(&get(&served, &key, "/runs").await), (401, "key.expired"));
}

#[tokio::test(flavor = "multi_thread")]
async fn revoking_a_key_ends_every_kind_of_stream() {
    use futures_util::StreamExt;
    use tokio_tungstenite::tungstenite::client::IntoClientRequest;
    let served = Served::new().await;
    let run = served.begin("hold").await;
    let key = restricted(&served, |_| {});
    let mut streams = Vec::new();
    for path in ["/events", "/cluster/events", "/cluster/watch", &format!("/runs/{run}/events")] {
        streams.push(open(&served, &key, path).await);
    }
    let execute = served.request(Method::POST, "/workflows/hold/execute").json(&json!({"mode": "stream"}));
    streams.push(execute.bearer_auth(&key).send().await.unwrap());
    let mut request = format!("ws://{}/ws", served.address).into_client_request().unwrap();
    request.headers_mut().insert("x-api-key", key.parse().unwrap());
    let connection = tokio::net::TcpStream::connect(served.address).await.unwrap();
    let (socket, _) = tokio_tungstenite::client_async(request, connection).await.unwrap();

    served.host.keys.revoke("restricted").unwrap();
    for stream in streams {
        let url = stream.url().clone();
        assert!(stream.status().is_success() && ends(stream).await, "{url}");
    }
    let messages = socket.take_while(|message| std::future::ready(message.is_ok())).count();
    tokio::time::timeout(Duration::from_secs(10), messages).await.expect("the socket is closed");
    served.world.open(2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_with_a_list_sees_and_runs_only_those_workflows() {
    let served = Served::new().await;
    let other = served.begin("wait").await;
    let key = restricted(&served, |key| key.workflows = Some(vec!["cou*".to_owned()]));
    let (_, admin) = served.host.keys.add("admin", Scopes::all()).unwrap();
    let events = open(&served, &key, "/events").await;
    post(&served, &admin, "/workflows/broken/execute", &json!({})).await;
    let (status, own) = post(&served, &key, "/execute", &inputs(1)).await;
    assert_eq!((status, &own["workflow_id"]), (StatusCode::OK, &json!("count")));
    let events = until_finished(events).await;
    assert!(events.contains(own["run_id"].as_str().unwrap()) && !events.contains("broken"), "{events}");
    for (path, list) in [("/workflows", "workflows"), ("/runs", "runs")] {
        let (_, page) = get(&served, &key, path).await;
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
        assert_eq!(code(&get(&served, &key, path).await), (403, "key.workflow"), "{path}");
    }
    for (path, body) in [("/workflows/wait/execute", json!({})), ("/execute", json!({"workflow": "wait"}))] {
        assert_eq!(code(&post(&served, &key, path, &body).await), (403, "key.workflow"), "{path}");
    }
    for path in ["/status/RUN", "/runs/RUN/history", "/runs/RUN/events", "/workflows/count/status/RUN"] {
        assert_eq!(
            code(&get(&served, &key, &path.replace("RUN", &other)).await),
            (404, "run.unknown"),
            "{path}"
        );
    }
    for action in ["cancel", "signal"] {
        let response = post(&served, &key, &format!("/runs/{other}/{action}"), &json!({"name": "go"})).await;
        assert_eq!(code(&response), (404, "run.unknown"), "{action}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_can_be_kept_from_outputs_messages_and_entries() {
    let served = Served::new().await;
    let key = restricted(&served, |key| (key.hide_outputs, key.hide_entries) = (true, true));
    let (_, admin) = served.host.keys.add("admin", Scopes::all()).unwrap();
    let events = open(&served, &key, "/events").await;
    let (_, failed) = post(&served, &admin, "/workflows/broken/execute", &json!({})).await;
    let (_, done) = post(&served, &admin, "/workflows/count/execute", &inputs("a salary")).await;
    let events = until_finished(events).await;
    assert!(events.contains("test.broken") && !events.contains("it is broken"), "{events}");
    for (run, secret, path) in
        [(&done, "a salary", ""), (&failed, "it is broken", ""), (&failed, "it is broken", "/history")]
    {
        let path = format!("/runs/{}{path}", run["run_id"].as_str().unwrap());
        assert!(get(&served, &admin, &path).await.1.to_string().contains(secret), "{path}");
        let (status, body) = get(&served, &key, &path).await;
        assert!(status.is_success() && !body.to_string().contains(secret), "{body}");
    }
    let execute = async |key: &str| {
        let request =
            served.request(Method::POST, "/workflows/count/execute").header("idempotency-key", "same");
        read(request.bearer_auth(key).json(&inputs(1)).send().await.unwrap()).await.1["run_id"].clone()
    };
    let (of_admin, own) = (execute(&admin).await, execute(&key).await);
    assert!(own != of_admin && own == execute(&key).await, "it repeats only its own requests");
    for path in ["/cluster/map", "/cluster/map/x", "/cluster/leases", "/cluster/watch"] {
        assert_eq!(code(&get(&served, &key, path).await), (403, "key.entries"), "{path}");
    }
    assert_eq!(get(&served, &key, "/cluster").await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_has_limits_of_its_own_and_its_runs_count_after_a_restart() {
    let served = Served::new().await;
    let slow = restricted(&served, |key| key.rate_per_s = 1.try_into().ok());
    let key =
        restricted(&served, |key| (key.max_runs, key.max_streams) = (1.try_into().ok(), 1.try_into().ok()));
    let burst = futures_util::future::join_all((0..10).map(|_| get(&served, &slow, "/runs"))).await;
    assert!(burst.iter().any(|response| code(response) == (429, "http.rate")));

    let stream = open(&served, &key, "/events").await;
    assert_eq!(code(&get(&served, &key, "/events").await), (429, "http.streams"));
    drop(stream);

    let (_, waiting) = post(&served, &key, "/workflows/wait/execute", &json!({})).await;
    let served = served.restarted(&[]).await;
    assert_eq!(code(&post(&served, &key, "/workflows/count/execute", &inputs(1)).await), (429, "key.runs"));
    let cancel =
        served.request(Method::POST, &format!("/runs/{}/cancel", waiting["run_id"].as_str().unwrap()));
    let (_, cancelled) = read(cancel.bearer_auth(&key).send().await.unwrap()).await;
    assert_eq!(cancelled["status"], "cancelled", "{cancelled}");
    let (status, body) = post(&served, &key, "/workflows/count/execute", &inputs(1)).await;
    assert_eq!(status, StatusCode::OK, "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restricted_key_never_becomes_an_unrestricted_one() {
    let served = Served::new().await;
    let key = restricted(&served, |key| key.hide_outputs = true);
    let data = served.host.config.host.data.clone();
    let stored: Json = serde_json::from_slice(&std::fs::read(data.join("keys.json")).unwrap()).unwrap();
    let mut fields: Vec<&String> = stored[0].as_object().unwrap().keys().collect();
    fields.sort();
    assert_eq!(fields, ["created", "hash", "id", "name", "scopes"], "release 0.1.0 rejects any other field");
    std::fs::remove_file(data.join("key-restrictions.json")).unwrap();
    let served = served.restarted(&[]).await;
    assert_eq!(code(&get(&served, &key, "/runs").await), (401, "key.wrong"));

    let mut restrictions = Restrictions::default();
    restrictions.workflows = Some(vec!["count".to_owned()]);
    let error = served.host.keys.add_restricted("manager", Scopes::all(), restrictions).unwrap_err();
    assert_eq!(error.code(), "key.restriction");
}
