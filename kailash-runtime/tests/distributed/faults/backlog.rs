//! Tasks that piled up while no worker was there.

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

use super::{
    process::{Process, Told},
    site::{QUEUE, Site, until},
    world::{Deed, registry},
};
use crate::server::Server;

/// How many tasks wait when the workers come, how many bytes each has, and how many of them a worker may run at a time.
const TASKS: (usize, usize) = (3000, 20_000);
const CONCURRENCY: usize = 4;
/// How much memory a worker may take, in MB: one that took all tasks would need 60 more than others.
const MEMORY: u64 = 50;

/// `count` nodes that do not wait for each other, each of which takes 5 ms.
fn many(node: &str, count: usize, priority: Option<Priority>) -> Workflow {
    let mut builder = WorkflowBuilder::new("many");
    for task in 0..count {
        builder.add_node(node, format!("task-{task}"), value!({ "ms": 5 }));
        builder.options(NodeOptions { priority, ..NodeOptions::default() });
    }
    builder.build(&registry()).expect("the workflow is sound")
}

/// How many tasks each process had under way at most.
fn most_at_a_time(deeds: &[Deed]) -> HashMap<u32, usize> {
    let (mut now, mut most) = (HashMap::<u32, usize>::new(), HashMap::<u32, usize>::new());
    for deed in deeds {
        let now = now.entry(deed.pid).or_default();
        match &*deed.what {
            "begin" => *now += 1,
            "end" => *now -= 1,
            _ => {}
        }
        let most = most.entry(deed.pid).or_default();
        *most = (*most).max(*now);
    }
    most
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_that_find_thousands_of_tasks_take_no_more_than_they_can_do_and_what_is_urgent_first() {
    let told = Told { concurrency: CONCURRENCY, ..Told::default() };
    let mut site = Site::with(Server::start(), 0, told);
    let runtime = site.runtime().await;
    let begin = |workflow: &Workflow, priority: Priority, bytes: usize| {
        let mut params = Params::new();
        params.set_everywhere("x", Value::bytes(vec![7; bytes]));
        let start = StartOptions { priority, ..StartOptions::default() };
        runtime.start_with(workflow, params, start).expect("it waits for workers")
    };
    let waiting = async |count: usize| {
        let lines = ["", ":high", ":low"].map(|line| format!("XLEN {QUEUE}{line}"));
        until("tasks wait", || {
            lines.iter().map(|line| site.server.ask::<usize>(line)).sum::<usize>() == count
        })
        .await;
    };
    let late = begin(&many("Count", TASKS.0, None), Priority::Low, TASKS.1);
    waiting(TASKS.0).await;
    // Of a run that is not urgent, nodes that are.
    let urgent = begin(&many("Keyed", 200, Some(Priority::High)), Priority::Low, 1);
    waiting(TASKS.0 + 200).await;

    site.workers = vec![site.worker(), site.worker()];
    urgent.await.expect("it completes");
    let deeds = site.world.deeds();
    let begun: Vec<&Deed> = deeds.iter().filter(|deed| deed.what == "begin").collect();
    let last = begun.iter().rposition(|deed| deed.node == "Keyed").expect("they were begun");
    let before = begun[..last].iter().filter(|deed| deed.node == "Count").count();
    println!("before the last of 200 urgent tasks {before} others were begun");
    assert!((1..=3 * 200 / PriorityScheduler::STARVATION_LIMIT).contains(&before), "some, and few");

    let mut memory = 0;
    let ending = tokio::spawn(async move { late.await });
    while !ending.is_finished() {
        memory = site.workers.iter().map(Process::resident_mb).max().max(Some(memory)).unwrap_or(0);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    ending.await.expect("no panic").expect("it completes");
    let most = most_at_a_time(&site.world.deeds());
    println!("tasks under way at most: {most:?}; memory of a worker: {memory} MB");
    assert!(most.len() == 2 && most.values().all(|most| *most <= CONCURRENCY), "{most:?}");
    assert!(memory <= MEMORY, "{memory} MB");
    site.clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_that_can_do_none_of_the_tasks_does_not_hold_them_up_for_one_that_can() {
    const TASKS: usize = 400;
    let mut site = Site::with(Server::start(), 0, Told { edition: 2, ..Told::default() });
    let runtime = site.runtime().await;
    let running = runtime.start(&many("Edition", TASKS, None), Params::new()).expect("it waits for workers");
    until("tasks wait", || site.server.ask::<usize>(&format!("XLEN {QUEUE}")) == TASKS).await;
    site.server.ask::<String>(&format!("XGROUP CREATE {QUEUE} workers 0"));
    site.workers.push(site.worker());
    let asked = format!("XPENDING {QUEUE} workers - + {TASKS} nobody");
    let declined = || site.server.ask::<Vec<redis::Value>>(&asked).len();
    until("the worker has declined many of them", || declined() >= TASKS / 3).await;
    let (declined, began) = (declined(), Instant::now());
    site.told = Told { edition: 1, ..site.told };
    site.workers.push(site.worker());
    running.await.expect("it completes");
    println!("{TASKS} tasks, of which {declined} had been declined, took {:?}", began.elapsed());
    assert!(began.elapsed() < Duration::from_secs(5), "they are 0.5 s of work");
}
