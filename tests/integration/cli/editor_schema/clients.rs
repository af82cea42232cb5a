//! Runs the examples of client node types against servers that the tests start.

use std::{collections::HashMap, io::read_to_string, net::TcpListener};

use axum::{
    Json, Router,
    extract::{
        Path, Query,
        ws::{WebSocket, WebSocketUpgrade},
    },
    http::StatusCode,
    routing::{get, post},
};
use kailash_test_support::{
    free_address,
    site::{python_server, repeat_during},
};
use serde_json::{Value, json};

use super::examples::{check_results, run, save};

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
        .route("/write", post(|| async { StatusCode::NO_CONTENT }))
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

#[test]
fn socket_writer_example_sends_its_label() {
    let printer = TcpListener::bind("127.0.0.1:0").unwrap();
    let output =
        run(&save("SocketWriter", &[("127.0.0.1:9100", &printer.local_addr().unwrap().to_string())]));
    assert_eq!(output.code, 0, "{output:?}");
    assert_eq!(read_to_string(printer.accept().unwrap().0).unwrap(), "^XA^FDorder 17^FS^XZ\n");
}

#[test]
fn socket_reader_example_logs_syslog() {
    let address = kailash_test_support::free_udp_address();
    let folder = save("SocketReader", &[("127.0.0.1:5514", &address), ("127.0.0.1 --port 5514", "")]);
    let sender = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let send = || drop(sender.send_to(b"<13>Mar  2 08:00:00 hall gate: door open", &address));
    assert_eq!(repeat_during(send, || run(&folder)).code, 0);
    assert_eq!(folder.read("syslog.jsonl"), "{\"text\":\"door open\"}\n".repeat(3));
}

mod needs_socat {
    use std::{fs, io::Read};

    use kailash_test_support::site::SerialCable;

    use super::*;

    #[test]
    fn serial_examples_command_and_read_a_scale() {
        let ports = tempfile::tempdir().unwrap();
        let cable = SerialCable::plug_in(ports.path());
        let example = |name| {
            let folder = save(name, &[]);
            folder.write("example.yaml", folder.read("example.yaml").replace("/dev/ttyUSB0", &cable.near));
            folder
        };
        let mut scale = fs::File::open(&cable.far).unwrap();
        assert_eq!(run(&example("SerialWriter")).code, 0);
        let mut command = [0; 3];
        scale.read_exact(&mut command).unwrap();
        assert_eq!(&command, b"T\r\n");
        let folder = example("SerialReader");
        assert_eq!(repeat_during(|| fs::write(&cable.far, "12 kg\r\n").unwrap(), || run(&folder)).code, 0);
        assert_eq!(folder.read("weights.jsonl"), "{\"payload\":\"12 kg\"}\n".repeat(3));
    }
}

mod needs_pymodbus {
    use super::*;

    #[test]
    fn modbus_reader_example_sees_the_value_of_the_writer_example() {
        let address = free_address();
        let _meter = python_server("modbus", &["tcp", &address]);
        check_results("modbus", &[("127.0.0.1:5020", &address)]);
    }
}

mod needs_snap7 {
    use super::*;

    #[test]
    fn s7_reader_example_sees_the_value_of_the_writer_example() {
        let address = free_address();
        let _plc = python_server("s7", &[&address]);
        check_results("s7", &[("127.0.0.1:102", &address)]);
    }
}

#[cfg(feature = "opcua")]
mod needs_asyncua {
    use super::*;

    #[test]
    fn opcua_reader_example_sees_the_value_of_the_writer_example() {
        let address = free_address();
        let _oven = python_server("opcua", &[&address]);
        check_results("opcua", &[("127.0.0.1:4840", &address)]);
    }
}

mod needs_aiosmtpd {
    use super::*;

    #[test]
    fn email_example_sends_its_attachment() {
        let address = free_address();
        let mut server = python_server("smtp", &[&address]);
        assert_eq!(run(&save("SendEmail", &[("127.0.0.1:2525", &address)])).code, 0);
        assert!(server.expect_line("mail ").contains("shift.csv"));
    }
}

mod needs_redis {
    use super::*;

    #[test]
    fn redis_reader_example_receives_the_order_of_the_writer_example() {
        let redis = kailash_test_support::redis::RedisServer::on_tcp("");
        check_results("redis", &[("redis://127.0.0.1:6379", &redis.url())]);
    }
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
        let (_broker, address) = kailash_test_support::site::mosquitto();
        check_results("mqtt", &[("127.0.0.1:1883", &address)]);
    }
}
