//! A flow rejects unsupported workflows before it starts, and a run rejects features that only flows support.

use std::time::Duration;

use kailash_core::{
    validate::Issues,
    workflow::{CycleDraft, Link, Params, Qos},
};
use kailash_runtime::{
    FlowRuntime, LocalRuntime,
    testing::{TestNode, TestWorkflow},
};

use super::bodies::{ItemLog, count, record_items};

fn codes(issues: &Issues) -> Vec<&str> {
    issues.errors().map(|issue| &*issue.code).collect()
}

#[tokio::test]
async fn flow_rejects_nodes_that_cannot_process_streams() {
    let rejected = |flow: &TestWorkflow| {
        let started = FlowRuntime::new(flow.services()).start(&flow.workflow(), &Params::new());
        let issues = started.err().expect("it is rejected");
        codes(&issues).into_iter().map(str::to_owned).collect::<Vec<_>>()
    };
    let source = || count(1, Duration::ZERO);
    let mut no_source = TestWorkflow::new();
    no_source.node("give", TestNode::constant(1));
    assert_eq!(rejected(&no_source), ["flow.source"]);
    let mut two = TestWorkflow::new();
    two.node("a", source()).node("b", source()).node("add", TestNode::add());
    two.wire("a.out", "add.a").wire("b.out", "add.b");
    assert_eq!(rejected(&two), ["flow.inputs"]);
    let mut cycle = TestWorkflow::new();
    cycle.node("a", source()).node("pass", TestNode::pass().optional(&["again"])).wire("a.out", "pass.x");
    cycle.back("pass.out", "pass.again", CycleDraft::new(3));
    assert_eq!(rejected(&cycle), ["flow.cycle"]);
    let mut endless = TestWorkflow::new();
    endless.node("pass", TestNode::pass()).back("pass.out", "pass.x", CycleDraft::default());
    assert_eq!(rejected(&endless), ["flow.source"]);
    let mut missing_input = TestWorkflow::new();
    missing_input
        .node("a", source())
        .node("needs", TestNode::pass().required(&["x", "y"]))
        .wire("a.out", "needs.x");
    assert_eq!(rejected(&missing_input), ["input.missing"]);
}

#[tokio::test]
async fn run_rejects_lossy_links_and_zero_capacity_is_invalid() {
    let linked = |link: Link| {
        let mut flow = TestWorkflow::new();
        flow.node("count", count(1, Duration::ZERO))
            .node("see", record_items(&ItemLog::default(), Duration::ZERO));
        flow.builder.connect("count.out", "see.items").link(link);
        flow
    };
    let flow = linked(Qos::Realtime.into());
    let issues = LocalRuntime::new(flow.services()).plan(&flow.workflow()).err().expect("it is rejected");
    assert_eq!(codes(&issues), ["connection.stream"]);
    for qos in [Qos::Reliable, Qos::Realtime] {
        let issues = linked(Link { qos, capacity: Some(0) }).build().expect_err("it is rejected");
        assert_eq!(codes(&issues), ["link.capacity"]);
    }
}
