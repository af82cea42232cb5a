//! Core modules: the samples, loading, state, logs and the cache.

use bytes::Bytes;
use kailash_core::Value;
use kailash_functions::sandbox::{Sandbox, SandboxSettings};
use serde_json::json;

use crate::support::*;

#[tokio::test]
async fn sample_modules_give_their_expected_results() {
    let cases: Vec<serde_json::Value> = serde_json::from_str(&sample("cases.json")).unwrap();
    assert_eq!(cases.len(), 12);
    for mut case in cases {
        let mut take = |field| case.as_object_mut().unwrap().remove(field).unwrap();
        let file = take("file");
        let args = take("args");
        let expected = take("expect");
        let result = deploy(&sample(file.as_str().unwrap()), case).invoke("f", args.into()).await;
        let is_met = |expected: &serde_json::Value| match (expected.get("error"), &result) {
            (Some(expected), Err(error)) => {
                expected.get("kind").is_none_or(|kind| kind == error.kind().as_str())
            }
            (None, Ok(output)) => *output == Value::from(expected.clone()),
            _ => false,
        };
        let choices = expected["$any"].as_array().cloned().unwrap_or_else(|| vec![expected.clone()]);
        assert!(choices.iter().any(is_met), "{file}: expected {expected}, got {result:?}");
    }
}

#[test]
fn load_names_what_is_wrong_with_a_module() {
    let echo = module("", ECHO);
    let cases = [
        (b"\0asm\x01\0\0\0\x01\x7f".to_vec(), "not valid"),
        (b"(module (func".to_vec(), "expected"),
        (Vec::new(), "not valid"),
        (b"(module)".to_vec(), "`memory`"),
        (echo.replace(r#""alloc""#, r#""malloc""#).into(), "`alloc`"),
        (echo.replace(r#""call""#, r#""run""#).into(), "`call` or `call_bytes`"),
        (echo.replace("(param $len i32)", "(param $len i32) (param f32)").into(), "(i32, i32, f32) -> (i64)"),
        (module(r#"(import "env" "system" (func))"#, ECHO).into(), "system"),
        (module(r#"(import "kailash" "log" (func (param i64)))"#, ECHO).into(), "log"),
    ];
    for (code, expected) in cases {
        let error = SANDBOX.load(&code, &spec(json!({})), None).unwrap_err();
        assert_eq!(error.code(), "function.invalid_module", "{error}");
        assert!(error.message().contains(expected), "{error}");
    }
}

#[test]
fn bytes_pass_unchanged_and_json_is_parsed() {
    let bytes = Value::bytes(vec![0, 255, 7]);
    assert_eq!(load(&bytes_module("", ECHO), json!({})).call_blocking(&bytes, None).unwrap(), bytes);
    let document = Value::from(json!({"a": [1, 2.5, "é", null]}));
    let function = load(&module("", ECHO), json!({}));
    assert!(function.is_self_contained());
    assert_eq!(function.call_blocking(&document, None).unwrap(), document);
}

#[tokio::test]
async fn traps_exits_and_bad_outputs_fail_the_call() {
    let exit = r#"(import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))"#;
    for code in [
        sample("fail.wat"),
        module(exit, "(call $exit (i32.const 0)) unreachable"),
        module("", "(call $pack (i32.const 0) (i32.const 3))"),
        module("", "(call $pack (i32.const -1) (i32.const 2))"),
        module("", "(i64.load (i32.const 65536))"),
    ] {
        assert_fails(&code, json!({}), "function.failed").await;
    }
}

#[test]
fn state_changes_only_if_the_call_succeeds() {
    let imports = r#"(import "kailash" "state_len" (func $length (result i32)))
        (import "kailash" "state_read" (func $read (param i32)))
        (import "kailash" "state_write" (func $write (param i32 i32)))
        (import "kailash" "state_clear" (func $clear))
        (import "kailash" "fail" (func $fail (param i32 i32)))"#;
    // Stores its input and returns the old state. One byte clears the state, and two bytes fail.
    let body = "(local.set $n (call $length)) (call $read (i32.const 8))
        (call $write (local.get $ptr) (local.get $len))
        (if (i32.eq (local.get $len) (i32.const 1)) (then (call $clear)))
        (if (i32.eq (local.get $len) (i32.const 2)) (then (call $fail (local.get $ptr) (local.get $len))))
        (call $pack (i32.const 8) (select (i32.const 0) (local.get $n) (i32.eq (local.get $n) (i32.const -1))))";
    let function = load(&bytes_module(imports, body), json!({}));
    let mut state = None;
    assert_eq!(function.call_blocking(&"one".into(), Some(&mut state)).unwrap(), Value::bytes(""));
    let error = function.call_blocking(&"no".into(), Some(&mut state)).unwrap_err();
    assert!(error.message().ends_with("failed: no"), "{error}");
    assert_eq!(state, Some(Bytes::from("one")));
    assert_eq!(function.call_blocking(&"x".into(), Some(&mut state)).unwrap(), Value::bytes("one"));
    assert_eq!(state, None);
}

#[tokio::test]
async fn long_call_that_starts_again_logs_once() {
    let fields = r#"(import "kailash" "log" (func $log (param i32 i32)))"#;
    let body = format!(
        "(call $log (local.get $ptr) (local.get $len))
         (loop $more (br_if $more (i32.ne (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 200000000))))
         {ECHO}"
    );
    let runtime = deploy(&module(fields, &body), json!({}));
    assert_eq!(runtime.invoke("f", true.into()).await.unwrap(), Value::from(true));
    assert_eq!(runtime.logs("f", 0).iter().map(|line| &line.text).collect::<Vec<_>>(), ["true"]);
}

#[test]
fn second_sandbox_loads_from_the_cache() {
    let folder = tempfile::tempdir().unwrap();
    for hits in [0, 1] {
        let sandbox =
            Sandbox::new(SandboxSettings { cache_folder: Some(folder.path().into()), ..Default::default() });
        let function = sandbox.load(module("", ECHO).as_bytes(), &spec(json!({})), None).unwrap();
        assert_eq!(function.call_blocking(&true.into(), None).unwrap(), Value::from(true));
        assert_eq!(sandbox.cache_hits(), hits);
    }
}

#[test]
fn text_may_begin_with_a_byte_order_mark() {
    let function = load(&format!("\u{feff}{}", module("", ECHO)), json!({}));
    assert_eq!(function.call_blocking(&Value::Int(1), None).unwrap(), Value::Int(1));
}

#[test]
fn sandbox_finds_what_another_engine_has_compiled_for_it() {
    let code = br#"(module (memory (export "memory") 1)
        (func (export "alloc") (param i32) (result i32) (i32.const 0))
        (func (export "call") (param i32 i32) (result i64) (i64.const 0)))"#;
    let folder = tempfile::tempdir().unwrap();
    let sandbox =
        Sandbox::new(SandboxSettings { cache_folder: Some(folder.path().into()), ..Default::default() });
    for fuel in [None, Some(1)] {
        kailash_functions::sandbox::fill_cache(code, fuel.is_some(), Some(folder.path())).unwrap();
        sandbox.load(code, &spec(json!({ "fuel": fuel })), None).unwrap();
    }
    assert_eq!(sandbox.cache_hits(), 2);
}
