//! `WebAssembly` as a stage of `kailash flow run`.

use std::process::Stdio;

use kailash_test_support::{process::KillOnDrop, wait::block_until};
use serde_json::{Value, json};

use crate::wasm::{COUNT, assert_counted, command, output_of, support::Folder};

const RUN: [&str; 6] = ["flow", "run", "flow.json", "--keep", "keep", "--json"];

/// Returns a flow from `in.jsonl` through a module to the log `out`, with failed items in the log `errors`.
fn document(config: &Value) -> Value {
    let link =
        |from: &str, to: &str| json!({"from": from, "to": to, "stream": {"qos": "durable", "capacity": 20}});
    json!({
        "format": "1.0",
        "nodes": {
            "read": {"type": "JSONLinesReader", "config": {"file_path": "in.jsonl"}},
            "call": {"type": "WebAssembly", "config": config, "flow": {"on_error": "output"}},
            "log": {"type": "JSONLinesLog", "config": {"folder": "out"}},
            "errors": {"type": "JSONLinesLog", "config": {"folder": "errors"}},
        },
        "connections": [link("read.data", "call.data"), link("call.result", "log.data"), link("call.error", "errors.data")],
    })
}

#[test]
fn keyed_state_counts_each_item_once_across_kills() {
    const ITEMS: usize = 400;
    let folder = Folder::with("count.wat", COUNT);
    // The module traps on each long item after it has changed the state, which must not count.
    let lines = (0..ITEMS).map(|n| match json!({"n": n, "key": n % 7}) {
        item if n % 100 == 50 => format!("{item}\n{}\n", json!({"key": 0, "long": "-".repeat(200)})),
        item => format!("{item}\n"),
    });
    folder.write("in.jsonl", lines.collect::<String>());
    // A clock prevents the end of the flow until its config changes.
    let write_flow = |clock: Value| {
        let mut flow = document(&json!({"module": "count.wat", "state": {"key": "key"}}));
        flow["nodes"]["clock"] = json!({"type": "Timer", "config": clock});
        flow["nodes"]["tick"] = json!({"type": "Expression", "config": {"expression": "t"}});
        let link = json!({"from": "clock.ticks", "to": "tick.t", "stream": true});
        flow["connections"].as_array_mut().unwrap().push(link);
        folder.write("flow.json", flow.to_string());
    };
    write_flow(json!({"every": 1}));
    for lines in [1, 120, 240] {
        let _flow = KillOnDrop(command(&folder, &RUN).stdout(Stdio::null()).spawn().unwrap());
        block_until("more items are logged", || folder.logged_count("out") >= lines);
    }
    write_flow(json!({"every": 1, "count": 1}));
    let output = output_of(&mut command(&folder, &RUN));
    assert_eq!(output.code, 0, "{output:?}");
    let logged = folder.logged("out");
    assert_eq!(logged.len(), ITEMS);
    assert_counted(&logged, "n", 7);
    let codes: Vec<_> = folder.logged("errors").iter().map(|error| error["code"].clone()).collect();
    assert_eq!(codes, ["function.failed"; 4]);
}

#[test]
fn item_that_exceeds_a_limit_fails_alone_and_the_flow_continues() {
    // Returns its input, but loops on one of two bytes and recurses on one of three.
    let wat = r#"(module (memory (export "memory") 1)
        (func $recurse (call $recurse))
        (func (export "alloc") (param i32) (result i32) (i32.const 0))
        (func (export "call") (param i32) (param $len i32) (result i64)
          (loop $again (br_if $again (i32.eq (local.get $len) (i32.const 2))))
          (if (i32.eq (local.get $len) (i32.const 3)) (then (call $recurse)))
          (i64.extend_i32_u (local.get $len))))"#;
    let folder = Folder::with("flow.json", document(&json!({"wat": wat, "timeout_seconds": 1})).to_string());
    folder.write("in.jsonl", "1\n22\n333\n4\n");
    let output = output_of(command(&folder, &RUN).args(["--isolate", "process"]));
    assert_eq!(output.code, 0, "{output:?}");
    assert_eq!(folder.logged("out"), [1, 4]);
    let failures: Vec<_> =
        folder.logged("errors").iter().map(|error| json!([error["item"], error["code"]])).collect();
    assert_eq!(failures, [json!([22, "function.timeout"]), json!([333, "function.stack_limit"])]);
}
