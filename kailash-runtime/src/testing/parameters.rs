//! Run parameters: which nodes receive them, and what is rejected before any node runs.

use kailash_core::{
    Map, Services, value,
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    harness::{Harness, codes, out},
    node::{TestNode, one},
    probes::Counter,
};
use crate::RunError;

fn counted(calls: &Counter) -> TestNode {
    let calls = calls.clone();
    TestNode::inline(move |_, _| {
        calls.hit();
        one(0)
    })
}

pub(super) async fn missing_inputs_are_all_reported_before_anything_runs(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    harness.node("runs", counted(&calls));
    harness
        .node("a", counted(&calls).required(&["x", "y"]))
        .node("b", counted(&calls).required(&["z"]))
        .wire("runs.out", "a.x");
    let issues = harness.expect_rejected(Params::new()).await;
    let named: Vec<_> =
        issues.0.iter().map(|issue| (issue.node.as_deref().unwrap_or(""), &*issue.code)).collect();
    assert_eq!(named, [("a", "input.missing"), ("b", "input.missing")]);
    assert!(issues.0[0].message.contains("`y`") && issues.0[1].message.contains("`z`"), "{issues}");
    assert_eq!(calls.get(), 0, "nothing ran");
    let params = Params::new().with("a", "y", 1).with("b", "z", 2);
    harness.run_with(params).await.expect("with the parameters it completes");
    assert_eq!(calls.get(), 3);
}

pub(super) async fn required_input_fed_only_by_a_back_edge_is_missing(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("node", TestNode::pass()).back("node.out", "node.x", CycleDraft::new(3));
    assert_eq!(codes(&harness.expect_rejected(Params::new()).await), ["input.missing"]);
    let (results, _) =
        harness.run_with(Params::new().with("node", "x", 5)).await.expect("with a first value it completes");
    assert_eq!(*out(&results, "node"), value!(5));
}

pub(super) async fn unknown_parameters_are_all_rejected(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    harness.node("node", counted(&calls).optional(&["factor"]));
    let mut params = Params::new().with("node", "facter", 1).with("nod", "factor", 1);
    params.set_everywhere("nothing_like_it", 1);
    let issues = harness.expect_rejected(params).await;
    assert_eq!(codes(&issues), ["param.unknown", "param.unknown", "param.node.unknown"]);
    assert_eq!(issues.0[1].hint.as_deref(), Some("did you mean `factor`?"));
    assert_eq!(issues.0[2].hint.as_deref(), Some("did you mean `node`?"));
    assert_eq!(calls.get(), 0, "nothing ran");
}

pub(super) async fn value_for_a_static_parameter_is_rejected(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    harness.node("node", counted(&calls)).node("open", counted(&calls).open());
    let issues =
        harness.expect_rejected(Params::new().with("node", "gives", 1).with("open", "gives", 1)).await;
    assert_eq!(codes(&issues), ["param.static", "param.static"]);
    let mut flat = Params::new();
    flat.set_everywhere("gives", 1);
    assert_eq!(codes(&harness.expect_rejected(flat).await), ["param.static"]);
    assert_eq!(calls.get(), 0, "nothing ran");
}

pub(super) async fn parameter_of_the_wrong_kind_is_rejected(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let kinds = value!({"x": "text", "y": "text"});
    harness.node("node", TestNode::pass().optional(&["y"]).set("kinds", kinds));
    assert_eq!(
        codes(&harness.expect_rejected(Params::new().with("node", "x", 1)).await),
        ["param.kind", "input.missing"]
    );
    let null = Params::new().with("node", "x", kailash_core::Value::Null);
    assert_eq!(
        codes(&harness.expect_rejected(null).await),
        ["param.kind", "input.missing"],
        "null is not text"
    );
    let params = Params::new().with("node", "x", "text").with("node", "y", kailash_core::Value::Null);
    harness.run_with(params).await.expect("an optional input may be null");
}

pub(super) async fn flat_parameter_reaches_every_node_that_declares_it(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let node = || TestNode::pass().required(&[]).optional(&["x"]);
    harness.node("a", node()).node("b", node()).node("own", node()).node("other", TestNode::constant(0));
    let mut params = Params::new().with("own", "x", "mine");
    params.set_everywhere("x", "all");
    let (results, _) = harness.run_with(params).await.expect("the run completes");
    for (node, expected) in [("a", "all"), ("b", "all"), ("own", "mine")] {
        assert_eq!(*out(&results, node), value!(expected));
    }
}

/// Returns a node that outputs the undeclared inputs that it received.
fn extra_inputs_node() -> TestNode {
    TestNode::inline(|inputs, _| {
        one(inputs.extra().map(|(name, value)| (name.clone(), value.clone())).collect::<Map>())
    })
    .open()
}

pub(super) async fn node_with_open_inputs_accepts_any_parameter_name(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("open", extra_inputs_node()).node("cycled", extra_inputs_node()).back(
        "cycled.out",
        "cycled.before",
        CycleDraft::new(2),
    );
    let mut params = Params::new().with("open", "own", 1).with("cycled", "own", 2);
    params.set_everywhere("own", 0);
    params.set_everywhere("all", 3);
    let (results, _) = harness.run_with(params).await.expect("the run completes");
    assert_eq!(*out(&results, "open"), value!({"all": 3, "own": 1}));
    assert_eq!(*out(&results, "cycled"), value!({"all": 3, "own": 2}));
}

pub(super) async fn document_parameters_are_validated_and_can_be_overridden(make: RuntimeFactory) {
    let with = |parameters: kailash_core::Value| {
        let mut harness = Harness::new(&make);
        harness.node("node", TestNode::pass().set("x", "config")).node("open", extra_inputs_node());
        let mut document = harness.builder.document().clone();
        document.parameters = parameters.into_map().expect("a map");
        harness.builder = document.into();
        harness
    };
    let harness = with(value!({"node": {"x": "document"}, "open": {"free": 1, "other": 1}}));
    let results = harness.ok().await;
    assert_eq!(*out(&results, "node"), value!("document"));
    assert_eq!(*out(&results, "open"), value!({"free": 1, "other": 1}));
    let params = Params::new().with("node", "x", "run").with("open", "free", 2);
    let (results, _) = harness.run_with(params).await.expect("the run completes");
    assert_eq!(*out(&results, "node"), value!("run"));
    assert_eq!(*out(&results, "open"), value!({"other": 1, "free": 2}));
    let wrong = with(value!({"node": {"y": 1, "gives": 1}}));
    assert_eq!(codes(&wrong.expect_rejected(Params::new()).await), ["param.unknown", "param.static"]);
}

pub(super) async fn missing_service_is_rejected_by_name(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("a", TestNode::constant(1)).node("b", TestNode::constant(2));
    let runtime = make(Services::default(), harness.settings.clone());
    let outcome = runtime.execute_async(&harness.workflow(), Params::new()).await;
    let Err(RunError::Refused(issues)) = outcome else { panic!("expected a rejected run, got {outcome:?}") };
    let named: Vec<_> = issues.0.iter().map(|issue| (issue.node.as_deref(), &*issue.code)).collect();
    assert_eq!(
        named,
        [(Some("a"), "service.missing"), (Some("b"), "service.missing")],
        "every node that needs it"
    );
    assert!(issues.to_string().contains("`bodies`"), "{issues}");
}

pub(super) async fn check_rejects_what_a_run_would_and_runs_nothing(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    harness.node("node", counted(&calls).required(&["x"]));
    let (runtime, workflow) = harness.ready();
    let rejected = runtime.check(&workflow, &Params::new()).expect_err("an input is missing");
    assert!(
        matches!(&rejected, RunError::Refused(issues) if codes(issues) == ["input.missing"]),
        "{rejected}"
    );
    runtime.check(&workflow, &Params::new().with("node", "x", 1)).expect("nothing is missing");
    assert_eq!(calls.get(), 0, "nothing ran");
}
