//! `WebAssembly` in runs: local ones, and on workers.

use kailash_test_support::redis::RedisServer;
use serde_json::{Value, json};

use crate::wasm::{FAHRENHEIT, command, output_of, redis::WorkerProcess, support::Folder};

fn document(config: &Value) -> String {
    json!({"format": "1.0", "nodes": {"convert": {"type": "WebAssembly", "config": config}}}).to_string()
}

#[test]
fn run_calls_a_module_file_and_caches_it_on_disk() {
    let folder = Folder::with("f.json", document(&json!({"module": "f.wat", "data": 25})));
    let validated = output_of(&mut command(&folder, &["validate", "f.json"]));
    assert_eq!(validated.code, 0, "validation does not read the module: {validated:?}");
    assert!(!folder.path("cache").exists());

    folder.write("f.wat", FAHRENHEIT);
    let output = output_of(&mut command(&folder, &["run", "f.json", "--json"]));
    assert_eq!(output.json()["results"], json!({"convert": {"result": 77}}), "{output:?}");
    let mut cached = walkdir::WalkDir::new(folder.path("cache/kailash/wasm")).into_iter();
    assert!(cached.any(|entry| entry.unwrap().file_type().is_file()));

    let output =
        output_of(&mut command(&folder, &["run", "f.json", "--json", "--param", "convert.data=warm"]));
    assert_eq!((output.code, output.codes()), (1, vec!["function.failed".to_owned()]));
    assert!(output.out.contains("one whole number"), "{output:?}");
}

#[test]
fn worker_calls_its_own_file_sees_it_change_and_applies_its_policy() {
    let redis = RedisServer::start();
    let driver = Folder::new();
    let machine = Folder::new();
    std::fs::create_dir(machine.path("modules")).unwrap();
    machine.write("modules/f.wat", FAHRENHEIT);
    machine.write("other.wat", FAHRENHEIT);
    machine.write("worker.toml", "[nodes]\nread = [\"modules\"]\n");
    let worker = WorkerProcess::start(&machine, &redis, &["--config", "worker.toml"]);
    let run = |config: Value| {
        driver.write("f.json", document(&config));
        let arguments = ["run", "f.json", "--runtime", "distributed", "--json"];
        output_of(command(&driver, &arguments).env("KAILASH_REDIS", redis.url()))
    };
    let result = |config: Value| {
        let output = run(config);
        assert_eq!(output.code, 0, "{output:?}");
        output.json()["results"]["convert"]["result"].clone()
    };

    assert_eq!(result(json!({"wat": FAHRENHEIT, "data": [100]})), 212);
    assert_eq!(result(json!({"module": "modules/f.wat", "data": 25})), 77);
    machine.write("modules/f.wat", FAHRENHEIT.replace("(i32.const 320)", "(i32.const 3200)"));
    assert_eq!(result(json!({"module": "modules/f.wat", "data": 25})), 365);

    for (config, setting) in [
        (json!({"module": "other.wat", "data": 25}), "nodes.read"),
        (json!({"wat": FAHRENHEIT, "data": 25, "environment": {"A": "env:PATH"}}), "nodes.env"),
    ] {
        let output = run(config);
        assert!(output.code == 1 && output.out.contains(setting), "{output:?}");
    }
    assert!(!driver.path("cache").exists(), "the driver compiles nothing");
    assert_eq!(worker.stop(), Some(0));
}
