//! Each grant, denied and granted.

use std::{fs, path::Path};

use kailash_core::Value;
use kailash_functions::sandbox::WasmFunction;
use serde_json::json;

use crate::support::*;

/// Opens the path in its input below the first folder, and returns the file's content. Flag 1 creates the file.
fn file_opener(folder: &Path, flags: u8, writable: bool, timeout_seconds: f64) -> WasmFunction {
    let imports = r#"(import "wasi_snapshot_preview1" "path_open"
          (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))"#;
    let body = format!(
        "(if (call $open (i32.const 3) (i32.const 1) (local.get $ptr) (local.get $len) (i32.const {flags})
               (i64.const 2) (i64.const 0) (i32.const 0) (i32.const 0)) (then unreachable))
         (i32.store (i32.const 8) (i32.const 64)) (i32.store (i32.const 12) (i32.const 100))
         (drop (call $read (i32.load (i32.const 0)) (i32.const 8) (i32.const 1) (i32.const 16)))
         (call $pack (i32.const 64) (i32.load (i32.const 16)))"
    );
    let grants = json!({"folders": [{"path": folder, "mount": "/data", "writable": writable}]});
    load(&bytes_module(imports, &body), json!({"grants": grants, "timeout_seconds": timeout_seconds}))
}

#[test]
fn sample_reaches_exactly_what_is_granted() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("notes.txt"), "x").unwrap();
    for (fields, reached) in [
        (json!({}), 0_i64),
        (json!({"environment": {"UNIT": "C"}}), 1),
        (json!({"grants": {"clock": true}}), 2),
        (json!({"grants": {"folders": [{"path": folder.path(), "mount": "/data"}]}}), 4),
    ] {
        let output = load(&sample("reaches_out.wat"), fields).call_blocking(&Value::Null, None);
        assert_eq!(output.unwrap(), Value::from(reached));
    }
}

#[test]
fn environment_has_only_the_values_of_the_spec() {
    let imports =
        r#"(import "wasi_snapshot_preview1" "environ_get" (func $get (param i32 i32) (result i32)))"#;
    let body =
        "(drop (call $get (i32.const 0) (i32.const 2048))) (call $pack (i32.const 2048) (i32.const 9))";
    let function = load(&bytes_module(imports, body), json!({"environment": {"UNIT": "C"}}));
    assert_eq!(function.call_blocking(&Value::Null, None).unwrap(), Value::bytes("UNIT=C\0\0\0"));
}

#[test]
fn random_bytes_differ_also_without_the_grant() {
    let imports =
        r#"(import "wasi_snapshot_preview1" "random_get" (func $get (param i32 i32) (result i32)))"#;
    let body = "(drop (call $get (i32.const 0) (i32.const 32))) (call $pack (i32.const 0) (i32.const 32))";
    for random in [false, true] {
        let function = load(&bytes_module(imports, body), json!({"grants": {"random": random}}));
        let [first, second] = [(); 2].map(|()| function.call_blocking(&Value::Null, None).unwrap());
        assert_ne!(first, second);
    }
}

#[cfg(unix)]
#[tokio::test]
async fn folder_grant_ends_at_its_folder_and_its_permission() {
    let root = tempfile::tempdir().unwrap();
    let folder = root.path().join("granted");
    let outside = root.path().join("outside");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("inside"), "granted").unwrap();
    fs::write(&outside, "private").unwrap();
    std::os::unix::fs::symlink("../outside", folder.join("link")).unwrap();
    let reader = file_opener(&folder, 0, false, 30.0);
    assert_eq!(reader.call_with_state(&"inside".into(), None).await.unwrap(), Value::bytes("granted"));
    for path in ["../outside", "link", outside.to_str().unwrap()] {
        assert_eq!(reader.call_with_state(&path.into(), None).await.unwrap_err().code(), "function.failed");
    }
    for writable in [false, true] {
        let result = file_opener(&folder, 1, writable, 30.0).call_with_state(&"new".into(), None).await;
        assert_eq!((result.is_ok(), folder.join("new").exists()), (writable, writable));
    }
    fs::rename(&folder, root.path().join("moved")).unwrap();
    std::os::unix::fs::symlink(".", &folder).unwrap();
    assert_eq!(reader.call_with_state(&"outside".into(), None).await.unwrap_err().code(), "io.denied");
}

/// The test would not end if the blocked thread belonged to its runtime.
#[cfg(unix)]
#[tokio::test]
async fn opening_a_fifo_ends_at_the_timeout() {
    let folder = tempfile::tempdir().unwrap();
    assert!(std::process::Command::new("mkfifo").arg(folder.path().join("pipe")).status().unwrap().success());
    let function = file_opener(folder.path(), 0, false, 0.1);
    let input = Value::from("pipe");
    assert_eq!(function.call_with_state(&input, None).await.unwrap_err().code(), "function.timeout");
    assert_eq!(function.call_blocking(&input, None).unwrap_err().code(), "function.timeout");
}

#[tokio::test]
async fn http_reaches_only_granted_hosts() {
    let code = module(HTTP_IMPORT, FORWARD_HTTP);
    let (function, http) =
        load_with_http(&code, json!({"grants": {"hosts": ["api.test", "db.test:8443", "*.zone.test"]}}));
    let request =
        json!({"method": "POST", "url": "https://API.test/a", "headers": {"X-A": "1"}, "body": "hi"});
    let request = Value::from(request);
    let response = function.call_with_state(&request, None).await.unwrap();
    assert_eq!(response, Value::from(json!({"status": 201, "headers": {"x-a": "1"}, "body": "hi"})));
    for refused in [
        json!({"url": "https://other.test/"}),
        json!({"url": "https://db.test/"}),
        json!({"url": "https://api.test.other.test/"}),
        json!({"url": "https://api.test@other.test/"}),
        json!({"url": "https://api.test:1@other.test/"}),
        json!({"url": "https://other.test\\@api.test/"}),
        json!({"url": "https://other.test#api.test"}),
        json!({"url": "https://ozone.test/"}),
        json!({"url": "ftp://api.test/"}),
        json!({"url": "https://api.test/", "headers": {"Host": "other.test"}}),
        json!({"address": "https://api.test/"}),
    ] {
        let response = function.call_with_state(&refused.clone().into(), None).await.unwrap();
        assert!(response.get("error").is_some(), "{refused}");
    }
    assert_eq!(http.0.lock().unwrap().iter().map(|request| &request.method).collect::<Vec<_>>(), ["POST"]);

    let (function, http) = load_with_http(&code, json!({}));
    assert!(function.call_with_state(&request, None).await.unwrap().get("error").is_some());
    assert!(http.0.lock().unwrap().is_empty());
}

#[tokio::test]
async fn http_is_limited_in_time_and_number() {
    let fields = |timeout: f64| json!({"grants": {"hosts": ["api.test"]}, "timeout_seconds": timeout});
    let (function, _) = load_with_http(&module(HTTP_IMPORT, FORWARD_HTTP), fields(0.05));
    let error =
        function.call_with_state(&json!({"url": "http://api.test/slow"}).into(), None).await.unwrap_err();
    assert_eq!(error.code(), "function.timeout");

    let request = r#"(data (i32.const 0) "{\"url\":\"http://api.test\"}")"#;
    let body = "(loop $more (drop (call $http (i32.const 0) (i32.const 25)))
          (br_if $more (i32.ne (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 100))))
        (call $http (i32.const 0) (i32.const 25))";
    let (function, http) = load_with_http(&module(&format!("{HTTP_IMPORT} {request}"), body), fields(30.0));
    assert!(function.call_with_state(&Value::Null, None).await.unwrap().get("error").is_some());
    assert_eq!(http.0.lock().unwrap().len(), 100);
}
