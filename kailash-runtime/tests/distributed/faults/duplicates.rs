//! Tasks that are delivered more than once, late, or out of order (R4).

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use kailash_test_support::wait::wait_until;
use redis::{Value, streams::StreamRangeReply};

use super::{
    LEASE,
    effect_log::chain_workflow,
    environment::{FaultEnv, QUEUE},
    is_long,
    load::LoadGenerator,
    rounds,
};

/// Appends a copy of every task in the queue.
const COPY: &str = r"
local tasks = redis.call('XRANGE', KEYS[1], '-', '+')
for _, task in ipairs(tasks) do redis.call('XADD', KEYS[1], '*', unpack(task[2])) end
return #tasks
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicate_tasks_change_no_result_and_repeat_no_effect() {
    let env = FaultEnv::with_workers(2);
    let runtime = env.runtime().await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 10), 8);
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow("Send", 10), 4);
    let mut connection = env.server.connection();
    let mut copies = 0;
    for _ in 0..rounds(10) {
        keyed.wait_for_runs(3).await;
        let copied = redis::cmd("EVAL").arg(COPY).arg(1).arg(QUEUE).query(&mut connection);
        let Ok(Value::Int(copied)) = copied else { panic!("tasks are copied: {copied:?}") };
        copies += copied;
    }
    println!("{copies} tasks were copied");
    assert!(copies > 0);
    keyed.finish_keyed(&env.effects).await;
    let in_doubt = unkeyed.finish_unkeyed(&env.effects).await;
    assert_eq!(in_doubt, 0, "a duplicate does not put its task in doubt");
    env.assert_clean().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_duplicates_in_reverse_order_are_harmless() {
    let delay = if is_long() { Duration::from_secs(120) } else { LEASE * 2 };
    let env = FaultEnv::with_workers(2);
    let runtime = env.runtime().await;
    let keyed = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 10), 8);
    let unkeyed = LoadGenerator::start(&runtime, &chain_workflow("Send", 10), 4);
    let mut connection = env.server.connection();
    let mut captured = BTreeMap::new();
    wait_until("tasks with side effects are captured", || {
        let all = redis::cmd("XRANGE").arg(QUEUE).arg("-").arg("+").query(&mut connection);
        let all: StreamRangeReply = all.expect("the queue");
        let tasks = all.ids.into_iter().filter_map(|task| Some((task.id.clone(), task.get::<Vec<u8>>("t")?)));
        captured
            .extend(tasks.filter(|(_, task)| has_node_type(task, "Keyed") || has_node_type(task, "Send")));
        ["Keyed", "Send"]
            .iter()
            .all(|node| captured.values().filter(|task| has_node_type(task, node)).count() >= 10)
    })
    .await;
    let captured_at = Instant::now();
    while captured_at.elapsed() < delay {
        keyed.wait_for_runs(10).await;
    }
    for task in captured.values().rev() {
        let mut add = redis::cmd("XADD");
        let _: String =
            add.arg(QUEUE).arg("*").arg("t").arg(task).query(&mut connection).expect("it is added");
    }
    println!("{} copies arrived after {:?}", captured.len(), captured_at.elapsed());
    let repeated = || env.effects.effect_counts("Keyed").values().filter(|count| **count > 1).count();
    wait_until("the duplicates are executed", || repeated() >= 10).await;
    keyed.wait_for_runs(20).await;
    keyed.finish_keyed(&env.effects).await;
    assert_eq!(unkeyed.finish_unkeyed(&env.effects).await, 0, "a duplicate does not put its task in doubt");
    env.assert_clean().await;
}

/// Whether an encoded task belongs to a node of the type `node`.
fn has_node_type(task: &[u8], node: &str) -> bool {
    task.windows(node.len()).any(|part| part == node.as_bytes())
}
