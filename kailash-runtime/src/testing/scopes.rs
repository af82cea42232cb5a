//! Nested workflows: their inputs, outputs and failures.

use kailash_core::{Value, exec::FailurePolicy, validate::Nesting, value, workflow::CycleDraft};

use super::{
    RuntimeFactory,
    harness::{Harness, TestWorkflow, codes, failures, out, registry, skipped},
    node::{FLAVOURS, Flavour, TestNode, one, only},
};
use crate::NodeStatus;

fn double(flavour: Flavour) -> TestNode {
    TestNode::with(flavour, |inputs, _| one(inputs.int(0)?.unwrap_or(0) * 2)).required(&["x"])
}

pub(super) async fn nested_workflow_receives_inputs_and_returns_outputs(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut inner = TestWorkflow::new();
        inner
            .node("double", double(flavour))
            .node("wrap", TestNode::inline(|mut i, _| one(value!({"v": [(i.value(0)?)]}))).required(&["x"]));
        inner.wire("double.out", "wrap.x");
        let nested = inner.nested(&[(0, "double.x")], &["wrap.out.v.0", "double.out"], None);
        let mut harness = Harness::new(&make);
        harness
            .node("n", TestNode::constant(21))
            .node("nested", nested.required(&["x"]).outputs(&["v", "d"]))
            .node("after", TestNode::add());
        harness.wire("n.out", "nested.x").wire("nested.v", "after.a").wire("nested.d", "after.b");
        let results = harness.ok().await;
        assert_eq!(*out(&results, "after"), value!(84), "{flavour:?}");
        assert_eq!(results.status("nested"), Some(NodeStatus::Done));
        assert_eq!(results.status("double"), None, "inner nodes are not nodes of the outer workflow");
    }
}

pub(super) async fn all_results_of_a_nested_workflow_are_a_map(make: RuntimeFactory) {
    let mut inner = TestWorkflow::new();
    let switch = TestNode::inline(|_, _| only(0, 1)).outputs(&["yes", "no"]);
    inner.node("switch", switch).node("never", TestNode::pass()).wire("switch.no", "never.x");
    let nested = inner.nested(&[], &["switch.yes"], Some(0)).outputs(&["results", "yes"]);
    let mut harness = Harness::new(&make);
    harness.node("nested", nested);
    let results = harness.ok().await;
    assert_eq!(results.get("nested", "results"), Some(&value!({"switch": {"yes": 1}, "never": null})));
    assert_eq!(results.get("nested", "yes"), Some(&value!(1)));
}

pub(super) async fn unconnected_optional_input_leaves_the_inner_config(make: RuntimeFactory) {
    let mut inner = TestWorkflow::new();
    inner.node("inner", TestNode::pass().set("x", "config"));
    let mut harness = Harness::new(&make);
    harness.node("nested", inner.nested(&[(0, "inner.x")], &["inner.out"], None).optional(&["x"]));
    assert_eq!(*out(&harness.ok().await, "nested"), value!("config"));
}

pub(super) async fn unconnected_open_inner_input_is_absent(make: RuntimeFactory) {
    let mut inner = TestWorkflow::new();
    // A second, connected input gives the node a named open input.
    inner.node("one", TestNode::constant(1)).wire("one.out", "inner.y");
    inner.node("inner", TestNode::inline(|inputs, _| one(inputs.get(0).is_some())).optional(&["x"]).open());
    let mut harness = Harness::new(&make);
    harness.node("nested", inner.nested(&[(0, "inner.x")], &["inner.out"], None).optional(&["x"]));
    assert_eq!(*out(&harness.ok().await, "nested"), value!(false));
}

pub(super) async fn untaken_inner_branch_is_untaken_outside_too(make: RuntimeFactory) {
    let mut inner = TestWorkflow::new();
    inner.node("switch", TestNode::inline(|_, _| only(0, 1)).outputs(&["yes", "no"]));
    let mut harness = Harness::new(&make);
    harness.node("nested", inner.nested(&[], &["switch.yes", "switch.no"], None).outputs(&["yes", "no"]));
    harness.node("yes", TestNode::pass()).node("no", TestNode::pass());
    harness.wire("nested.yes", "yes.x").wire("nested.no", "no.x");
    assert_eq!(skipped(&harness.ok().await), ["no"]);
}

pub(super) async fn cycle_inside_a_nested_workflow_receives_inputs(make: RuntimeFactory) {
    let mut inner = TestWorkflow::new();
    inner.node("first", TestNode::constant(0)).node("step", TestNode::add());
    inner.wire("first.out", "step.a").back("step.out", "step.a", CycleDraft::new(5));
    let mut harness = Harness::new(&make);
    harness.node("by", TestNode::constant(7)).node("other", TestNode::constant(1));
    let nested = inner.nested(&[(1, "step.b")], &["step.out"], None).optional(&["unused", "by"]);
    harness.node("nested", nested).wire("by.out", "nested.by").wire("other.out", "nested.unused");
    assert_eq!(*out(&harness.ok().await, "nested"), value!(35));
}

pub(super) async fn nested_workflow_in_a_cycle_runs_in_each_iteration(make: RuntimeFactory) {
    let mut inner = TestWorkflow::new();
    inner.node("double", double(Flavour::Compute));
    let mut harness = Harness::new(&make);
    harness
        .node("nested", inner.nested(&[(0, "double.x")], &["double.out"], None).optional(&["x"]).set("x", 1));
    harness.back("nested.out", "nested.x", CycleDraft::new(5));
    assert_eq!(*out(&harness.ok().await, "nested"), value!(32));
}

pub(super) async fn inner_failure_fails_the_nested_workflow_and_names_the_path(make: RuntimeFactory) {
    for policy in [FailurePolicy::FailFast, FailurePolicy::SkipDependents, FailurePolicy::Continue] {
        let mut inner = TestWorkflow::new();
        inner.node("fails", TestNode::fail("test.inner")).node("beside", TestNode::constant(1));
        let mut harness = Harness::new(&make);
        harness.settings.on_failure = policy;
        harness.node("nested", inner.nested(&[], &["fails.out"], None)).node("after", TestNode::pass());
        harness.wire("nested.out", "after.x");
        let ended = harness.unfinished().await;
        assert_eq!(failures(&ended), [("nested/fails", "test.inner")], "{policy:?}");
        assert_eq!(ended.results.status("nested"), Some(NodeStatus::Failed), "{policy:?}");
        assert_eq!(ended.results.status("after"), Some(NodeStatus::Skipped), "{policy:?}");
    }
}

pub(super) async fn missing_path_in_an_inner_output_fails_the_nested_workflow(make: RuntimeFactory) {
    let mut inner = TestWorkflow::new();
    inner.node("data", TestNode::constant(value!({"a": 1})));
    let mut harness = Harness::new(&make);
    harness.node("nested", inner.nested(&[], &["data.out.b"], None));
    assert_eq!(failures(&harness.unfinished().await), [("nested", "connection.path")]);
}

pub(super) async fn pipeline_inside_a_nested_workflow_receives_inputs(make: RuntimeFactory) {
    let mut inner = TestWorkflow::new();
    inner
        .node("count", super::streams::count_to())
        .node("sum", super::streams::sum())
        .stream("count.out", "sum.items");
    let mut harness = Harness::new(&make);
    harness.node("n", TestNode::constant(4));
    harness
        .node("nested", inner.nested(&[(0, "count.to")], &["sum.out"], None).required(&["n"]))
        .wire("n.out", "nested.n");
    assert_eq!(*out(&harness.ok().await, "nested"), value!(10));
}

pub(super) async fn options_that_a_nested_workflow_cannot_honour_are_rejected(make: RuntimeFactory) {
    let mut inner = TestWorkflow::new();
    inner.node("inner", TestNode::constant(1));
    let mut harness = Harness::new(&make);
    harness.node("nested", inner.nested(&[], &["inner.out"], None).timeout_ms(10));
    let issues = harness.expect_rejected(kailash_core::workflow::Params::new()).await;
    assert_eq!(codes(&issues), ["node.options"]);
}

pub(super) async fn excessive_nesting_is_rejected_with_a_clear_issue(make: RuntimeFactory) {
    let mut nested = TestNode::constant(1);
    let mut ids = Vec::new();
    for depth in 0..12 {
        let id = format!("level{depth}");
        let mut flow = TestWorkflow::new();
        flow.node(&id, nested);
        nested = flow.nested(&[], &[&format!("{id}.out")], None);
        ids.push(id);
    }
    let mut harness = Harness::new(&make);
    harness.node("outermost", nested);
    assert_eq!(*out(&harness.ok().await, "outermost"), Value::from(1), "twelve deep is fine");
    let deep = (0..17).fold(Nesting::default(), |outer, _| outer.inner());
    let issues = harness.builder.build_inner(&registry(), &deep, &[]).expect_err("seventeen is too deep");
    assert_eq!(codes(&issues), ["workflow.depth"]);
    assert!(issues.to_string().contains("more than 16 deep"), "{issues}");
}
