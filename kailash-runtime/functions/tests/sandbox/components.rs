//! Components of the worlds in `wit/function.wit`.

use bytes::Bytes;
use kailash_core::Value;
use serde_json::json;

use crate::support::*;

const OK: &str = "(call $result (i32.const 0) (local.get $ptr) (local.get $len))";

/// Returns a component whose `call` runs `body`. `lowered` defines the core instance `$host`, from which `imports` import.
fn component(lowered: &str, imports: &str, body: &str) -> String {
    let with_host = if imports.is_empty() { "" } else { r#"(with "host" (instance $host))"# };
    format!(
        r#"(component
          (core module $heap
            (memory (export "memory") 64)
            (global $free (mut i32) (i32.const 4096))
            (func (export "realloc") (param i32 i32 i32 i32) (result i32)
              (global.get $free)
              (global.set $free (i32.and (i32.add (global.get $free) (i32.add (local.get 3) (i32.const 7))) (i32.const -8)))))
          (core instance $heap (instantiate $heap))
          (alias core export $heap "memory" (core memory $memory))
          (alias core export $heap "realloc" (core func $realloc))
          {lowered}
          (core module $main
            (import "heap" "memory" (memory 1)) {imports}
            (func $result (param i32 i32 i32) (result i32)
              (i32.store (i32.const 0) (local.get 0)) (i32.store (i32.const 4) (local.get 1))
              (i32.store (i32.const 8) (local.get 2)) (i32.const 0))
            (func (export "run") (param $ptr i32) (param $len i32) (result i32) {body}))
          (core instance $main (instantiate $main (with "heap" (instance $heap)) {with_host}))
          (func (export "call") (param "input" string) (result (result string (error string)))
            (canon lift (core func $main "run") (memory $memory) (realloc $realloc))))"#
    )
}

fn for_bytes(component: &str) -> String {
    component.replace(
        r#"(export "call") (param "input" string) (result (result string"#,
        r#"(export "call-bytes") (param "input" (list u8)) (result (result (list u8)"#,
    )
}

#[test]
fn component_returns_json_bytes_or_its_error() {
    let document = Value::from(json!({"é": [1]}));
    let bytes = Value::bytes(vec![0, 255]);
    let echo = component("", "", OK);
    assert_eq!(load(&echo, json!({})).call_blocking(&document, None).unwrap(), document);
    assert_eq!(load(&for_bytes(&echo), json!({})).call_blocking(&bytes, None).unwrap(), bytes);
    let failing = component("", "", "(call $result (i32.const 1) (local.get $ptr) (local.get $len))");
    let error = load(&failing, json!({})).call_blocking(&true.into(), None).unwrap_err();
    assert!(error.code() == "function.failed" && error.message().ends_with("failed: true"), "{error}");
}

#[test]
fn component_of_another_world_is_refused() {
    let wrong_type = for_bytes(&component("", "", OK)).replace("call-bytes", "call");
    for (code, expected) in
        [("(component)", "`call` or `call-bytes`"), (&wrong_type, "result<string, string>")]
    {
        let error = SANDBOX.load(code.as_bytes(), &spec(json!({})), None).unwrap_err();
        assert!(error.code() == "function.invalid_module" && error.message().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn component_has_the_same_limits() {
    assert_fails(&component("", "", LOOP), json!({"timeout_seconds": 0.03}), "function.timeout").await;
    let grower = component("", "", "(drop (memory.grow (i32.const 4096))) unreachable");
    assert_fails(&grower, json!({}), "function.memory_limit").await;
    for length in [2000, 3 << 20] {
        let code =
            component("", "", &format!("(call $result (i32.const 0) (i32.const 64) (i32.const {length}))"));
        assert_fails(&code, json!({"max_output_kb": 1}), "function.output_limit").await;
    }
}

#[tokio::test]
async fn component_logs_and_keeps_state() {
    let lowered = r#"(import "kailash:function/host@0.1.0" (instance $api
          (export "log" (func (param "line" string)))
          (export "state-read" (func (result (option (list u8)))))
          (export "state-write" (func (param "state" (list u8))))))
        (core func $log (canon lower (func $api "log") (memory $memory)))
        (core func $read (canon lower (func $api "state-read") (memory $memory) (realloc $realloc)))
        (core func $write (canon lower (func $api "state-write") (memory $memory)))
        (core instance $host (export "log" (func $log)) (export "read" (func $read)) (export "write" (func $write)))"#;
    let imports = r#"(import "host" "log" (func $log (param i32 i32))) (import "host" "read" (func $read (param i32)))
        (import "host" "write" (func $write (param i32 i32)))"#;
    let body = "(call $log (local.get $ptr) (local.get $len)) (call $read (i32.const 16))
        (call $write (local.get $ptr) (local.get $len))
        (call $result (i32.const 0) (i32.load (i32.const 20)) (i32.load (i32.const 24)))";
    let code = for_bytes(&component(lowered, imports, body));
    let mut state = Some(Bytes::from("old"));
    assert_eq!(
        load(&code, json!({})).call_blocking(&"new".into(), Some(&mut state)).unwrap(),
        Value::bytes("old")
    );
    assert_eq!(state, Some(Bytes::from("new")));
    let runtime = deploy(&code, json!({}));
    runtime.invoke("f", "hello".into()).await.unwrap();
    assert_eq!(runtime.logs("f", 0)[0].text, "hello");
}

#[tokio::test]
async fn component_sends_requests_to_granted_hosts() {
    let lowered = r#"(import "kailash:function/host@0.1.0" (instance $api
          (type $headers (list (tuple string string)))
          (type $request-fields (record
            (field "method" string) (field "url" string) (field "headers" $headers) (field "body" (list u8))))
          (export "request" (type $request (eq $request-fields)))
          (type $response-fields (record (field "status" u16) (field "headers" $headers) (field "body" (list u8))))
          (export "response" (type $response (eq $response-fields)))
          (export "http" (func (param "request" $request) (result (result $response (error string)))))))
        (core func $http (canon lower (func $api "http") (memory $memory) (realloc $realloc)))
        (core instance $host (export "http" (func $http)))"#;
    let imports = r#"(import "host" "http" (func $http (param i32 i32 i32 i32 i32 i32 i32 i32 i32)))
        (data (i32.const 64) "PUT")"#;
    // The input is the URL and the body. It returns the body of the response, or fails with the error.
    let body = "(call $http (i32.const 64) (i32.const 3) (local.get $ptr) (local.get $len) (i32.const 0) (i32.const 0)
          (local.get $ptr) (local.get $len) (i32.const 16))
        (if (i32.load8_u (i32.const 16)) (then (return (i32.const 16))))
        (call $result (i32.const 0) (i32.load (i32.const 32)) (i32.load (i32.const 36)))";
    let code = for_bytes(&component(lowered, imports, body));
    let (function, http) = load_with_http(&code, json!({"grants": {"hosts": ["api.test"]}}));
    let output = function.call_with_state(&"http://api.test/".into(), None).await.unwrap();
    assert_eq!(output, Value::bytes("http://api.test/"));
    let error = function.call_with_state(&"http://other.test/".into(), None).await.unwrap_err();
    assert!(error.message().contains("`other.test` is not granted"), "{error}");
    assert_eq!(http.0.lock().unwrap().len(), 1);
}

#[test]
fn component_gets_no_socket_and_a_clock_only_by_grant() {
    let lowered = r#"(import "wasi:clocks/wall-clock@0.2.0" (instance $clock
          (type $fields (record (field "seconds" u64) (field "nanoseconds" u32)))
          (export "datetime" (type $datetime (eq $fields)))
          (export "now" (func (result $datetime)))))
        (import "wasi:sockets/tcp@0.2.0" (instance $tcp (export "tcp-socket" (type (sub resource)))))
        (alias export $tcp "tcp-socket" (type $tcp-socket))
        (import "wasi:sockets/tcp-create-socket@0.2.0" (instance $sockets
          (alias outer 1 $tcp-socket (type $outer))
          (export "tcp-socket" (type $socket (eq $outer)))
          (type $families (enum "ipv4" "ipv6"))
          (export "ip-address-family" (type $family (eq $families)))
          (type $codes (enum "unknown" "access-denied" "not-supported" "invalid-argument" "out-of-memory" "timeout"
            "concurrency-conflict" "not-in-progress" "would-block" "invalid-state" "new-socket-limit"
            "address-not-bindable" "address-in-use" "remote-unreachable" "connection-refused" "connection-reset"
            "connection-aborted" "datagram-too-large" "name-unresolvable" "temporary-resolver-failure"
            "permanent-resolver-failure"))
          (export "error-code" (type $code (eq $codes)))
          (export "create-tcp-socket" (func (param "address-family" $family) (result (result (own $socket) (error $code)))))))
        (core func $now (canon lower (func $clock "now") (memory $memory)))
        (core func $create (canon lower (func $sockets "create-tcp-socket") (memory $memory)))
        (core instance $host (export "now" (func $now)) (export "create" (func $create)))"#;
    let imports = r#"(import "host" "now" (func $now (param i32))) (import "host" "create" (func $create (param i32 i32)))"#;
    let body = "(call $now (i32.const 16)) (call $create (i32.const 0) (i32.const 32))
        (call $result (i32.const 0) (i32.const 16) (i32.const 24))";
    let code = for_bytes(&component(lowered, imports, body));
    for clock in [false, true] {
        let function = load(&code, json!({"grants": {"clock": clock, "hosts": ["api.test"]}}));
        let output = function.call_blocking(&Value::Null, None).unwrap();
        let output = output.as_bytes().unwrap();
        assert_eq!(output[..8] != [0; 8], clock);
        assert_eq!((output[16], output[20]), (1, 1), "the result is the error `access-denied`");
    }
}
