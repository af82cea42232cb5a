//! The `Fleet` view of queues without a worker, and of dead letters from another release.

use kailash_core::workflow::Params;
use kailash_runtime::{
    DistributedRuntime, Fleet,
    testing::{TestNode, TestWorkflow, one},
};
use kailash_test_support::redis::RedisServer;

#[tokio::test]
async fn undecodable_dead_letter_is_listed_and_can_be_deleted() {
    let server = RedisServer::start();
    let mut add = redis::cmd("XADD");
    add.arg("kailash:dead:letters").arg("*").arg("t").arg(&[9_u8, 0, 0, 0, 1, 2, 3]);
    let id: String = add.query(&mut server.connection()).expect("it is added");
    let fleet = Fleet::connect(&server.url(), "kailash").await.expect("the broker");
    let letters = fleet.dead_letters(None).await.expect("dead letters are listed");
    let [letter] = &letters[..] else { panic!("expected one dead letter, got {letters:?}") };
    assert!(letter.id == id && letter.error.contains("format"), "{letter:?}");
    fleet.forget(&id).await.expect("the dead letter exists");
    assert_eq!(fleet.dead_letters(None).await.expect("dead letters are listed"), []);
}

#[tokio::test]
async fn queue_without_a_worker_is_listed_with_its_waiting_tasks() {
    let server = RedisServer::start();
    let mut flow = TestWorkflow::new();
    flow.node("far", TestNode::compute(|_, _| one(7)));
    let runtime = DistributedRuntime::connect(&server.url(), flow.services()).await.expect("a driver");
    let _pending = runtime.start(&flow.workflow(), Params::new()).expect("it waits for a worker");
    let fleet = Fleet::connect(&server.url(), "kailash").await.expect("the broker");
    let queues = loop {
        let queues = fleet.queues().await.expect("queues are listed");
        if !queues.is_empty() {
            break queues;
        }
    };
    let counts: Vec<_> = queues.iter().map(|queue| (&*queue.name, queue.waiting, queue.under_way)).collect();
    assert_eq!(counts, [("default", 1, 0)]);
}
