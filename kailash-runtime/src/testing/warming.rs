//! Warm-up of node resources before a run.

use kailash_core::workflow::Params;

use super::{
    RuntimeFactory,
    harness::{Harness, TestWorkflow},
    node::TestNode,
    probes::Counter,
};

pub(super) async fn warming_opens_the_resources_of_bodies_and_a_run_does_not(make: RuntimeFactory) {
    let opened = Counter::default();
    let opens = |resource: &str| {
        let opened = opened.clone();
        let mut node = TestNode::constant(1);
        node.body = node.body.with_warmup(resource, move |_| {
            opened.hit();
            async { Ok(()) }
        });
        node
    };
    let mut harness = Harness::new(&make);
    let mut inner = TestWorkflow::new();
    inner.node("within", opens("a window"));
    harness
        .node("first", opens("a door"))
        .node("second", opens("a door"))
        .node("outer", inner.nested(&[], &["within.out"], None));
    let (runtime, workflow) = harness.ready();
    runtime.execute_async(&workflow, Params::new()).await.expect("the run completes");
    assert_eq!(opened.get(), 0, "a run does not warm anything up");
    let reports = runtime.warm(&workflow).await.expect("the workflow can be planned");
    let mut resources: Vec<&str> = reports.iter().map(|report| report.what.as_str()).collect();
    resources.sort_unstable();
    assert_eq!(
        resources,
        ["a door", "a window"],
        "each resource is warmed up once, also in nested workflows"
    );
    assert!(reports.iter().all(|report| report.outcome.is_ok()), "{reports:?}");
    assert_eq!(opened.get(), 2);
}
