//! Functions in WebAssembly.

use serde_json::json;

use super::{check_quick_start, deploy, invoke};
use crate::cluster::ClusterMember;

const CONVERT: &str = include_str!("to_fahrenheit.wat");

#[tokio::test(flavor = "multi_thread")]
async fn webassembly_function_is_served_by_three_hosts() {
    check_quick_start("convert.wat", CONVERT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_functions_do_not_disturb_a_good_one() {
    let data = tempfile::tempdir().unwrap();
    let host = ClusterMember::start(&data, "one", &[]).await;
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
