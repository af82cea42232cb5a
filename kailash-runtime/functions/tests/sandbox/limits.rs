//! Each limit ends a hostile call with its own error.

use kailash_core::Value;
use kailash_functions::sandbox::{Sandbox, SandboxSettings};
use serde_json::json;

use crate::support::*;

#[tokio::test]
async fn endless_loops_end_at_the_timeout_or_without_fuel() {
    for code in [
        sample("loop_forever.wat"),
        module(SLEEP_IMPORT, LOOP),
        module(&format!("(func $start {LOOP}) (start $start)"), ECHO),
        module(&format!(r#"(func (export "_initialize") {LOOP})"#), ECHO),
    ] {
        assert_fails(&code, json!({"timeout_seconds": 0.03}), "function.timeout").await;
        assert_fails(&code, json!({"fuel": 10_000}), "function.fuel_limit").await;
    }
}

#[test]
fn each_call_gets_the_full_fuel() {
    let function = load(&module("", ECHO), json!({"fuel": 100}));
    for _ in 0..100 {
        assert_eq!(function.call_blocking(&true.into(), None).unwrap(), Value::from(true));
    }
}

#[tokio::test]
async fn sleep_ends_or_is_interrupted() {
    assert_fails(
        &module(SLEEP_IMPORT, &sleep(3_600_000)),
        json!({"timeout_seconds": 0.03}),
        "function.timeout",
    )
    .await;
    let function = load(&module(SLEEP_IMPORT, &sleep(5)), json!({}));
    assert!(!function.is_self_contained());
    assert_eq!(function.call_with_state(&true.into(), None).await.unwrap(), Value::from(true));
    let without_tokio = std::thread::spawn(move || function.call_blocking(&true.into(), None));
    assert_eq!(without_tokio.join().unwrap().unwrap(), Value::from(true));
}

#[tokio::test]
async fn memory_is_limited_over_all_memories() {
    assert_fails(&sample("allocate_without_end.wat"), json!({"memory_mb": 4}), "function.memory_limit").await;
    assert_fails(&module("(memory 10) (memory 10)", ECHO), json!({"memory_mb": 1}), "function.memory_limit")
        .await;
    let claim = SANDBOX.load(module("(memory 65536)", ECHO).as_bytes(), &spec(json!({})), None);
    assert_eq!(claim.unwrap_err().code(), "function.memory_limit");
    let input = Value::bytes(vec![0; 2 << 20]);
    let error =
        load(&bytes_module("", ECHO), json!({"memory_mb": 1})).call_blocking(&input, None).unwrap_err();
    assert_eq!(error.code(), "function.memory_limit");
}

#[test]
fn refused_growth_returns_minus_one() {
    let body = "(i32.store (i32.const 0) (memory.grow (i32.const 16)))
        (i32.store (i32.const 4) (table.grow (ref.null func) (i32.const 1000000)))
        (i32.store (i32.const 8) (memory.grow (i32.const 15)))
        (call $pack (i32.const 0) (i32.const 12))";
    let function = load(&bytes_module("(table 1 funcref)", body), json!({"memory_mb": 1}));
    let expected = [-1_i32, -1, 1].map(i32::to_le_bytes).concat();
    assert_eq!(function.call_blocking(&Value::Null, None).unwrap(), Value::bytes(expected));
}

#[tokio::test]
async fn recursion_ends_at_the_stack_limit() {
    assert_fails(&sample("deep_recursion.wat"), json!({}), "function.stack_limit").await;
    let on_fiber = module(&format!("{SLEEP_IMPORT} (func $deeper (call $deeper)) (start $deeper)"), ECHO);
    assert_fails(&on_fiber, json!({}), "function.stack_limit").await;
}

#[tokio::test]
async fn output_and_state_are_limited() {
    assert_fails(&sample("claims_100_mb.wat"), json!({}), "function.output_limit").await;
    assert_fails(&module("", "(i64.const 0xffffffff)"), json!({}), "function.output_limit").await;
    let echo = load(&bytes_module("", ECHO), json!({"max_output_kb": 1}));
    assert!(echo.call_blocking(&Value::bytes(vec![0; 1024]), None).is_ok());
    assert_eq!(
        echo.call_blocking(&Value::bytes(vec![0; 1025]), None).unwrap_err().code(),
        "function.output_limit"
    );
    let import = r#"(import "kailash" "state_write" (func $write (param i32 i32)))"#;
    let body =
        format!("(drop (memory.grow (i32.const 16))) (call $write (i32.const 0) (i32.const 1048577)) {ECHO}");
    assert_fails(&module(import, &body), json!({}), "function.failed").await;
}

#[tokio::test]
async fn flood_of_standard_output_is_cut() {
    let import =
        r#"(import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))"#;
    let body = format!(
        "(i32.store (i32.const 0) (local.get $ptr)) (i32.store (i32.const 4) (i32.const 1000))
         (loop $more (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))
           (br_if $more (i32.ne (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 200))))
         {ECHO}"
    );
    let runtime = deploy(&module(import, &body), json!({}));
    runtime.invoke("f", true.into()).await.unwrap();
    let lines = runtime.logs("f", 0);
    assert!(
        lines.len() == 2 && lines[0].text.starts_with("true") && lines[1].text.contains("cut"),
        "{lines:?}"
    );
}

#[test]
fn limits_of_zero_and_beyond_the_sandbox_are_refused() {
    let code = module("", ECHO);
    for field in ["memory_mb", "timeout_seconds", "fuel", "max_output_kb", "max_concurrent"] {
        let error = SANDBOX.load(code.as_bytes(), &spec(json!({field: 0})), None).unwrap_err();
        assert!(error.code() == "function.invalid" && error.message().contains(field), "{error}");
    }
    for (settings, expected) in [
        (SandboxSettings { max_instances: 0, ..Default::default() }, "function.invalid"),
        (SandboxSettings { max_memory_mb: 127, ..Default::default() }, "function.invalid"),
        (SandboxSettings { max_module_mb: 0, ..Default::default() }, "function.invalid_module"),
    ] {
        let error = Sandbox::new(settings).load(code.as_bytes(), &spec(json!({})), None).unwrap_err();
        assert_eq!(error.code(), expected);
    }
}
