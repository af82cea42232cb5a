//! Sources that lose their peer, or their process.

use std::{io::Write, net::TcpListener};

use kailash_test_support::free_address;
use serde_json::{Value, json};

use super::{Folder, recipe, start, wait_for};

/// Returns a folder with a flow that logs the items of `source` to `out`.
pub(super) fn logging_flow(source: &Value) -> Folder {
    let log = json!({"type": "JSONLinesLog", "from": "source", "config": {"folder": "out"}});
    Folder::with("flow.yaml", json!({"format": "2.0", "nodes": {"source": source, "log": log}}).to_string())
}

fn payloads(folder: &Folder) -> Vec<Value> {
    folder.logged("out").iter().map(|message| message["payload"].clone()).collect()
}

#[test]
fn socket_reader_connects_again_and_says_why() {
    let machine = TcpListener::bind("127.0.0.1:0").unwrap();
    let config = json!({"connect": machine.local_addr().unwrap().to_string(), "format": "json"});
    let folder = logging_flow(&json!({"type": "SocketReader", "config": config}));
    let flow = start(&folder, &[]);
    for round in 0..3 {
        let lines: String = (round * 3000..(round + 1) * 3000).map(|n| format!("{n}\n")).collect();
        machine.accept().unwrap().0.write_all(lines.as_bytes()).unwrap();
    }
    wait_for(&flow, "all lines are logged", || payloads(&folder).len() >= 9000);
    assert!(payloads(&folder).into_iter().eq((0..9000).map(Value::from)));
    wait_for(&flow, "the flow says why", || flow.log().contains("the connection was closed"));
}

mod needs_socat {
    use kailash_test_support::site::{SerialCable, repeat_during};

    use super::*;

    #[test]
    fn serial_reader_waits_for_a_device_that_was_unplugged() {
        let ports = tempfile::tempdir().unwrap();
        let folder =
            logging_flow(&json!({"type": "SerialReader", "config": {"device": ports.path().join("near")}}));
        let flow = start(&folder, &[]);
        for weight in ["12 kg", "13 kg"] {
            let cable = SerialCable::plug_in(ports.path());
            let send = || std::fs::write(&cable.far, format!("{weight}\r\n")).unwrap();
            repeat_during(send, || {
                wait_for(&flow, "the scale is read", || payloads(&folder).contains(&weight.into()));
            });
        }
    }
}

mod needs_redis {
    use kailash_test_support::redis::RedisServer;

    use super::*;

    #[test]
    fn each_entry_of_a_stream_is_logged_once_despite_kills_of_both_sides() {
        let mut redis = RedisServer::on_tcp("--appendonly yes --appendfsync always");
        redis.query::<()>("EVAL for\tn=0,5999\tdo\tredis.call('XADD','orders','*','n',n)\tend 0");
        let config = json!({"url": redis.url(), "key": "orders", "format": "json"});
        let folder = logging_flow(&json!({"type": "RedisReader", "config": config}));
        for count in [1, 1000, 2000] {
            wait_for(&start(&folder, &[]), "more entries are logged", || payloads(&folder).len() >= count);
        }
        let flow = start(&folder, &[]);
        wait_for(&flow, "more entries are logged", || payloads(&folder).len() >= 3000);
        redis.kill();
        redis.restart(true);
        wait_for(&flow, "all entries are logged", || payloads(&folder).len() >= 6000);
        assert!(payloads(&folder).into_iter().eq((0..6000).map(|n| json!({"n": n}))));
    }
}

mod needs_pymodbus {
    use kailash_test_support::site::python_server;

    use super::*;

    const QUERY: &str = r#"{"format": "2.0", "nodes": {"rows": {"type": "SQLDatabase", "config": {
        "connection_string": "sqlite:meters.db", "query": "select value, quality from readings where name = 'voltage' order by time"}}}}"#;

    #[test]
    fn meters_recipe_marks_an_outage_and_continues() {
        let address = free_address();
        let folder = recipe("meters");
        folder.write("query.json", QUERY);
        let changes = || {
            let output = folder.kailash(&["run", "query.json", "--json"]).json();
            let mut rows = output["results"]["rows"]["data"].as_array().cloned().unwrap_or_default();
            rows.dedup();
            rows
        };
        let meter = python_server("modbus", &["tcp", &address]);
        let flow = start(&folder, &["--var", &format!("meter={address}"), "--var", "every=50ms"]);
        wait_for(&flow, "a reading is stored", || changes().len() == 1);
        drop(meter);
        wait_for(&flow, "the outage is stored", || changes().len() == 2);
        let _meter = python_server("modbus", &["tcp", &address]);
        wait_for(&flow, "the meter is back", || changes().len() == 3);
        let good = json!({"value": 230.1, "quality": "good"});
        assert_eq!(changes(), [good.clone(), json!({"value": null, "quality": "bad"}), good]);
    }
}
