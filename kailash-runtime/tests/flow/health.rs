//! A node that takes no item although some wait is reported, with what it waits for.

use std::time::Duration;

use kailash_core::workflow::{Link, Params, Qos};
use kailash_runtime::{
    FlowRuntime,
    testing::{TestNode, TestWorkflow},
};
use tokio::time::sleep;

use super::bodies::{ItemLog, count, record_items};

#[tokio::test(start_paused = true)]
async fn hanging_node_is_stalled_and_the_one_before_it_only_waits_for_room() {
    let small = Link { qos: Qos::Reliable, capacity: Some(1) };
    let mut flow = TestWorkflow::new();
    flow.node("count", count(100, Duration::ZERO))
        .node("pass", TestNode::pass())
        .node("hang", record_items(&ItemLog::default(), Duration::from_secs(3600)));
    flow.builder.connect("count.out", "pass.x").link(small);
    flow.builder.connect("pass.out", "hang.items").link(small);
    let started =
        FlowRuntime::new(flow.services()).start(&flow.workflow(), &Params::new()).expect("it starts");
    let control = started.control();

    sleep(Duration::from_secs(1)).await;
    assert!(control.health()[2].is_ok(), "a slow call is no stall yet");
    sleep(Duration::from_secs(30)).await;

    let health = control.health();
    assert!(health[2].is_stalled());
    assert_eq!(control.stats()[2].error.as_ref().map(kailash_core::Error::code), Some("flow.stalled"));
    assert!(health[1].is_ok());
    assert_eq!(
        health[1].stall.as_ref().map(|stall| stall.waits_for.as_str()),
        Some("room in its link to `hang`")
    );
}

#[tokio::test(start_paused = true)]
async fn node_is_busy_only_while_it_works_on_an_item() {
    let mut flow = TestWorkflow::new();
    flow.node("count", count(100, Duration::from_secs(60)))
        .node("slow", record_items(&ItemLog::default(), Duration::from_secs(10)));
    flow.builder.connect("count.out", "slow.items").link(Link { qos: Qos::Reliable, capacity: None });
    let started =
        FlowRuntime::new(flow.services()).start(&flow.workflow(), &Params::new()).expect("it starts");
    let control = started.control();

    sleep(Duration::from_secs(65)).await;
    assert!(control.health()[1].is_busy);
    assert!(!control.health()[0].is_busy, "a source receives no items");

    sleep(Duration::from_secs(10)).await;
    assert!(!control.health()[1].is_busy);
}
