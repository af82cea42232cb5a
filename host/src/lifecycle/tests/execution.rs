//! What `execute_async` of a host does beyond the conformance suite: its runs wait, count and survive.

use std::{
    sync::{Arc, Mutex, mpsc},
    time::Duration,
};

use kailash_core::{
    Registry, RunStatus, Value, WorkflowBuilder,
    exec::{MemoryBlobStore, MemoryRunLog},
    value,
    workflow::Params,
};
use kailash_edge::{
    monitor::alerts::{Alert, AlertFilter},
    warming::Warming,
};
use kailash_host_base::run_usage::RUN_FAILED;
use kailash_runtime::{Journal, Outcome, ParallelRuntime, RunError, RunSignal, Runtime, Settings};
use kailash_test_support::wait::Wait;
use tokio::task::JoinHandle;

use super::orders::{Orders, host_in, run_with};
use crate::lifecycle::Host;

fn amount(amount: u32) -> Params {
    Params::new().at("charge.item", amount)
}

fn spawn_order(host: &Host, orders: &Orders) -> JoinHandle<Outcome> {
    let host = host.clone();
    let workflow = orders.workflow.clone();
    tokio::spawn(async move { host.execute_async(&workflow, amount(5)).await })
}

#[tokio::test(flavor = "multi_thread")]
async fn run_that_waits_for_a_timer_returns_its_result() {
    let folder = tempfile::tempdir().unwrap();
    let host = host_in(&folder, "a").start().await.unwrap();
    let orders = Orders::after("Delay", value!({"seconds": 0.05}));

    let (results, _) = host.execute_async(&orders.workflow, amount(5)).await.unwrap();

    assert_eq!(results.read::<u32>("charge").unwrap(), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_runs_hold_no_permit() {
    let folder = tempfile::tempdir().unwrap();
    let host = host_in(&folder, "a").configure(|config| config.runs.max_running = 1).start().await.unwrap();
    let orders = Orders::with_approval();
    let waiting = spawn_order(&host, &orders);
    let run = run_with(&host, RunStatus::Suspended).await;
    let _handle = host.start(&orders.workflow, amount(5)).unwrap();

    let quick = Orders::after("Template", value!({"template": "now"}));
    host.execute_async(&quick.workflow, amount(1)).await.unwrap();
    host.runs.signal(run, RunSignal::new("approve", Value::Null)).await.unwrap();

    waiting.await.unwrap().unwrap();
    assert_eq!(orders.charges(), 1, "the run kept its own function");
    assert_eq!(quick.charges(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_future_cancels_a_suspended_run_for_good() {
    let folder = tempfile::tempdir().unwrap();
    let host = host_in(&folder, "a").start().await.unwrap();
    let orders = Orders::with_approval();
    let caller = spawn_order(&host, &orders);
    let run = run_with(&host, RunStatus::Suspended).await;

    caller.abort();
    assert!(caller.await.unwrap_err().is_cancelled());
    // The signal may reach the run before the task that cancels it.
    drop(host.runs.signal(run, RunSignal::new("approve", Value::Null)).await);
    run_with(&host, RunStatus::Cancelled).await;
    host.stop().await;
    drop(host);

    let host = host_in(&folder, "a").workflow(&orders.workflow).start().await.unwrap();
    assert_eq!(host.runs.summary(run).unwrap().status, RunStatus::Cancelled);
    assert_eq!(orders.charges(), 0);
}

#[tokio::test]
async fn timeout_fires_while_a_function_blocks() {
    let folder = tempfile::tempdir().unwrap();
    let host = host_in(&folder, "a").start().await.unwrap();
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    let mut registry = Registry::new();
    registry
        .function("Block", move |is_slow: bool| is_slow && released.lock().unwrap().recv().is_ok())
        .unwrap();
    let workflow = WorkflowBuilder::new("block").add_node("Block", "block", ()).build(&registry).unwrap();
    // A runtime may run a function inline once it has proved quick.
    for _ in 0..50 {
        host.execute_async(&workflow, Params::new().at("block.item", false)).await.unwrap();
    }

    let slow = host.execute_async(&workflow, Params::new().at("block.item", true));
    assert!(tokio::time::timeout(Duration::from_millis(20), slow).await.is_err());

    run_with(&host, RunStatus::Cancelled).await;
    drop(release);
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_releases_the_caller_and_cancels_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let host = host_in(&folder, "a").start().await.unwrap();
    let orders = Orders::with_approval();
    let caller = spawn_order(&host, &orders);
    let run = run_with(&host, RunStatus::Suspended).await;

    host.stop().await;
    assert!(matches!(caller.await.unwrap(), Err(RunError::Suspended { .. })));
    drop(host);

    let host = host_in(&folder, "a").workflow(&orders.workflow).start().await.unwrap();
    host.runs.signal(run, RunSignal::new("approve", Value::Null)).await.unwrap();
    run_with(&host, RunStatus::Completed).await;
    assert_eq!(orders.charges(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_lets_an_active_run_finish() {
    let folder = tempfile::tempdir().unwrap();
    let host = host_in(&folder, "a").start().await.unwrap();
    let orders = Orders::with_approval();
    let handle = host.start(&orders.workflow, amount(5)).unwrap();
    run_with(&host, RunStatus::Running).await;

    let approve = async {
        Wait::new("the drain").every_ms(5).until(async || host.runs.is_draining()).await;
        handle.control().signal("approve", ()).await.unwrap();
    };
    let stop = async {
        host.stop().await;
        assert_eq!(orders.charges(), 1);
    };
    tokio::join!(approve, stop);
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_count_under_their_name_in_metrics_alerts_and_warming() {
    let folder = tempfile::tempdir().unwrap();
    let host = host_in(&folder, "a").start().await.unwrap();
    let orders = Orders::after("Template", value!({"template": "now"}));

    host.execute_async(&orders.workflow, amount(5)).await.unwrap();
    let failed = host.execute_async(&orders.workflow, amount(0)).await.unwrap_err();

    assert!(failed.partial().unwrap().read::<String>("first").is_ok());
    let metrics = host.metrics.text().await.unwrap();
    assert!(metrics.contains(r#"kailash_runs_total{workflow="order",status="completed"} 1"#), "{metrics}");
    let is_of_order = |alert: &Alert| RUN_FAILED.subject_of(alert) == Some("order");
    assert!(
        host.monitoring
            .with(|monitor, _| monitor.get_alerts(&AlertFilter::default()).into_iter().any(is_of_order))
    );
    let warming = host.services().get::<Warming>().cloned().unwrap();
    Wait::new("two uses").every_ms(5).until(async || warming.metrics().patterns_total == 2).await;
    assert!(host.workflows.names().is_empty(), "no client of the HTTP API can start it");
}

#[tokio::test(flavor = "multi_thread")]
async fn runtime_of_the_program_gets_the_services_of_the_host() {
    let folder = tempfile::tempdir().unwrap();
    let host = host_in(&folder, "edge-7").service(7_u32).start().await.unwrap();
    let mut builder = WorkflowBuilder::new("elect");
    builder.add_node("EdgeCoordination", "elect", value!({"operation": "elect_leader"}));
    let workflow = builder.build(&kailash_nodes::catalog()).unwrap();

    let (results, _) =
        ParallelRuntime::new(host.services()).execute_async(&workflow, Params::new()).await.unwrap();

    assert_eq!(results.read::<String>("elect.leader").unwrap(), "edge-7");
    assert_eq!(host.services().get::<u32>(), Some(&7));
}

#[tokio::test]
async fn second_journal_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let journal = Journal::new(Arc::new(MemoryRunLog::default()), Arc::new(MemoryBlobStore::default()));
    let settings = Settings { journal: Some(journal), ..Settings::default() };

    let started = host_in(&folder, "a").settings(settings).start().await;

    assert_eq!(started.err().unwrap().code(), "settings.journal");
}
