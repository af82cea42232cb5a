//! Functions in WebAssembly.

use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::testing::{
    TestServer,
    functions::{deploy, invoke, send, start_rollout, wait_for},
};

const CONVERT: &str = include_str!("to_fahrenheit.wat");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_functions_do_not_disturb_a_good_one() {
    let data = tempfile::tempdir().unwrap();
    let host = TestServer::member(&data, "one", &[]).await;
    for (name, code, spec) in [
        ("convert", CONVERT, json!({})),
        ("loop", include_str!("loop_forever.wat"), json!({ "timeout_seconds": 300, "max_concurrent": 4 })),
        ("brief", include_str!("loop_forever.wat"), json!({ "timeout_seconds": 0.1 })),
        ("allocate", include_str!("allocate_without_end.wat"), json!({ "memory_mb": 8 })),
        ("recurse", include_str!("deep_recursion.wat"), json!({})),
    ] {
        assert_eq!(deploy(&host, name, code, json!({ "spec": spec })).await["state"], "completed");
    }

    // One call is refused. The other four do not end, and outnumber the host's threads.
    let calls = (0..5).map(|_| Box::pin(invoke(&host, "loop", json!([]))));
    let (refused, _, endless) = futures_util::future::select_all(calls).await;
    assert_eq!(refused["code"], "function.busy");
    for (name, code) in [("brief", "timeout"), ("allocate", "memory_limit"), ("recurse", "stack_limit")] {
        let (hostile, good) =
            tokio::join!(invoke(&host, name, json!([])), invoke(&host, "convert", json!([25])));
        assert_eq!(hostile["code"], format!("function.{code}"), "{hostile}");
        assert_eq!(good["output"], 77, "{good}");
    }
    drop(endless);
    host.stop_host().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn endless_loop_is_taken_back_before_its_calls_time_out() {
    let data = tempfile::tempdir().unwrap();
    let host = TestServer::member(&data, "one", &[]).await;
    assert_eq!(deploy(&host, "convert", CONVERT, json!({})).await["state"], "completed");
    for _ in 0..20 {
        assert_eq!(invoke(&host, "convert", json!([25])).await["output"], 77);
    }
    let path = "/rollouts/function/convert";
    let deployment =
        json!({"version": "loop", "spec": {"timeout_seconds": 300}, "rollout": {"deadline_s": 10}});
    start_rollout(&host, "convert", include_str!("loop_forever.wat"), deployment).await;
    wait_for(&host, path, |rollout| rollout["hosts"][0]["serving"] == "loop").await;
    let has_ended = |rollout: &Json| rollout["state"] == "completed" || rollout["state"] == "rolled_back";
    let rollout = tokio::select! {
        call = invoke(&host, "convert", json!([25])) => panic!("the call has ended: {call}"),
        rollout = wait_for(&host, path, has_ended) => rollout,
    };
    assert!(rollout["reason"].as_str().is_some_and(|reason| reason.contains("not ended")), "{rollout}");
    assert_eq!(invoke(&host, "convert", json!([25])).await["output"], 77);
    assert_eq!(send(&host, Method::GET, "/functions/convert", Json::Null).await.1["state"], "rolled_back");
    host.stop_host().await;
}
