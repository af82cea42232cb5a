//! What is made ready before a run.

use kailash_core::workflow::Params;

use super::{
    Make,
    lab::{Flow, Lab},
    node::Node,
    tools::Counter,
};

pub(super) async fn warming_makes_ready_what_bodies_open_and_a_run_does_not(make: Make) {
    let opened = Counter::default();
    let opens = |what: &str| {
        let opened = opened.clone();
        let mut node = Node::give(1);
        node.body = node.body.with_warmup(what, move |_| {
            opened.hit();
            async { Ok(()) }
        });
        node
    };
    let (mut lab, mut inner) = (Lab::new(&make), Flow::new());
    inner.node("within", opens("a window"));
    lab.node("first", opens("a door"))
        .node("second", opens("a door"))
        .node("outer", inner.nested(&[], &["within.out"], None));
    let (runtime, workflow) = lab.ready();
    runtime.execute_async(&workflow, Params::new()).await.expect("the run completes");
    assert_eq!(opened.get(), 0, "a run opens nothing ahead");
    let ready = runtime.warm(&workflow).await.expect("the workflow can be planned");
    let mut what: Vec<&str> = ready.iter().map(|ready| ready.what.as_str()).collect();
    what.sort_unstable();
    assert_eq!(what, ["a door", "a window"], "each is made ready once, also within");
    assert!(ready.iter().all(|ready| ready.outcome.is_ok()), "{ready:?}");
    assert_eq!(opened.get(), 2);
}
