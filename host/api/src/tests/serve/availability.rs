//! Availability of a host when streams and slow clients occupy its connections, or too many runs are suspended.

use std::{net::SocketAddr, time::Duration};

use kailash_host_base::keys::Scopes;
use reqwest::{Method, StatusCode};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    time::timeout,
};

use crate::testing::{TestServer, inputs, read_response};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const SLOW_HEAD: &str = "GET /runs HTTP/1.1\r\nhost: localhost\r\nx";
const SLOW_BODY: &str = "POST /execute HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: 99\r\n\r\n{";

/// Connects from 127.0.0.`client` and sends `text`.
async fn send(server: &TestServer, client: u8, text: &str) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from(([127, 0, 0, client], 0))).unwrap();
    let mut connection = socket.connect(server.address).await.unwrap();
    connection.write_all(text.as_bytes()).await.unwrap();
    connection
}

/// The status of a `GET` on a new connection, which stays open.
async fn get(server: &TestServer, client: u8, path: &str, key: Option<&str>) -> (u16, TcpStream) {
    let key = key.map(|key| format!("x-api-key: {key}\r\n")).unwrap_or_default();
    let mut connection =
        send(server, client, &format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n{key}\r\n")).await;
    let mut head = [0; 12];
    timeout(WAIT_TIMEOUT, connection.read_exact(&mut head)).await.expect("the host responds").unwrap();
    (String::from_utf8_lossy(&head[9..]).parse().unwrap(), connection)
}

async fn is_closed(mut connection: TcpStream, within: Duration) -> bool {
    timeout(within, connection.read_to_end(&mut Vec::new())).await.is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn health_responds_while_streams_and_slow_clients_occupy_all_connections() {
    let server =
        TestServer::with(&["http.max_connections=20", "http.head_timeout_s=600", "http.body_timeout_s=600"])
            .await;
    let mut held = Vec::new();
    let mut statuses = Vec::new();
    for client in 2..14 {
        let (status, connection) = get(&server, client, "/events", None).await;
        statuses.push(status);
        held.push(connection);
    }
    assert_eq!(statuses, [[200; 10].as_slice(), &[429; 2]].concat(), "streams get half of the connections");
    assert_eq!(server.post("/workflows/count/execute", &inputs(1)).await.0, StatusCode::OK);
    for client in 0..240 {
        held.push(send(&server, client + 2, if client % 4 == 0 { SLOW_BODY } else { SLOW_HEAD }).await);
    }
    for path in ["/health", "/ready"].repeat(5) {
        assert_eq!(get(&server, 1, path, None).await.0, 200, "{path}");
    }
    assert_eq!(get(&server, 1, "/runs", None).await.0, 429, "slow bodies hold the other half");
    assert!(
        !is_closed(held.swap_remove(0), Duration::from_millis(200)).await,
        "a stream is not evicted for a new connection"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn hundreds_of_slow_clients_at_one_address_do_not_block_runs_at_the_default_limits() {
    let server = TestServer::with(&["http.head_timeout_s=600", "http.body_timeout_s=600"]).await;
    let mut held = Vec::new();
    // Both ends are in this process, which may have only 1,024 descriptors.
    for text in [SLOW_HEAD, SLOW_BODY].repeat(200) {
        held.push(send(&server, 1, text).await);
    }
    assert_eq!(get(&server, 1, "/ready", None).await.0, 200);
    let executed = timeout(WAIT_TIMEOUT, server.post("/workflows/count/execute", &inputs(1))).await;
    assert_eq!(executed.expect("the host responds").0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_are_limited_by_address_and_by_key() {
    let server = TestServer::with(&["http.max_streams_per_client=2", "http.trust_loopback=true"]).await;
    let (_, key) = server.host.keys.add("one", Scopes::all()).unwrap();
    let mut held = Vec::new();
    let key = Some(key.as_str());
    for (client, key, expected) in [
        (2, None, 200),
        (2, None, 200),
        (2, None, 429),
        (3, key, 200),
        (4, key, 200),
        (5, key, 429),
        (5, None, 200),
    ] {
        let (status, connection) = get(&server, client, "/events", key).await;
        assert_eq!(status, expected, "client {client}");
        held.push(connection);
    }
    held.clear();
    let freed = async { while get(&server, 2, "/events", None).await.0 != 200 {} };
    timeout(WAIT_TIMEOUT, freed).await.expect("a closed stream frees its slot");
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_are_limited_by_address_and_by_key() {
    let settings = ["http.max_idle_per_client=1", "http.head_timeout_s=600", "http.trust_loopback=true"];
    let server = TestServer::with(&settings).await;
    let (_, key) = server.host.keys.add("one", Scopes::all()).unwrap();
    let (_, older_of_key) = get(&server, 2, "/runs", Some(&key)).await;
    let (_, newer_of_key) = get(&server, 3, "/runs", Some(&key)).await;
    let older_of_address = send(&server, 4, SLOW_HEAD).await;
    let (_, newer_of_address) = get(&server, 4, "/runs", None).await;
    assert!(is_closed(older_of_key, WAIT_TIMEOUT).await && is_closed(older_of_address, WAIT_TIMEOUT).await);
    let sweep = Duration::from_millis(1500);
    assert_eq!(
        tokio::join!(is_closed(newer_of_key, sweep), is_closed(newer_of_address, sweep)),
        (false, false)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn suspended_runs_have_a_limit_that_spares_workflows_which_never_wait() {
    let server = TestServer::with(&["runs.max_suspended=2"]).await;
    let runs = [server.start_run("wait").await, server.start_run("wait").await];
    for run in &runs {
        server.wait_for_status(run, "suspended").await;
    }
    let third = server.request(Method::POST, "/workflows/wait/execute").json(&json!({}));
    let (status, problem) = read_response(third.send().await.unwrap()).await;
    assert_eq!((status, &problem["code"]), (StatusCode::TOO_MANY_REQUESTS, &json!("runs.suspended")));
    assert_eq!(server.post("/workflows/count/execute", &inputs(1)).await.0, StatusCode::OK);
    server.post(&format!("/runs/{}/cancel", runs[0]), &json!({})).await;
    server.start_run("wait").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slowly_read_response_is_not_closed_as_idle() {
    let server = TestServer::with(&["http.max_idle_per_client=1", "http.max_body_bytes=20000000"]).await;
    let body = inputs("x".repeat(12_000_000).as_str()).to_string();
    let head =
        SLOW_BODY.replace("/execute", "/workflows/count/execute").replace("99", &body.len().to_string());
    let mut slow = send(&server, 2, &(head.trim_end_matches('{').to_owned() + &body)).await;
    slow.read_exact(&mut [0; 12]).await.unwrap();
    let (_, older) = get(&server, 2, "/runs", None).await;
    let (_, _newest) = get(&server, 2, "/runs", None).await;
    assert!(is_closed(older, WAIT_TIMEOUT).await);
    let rest = timeout(WAIT_TIMEOUT, slow.read_to_end(&mut Vec::new())).await.unwrap().unwrap();
    assert!(rest > 12_000_000, "{rest} bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_stream_is_closed_when_its_key_is_revoked() {
    let server = TestServer::with(&["http.max_streams_per_client=1", "http.trust_loopback=true"]).await;
    let (_, key) = server.host.keys.add("one", Scopes::all()).unwrap();
    let (_, _stalled) = get(&server, 2, "/cluster/watch", Some(&key)).await;
    // More than the socket buffers hold.
    let entry = json!({"value": "\u{1}".repeat(200_000)});
    for _ in 0..12 {
        assert!(
            server
                .request(Method::PUT, "/cluster/map/a")
                .json(&entry)
                .send()
                .await
                .unwrap()
                .status()
                .is_success()
        );
    }
    assert_eq!(get(&server, 2, "/events", None).await.0, 429);
    server.host.keys.revoke("one").unwrap();
    let freed = async { while get(&server, 2, "/events", None).await.0 != 200 {} };
    timeout(WAIT_TIMEOUT, freed).await.expect("the stream is closed");
}
