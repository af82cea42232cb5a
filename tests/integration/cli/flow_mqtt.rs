//! Logs and counters of a flow for invalid MQTT messages and lost connections.

use std::{
    io::{Read, Write},
    net::TcpListener,
};

use serde_json::{Value, json};

use crate::cli::support::{CommandOutput, Folder};

const CONNACK: &[u8] = &[0x20, 3, 0, 0, 0];
const SUBACK: &[u8] = &[0x90, 4, 0, 1, 0, 0];

/// Starts a fake broker and returns its address. It accepts one connection for each list of payloads, sends them to the
/// subscriber, and closes all connections but the last.
pub(super) fn broker(connections: &'static [&[&str]]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("mqtt://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for (index, payloads) in connections.iter().enumerate() {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = [0; 1024];
            for reply in [CONNACK, SUBACK] {
                assert!(stream.read(&mut request).unwrap() > 0);
                stream.write_all(reply).unwrap();
            }
            for payload in *payloads {
                let head = [0x30, 4 + u8::try_from(payload.len()).unwrap(), 0, 1, b't', 0];
                stream.write_all(&[&head[..], payload.as_bytes()].concat()).unwrap();
            }
            while index + 1 == connections.len() && stream.read(&mut request).is_ok_and(|count| count > 0) {}
        }
    });
    address
}

/// Runs a flow until it has logged one message from `broker`.
fn subscribe(broker: &str, skip_invalid: bool, arguments: &[&str]) -> CommandOutput {
    let config = json!({
        "broker": broker, "topics": "t", "format": "json", "client_id": "hall", "max_messages": 1, "duration_s": 60,
        "skip_invalid": skip_invalid,
    });
    let document = json!({
        "format": "1.0",
        "nodes": {
            "in": {"type": "MQTTSubscribe", "config": config},
            "log": {"type": "JSONLinesLog", "config": {"folder": "out"}},
        },
        "connections": [{"from": "in.messages", "to": "log.data", "stream": "durable"}],
    });
    let folder = Folder::with("flow.json", document.to_string());
    let output = folder.kailash(&[arguments, &["flow", "run", "flow.json", "--json"]].concat());
    assert_eq!(output.code, 0, "{output:?}");
    let payloads: Vec<Value> =
        folder.logged("out").iter().map(|message| message["payload"].clone()).collect();
    assert_eq!(payloads, [json!(7)]);
    output
}

#[test]
fn an_unreadable_message_is_counted_or_logged_and_the_next_one_arrives() {
    let output = subscribe(&broker(&[&["ERROR", "7"]]), false, &[]);
    assert_eq!(output.json()["nodes"][0]["failed"], 1, "{output:?}");
    let output = subscribe(&broker(&[&["ERROR", "7"]]), true, &[]);
    assert!(output.err.contains("skipped an invalid message"), "{output:?}");
}

#[test]
fn lost_connection_is_logged_with_a_hint_about_a_shared_client_id() {
    let output = subscribe(&broker(&[&[], &["7"]]), false, &["-v"]);
    assert!(output.err.contains("another client has the same `client_id`"), "{output:?}");
}

#[test]
fn nodes_of_a_flow_share_a_client_id_only_over_one_connection() {
    let is_refused_with = |second: Value| {
        let first = json!({"broker": "mqtt://127.0.0.1", "client_id": "hall", "topic": "a"});
        let nodes = json!({
            "clock": {"type": "Timer", "config": {"every": 1}},
            "first": {"type": "MQTTPublish", "from": "clock", "config": first},
            "second": second,
        });
        let folder = Folder::with("flow.json", json!({"format": "2.0", "nodes": nodes}).to_string());
        let output = folder.kailash(&["validate", "--flow", "flow.json", "--json"]);
        assert_eq!(output.code != 0, output.out.contains("flow.claim"), "{output:?}");
        output.code != 0
    };
    let publisher = |broker: &str, keep_alive_s: u32| {
        let config =
            json!({"broker": broker, "client_id": "hall", "topic": "b", "keep_alive_s": keep_alive_s});
        json!({"type": "MQTTPublish", "from": "clock", "config": config})
    };

    assert!(!is_refused_with(publisher("mqtt://127.0.0.1:1883", 30)));
    assert!(!is_refused_with(publisher("mqtt://127.0.0.1:1884", 10)));
    assert!(is_refused_with(publisher("mqtt://127.0.0.1", 10)));
}

#[test]
fn instances_with_one_client_id_are_refused() {
    let part = |client_id: &str| {
        let config =
            json!({"broker": "mqtt://127.0.0.1", "topics": "{{ vars.name }}", "client_id": client_id});
        let nodes = json!({
            "read": {"type": "MQTTSubscribe", "config": config},
            "log": {"type": "JSONLinesLog", "from": "read", "config": {"folder": "{{ vars.name }}"}},
        });
        json!({"format": "2.0", "vars": {"name": "north"}, "nodes": nodes}).to_string()
    };
    let nodes =
        json!({"presses": {"type": "Subflow", "config": {"file": "part.json", "each": ["north", "south"]}}});
    let folder = Folder::with("flow.json", json!({"format": "2.0", "nodes": nodes}).to_string());

    folder.write("part.json", part("hall"));
    let refused = folder.kailash(&["validate", "--flow", "flow.json", "--json"]);
    assert!(refused.out.contains("flow.claim"), "{refused:?}");

    folder.write("part.json", part("hall-{{ vars.name }}"));
    let accepted = folder.kailash(&["validate", "--flow", "flow.json"]);
    assert_eq!(accepted.code, 0, "{accepted:?}");
}

mod needs_amqtt {
    use std::{net::TcpStream, path::Path, process::Command};

    use kailash_core::testing::reserve_address;
    use kailash_test_support::{process::ChildProcess, wait::block_until};

    use super::*;

    #[test]
    fn broker_of_3_1_1_is_detected_and_delivers_every_message() {
        let address = reserve_address();
        let settings = json!({
            "listeners": {"default": {"type": "tcp", "bind": address.to_string()}},
            "plugins": {"amqtt.plugins.authentication.AnonymousAuthPlugin": {"allow_anonymous": true}},
        });
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), settings.to_string()).unwrap();
        let program = Path::new(env!("CARGO_TARGET_TMPDIR")).join("../amqtt/bin/amqtt");
        assert!(program.exists(), "amqtt is needed: run `tests/slow tools`");
        let _broker = ChildProcess::start(Command::new(program).arg("-c").arg(file.path()));
        block_until("amqtt listens", || TcpStream::connect(address).is_ok());
        let run = |kind: &str, mut config: Value| {
            config["broker"] = format!("tcp://{address}").into();
            let document = json!({"format": "1.0", "nodes": {"node": {"type": kind, "config": config}}});
            let output =
                Folder::with("run.json", document.to_string()).kailash(&["run", "run.json", "--json"]);
            assert_eq!(output.code, 0, "{output:?}");
            output.json()["results"]["node"].take()
        };
        let messages: Vec<Value> =
            (0..60).map(|n| json!({"topic": format!("t/{n}"), "payload": n, "qos": n % 3})).collect();
        run("MQTTPublish", json!({"messages": messages, "retain": true, "timeout_s": 30}));
        let received =
            run("MQTTSubscribe", json!({"topics": "t/#", "qos": 2, "format": "auto", "max_messages": 60}));
        let messages = received["messages"].as_array().unwrap();
        let mut numbers: Vec<u64> =
            messages.iter().filter_map(|message| message["payload"].as_u64()).collect();
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(0..60_u64));
    }
}
