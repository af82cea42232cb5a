//! Rate limits of queues with several workers.

use std::time::{Duration, Instant};

use kailash_core::{Workflow, WorkflowBuilder, exec::NodeOptions, value, workflow::Params};
use kailash_runtime::{DistributedRuntime, Fleet};
use kailash_test_support::{redis::RedisServer, wait::wait_until};
use tokio::time::timeout;

use super::{
    effect_log::registry,
    environment::{FaultEnv, QUEUE},
    process::WorkerOptions,
};

/// The number of tasks in the queue with a limit.
const LIMITED_TASKS: usize = 200;

/// Builds a workflow of `count` independent nodes for `queue`.
fn independent_tasks(node: &str, queue: &str, count: usize, ms: i64) -> Workflow {
    let mut builder = WorkflowBuilder::new("many");
    for task in 0..count {
        builder.add_node(node, format!("task-{task}"), value!({ "ms": ms }));
        builder.options(NodeOptions { queue: Some(queue.into()), ..NodeOptions::default() });
    }
    builder.build(&registry()).expect("the workflow is valid")
}

/// Starts three workers that serve the queues `default` and `limited`, the latter with `limit`.
async fn fleet_with_limit(limit: &str) -> (FaultEnv, Fleet, DistributedRuntime) {
    let options = WorkerOptions { queues: "default,limited", ..WorkerOptions::default() };
    let mut env = FaultEnv::with(RedisServer::start(), 0, options);
    let fleet = Fleet::connect(&env.server.url(), "kailash").await.expect("the broker");
    fleet.limit("limited", Some(limit.parse().expect("a rate"))).await.expect("it is set");
    env.workers = (0..3).map(|_| env.worker()).collect();
    let runtime = env.runtime().await;
    wait_until("the driver knows all workers", || runtime.workers().len() == env.workers.len()).await;
    (env, fleet, runtime)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rate_limit_holds_across_workers() {
    const RATE: usize = 50;
    // The tasks of a tenth of a second may start as one burst.
    const BURST: usize = RATE / 10 + 1;
    let (env, fleet, runtime) = fleet_with_limit(&format!("{RATE}/s")).await;
    let workflow = independent_tasks("Count", "limited", LIMITED_TASKS, 1);
    let started = Instant::now();
    runtime.execute_async(&workflow, Params::new()).await.expect("it completes");
    let elapsed = started.elapsed();

    let records = env.effects.records();
    let start_times: Vec<Duration> =
        records.iter().filter(|record| record.phase == "begin").map(|record| record.at).collect();
    let in_a_second = |from: &Duration| {
        start_times.iter().filter(|at| (*from..*from + Duration::from_secs(1)).contains(at)).count()
    };
    let peak = start_times.iter().map(in_a_second).max().unwrap_or(0);
    let stats: String = env.server.query("INFO commandstats");
    let script_calls = stats
        .lines()
        .find_map(|line| line.strip_prefix("cmdstat_eval:calls=")?.split(',').next()?.parse::<f64>().ok());
    let script_rate =
        script_calls.expect("scripts were called") / elapsed.as_secs_f64() / env.workers.len() as f64;
    println!(
        "{LIMITED_TASKS} tasks at {RATE}/s took {elapsed:?}, at most {peak} per second; \
         {script_rate:.0} scripts per second and worker"
    );
    assert!(peak <= RATE + 2 * BURST, "{peak} tasks started in one second");
    let min_duration = Duration::from_secs_f64((LIMITED_TASKS - BURST) as f64 / RATE as f64);
    assert!(
        (min_duration.mul_f64(0.95)..min_duration * 2).contains(&elapsed),
        "took {elapsed:?}; the limit implies {min_duration:?}"
    );
    assert!(script_rate < 400.0, "no worker polls in a busy loop");
    fleet.limit("limited", None).await.expect("it is lifted");
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rate_limit_delays_no_other_queue_and_can_be_lifted() {
    // At this rate, either run would take several times the timeout.
    const LIMIT: &str = "1/s";
    const TIMEOUT: Duration = Duration::from_secs(40);
    let (env, fleet, runtime) = fleet_with_limit(LIMIT).await;
    let start_run = |workflow: &Workflow| runtime.start(workflow, Params::new()).expect("the run starts");
    let limited = start_run(&independent_tasks("Count", "limited", LIMITED_TASKS, 1));
    let unlimited = start_run(&independent_tasks("Keyed", "default", 600, 20));
    timeout(TIMEOUT, unlimited).await.expect("the other queue is not delayed").expect("it completes");

    let queues = fleet.queues().await.expect("queues are listed");
    let state = queues.iter().find(|queue| queue.name == "limited").expect("the queue exists");
    assert_eq!(state.limit, Some(LIMIT.parse().expect("a rate")));
    let held = env.workers.len() * env.options.concurrency;
    assert!(
        state.waiting > 0 && state.under_way as usize <= held,
        "tasks above the limit stay in the queue: {state:?}"
    );

    fleet.limit("limited", None).await.expect("it is lifted");
    timeout(TIMEOUT, limited).await.expect("the limit no longer applies").expect("it completes");
    assert_eq!(env.server.query::<u64>(&format!("XLEN {QUEUE}")), 0);
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reclaimed_tasks_count_against_the_rate_limit() {
    const TASKS: usize = 4;
    let options = WorkerOptions { queues: "limited", concurrency: TASKS, ..WorkerOptions::default() };
    let mut env = FaultEnv::with(RedisServer::start(), 0, options);
    let fleet = Fleet::connect(&env.server.url(), "kailash").await.expect("the broker");
    fleet.limit("limited", Some("2/s".parse().expect("a rate"))).await.expect("it is set");
    env.workers = vec![env.worker()];
    let runtime = env.runtime().await;
    // The tasks run until the test ends.
    let _running = runtime
        .start(&independent_tasks("Count", "limited", TASKS, 60_000), Params::new())
        .expect("the run starts");
    let first = env.workers[0].pid();
    wait_until("the worker has all tasks", || env.effects.in_flight(first).len() == TASKS).await;
    env.replace(0).kill();
    let second = env.workers[0].pid();
    wait_until("the next worker has all tasks", || env.effects.in_flight(second).len() == TASKS).await;
    let start_times: Vec<Duration> =
        env.effects.records().iter().filter(|record| record.pid == second).map(|record| record.at).collect();
    let elapsed = *start_times.last().expect("some") - start_times[0];
    println!("{TASKS} tasks at 2/s were reclaimed in {elapsed:?}");
    // Three steps of 0.5 s, minus a tolerance of one step and 0.2 s.
    assert!(elapsed >= Duration::from_millis(750), "{elapsed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reclaimed_tasks_precede_tasks_that_wait_for_the_rate_limit() {
    // Workers with spare capacity start each task as soon as the limit allows.
    let options = WorkerOptions { queues: "limited", concurrency: 16, ..WorkerOptions::default() };
    let mut env = FaultEnv::with(RedisServer::start(), 0, options);
    let fleet = Fleet::connect(&env.server.url(), "kailash").await.expect("the broker");
    fleet.limit("limited", Some("20/s".parse().expect("a rate"))).await.expect("it is set");
    env.workers = vec![env.worker(), env.worker()];
    let runtime = env.runtime().await;
    // The tasks run until the test ends.
    let _running = runtime
        .start(&independent_tasks("Count", "limited", 300, 300), Params::new())
        .expect("the run starts");
    let pid = env.workers[0].pid();
    wait_until("the worker has some tasks", || env.effects.in_flight(pid).len() >= 3).await;
    env.workers.remove(0).kill();
    let lost = env.effects.in_flight(pid);
    let started = Instant::now();
    let restarted = || {
        let records = env.effects.records().into_iter();
        records
            .filter(|record| record.pid != pid && record.phase == "begin" && lost.contains(&record.unit))
            .count()
    };
    wait_until("the other worker reclaims the tasks", || restarted() == lost.len()).await;
    let elapsed = started.elapsed();
    let waiting = env.server.query::<u64>("XLEN kailash:queue:limited");
    println!("{} tasks were reclaimed in {elapsed:?} while {waiting} waited", lost.len());
    assert!(
        lost.len() >= 2 && waiting > 100 && elapsed < Duration::from_secs(5),
        "{elapsed:?}, {waiting} left"
    );
}
