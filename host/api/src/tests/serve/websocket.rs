//! Events over a WebSocket, with a client library other than that of the server.

use std::time::Duration;

use futures_util::StreamExt;
use serde_json::{Value as Json, json};
use tokio::net::TcpStream;
use tokio_tungstenite::{
    WebSocketStream, client_async,
    tungstenite::{Error, Message, client::IntoClientRequest, handshake::client::Request},
};

use crate::testing::{TestServer, inputs};

type Socket = WebSocketStream<TcpStream>;

fn request(server: &TestServer, path: &str) -> Request {
    format!("ws://{}{path}", server.address).into_client_request().unwrap()
}

async fn connect(server: &TestServer, request: Request) -> Result<Socket, Error> {
    let stream = TcpStream::connect(server.address).await.unwrap();
    client_async(request, stream).await.map(|(socket, _)| socket)
}

async fn rejection_status(server: &TestServer, request: Request) -> u16 {
    match connect(server, request).await {
        Err(Error::Http(response)) => response.status().as_u16(),
        other => panic!("expected a rejection, got {other:?}"),
    }
}

/// Returns the next event, or `None` when the connection ends.
async fn next_event(socket: &mut Socket) -> Option<Json> {
    let next = tokio::time::timeout(Duration::from_secs(20), socket.next());
    match next.await.expect("a message arrives in time")? {
        Ok(Message::Text(text)) => Some(serde_json::from_str(&text).unwrap()),
        Ok(Message::Close(_)) | Err(_) => None,
        Ok(other) => panic!("events are text: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn events_arrive_in_order_and_without_values() {
    let server = TestServer::new().await;
    let mut socket = connect(&server, request(&server, "/ws")).await.unwrap();
    let (_, response) = server.post("/workflows/count/execute", &inputs("a secret")).await;
    let mut types = Vec::new();
    for seq in 0..4 {
        let event = next_event(&mut socket).await.unwrap();
        assert_eq!((&event["run"], &event["seq"]), (&response["run_id"], &json!(seq)));
        assert!(!event.to_string().contains("a secret"), "{event}");
        types.push(event["type"].as_str().unwrap().to_owned());
    }
    assert_eq!(types, ["run.started", "node.started", "node.finished", "run.finished"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn run_filter_selects_the_events_of_one_run() {
    let server = TestServer::new().await;
    let run = server.start_run("hold").await;
    server.probe.wait_for_held(1).await;
    let mut socket = connect(&server, request(&server, &format!("/ws?run={run}"))).await.unwrap();
    server.post("/workflows/count/execute", &inputs(1)).await;
    server.probe.release(1);
    let first = next_event(&mut socket).await.unwrap();
    assert_eq!((&first["run"], &first["type"]), (&json!(run), &json!("node.finished")), "{first}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unauthorized_subscriber_is_rejected_before_the_upgrade() {
    let server = TestServer::with(&["http.require_key=true"]).await;
    assert_eq!(rejection_status(&server, request(&server, "/ws")).await, 401);

    let server = TestServer::new().await;
    let mut foreign = request(&server, "/ws");
    foreign.headers_mut().insert("origin", "https://elsewhere.example".parse().unwrap());
    assert_eq!(rejection_status(&server, foreign).await, 403, "cross-origin subscriptions are rejected");
    assert_eq!(rejection_status(&server, request(&server, "/ws?run=odd")).await, 422);
    assert_eq!(server.get("/ws").await.0.as_u16(), 422, "a request without an upgrade is rejected");
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_message_closes_only_the_connection_of_its_sender() {
    use futures_util::SinkExt;
    let server = TestServer::new().await;
    let mut loud = connect(&server, request(&server, "/ws")).await.unwrap();
    let mut quiet = connect(&server, request(&server, "/ws")).await.unwrap();
    drop(loud.send(Message::Text("x".repeat(1 << 20).into())).await);
    assert_eq!(next_event(&mut loud).await, None, "the connection of the sender is closed");
    server.post("/workflows/count/execute", &inputs(1)).await;
    assert_eq!(next_event(&mut quiet).await.unwrap()["type"], "run.started");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_connection_ends_when_the_host_stops() {
    let server = TestServer::new().await;
    let mut socket = connect(&server, request(&server, "/ws")).await.unwrap();
    drop(server.restarted(&[]).await);
    assert_eq!(next_event(&mut socket).await, None);
}
