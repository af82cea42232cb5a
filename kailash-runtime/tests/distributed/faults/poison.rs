//! Poison tasks, which crash every worker that runs them (R6).

use kailash_core::{exec::Priority, workflow::Params};
use kailash_runtime::{Fleet, Runtime, StartOptions};
use kailash_test_support::{
    redis::RedisServer,
    wait::{Wait, wait_until},
};

use super::{
    effect_log::{chain_workflow, chain_workflow_from, single_node_workflow},
    environment::FaultEnv,
    load::{LoadGenerator, code},
    process::WorkerOptions,
};

/// The number of workers that may be lost on one task.
const ATTEMPTS: u32 = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn poison_task_is_dead_lettered_and_other_tasks_complete() {
    let options = WorkerOptions { attempts: ATTEMPTS, ..WorkerOptions::default() };
    let mut env = FaultEnv::with(RedisServer::start(), 2, options);
    let runtime = env.runtime().await;
    let background = LoadGenerator::start(&runtime, &chain_workflow("Keyed", 20), 12);
    background.wait_for_runs(5).await;
    let driver = runtime.clone();
    let deadly = single_node_workflow("Deadly");
    let start = StartOptions { priority: Priority::High, ..StartOptions::default() };
    let running = driver.start_with(&deadly, Params::new(), start).expect("the run starts");
    let running = tokio::spawn(async move { running.await });
    let wait = Wait::new("the run ends").every_ms(5);
    while !running.is_finished() {
        for worker in 0..env.workers.len() {
            if env.workers[worker].has_exited() {
                drop(env.replace(worker));
            }
        }
        wait.pause(&false).await;
    }
    let error = running.await.expect("no panic").expect_err("the task cannot complete");
    assert_eq!(code(&error), "task.poison");
    let starts = env.effects.records().into_iter().filter(|record| record.node == "Deadly").count();
    assert_eq!(starts, ATTEMPTS as usize, "the task crashed exactly the allowed number of workers");
    let fleet = Fleet::connect(&env.server.url(), "kailash").await.expect("the broker");
    let letters = fleet.dead_letters(None).await.expect("dead letters are listed");
    let [letter] = &letters[..] else { panic!("expected one dead letter, got {letters:?}") };
    assert_eq!((&*letter.queue, letter.priority, letter.workers), ("default", Priority::High, 3));
    background.wait_for_runs(10).await;
    background.finish_keyed(&env.effects).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letter_with_large_inputs_can_be_retried() {
    let options = WorkerOptions { attempts: 2, ..WorkerOptions::default() };
    let mut env = FaultEnv::with(RedisServer::start(), 1, options);
    let runtime = env.runtime().await;
    let running = tokio::spawn(async move {
        runtime.execute_async(&chain_workflow_from("Large", "Keyed", 200), Params::new()).await
    });
    for _ in 0..2 {
        let pid = env.workers[0].pid();
        wait_until("the worker runs the effect", || !env.effects.in_flight_of_type(pid, "Keyed").is_empty())
            .await;
        env.replace(0).kill();
    }
    let error = running.await.expect("no panic").expect_err("the task is dead-lettered");
    assert_eq!(code(&error), "task.poison");
    let fleet = Fleet::connect(&env.server.url(), "kailash").await.expect("the broker");
    let letter = fleet
        .dead_letters(None)
        .await
        .expect("dead letters are listed")
        .pop()
        .expect("there is one dead letter");
    fleet.retry(&letter.id).await.expect("the dead letter exists");
    let pid = env.workers[0].pid();
    let ended = || env.effects.records().into_iter().any(|record| record.pid == pid && record.phase == "end");
    wait_until("the retried task completes", ended).await;
    assert_eq!(fleet.dead_letters(None).await.expect("dead letters are listed"), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unkeyed_effect_that_never_started_can_be_retried() {
    let options = WorkerOptions { attempts: 1, ..WorkerOptions::default() };
    let mut env = FaultEnv::with(RedisServer::start(), 1, options);
    let runtime = env.runtime().await;
    let running = tokio::spawn(async move {
        runtime.execute_async(&chain_workflow_from("Count", "Brittle", 200), Params::new()).await
    });
    let pid = env.workers[0].pid();
    wait_until("the node before it runs", || !env.effects.in_flight_of_type(pid, "Count").is_empty()).await;
    env.effects.set_crash_on_build(true);
    let wait = Wait::new("the run ends").every_ms(5);
    while !running.is_finished() {
        if env.workers[0].has_exited() {
            drop(env.replace(0));
        }
        wait.pause(&false).await;
    }
    let error = running.await.expect("no panic").expect_err("the task is dead-lettered");
    assert_eq!(code(&error), "task.poison");
    env.effects.set_crash_on_build(false);
    drop(env.replace(0));
    let fleet = Fleet::connect(&env.server.url(), "kailash").await.expect("the broker");
    let letter = fleet
        .dead_letters(None)
        .await
        .expect("dead letters are listed")
        .pop()
        .expect("there is one dead letter");
    fleet.retry(&letter.id).await.expect("the dead letter exists");
    wait_until("the retried task has its effect", || env.effects.effect_counts("Brittle").len() == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unkeyed_effect_of_a_lost_worker_is_in_doubt_and_not_dead_lettered() {
    let options = WorkerOptions { attempts: 1, ..WorkerOptions::default() };
    let mut env = FaultEnv::with(RedisServer::start(), 1, options);
    let runtime = env.runtime().await;
    let running =
        tokio::spawn(async move { runtime.execute_async(&chain_workflow("Send", 200), Params::new()).await });
    let pid = env.workers[0].pid();
    wait_until("the worker runs the effect", || !env.effects.in_flight_of_type(pid, "Send").is_empty()).await;
    env.replace(0).kill();
    let error = running.await.expect("no panic").expect_err("the task is in doubt");
    assert_eq!(code(&error), "task.in_doubt");
    let fleet = Fleet::connect(&env.server.url(), "kailash").await.expect("the broker");
    assert_eq!(fleet.dead_letters(None).await.expect("dead letters are listed"), []);
}
