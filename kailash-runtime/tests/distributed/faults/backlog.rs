//! A backlog of tasks that accumulated while no worker was running.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use kailash_core::{
    Value, Workflow, WorkflowBuilder,
    exec::{NodeOptions, Priority, PriorityScheduler},
    value,
    workflow::Params,
};
use kailash_runtime::{Runtime, StartOptions};
use kailash_test_support::{redis::RedisServer, wait::wait_until};

use super::{
    effect_log::{EffectRecord, registry},
    environment::{FaultEnv, QUEUE},
    process::{ChildProcess, WorkerOptions},
};

/// The number of tasks that wait when the workers start, and the size of each in bytes.
const TASKS: (usize, usize) = (3000, 20_000);
const CONCURRENCY: usize = 4;
/// The memory limit of a worker, in MB. A worker that fetched all tasks would need 60 MB more than usual.
const MAX_MEMORY_MB: u64 = 50;

/// Builds a workflow of `count` independent nodes that take 5 ms each.
fn independent_tasks(node: &str, count: usize, priority: Option<Priority>) -> Workflow {
    let mut builder = WorkflowBuilder::new("many");
    for task in 0..count {
        builder.add_node(node, format!("task-{task}"), value!({ "ms": 5 }));
        builder.options(NodeOptions { priority, ..NodeOptions::default() });
    }
    builder.build(&registry()).expect("the workflow is valid")
}

/// Returns the peak number of tasks in flight for each process.
fn peak_concurrency(records: &[EffectRecord]) -> HashMap<u32, usize> {
    let mut current = HashMap::<u32, usize>::new();
    let mut peak = HashMap::<u32, usize>::new();
    for record in records {
        let current = current.entry(record.pid).or_default();
        match &*record.phase {
            "begin" => *current += 1,
            "end" => *current -= 1,
            _ => {}
        }
        let peak = peak.entry(record.pid).or_default();
        *peak = (*peak).max(*current);
    }
    peak
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_fetch_a_large_backlog_within_their_capacity_and_by_priority() {
    let options = WorkerOptions { concurrency: CONCURRENCY, ..WorkerOptions::default() };
    let mut env = FaultEnv::with(RedisServer::start(), 0, options);
    let runtime = env.runtime().await;
    let start_run = |workflow: &Workflow, priority: Priority, bytes: usize| {
        let mut params = Params::new();
        params.set_everywhere("x", Value::bytes(vec![7; bytes]));
        let start = StartOptions { priority, ..StartOptions::default() };
        runtime.start_with(workflow, params, start).expect("it waits for workers")
    };
    let waiting = async |count: usize| {
        let commands = ["", ":high", ":low"].map(|suffix| format!("XLEN {QUEUE}{suffix}"));
        wait_until("tasks wait", || {
            commands.iter().map(|command| env.server.query::<usize>(command)).sum::<usize>() == count
        })
        .await;
    };
    let bulk = start_run(&independent_tasks("Count", TASKS.0, None), Priority::Low, TASKS.1);
    waiting(TASKS.0).await;
    // High-priority nodes in a low-priority run.
    let urgent = start_run(&independent_tasks("Keyed", 200, Some(Priority::High)), Priority::Low, 1);
    waiting(TASKS.0 + 200).await;

    env.workers = vec![env.worker(), env.worker()];
    urgent.await.expect("it completes");
    let records = env.effects.records();
    let starts: Vec<&EffectRecord> = records.iter().filter(|record| record.phase == "begin").collect();
    let last = starts.iter().rposition(|record| record.node == "Keyed").expect("they have started");
    let before = starts[..last].iter().filter(|record| record.node == "Count").count();
    println!("{before} other tasks started before the last of 200 high-priority tasks");
    assert!(
        (1..=3 * 200 / PriorityScheduler::STARVATION_LIMIT).contains(&before),
        "some low-priority tasks start, but only a few"
    );

    let mut memory = 0;
    let ending = tokio::spawn(async move { bulk.await });
    while !ending.is_finished() {
        memory = env.workers.iter().map(ChildProcess::resident_mb).max().max(Some(memory)).unwrap_or(0);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    ending.await.expect("no panic").expect("it completes");
    let peak = peak_concurrency(&env.effects.records());
    println!("peak tasks in flight: {peak:?}; memory of a worker: {memory} MB");
    assert!(peak.len() == 2 && peak.values().all(|peak| *peak <= CONCURRENCY), "{peak:?}");
    assert!(memory <= MAX_MEMORY_MB, "{memory} MB");
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incompatible_worker_does_not_delay_tasks_for_a_compatible_one() {
    const TASKS: usize = 400;
    let mut env =
        FaultEnv::with(RedisServer::start(), 0, WorkerOptions { edition: 2, ..WorkerOptions::default() });
    let runtime = env.runtime().await;
    let running = runtime
        .start(&independent_tasks("Edition", TASKS, None), Params::new())
        .expect("it waits for workers");
    wait_until("tasks wait", || env.server.query::<usize>(&format!("XLEN {QUEUE}")) == TASKS).await;
    env.server.query::<String>(&format!("XGROUP CREATE {QUEUE} workers 0"));
    env.workers.push(env.worker());
    let command = format!("XPENDING {QUEUE} workers - + {TASKS} nobody");
    let declined = || env.server.query::<Vec<redis::Value>>(&command).len();
    wait_until("the worker has declined many of them", || declined() >= TASKS / 3).await;
    let declined = declined();
    let started = Instant::now();
    env.options = WorkerOptions { edition: 1, ..env.options };
    env.workers.push(env.worker());
    running.await.expect("it completes");
    println!("{TASKS} tasks, of which {declined} had been declined, took {:?}", started.elapsed());
    assert!(started.elapsed() < Duration::from_secs(5), "they are 0.5 s of work");
}
