//! A placed task finds another worker when the only one with its profile is lost.

use std::{future::pending, sync::Arc, time::Duration};

use kailash_core::{Registry, Services, WorkflowBuilder, from_value, value, workflow::Params};
use kailash_runtime::{DistributedRuntime, Fleet, RunError, Worker, WorkerProfile, WorkerSettings};
use kailash_test_support::{
    redis::RedisServer,
    wait::{Wait, wait_until},
};
use tokio::{
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    task::JoinHandle,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

/// The only worker on which a node ends. On any other, it runs until that worker is lost.
const SOUND: &str = "sound";

/// The workers of one site, which differ in the label `machine`.
struct Site {
    server: RedisServer,
    runtime: DistributedRuntime,
    report_start: UnboundedSender<&'static str>,
    /// The machine of each node that has started.
    starts: UnboundedReceiver<&'static str>,
}

impl Site {
    async fn new() -> Self {
        let server = RedisServer::start();
        let runtime =
            DistributedRuntime::connect(&server.url(), Services::default()).await.expect("a driver");
        let (report_start, starts) = unbounded_channel();
        Self { server, runtime, report_start, starts }
    }

    /// Returns the node types `Read`, which is pure, and `Write`, which has side effects. Both return `machine`.
    fn registry(&self, machine: &'static str) -> Registry {
        let report_start = self.report_start.clone();
        let work = move || async move {
            report_start.send(machine).expect("the test listens");
            if machine != SOUND {
                pending::<()>().await;
            }
            machine
        };

        let mut registry = Registry::new();
        registry.function("Read", work.clone()).expect("a new type").pure();
        registry.function("Write", work).expect("a new type");
        registry
    }

    async fn start_worker(&self, machine: &'static str) -> JoinHandle<kailash_core::Result<()>> {
        let mut profile = WorkerProfile::default();
        profile.labels.insert("site".to_owned(), "berlin".to_owned());
        profile.labels.insert("machine".to_owned(), machine.to_owned());
        let settings =
            WorkerSettings { host: machine.to_owned(), lease: Duration::from_secs(1), ..Default::default() };
        let settings = settings.with_profile(&profile).expect("valid labels");

        let registry = Arc::new(self.registry(machine));
        let worker = Worker::connect(&self.server.url(), settings, registry, Services::default()).await;
        let running = tokio::spawn(worker.expect("a worker").run(CancellationToken::new()));
        let is_listed = || self.runtime.workers().iter().any(|worker| worker.host == machine);
        wait_until("the driver lists the worker", is_listed).await;
        running
    }

    /// Starts a run of one node that may run anywhere at the site. Its result is the machine that has run it.
    fn start_run(&self, node_type: &str) -> JoinHandle<Result<String, RunError>> {
        let rules = from_value(&value!({"labels": {"site": "berlin"}})).expect("rules");
        let mut builder = WorkflowBuilder::new("placed");
        builder.add_node(node_type, "work", ()).place("work", rules);
        let workflow = builder.build(&self.registry("driver")).expect("a workflow");

        let runtime = self.runtime.clone();
        tokio::spawn(async move {
            let (results, _) = runtime.execute_async(&workflow, Params::new()).await?;
            Ok(results.read("work.result").expect("a result"))
        })
    }

    /// Waits until a queue holds a task. On a very slow machine, the driver may run out of workers first.
    async fn wait_for_sent_task(&self) {
        let fleet = Fleet::connect(&self.server.url(), "kailash").await.expect("the broker");
        let is_sent = async || {
            let queues = fleet.queues().await.expect("queues");
            queues.iter().any(|queue| queue.waiting + queue.under_way > 0)
                || self.runtime.workers().is_empty()
        };
        Wait::new("the task is sent").until(is_sent).await;
    }
}

async fn outcome_of(run: JoinHandle<Result<String, RunError>>) -> Result<String, RunError> {
    timeout(Duration::from_secs(120), run).await.expect("the run ends").expect("no panic")
}

#[tokio::test(flavor = "multi_thread")]
async fn pure_node_runs_again_on_a_worker_with_other_labels() {
    let mut site = Site::new().await;
    let lost = site.start_worker("lost").await;
    let run = site.start_run("Read");
    assert_eq!(site.starts.recv().await, Some("lost"));

    lost.abort();
    site.start_worker(SOUND).await;

    assert_eq!(outcome_of(run).await.expect("the run completes"), SOUND);
}

#[tokio::test(flavor = "multi_thread")]
async fn side_effect_that_has_started_is_in_doubt_and_not_repeated() {
    let mut site = Site::new().await;
    let lost = site.start_worker("lost").await;
    let run = site.start_run("Write");
    assert_eq!(site.starts.recv().await, Some("lost"));

    lost.abort();
    site.start_worker(SOUND).await;

    let failure = outcome_of(run).await.expect_err("the run fails");
    assert_eq!(failure.errors()[0].error.code(), "task.in_doubt");
    assert!(site.starts.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn side_effect_that_was_sent_to_a_lost_worker_happens_once_on_another() {
    let mut site = Site::new().await;
    let lost = site.start_worker("lost").await;
    lost.abort();
    lost.await.expect_err("the worker is aborted");
    // The driver lists the lost worker for three more leases, and sends it the task.
    let run = site.start_run("Write");
    site.wait_for_sent_task().await;

    site.start_worker(SOUND).await;

    assert_eq!(outcome_of(run).await.expect("the run completes"), SOUND);
    assert_eq!(site.starts.recv().await, Some(SOUND));
    assert!(site.starts.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn task_that_outlives_three_workers_goes_to_no_fourth() {
    let mut site = Site::new().await;
    let run = site.start_run("Read");
    for machine in ["first", "second", "third"] {
        let worker = site.start_worker(machine).await;
        assert_eq!(site.starts.recv().await, Some(machine));
        worker.abort();
    }

    site.start_worker(SOUND).await;

    let failure = outcome_of(run).await.expect_err("the run fails");
    assert_eq!(failure.errors()[0].error.code(), "task.poison");
}
