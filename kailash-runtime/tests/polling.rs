//! The driver's work grows in proportion to the number of async nodes that become ready together.
#![expect(clippy::expect_used, reason = "a test panics if its setup fails")]

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use futures_util::FutureExt;
use kailash_core::{
    Registry, Services, WorkflowBuilder,
    node::{Body, Outputs, Spec},
    workflow::Params,
};
use kailash_runtime::{LocalRuntime, Settings};
use tokio::sync::oneshot;

/// Many times more than the replies that tokio lets one task receive before it has to yield.
const NODES: usize = 4000;

/// Returns a body that takes a reply which has arrived already, and counts how often it is polled.
fn answered_body(polls: Arc<AtomicUsize>) -> Body {
    Body::future(move |_, _| {
        let (sender, mut reply) = oneshot::channel();
        drop(sender.send(Outputs::none(0)));

        let polls = Arc::clone(&polls);
        poll_fn(move |task| {
            polls.fetch_add(1, Relaxed);
            reply.poll_unpin(task).map(|outputs| Ok(outputs.expect("the reply was sent").into()))
        })
    })
}

#[tokio::test]
async fn nodes_whose_replies_arrive_together_are_polled_at_most_twice() {
    let polls = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&polls);
    let mut registry = Registry::new();
    let spec = Spec::new("Answered", "test", "Takes a reply.");
    registry.register_body(spec, move |_| Ok(answered_body(Arc::clone(&counter)))).unwrap();

    let mut builder = WorkflowBuilder::new("replies");
    for number in 0..NODES {
        builder.add_node("Answered", format!("n{number}"), ());
    }
    let workflow = builder.build(&registry).unwrap();

    let settings = Settings { max_concurrency: NODES, ..Settings::default() };
    let runtime = LocalRuntime::with_settings(Services::default(), settings).unwrap();
    runtime.execute_async(&workflow, Params::new()).await.unwrap();

    let polls = polls.load(Relaxed);
    assert!(polls <= 2 * NODES, "{NODES} nodes were polled {polls} times");
}
