//! How values reach the inputs of nodes: connections, paths, parameters, config and defaults.

use kailash_core::{
    Error, ErrorKind, Kind, value,
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    harness::{Harness, failures, out},
    node::{FLAVOURS, TestNode, one},
};

pub(super) async fn diamond_returns_the_results_of_each_node(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let plus = |n: i64| {
            TestNode::with(flavour, move |inputs, _| one(inputs.int(0)?.unwrap_or(0) + n)).required(&["x"])
        };
        harness
            .node("top", TestNode::constant(1))
            .node("left", plus(10))
            .node("right", plus(100))
            .node("join", TestNode::add());
        harness.wire("top.out", "left.x").wire("top.out", "right.x");
        harness.wire("left.out", "join.a").wire("right.out", "join.b");
        let results = harness.ok().await;
        let expected =
            value!({"top": {"out": 1}, "left": {"out": 11}, "right": {"out": 101}, "join": {"out": 112}});
        assert_eq!(results.to_map(), expected.into_map().expect("a map"), "{flavour:?}");
        assert_eq!(results.skipped().count(), 0);
    }
}

pub(super) async fn input_precedence_is_connection_parameter_config_default(make: RuntimeFactory) {
    for (connected, has_param, configured, expected) in [
        (true, true, true, "connection"),
        (false, true, true, "parameter"),
        (false, false, true, "config"),
        (false, false, false, "default"),
    ] {
        let mut harness = Harness::new(&make);
        let mut node =
            TestNode::pass().required(&[]).optional(&["x"]).set("defaults", value!({"x": "default"}));
        if configured {
            node = node.set("x", "config");
        }
        harness.node("before", TestNode::constant("connection")).node("node", node);
        if connected {
            harness.wire("before.out", "node.x");
        }
        let params = if has_param { Params::new().with("node", "x", "parameter") } else { Params::new() };
        let (results, _) = harness.run_with(params).await.expect("the run completes");
        assert_eq!(*out(&results, "node"), value!(expected));
    }
}

pub(super) async fn dot_path_selects_from_maps_and_lists(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("data", TestNode::constant(value!({"rows": [{"n": 1}, {"n": {"deep": 2}}], "0": "key"})));
    harness.node("deep", TestNode::pass()).wire("data.out.rows.1.n.deep", "deep.x");
    harness.node("row", TestNode::pass()).wire("data.out.rows.0", "row.x");
    harness.node("key", TestNode::pass()).wire("data.out.0", "key.x");
    let results = harness.ok().await;
    assert_eq!(*out(&results, "deep"), value!(2));
    assert_eq!(*out(&results, "row"), value!({"n": 1}));
    assert_eq!(*out(&results, "key"), value!("key"));
}

pub(super) async fn missing_path_fails_the_consuming_node(make: RuntimeFactory) {
    for (path, segment) in [("rows.2.n", "2"), ("rows.n", "n"), ("row", "row"), ("rows.0.n.m", "m")] {
        let mut harness = Harness::new(&make);
        harness.node("data", TestNode::constant(value!({"rows": [{"n": 1}]})));
        harness.node("wants", TestNode::pass()).wire(&format!("data.out.{path}"), "wants.x");
        let ended = harness.unfinished().await;
        assert_eq!(failures(&ended), [("wants", "connection.path")]);
        assert_eq!(ended.error.kind(), ErrorKind::Missing);
        assert!(
            ended.error.message().contains(&format!("`{segment}`")),
            "names the segment: {}",
            ended.error
        );
    }
}

pub(super) async fn missing_path_into_a_cycle_fails_the_consuming_node(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("data", TestNode::constant(value!({"n": 1})));
    harness.node("first", TestNode::add()).node("second", TestNode::add());
    harness.wire("data.out.n", "first.a").wire("first.out", "second.a").wire("data.out.nothing", "second.b");
    harness.back("second.out", "first.b", CycleDraft::new(3));
    assert_eq!(failures(&harness.unfinished().await), [("second", "connection.path")]);
}

pub(super) async fn value_of_the_wrong_kind_fails_its_node(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness
        .node("gives", TestNode::constant(7))
        .node("wants", TestNode::pass().set("kinds", value!({"x": "text"})));
    harness.wire("gives.out", "wants.x");
    let ended = harness.unfinished().await;
    assert_eq!(failures(&ended), [("wants", "input.kind")]);
    assert!(ended.error.message().contains(Kind::Text.as_str()), "{}", ended.error);
}

pub(super) async fn connections_with_a_value_are_joined(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness
        .node("one", TestNode::constant(value!([1])))
        .node("two", TestNode::constant(value!([2])))
        .node("none", TestNode::inline(|_, _| no_output()));
    harness
        .node("node", TestNode::pass())
        .wire("one.out", "node.x")
        .wire("two.out", "node.x")
        .wire("none.out", "node.x");
    assert_eq!(*out(&harness.ok().await, "node"), value!([1, 2]));
}

fn no_output() -> kailash_core::Result<kailash_core::node::Outcome> {
    Ok(kailash_core::node::Outputs::none(1).into())
}

pub(super) async fn more_outputs_than_declared_are_an_internal_error(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let node = TestNode::with(flavour, |_, _| {
            let mut outputs = kailash_core::node::Outputs::one(1);
            outputs.set(4, 2);
            Ok(outputs.into())
        });
        harness.node("node", node);
        let ended = harness.unfinished().await;
        assert_eq!(failures(&ended), [("node", "internal")], "{flavour:?}");
        assert_eq!(ended.error.kind(), ErrorKind::Internal);
    }
}

pub(super) async fn node_error_arrives_unchanged(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node(
        "fails",
        TestNode::inline(|_, _| {
            let error =
                Error::new(ErrorKind::Denied, "test.denied", "no entry").at("door 3").with_hint("knock");
            Err(error)
        }),
    );
    let ended = harness.unfinished().await;
    assert_eq!((ended.error.kind(), ended.error.code()), (ErrorKind::Denied, "test.denied"));
    assert_eq!((ended.error.place(), ended.error.hint()), (Some("door 3"), Some("knock")));
}
