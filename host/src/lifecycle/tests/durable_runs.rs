//! Runs that a program submits under its own ids.

use std::collections::HashMap;

use futures_util::FutureExt;
use kailash_core::{ErrorKind, RunStatus, value, workflow::Params};
use kailash_runtime::RunError;
use kailash_test_support::wait::Wait;

use super::orders::{Orders, host_in, run_with};

#[tokio::test(flavor = "multi_thread")]
async fn run_is_found_by_its_id_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let before = Orders::with_approval();
    let host = host_in(&folder, "a").workflow(&before.workflow).start().await.unwrap();
    let submitted = host.submit("order", "o-17", value!({"charge": {"item": 5}})).await.unwrap();
    run_with(&host, RunStatus::Suspended).await;
    assert!(submitted.result().now_or_never().is_none(), "a dropped wait cancels nothing");
    host.stop().await;
    assert!(matches!(submitted.result().await, Err(RunError::Suspended { .. })));
    drop((host, submitted));

    let after = Orders::with_approval();
    let host = host_in(&folder, "a").workflow(&after.workflow).start().await.unwrap();
    let run = host.run("order", "o-17").await.unwrap();
    let (results, ()) = tokio::join!(run.result(), async { run.signal("approve", ()).await.unwrap() });

    assert_eq!(results.unwrap().read::<u32>("charge").unwrap(), 5);
    assert_eq!(after.charges(), 1);
    assert_eq!(host.unusable_files(), 0);
    assert_eq!(host.workflows.versions("order").unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn open_run_keeps_its_document_when_the_program_changes() {
    let folder = tempfile::tempdir().unwrap();
    let host = host_in(&folder, "a").workflow(&Orders::with_approval().workflow).start().await.unwrap();
    host.submit("order", "o-17", value!({"charge": {"item": 5}})).await.unwrap();
    run_with(&host, RunStatus::Suspended).await;
    host.stop().await;
    drop(host);

    let changed = Orders::after("SignalWait", value!({"signal_name": "confirm"}));
    let host = host_in(&folder, "a").workflow(&changed.workflow).start().await.unwrap();
    let run = host.run("order", "o-17").await.unwrap();
    run.signal("approve", ()).await.unwrap();

    run.result().await.unwrap();
    assert_eq!(changed.charges(), 1);
    assert_eq!(host.unusable_files(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn id_starts_one_run() {
    let folder = tempfile::tempdir().unwrap();
    let orders = Orders::after("Template", value!({"template": "now"}));
    let host = host_in(&folder, "a").workflow(&orders.workflow).start().await.unwrap();
    let inputs = |amount: u32| {
        let unordered: HashMap<_, _> = (0..20).map(|n| (n.to_string(), n)).collect();
        serde_json::json!({"charge": {"item": amount}, "first": {"item": unordered}})
    };

    let first = host.submit("order", "o-17", &inputs(5)).await.unwrap();
    first.result().await.unwrap();
    let again = host.submit("order", "o-17", &inputs(5)).await.unwrap();
    let other = host.submit("order", "o-17", &inputs(6)).await.unwrap_err();

    assert_eq!(again.id(), first.id());
    assert_eq!(again.result().await.unwrap().read::<u32>("charge").unwrap(), 5);
    assert_eq!(other.kind(), ErrorKind::Conflict);
    assert!(other.message().starts_with("order `o-17`: "), "{other}");
    assert_eq!(orders.charges(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn signal_with_an_id_can_be_repeated() {
    let folder = tempfile::tempdir().unwrap();
    let host = host_in(&folder, "a").workflow(&Orders::with_approval().workflow).start().await.unwrap();
    let run = host.submit("order", "o-17", value!({"charge": {"item": 5}})).await.unwrap();
    let unordered = || (0..20).map(|n| (n.to_string(), n)).collect::<HashMap<_, _>>();

    run.signal_once("click-1", "approve", &unordered()).await.unwrap();
    run.result().await.unwrap();

    run.signal_once("click-1", "approve", &unordered()).await.expect("it repeats the first");
    assert_eq!(run.signal_once("click-1", "approve", ()).await.unwrap_err().code(), "signal.key");
    assert_eq!(run.signal_once("click-2", "approve", ()).await.unwrap_err().code(), "run.ended");
}

#[tokio::test(flavor = "multi_thread")]
async fn cancellation_reaches_those_who_wait() {
    let folder = tempfile::tempdir().unwrap();
    let orders = Orders::with_approval();
    let host = host_in(&folder, "a").workflow(&orders.workflow).start().await.unwrap();
    let run = host.submit("order", "o-17", value!({"charge": {"item": 5}})).await.unwrap();

    let (result, ()) = tokio::join!(run.result(), async { run.cancel().await.unwrap() });

    assert_eq!(result.unwrap_err().kind(), ErrorKind::Cancelled);
    assert_eq!(run.status().unwrap(), RunStatus::Cancelled);
    let late = run.signal("approve", ()).await.unwrap_err();
    assert!(late.message().starts_with("order `o-17`: "), "{late}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_requests_are_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let host = host_in(&folder, "a").workflow(&Orders::with_approval().workflow).start().await.unwrap();

    assert_eq!(host.run("order", "o-1").await.unwrap_err().code(), "run.unknown");
    assert_eq!(host.submit("ordr", "o-1", ()).await.unwrap_err().code(), "workflow.unknown");
    assert_eq!(host.submit("order", "", ()).await.unwrap_err().code(), "submit.key");
    assert_eq!(host.submit("order", "o-1", 5).await.unwrap_err().code(), "submit.inputs");
    assert_eq!(host.submit("order", "o-1", ()).await.unwrap_err().code(), "input.missing");
    host.submit("order", "o-1", value!({"charge": {"item": 5}})).await.expect("the id is still free");
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_busy_service_do_not_push_out_a_submitted_one() {
    let folder = tempfile::tempdir().unwrap();
    let orders = Orders::after("Template", value!({"template": "now"}));
    let builder = || host_in(&folder, "a").workflow(&orders.workflow);
    let host = builder().start().await.unwrap();
    host.submit("order", "o-17", value!({"charge": {"item": 5}})).await.unwrap().result().await.unwrap();
    for _ in 0..5 {
        host.execute_async(&orders.workflow, Params::new().at("charge.item", 1)).await.unwrap();
    }
    host.stop().await;
    drop(host);

    let host = builder().configure(|config| config.journal.keep_runs = 2).start().await.unwrap();
    Wait::new("the retention").every_ms(5).until(async || host.runs.count(RunStatus::Completed) == 2).await;

    host.run("order", "o-17").await.unwrap();
}
