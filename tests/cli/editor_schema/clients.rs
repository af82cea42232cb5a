//! Runs the examples of client node types against servers that the tests start.

use std::collections::HashMap;

use axum::{
    Json, Router,
    extract::{
        Path, Query,
        ws::{WebSocket, WebSocketUpgrade},
    },
    routing::{get, post},
};
use kailash_core::testing::reserve_address;
use serde_json::{Value, json};

use super::examples::check_results;

fn web_service() -> Router {
    let device = |id: &str| json!({"name": format!("pump {id}")});
    let graphql = move |Json(request): Json<Value>| async move {
        Json(json!({"data": {"device": device(request["variables"]["id"].as_str().unwrap())}}))
    };
    Router::new()
        .route("/graphql", post(graphql))
        .route("/alarms", post(|Json(alarm): Json<Value>| async move { Json(json!({"received": alarm})) }))
        .route("/v1/devices/{id}", get(move |Path(id): Path<String>| async move { Json(device(&id)) }))
        .route("/weather", get(|Query(query): Query<HashMap<String, String>>| async move { Json(query) }))
        .route("/api/chat", post(|| async { Json(json!({"message": {"content": "urgent"}, "done": true})) }))
        .route("/api/embed", post(|| async { Json(json!({"embeddings": [[3, 4], [0, 2]]})) }))
        .route("/health", get(|| async { "ok" }))
        .route("/feed", get(|upgrade: WebSocketUpgrade| async move { upgrade.on_upgrade(echo) }))
}

async fn echo(mut socket: WebSocket) {
    while let Some(Ok(message)) = socket.recv().await {
        if message.to_text().is_ok_and(|text| text.starts_with('{')) {
            socket.send(message).await.unwrap();
        }
    }
}

#[test]
fn web_examples_give_their_results() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    runtime.spawn(async move { axum::serve(listener, web_service()).await });
    check_results("web", &[("127.0.0.1:8000", &address)]);
}

#[cfg(feature = "kafka")]
mod needs_kafka {
    use super::*;

    #[test]
    fn kafka_consumer_example_receives_the_order_of_the_publisher_example() {
        let cluster = rdkafka::mocking::MockCluster::new(1).unwrap();
        cluster.create_topic("orders", 1, 1).unwrap();
        check_results("kafka", &[("127.0.0.1:9092", &cluster.bootstrap_servers())]);
    }
}

mod needs_mosquitto {
    use super::*;

    #[test]
    fn mqtt_subscriber_example_receives_the_reading_of_the_publisher_example() {
        use std::{fs::File, process::Command};

        use crate::cli::support::Folder;
        use kailash_test_support::{process::KillOnDrop, wait::block_until};

        let path = format!("{}:/usr/sbin:/usr/local/sbin", std::env::var("PATH").unwrap());
        // Mosquitto cannot choose a port, and another test may bind a free one first.
        for _ in 0..10 {
            let port = reserve_address().port();
            let config =
                format!("listener {port} 127.0.0.1\nuser root\nallow_anonymous true\nlog_dest stderr\n");
            let folder = Folder::with("mosquitto.conf", config);
            let mut command = Command::new("mosquitto");
            command.env("PATH", &path).arg("-c").arg(folder.path("mosquitto.conf"));
            command.stderr(File::create(folder.path("log")).unwrap());
            let mut broker =
                KillOnDrop(command.spawn().expect("the package mosquitto is installed (tests/slow tools)"));
            let is_running = || folder.read("log").contains("running");
            block_until("mosquitto runs or exits", || is_running() || broker.0.try_wait().unwrap().is_some());
            if is_running() {
                return check_results("mqtt", &[("127.0.0.1:1883", &format!("127.0.0.1:{port}"))]);
            }
            assert!(folder.read("log").contains("Address already in use"), "{}", folder.read("log"));
        }
        panic!("no port was free");
    }
}
