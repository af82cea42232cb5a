//! One call cannot see or stall another.

use std::{pin::pin, sync::Arc};

use kailash_core::Value;
use kailash_functions::{
    EdgeFunction,
    sandbox::{Sandbox, SandboxSettings},
};
use serde_json::json;
use wasmtime_wasi::runtime::poll_noop;

use crate::support::*;

#[test]
fn instance_sees_nothing_of_the_previous_one_in_its_slot() {
    let sandbox = Sandbox::new(SandboxSettings { max_instances: 1, ..Default::default() });
    // Returns its memory, which is larger than the part that stays resident, or fills it.
    let code = |fill: &str| {
        let body = format!(
            "(drop (memory.grow (i32.const 31))) {fill} (call $pack (i32.const 0) (i32.const 0x200000))"
        );
        sandbox.load(bytes_module("", &body).as_bytes(), &spec(json!({})), None).unwrap()
    };
    let writer = code("(memory.fill (i32.const 0) (i32.const 7) (i32.const 0x200000))");
    let reader = code("");
    for (function, byte) in [(&writer, 7), (&reader, 0), (&writer, 7), (&reader, 0)] {
        let memory = function.call_blocking(&"".into(), None).unwrap();
        assert!(memory.as_bytes().unwrap()[..] == vec![byte; 2 << 20][..], "a byte is not {byte}");
    }
}

/// The executor has one thread, so a hostile call that kept it would hang the test.
#[tokio::test]
async fn neighbour_answers_while_hostile_calls_run() {
    for code in [module("", LOOP), module(SLEEP_IMPORT, LOOP), module(SLEEP_IMPORT, &sleep(3_600_000))] {
        let runtime = Arc::new(deploy(&code, json!({"timeout_seconds": 3600, "max_concurrent": 4})));
        runtime
            .deploy(EdgeFunction::new(spec(json!({"id": "echo"})), load(&module("", ECHO), json!({}))))
            .unwrap();
        let start = |_| {
            let runtime = Arc::clone(&runtime);
            tokio::spawn(async move { runtime.invoke("f", Value::Null).await })
        };
        let hostile: Vec<_> = (0..4).map(start).collect();
        while runtime.get("f").unwrap().active_calls() < 4 {
            tokio::task::yield_now().await;
        }
        for number in 0..100_i64 {
            assert_eq!(runtime.invoke("f", Value::Null).await.unwrap_err().code(), "function.busy");
            assert_eq!(runtime.invoke("echo", number.into()).await.unwrap(), Value::from(number));
        }
        for call in hostile {
            call.abort();
            assert!(call.await.unwrap_err().is_cancelled());
        }
    }
}

#[tokio::test]
async fn storm_is_refused_and_dropped_calls_free_their_instances() {
    let sandbox = Sandbox::new(SandboxSettings { max_instances: 3, ..Default::default() });
    let load = |body| {
        let spec = spec(json!({"timeout_seconds": 3600, "max_concurrent": 2}));
        sandbox.load(module("", body).as_bytes(), &spec, None).unwrap()
    };
    let first = load(LOOP);
    let second = load(LOOP);
    let echo = load(ECHO);
    let input = Value::Null;
    let mut running = Vec::new();
    for function in [&first, &first, &second] {
        assert!(echo.call_blocking(&input, None).is_ok());
        let mut call = Box::pin(function.call_with_state(&input, None));
        assert!(poll_noop(call.as_mut()).is_none());
        running.push(call);
    }
    for (function, setting) in [(&first, "max_concurrent"), (&echo, "max_instances")] {
        for _ in 0..1000 {
            let error = poll_noop(pin!(function.call_with_state(&input, None))).unwrap().unwrap_err();
            assert!(error.code() == "function.busy" && error.hint().unwrap().contains(setting), "{error}");
        }
    }
    drop(running);
    let recovery = async {
        while echo.call_blocking(&input, None).is_err() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), recovery).await.unwrap();
}

#[tokio::test]
async fn storms_of_several_functions_leave_instances_for_another() {
    let sandbox = Sandbox::new(SandboxSettings { max_instances: 32, ..Default::default() });
    let spec = spec(json!({"timeout_seconds": 3600}));
    let load = |code: String| sandbox.load(code.as_bytes(), &spec, None).unwrap();
    let storms = [(); 3].map(|()| load(module(SLEEP_IMPORT, &sleep(3_600_000))));
    let echo = load(module("", ECHO));
    let input = Value::Null;
    let mut running = Vec::new();
    for function in storms.iter().cycle().take(3 * 32) {
        let mut call = Box::pin(function.call_with_state(&input, None));
        match poll_noop(call.as_mut()) {
            None => running.push(call),
            Some(refused) => assert_eq!(refused.unwrap_err().code(), "function.busy"),
        }
    }
    assert_eq!(running.len(), 30);
    assert_eq!(echo.call_blocking(&input, None).unwrap(), input);
}
