//! Builds small modules, and calls them in each of the three ways.

use std::sync::{Arc, LazyLock, Mutex};

use async_trait::async_trait;
use kailash_core::{Result, Value};
use kailash_functions::{
    EdgeFunction, FunctionRuntime, FunctionSpec,
    sandbox::{HttpAccess, HttpRequest, HttpResponse, Sandbox, WasmFunction},
};
use serde_json::json;

pub(crate) static SANDBOX: LazyLock<Sandbox> = LazyLock::new(Sandbox::default);

pub(crate) const ECHO: &str = "(call $pack (local.get $ptr) (local.get $len))";
pub(crate) const LOOP: &str = "(loop $again (br $again)) unreachable";
pub(crate) const HTTP_IMPORT: &str = r#"(import "kailash" "http" (func $http (param i32 i32) (result i64)))"#;
pub(crate) const FORWARD_HTTP: &str = "(call $http (local.get $ptr) (local.get $len))";
pub(crate) const SLEEP_IMPORT: &str =
    r#"(import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))"#;

/// Returns the instructions that sleep, and then echo the input.
pub(crate) fn sleep(milliseconds: u64) -> String {
    format!(
        "(i32.store (i32.const 16) (i32.const 1)) (i64.store (i32.const 24) (i64.const {milliseconds}000000))
         (drop (call $poll (i32.const 0) (i32.const 64) (i32.const 1) (i32.const 128))) {ECHO}"
    )
}

/// Returns a module whose `call` runs `body`. The input is at 4096, and the memory below is free.
pub(crate) fn module(fields: &str, body: &str) -> String {
    format!(
        r#"(module {fields}
          (memory (export "memory") 1)
          (func $pack (param i32 i32) (result i64)
            (i64.or (i64.shl (i64.extend_i32_u (local.get 0)) (i64.const 32)) (i64.extend_i32_u (local.get 1))))
          (func (export "alloc") (param i32) (result i32) (i32.const 4096))
          (func (export "call") (param $ptr i32) (param $len i32) (result i64) (local $n i32) {body}))"#
    )
}

pub(crate) fn bytes_module(fields: &str, body: &str) -> String {
    module(fields, body).replace(r#"(export "call")"#, r#"(export "call_bytes")"#)
}

pub(crate) fn sample(file: &str) -> String {
    std::fs::read_to_string(format!("{}/tests/sandbox/modules/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// Returns a spec with the id `f`, unless `fields` has another one.
pub(crate) fn spec(mut fields: serde_json::Value) -> FunctionSpec {
    fields.as_object_mut().unwrap().entry("id").or_insert(json!("f"));
    serde_json::from_value(fields).unwrap()
}

pub(crate) fn load(code: &str, fields: serde_json::Value) -> WasmFunction {
    SANDBOX.load(code.as_bytes(), &spec(fields), None).unwrap()
}

pub(crate) fn deploy(code: &str, fields: serde_json::Value) -> FunctionRuntime {
    let runtime = FunctionRuntime::new("host");
    runtime.deploy(EdgeFunction::new(spec(fields.clone()), load(code, fields))).unwrap();
    runtime
}

/// Calls the code blocking, asynchronously and through a runtime, and expects the error `expected` each time.
pub(crate) async fn assert_fails(code: &str, fields: serde_json::Value, expected: &str) {
    let function = load(code, fields.clone());
    let runtime = FunctionRuntime::new("host");
    runtime.deploy(EdgeFunction::new(spec(fields), function.clone())).unwrap();
    let results = [
        function.call_blocking(&Value::Null, None),
        function.call_with_state(&Value::Null, None).await,
        runtime.invoke("f", Value::Null).await,
    ];
    for result in results {
        let error = result.unwrap_err();
        assert_eq!(error.code(), expected, "{error}");
    }
}

/// Records requests and echoes their bodies. It never responds to the path `/slow`.
#[derive(Default)]
pub(crate) struct FakeHttp(pub(crate) Mutex<Vec<HttpRequest>>);

#[async_trait]
impl HttpAccess for FakeHttp {
    async fn send(&self, request: HttpRequest, _max_bytes: usize) -> Result<HttpResponse> {
        self.0.lock().unwrap().push(request.clone());
        if request.url.ends_with("/slow") {
            std::future::pending::<()>().await;
        }
        Ok(HttpResponse { status: 201, headers: request.headers, body: request.body })
    }
}

pub(crate) fn load_with_http(code: &str, fields: serde_json::Value) -> (WasmFunction, Arc<FakeHttp>) {
    let http = Arc::new(FakeHttp::default());
    (SANDBOX.load(code.as_bytes(), &spec(fields), Some(http.clone())).unwrap(), http)
}
