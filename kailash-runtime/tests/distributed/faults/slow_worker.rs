//! A worker that is much slower than the others, and a driver that is much faster than all (R5).

use std::time::{Duration, Instant};

use kailash_core::{WorkflowBuilder, value, workflow::Params};
use kailash_runtime::{DistributedRuntime, Route, Settings};

use super::{
    effect_log::{registry, services},
    environment::{FaultEnv, QUEUE},
    process::WorkerOptions,
};

/// The total number of tasks, and the maximum number that the driver has in flight.
const TASKS: (usize, usize) = (1500, 200);
/// The factor by which the slow worker is slowed down.
const SLOWNESS: u32 = 100;
/// The time limit for all tasks. A slow worker that fetched an equal share would need more than a minute.
const MAX_DURATION: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_worker_does_not_delay_the_run_and_the_queue_stays_short() {
    let mut env = FaultEnv::with_workers(2);
    env.options = WorkerOptions { slowness: SLOWNESS, ..env.options };
    let slow = env.worker();
    let mut builder = WorkflowBuilder::new("many");
    for task in 0..TASKS.0 {
        builder.add_node("Count", format!("task-{task}"), value!({ "ms": 5 }));
    }
    let workflow = builder.build(&registry()).expect("the workflow is valid");
    let settings = Settings { max_concurrency: TASKS.1, ..Settings::default() };
    let url = env.server.url();
    let route = Route::default();
    let connecting = DistributedRuntime::with_settings(&url, &route, services(&env.effects), settings);
    let runtime = connecting.await.expect("the broker is reachable");
    let started = Instant::now();
    let running = tokio::spawn(async move { runtime.execute_async(&workflow, Params::new()).await });
    let mut longest = 0;
    while !running.is_finished() {
        longest = longest.max(env.server.query::<usize>(&format!("XLEN {QUEUE}")));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    running.await.expect("no panic").expect("the run completes");
    let elapsed = started.elapsed();
    let by_slow = env.effects.records().into_iter().filter(|record| record.pid == slow.pid()).count();
    println!(
        "{TASKS:?} tasks took {elapsed:?}; peak queue length: {longest}; records of the slow worker: {by_slow}"
    );
    assert!(by_slow > 0, "the slow worker took part");
    assert!((1..=TASKS.1).contains(&longest));
    assert!(elapsed < MAX_DURATION);
}
