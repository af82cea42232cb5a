//! Flows whose sinks fail or stall: no item is lost and counted as a success, and no link overflows.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    process::Stdio,
};

use kailash_test_support::{
    process::{KillOnDrop, signal},
    wait::block_until,
};
use serde_json::{Value, json};

use crate::cli::support::Folder;

/// Starts a server that responds to every request with status 500, and returns its address.
pub(super) fn failing_server() -> String {
    server_that_answers("500 Oops", "")
}

/// Returns the address of a server that gives every request this status and this JSON body.
pub(super) fn server_that_answers(status: &str, body: &str) -> String {
    let head = format!("HTTP/1.1 {status}\r\ncontent-type: application/json\r\nconnection: close");
    let response = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty);
            stream.write_all(response.as_bytes()).unwrap();
            // Closing with a part of the request unread would reset the connection.
            drop(std::io::copy(&mut stream, &mut std::io::sink()));
        }
    });
    address
}

/// Sends an item three times to `input` of a node, and links its output `linked` to a second node. Returns the stats of
/// the first node.
fn node_stats(node: &Value, (input, item): (&str, Value), linked: Option<&str>) -> Value {
    let mut document = json!({
        "format": "1.0",
        "nodes": {"read": {"type": "JSONLinesReader", "config": {"file_path": "in.jsonl"}}, "sink": node},
        "connections": [{"from": "read.data", "to": format!("sink.{input}"), "stream": "durable"}],
    });
    if let Some(output) = linked {
        document["nodes"]["next"] = json!({"type": "Expression", "config": {"expression": "it"}});
        document["connections"]
            .as_array_mut()
            .unwrap()
            .push(json!({"from": format!("sink.{output}"), "to": "next.it"}));
    }
    let folder = Folder::with("flow.json", document.to_string());
    folder.write("in.jsonl", format!("{item}\n").repeat(3));
    let result = folder.kailash(&["flow", "run", "flow.json", "--json"]);
    let json = result.json();
    let stats = json["nodes"].as_array().unwrap().iter().find(|node| node["node"] == "sink").unwrap();
    assert_eq!(result.code, if stats["failed"] == 3 { 1 } else { 0 }, "{result:?}");
    stats.clone()
}

#[test]
fn an_error_status_that_no_link_carries_fails_the_item() {
    let url = failing_server();
    let request = json!({"type": "HTTPRequest", "config": {"url": url, "method": "POST"}});
    let limited = json!({"type": "RateLimitedAPI", "config": {"url": url, "method": "POST"}});
    let rest = json!({"type": "RESTClient", "config": {"base_url": url, "resource": "r", "method": "POST"}});
    let cases =
        [(&request, None), (&request, Some("response.content")), (&limited, None), (&rest, Some("data"))];
    for (node, linked) in cases {
        let stats = node_stats(node, ("headers", json!({})), linked);
        assert_eq!((&stats["failed"], &stats["error"]["code"]), (&json!(3), &json!("http.status")), "{node}");
    }
}

#[test]
fn an_error_status_is_a_result_if_it_is_linked_or_raise_for_status_is_off() {
    let mut node = json!({"type": "HTTPRequest", "config": {"url": failing_server(), "method": "POST"}});
    for linked in ["success", "response", "response.status_code"] {
        assert_eq!(node_stats(&node, ("headers", json!({})), Some(linked))["failed"], 0, "{linked}");
    }
    node["config"]["raise_for_status"] = json!(false);
    assert_eq!(node_stats(&node, ("headers", json!({})), None)["failed"], 0);
}

#[test]
fn a_failure_in_an_output_of_an_edge_node_that_no_link_carries_fails_the_item() {
    // No usage was recorded, so there is no forecast.
    let config = json!({"operation": "get_forecast", "resource_type": "cpu"});
    let node = json!({"type": "ResourceScaler", "config": config});
    let stats = |linked| node_stats(&node, ("edge_node", json!("a")), linked);
    assert_eq!(stats(None)["error"]["code"], "edge.failed");
    assert_eq!(stats(Some("status"))["failed"], 0);
}

#[test]
fn durable_links_before_a_stalled_sink_hold_no_more_than_their_capacity() {
    // This port closes every connection immediately. The request is idempotent, so it is retried indefinitely.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().for_each(drop));
    let document = format!(
        r#"
format: "1.0"
nodes:
  read: {{ type: JSONLinesReader, config: {{ file_path: in.jsonl }} }}
  pass: {{ type: Window, config: {{ size: 1 }} }}
  put: {{ type: HTTPRequest, config: {{ url: "{url}", method: PUT }} }}
  log: {{ type: JSONLinesLog, config: {{ folder: read }} }}
connections:
  - {{ from: read.data, to: pass.data, stream: {{ qos: durable, capacity: 40 }} }}
  - {{ from: read.data, to: log.data, stream: durable }}
  - {{ from: pass.windows, to: put.json_data, stream: {{ qos: durable, capacity: 10 }} }}
"#
    );
    let folder = Folder::with("flow.yaml", document);
    folder.write("in.jsonl", "1\n".repeat(195));
    let output = std::fs::File::create(folder.path("out.json")).unwrap();
    let run = ["flow", "run", "flow.yaml", "--json"];
    let mut flow = KillOnDrop(folder.command(&run).stdout(output).stderr(Stdio::null()).spawn().unwrap());
    block_until("both links are full", || folder.logged("read").len() >= 50);
    signal(&flow.0, "-TERM");
    assert!(flow.0.wait().unwrap().success());
    let nodes = &serde_json::from_str::<Value>(&folder.read("out.json")).unwrap()["nodes"];
    assert_eq!((&nodes[1]["waiting"], &nodes[2]["waiting"]), (&json!(40), &json!(10)), "{nodes}");
}

#[test]
fn node_that_fails_on_all_items_is_reported_once_and_fails_the_command() {
    let document = r#"
format: "2.0"
name: shares
nodes:
  read: { type: JSONLinesReader, config: { file_path: in.jsonl } }
  divide: { type: Expression, config: { expression: "6 / it" } }
connections: [{ from: read.data, to: divide.it, stream: durable }]
"#;
    let folder = Folder::with("flow.yaml", document);
    folder.write("in.jsonl", "0\n0\n");
    let output = folder.kailash(&["flow", "run", "flow.yaml", "--json"]);
    let json = output.json();
    assert_eq!((output.code, &json["error"]["code"]), (1, &json!("flow.all_failed")), "{output:?}");
    let node = &json["nodes"][1];
    assert_eq!((&node["health"], &node["dead_letters"]), (&json!("failing"), &json!(2)), "{output:?}");
    assert_eq!(output.err.matches("node `divide`").count(), 1, "{output:?}");
    assert!(output.err.contains("kailash dlq list --flow shares"), "{output:?}");
}

#[test]
fn stop_says_what_it_waits_for_and_gives_up_items_in_memory() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().for_each(drop));
    let document = json!({"format": "1.0", "nodes": {
        "tick": {"type": "Timer", "config": {"every": 0.01, "count": 1}},
        "put": {"type": "HTTPRequest", "config": {"url": url, "method": "PUT"}}},
        "connections": [{"from": "tick.ticks", "to": "put.json_data", "stream": true}]});
    let folder = Folder::with("flow.json", document.to_string());
    let log = std::fs::File::create(folder.path("log")).unwrap();
    let run = ["flow", "run", "flow.json"];
    let mut flow = KillOnDrop(folder.command(&run).stdout(Stdio::null()).stderr(log).spawn().unwrap());
    block_until("the retried failure is printed", || folder.read("log").contains("node `put`"));
    signal(&flow.0, "-TERM");
    assert_eq!(flow.0.wait().unwrap().code(), Some(1));
    let log = folder.read("log");
    assert!(log.contains("waiting for `put`") && log.contains("abandoned up to 1 item(s) of `put`"), "{log}");
}

/// A short document that posts each of two items to a server that fails. `config` adds to that of the request.
pub(super) fn failing_posts(config: &str) -> Folder {
    let url = failing_server();
    let document = format!(
        "format: '2.0'
nodes:
  ids: {{ type: Split, config: {{ data: [1, 2] }} }}
  post: {{ type: HTTPRequest, from: ids, config: {{ url: '{url}/{{{{ item }}}}', method: POST, {config} }} }}"
    );
    Folder::with("posts.yaml", document)
}

#[test]
fn an_error_status_for_an_item_fails_a_run_unless_the_node_accepts_it() {
    let failed = failing_posts("").kailash(&["run", "posts.yaml"]);
    assert!(failed.code == 1 && failed.err.contains("http.status"), "{failed:?}");
    let accepted = failing_posts("raise_for_status: false").kailash(&["run", "posts.yaml"]);
    assert_eq!(accepted.code, 0, "{accepted:?}");
}

#[test]
fn dead_letters_in_a_folder_are_listed_edited_sent_again_and_dropped() {
    let document = r#"
format: "2.0"
name: shares
nodes:
  read: { type: JSONLinesReader, config: { file_path: in.jsonl } }
  share: { type: Map, from: read, config: { expression: 6 // item } }
  write: { type: JSONLinesWriter, from: share, config: { file_path: out.jsonl, append: true } }
"#;
    let folder = Folder::with("flow.yaml", document);
    let dlq = |arguments: &[&str]| {
        let output = folder.kailash(&[&["dlq"], arguments, &["--flow", "shares"]].concat());
        assert_eq!(output.code, 0, "{output:?}");
        output
    };
    folder.write("in.jsonl", "0\n2\n0\n");
    folder.kailash(&["flow", "run", "flow.yaml"]);
    let letters = dlq(&["list", "--json"]).json();
    let [first, second] = [0, 1].map(|index| letters[index]["id"].as_str().unwrap());
    dlq(&["edit", first, "3"]);
    assert_eq!(dlq(&["show", first]).json()["item"], 3);
    dlq(&["retry", first]);
    dlq(&["drop", second]);

    let output = folder.kailash(&["flow", "run", "flow.yaml"]);
    assert_eq!(folder.read("out.jsonl"), "3\n2\n", "{output:?}");
    assert_eq!(dlq(&["list", "--json"]).json(), json!([]));
}

#[test]
fn entries_of_edge_data_outlast_the_process_of_a_flow() {
    let document = r#"
format: "2.0"
name: stock
nodes:
  read: { type: JSONLinesReader, config: { file_path: in.jsonl } }
  add: { type: EdgeData, from: read, config: { action: add, collection: stock, key: bolt, data: "{{ item }}" } }
  total: { type: EdgeData, from: add.key, config: { collection: stock, key: "{{ item }}" } }
  write: { type: JSONLinesWriter, from: total.data, config: { file_path: out.jsonl, append: true } }
"#;
    let folder = Folder::with("flow.yaml", document);
    let isolated = ["--isolate", "process"];
    for (count, options) in [("5\n", &[][..]), ("7\n", &isolated), ("1\n", &isolated), ("2\n", &[])] {
        folder.write("in.jsonl", count);
        let output = folder.kailash(&[&["flow", "run", "flow.yaml"], options].concat());
        assert_eq!(output.code, 0, "{output:?}");
    }
    assert_eq!(folder.read("out.jsonl"), "5\n12\n13\n15\n");
}

#[test]
fn writer_with_a_computed_path_emits_for_each_item_that_it_has_written() {
    let document = r#"
format: "2.0"
name: days
nodes:
  read: { type: JSONLinesReader, config: { file_path: in.jsonl } }
  write: { type: CSVWriter, from: read, into: file, config: { file_path: "{{ day }}.csv", append: true } }
  log: { type: JSONLinesWriter, from: write, config: { file_path: out.jsonl, append: true } }
"#;
    let folder = Folder::with("flow.yaml", document);
    folder.write("in.jsonl", "{\"day\":\"mo\"}\n{\"day\":\"tu\"}\n");
    let output = folder.kailash(&["flow", "run", "flow.yaml"]);
    assert_eq!(output.code, 0, "{output:?}");

    assert_eq!(folder.read("tu.csv"), "day\ntu\n");
    let line =
        |day: &str| format!(r#"{{"day":"{day}","file":{{"file_path":"{day}.csv","rows_written":1}}}}"#);
    assert_eq!(folder.read("out.jsonl").lines().collect::<Vec<_>>(), [line("mo"), line("tu")]);
}
