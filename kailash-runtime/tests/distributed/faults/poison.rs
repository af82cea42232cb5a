//! A task that ends every worker that takes it (R6).

use kailash_core::{exec::Priority, workflow::Params};
use kailash_runtime::{Fleet, Runtime, StartOptions};

use super::{
    load::{Load, code},
    process::Told,
    site::{Site, until},
    world::{alone, flow, flow_from},
};
use crate::server::Server;

/// How many workers a task may cost.
const ATTEMPTS: u32 = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_that_ends_its_workers_is_put_aside_and_those_beside_it_are_done() {
    let told = Told { attempts: ATTEMPTS, ..Told::default() };
    let mut site = Site::with(Server::start(), 2, told);
    let runtime = site.runtime().await;
    let beside = Load::begin(&runtime, &flow("Keyed", 20), 12);
    beside.more(5).await;
    let (driver, deadly) = (runtime.clone(), alone("Deadly"));
    let start = StartOptions { priority: Priority::High, ..StartOptions::default() };
    let ending = driver.start_with(&deadly, Params::new(), start).expect("it begins");
    let ending = tokio::spawn(async move { ending.await });
    while !ending.is_finished() {
        for worker in 0..site.workers.len() {
            if site.workers[worker].has_ended() {
                drop(site.replace(worker));
            }
        }
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    let error = ending.await.expect("no panic").expect_err("it cannot be done");
    assert_eq!(code(&error), "task.poison");
    let begun = site.world.deeds().into_iter().filter(|deed| deed.node == "Deadly").count();
    assert_eq!(begun, ATTEMPTS as usize, "it has cost as many workers as it may");
    let fleet = Fleet::connect(&site.server.url(), "kailash").await.expect("the broker");
    let letters = fleet.dead_letters(None).await.expect("they are told");
    let [letter] = &letters[..] else { panic!("one is put aside: {letters:?}") };
    assert_eq!((&*letter.queue, letter.priority, letter.workers), ("default", Priority::High, 3));
    beside.more(10).await;
    beside.end_keyed(&site.world).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_with_large_inputs_that_was_put_aside_can_be_tried_again() {
    let told = Told { attempts: 2, ..Told::default() };
    let mut site = Site::with(Server::start(), 1, told);
    let runtime = site.runtime().await;
    let running =
        tokio::spawn(
            async move { runtime.execute_async(&flow_from("Large", "Keyed", 200), Params::new()).await },
        );
    for _ in 0..2 {
        let pid = site.workers[0].pid();
        until("the worker acts", || !site.world.acting(pid, "Keyed").is_empty()).await;
        site.replace(0).kill();
    }
    let error = running.await.expect("no panic").expect_err("it was put aside");
    assert_eq!(code(&error), "task.poison");
    let fleet = Fleet::connect(&site.server.url(), "kailash").await.expect("the broker");
    let letter = fleet.dead_letters(None).await.expect("they are told").pop().expect("one is put aside");
    fleet.retry(&letter.id).await.expect("it is there");
    let pid = site.workers[0].pid();
    let ended = || site.world.deeds().into_iter().any(|deed| deed.pid == pid && deed.what == "end");
    until("it is done at last", ended).await;
    assert_eq!(fleet.dead_letters(None).await.expect("they are told"), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_effect_without_a_key_that_was_never_begun_can_be_tried_again() {
    let told = Told { attempts: 1, ..Told::default() };
    let mut site = Site::with(Server::start(), 1, told);
    let runtime = site.runtime().await;
    let running = tokio::spawn(async move {
        runtime.execute_async(&flow_from("Count", "Brittle", 200), Params::new()).await
    });
    let pid = site.workers[0].pid();
    until("the node before it runs", || !site.world.acting(pid, "Count").is_empty()).await;
    site.world.break_brittle(true);
    while !running.is_finished() {
        if site.workers[0].has_ended() {
            drop(site.replace(0));
        }
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    let error = running.await.expect("no panic").expect_err("it was put aside");
    assert_eq!(code(&error), "task.poison");
    site.world.break_brittle(false);
    drop(site.replace(0));
    let fleet = Fleet::connect(&site.server.url(), "kailash").await.expect("the broker");
    let letter = fleet.dead_letters(None).await.expect("they are told").pop().expect("one is put aside");
    fleet.retry(&letter.id).await.expect("it is there");
    until("it acts at last", || site.world.acts("Brittle").len() == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_effect_without_a_key_whose_only_worker_ended_is_in_doubt_and_not_put_aside() {
    let told = Told { attempts: 1, ..Told::default() };
    let mut site = Site::with(Server::start(), 1, told);
    let runtime = site.runtime().await;
    let running = tokio::spawn(async move { runtime.execute_async(&flow("Send", 200), Params::new()).await });
    let pid = site.workers[0].pid();
    until("the worker acts", || !site.world.acting(pid, "Send").is_empty()).await;
    site.replace(0).kill();
    let error = running.await.expect("no panic").expect_err("nobody knows whether it was done");
    assert_eq!(code(&error), "task.in_doubt");
    let fleet = Fleet::connect(&site.server.url(), "kailash").await.expect("the broker");
    assert_eq!(fleet.dead_letters(None).await.expect("they are told"), []);
}
