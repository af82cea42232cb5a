//! A write to a machine happens at most once, and never late.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
};

use kailash_test_support::free_address;
use serde_json::json;

use super::{Folder, append, start, wait_for};

/// The function code of Modbus.
const WRITE_REGISTER: u8 = 6;

/// Returns a folder with a flow that writes each line of `in.jsonl` to the machine at `address`.
fn writing_flow(address: &str, options: &str) -> Folder {
    let document = format!(
        r#"
format: "2.0"
name: dose
nodes:
  read: {{ type: JSONLinesReader, config: {{ file_path: in.jsonl, follow: true }} }}
  write:
    type: ModbusWrite
    from: read
    config: {{ address: "{address}", registers: [{{ name: grams, address: 0 }}], timeout: 10m, {options} }}
"#
    );
    let folder = Folder::with("flow.yaml", document);
    append(&folder, "in.jsonl", "{\"grams\": 1}\n");
    folder
}

/// Returns the next request to write one register, which is also its confirmation and ends with the value. It skips the
/// reads with which the node checks the machine.
fn next_request(machine: &TcpListener) -> (TcpStream, [u8; 12]) {
    loop {
        let mut connection = machine.accept().unwrap().0;
        let mut request = [0; 12];
        if connection.read_exact(&mut request).is_ok() && request[7] == WRITE_REGISTER {
            return (connection, request);
        }
    }
}

fn letters(folder: &Folder) -> String {
    folder.kailash(&["dlq", "list", "--flow", "dose", "--json"]).out
}

/// Kills the flow during its first write, and returns the value of the first write after its restart.
fn value_after_a_kill(machine: &TcpListener, folder: &Folder) -> u8 {
    let mut flow = start(folder, &[]);
    let (_connection, request) = next_request(machine);
    assert_eq!(request[11], 1);
    flow.kill_and_wait();
    append(folder, "in.jsonl", "{\"grams\": 2}\n");
    let _flow = start(folder, &[]);
    next_request(machine).1[11]
}

#[test]
fn write_that_a_kill_interrupts_is_repeated_only_by_an_operator() {
    let machine = TcpListener::bind("127.0.0.1:0").unwrap();
    let folder = writing_flow(&machine.local_addr().unwrap().to_string(), "max_age: 10m");
    assert_eq!(value_after_a_kill(&machine, &folder), 2);

    let flow = start(&folder, &[]);
    wait_for(&flow, "both writes are in doubt", || {
        letters(&folder).matches("may have taken effect").count() == 2
    });
    let retried = folder.kailash(&["dlq", "retry", "all", "--flow", "dose"]);
    assert_eq!(retried.code, 0, "{retried:?}");
    let (mut connection, request) = next_request(&machine);
    connection.write_all(&request).unwrap();
    assert_eq!(request[11], 1);
}

#[test]
fn idempotent_write_is_repeated_after_a_kill() {
    let machine = TcpListener::bind("127.0.0.1:0").unwrap();
    let folder = writing_flow(&machine.local_addr().unwrap().to_string(), "max_age: 10m, idempotent: true");
    assert_eq!(value_after_a_kill(&machine, &folder), 1);
}

#[test]
fn run_does_not_retry_a_write_after_its_timeout() {
    let machine = TcpListener::bind("127.0.0.1:0").unwrap();
    let config = json!({
        "address": machine.local_addr().unwrap().to_string(), "timeout": "10m",
        "registers": [{"name": "grams", "address": 0}], "values": {"grams": 1},
    });
    let node =
        json!({"type": "ModbusWrite", "config": config, "timeout_ms": 300, "retry": {"max_attempts": 3}});
    let folder = Folder::with("run.json", json!({"format": "2.0", "nodes": {"write": node}}).to_string());
    assert_eq!(folder.kailash(&["run", "run.json", "--json"]).codes(), ["write.in_doubt"]);
}

#[test]
fn write_that_a_crash_could_repeat_unnoticed_is_refused() {
    let folder = writing_flow(&free_address(), "max_age: 1m");
    let between = "    from: pass\n    stream: reliable\n";
    let document = folder.read("flow.yaml").replace("    from: read\n", between);
    folder.write(
        "flow.yaml",
        document + "  pass: { type: Expression, from: read, config: { expression: item } }\n",
    );
    let output = folder.kailash(&["flow", "run", "flow.yaml"]);
    assert!(output.err.contains("error[flow.write]"), "{output:?}");
}

#[test]
fn write_for_an_unreachable_machine_expires() {
    let folder = writing_flow(&free_address(), "max_age: 0.5");
    wait_for(&start(&folder, &[]), "the write is stale", || letters(&folder).contains("`max_age` is 0.5 s"));
}
