//! Cycles: when they stop, which values pass between iterations, and how their units are named.

use std::sync::{Arc, Mutex};

use kailash_core::{
    Text, Value, value,
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    harness::{Harness, failures, out, skipped},
    node::{FLAVOURS, Flavour, TestNode, one, only},
    probes::Counter,
};

/// Returns a node that adds 1 to `x` and counts its calls.
fn step(flavour: Flavour, calls: &Counter) -> TestNode {
    let calls = calls.clone();
    TestNode::with(flavour, move |inputs, _| {
        calls.hit();
        one(inputs.int(0)?.unwrap_or(0) + 1)
    })
    .optional(&["x"])
}

pub(super) async fn cycle_stops_when_it_converges(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let calls = Counter::default();
        harness
            .node("step", step(flavour, &calls))
            .node("after", TestNode::pass())
            .wire("step.out", "after.x");
        harness.back("step.out", "step.x", CycleDraft::new(100).until("out >= 5"));
        assert_eq!(*out(&harness.ok().await, "after"), value!(5), "{flavour:?}");
        assert_eq!(calls.get(), 5);
    }
}

pub(super) async fn cycle_stops_at_max_iterations(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    harness.node("step", step(Flavour::Inline, &calls));
    harness.back("step.out", "step.x", CycleDraft::new(7).until("out > 1000"));
    assert_eq!(*out(&harness.ok().await, "step"), value!(7));
    assert_eq!(calls.get(), 7);
}

pub(super) async fn value_that_grows_deeper_each_iteration_fails_the_cycle(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let nest = TestNode::inline(|mut inputs, _| one(Value::list(inputs.take(0).into_iter().collect())));
    harness.node("nest", nest.optional(&["x"])).back("nest.out", "nest.x", CycleDraft::new(1_000_000));
    assert_eq!(failures(&harness.unfinished().await), [("nest", "value.depth")]);
}

pub(super) async fn cycle_stops_when_its_condition_no_longer_holds(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    harness.node("step", step(Flavour::Compute, &calls));
    let cycle = CycleDraft { condition: Some("out < 3 and iteration < 50".into()), ..CycleDraft::new(100) };
    harness.back("step.out", "step.x", cycle);
    assert_eq!(*out(&harness.ok().await, "step"), value!(3));
}

pub(super) async fn cycle_stops_when_its_back_edge_has_no_value(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    harness.node("step", step(Flavour::Inline, &calls));
    let switch = TestNode::inline(|inputs, _| {
        let n = inputs.int(0)?.unwrap_or(0);
        only(usize::from(n >= 4), n)
    });
    harness.node("switch", switch.required(&["x"]).outputs(&["again", "done"]));
    harness.node("back", TestNode::pass()).node("after", TestNode::pass());
    harness.wire("step.out", "switch.x").wire("switch.again", "back.x").wire("switch.done", "after.x");
    // The condition names an output of a node that is skipped in the last iteration.
    harness.back("back.out", "step.x", CycleDraft::new(100).until("out >= 100"));
    let results = harness.ok().await;
    assert_eq!(*out(&results, "after"), value!(4));
    assert_eq!(skipped(&results), ["back"]);
    assert_eq!(calls.get(), 4);
}

pub(super) async fn cycle_stops_when_its_switch_takes_another_branch(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    let switch = TestNode::inline(|inputs, _| {
        let n = inputs.int(0)?.unwrap_or(0);
        only(usize::from(n >= 4), n)
    });
    harness.node("step", step(Flavour::Inline, &calls)).node("after", TestNode::pass());
    harness.node("switch", switch.required(&["x"]).outputs(&["again", "done"]));
    harness.wire("step.out", "switch.x").wire("switch.done", "after.x");
    harness.back("switch.again", "step.x", CycleDraft::new(100).until("again >= 100"));
    assert_eq!(*out(&harness.ok().await, "after"), value!(4));
    assert_eq!(calls.get(), 4, "the back edge starts at the switch");
}

/// Builds the nodes `a` and `b` of a cycle, and an untaken branch for the input `z` of `b`. No other connection enters
/// the cycle.
fn cycle_with_untaken_branch(make: &RuntimeFactory, required: bool) -> Harness {
    let mut harness = Harness::new(make);
    let b = TestNode::add();
    harness.node("dead", TestNode::inline(|_, _| Ok(kailash_core::node::Outputs::none(1).into())));
    let names: &[&str] = if required { &["z"] } else { &[] };
    harness.node("a", TestNode::add()).node("b", b.required(names).optional(&["x", "z"][..2 - names.len()]));
    harness
}

pub(super) async fn cycle_runs_with_an_optional_input_on_an_untaken_branch(make: RuntimeFactory) {
    let mut harness = cycle_with_untaken_branch(&make, false);
    harness.wire("dead.out", "b.z").wire("a.out", "b.x").back("b.out", "a.a", CycleDraft::new(3));
    let results = harness.ok().await;
    assert_eq!(skipped(&results), [""; 0]);
    assert_eq!(*out(&results, "b"), value!(0));
}

pub(super) async fn cycle_on_an_untaken_branch_is_skipped(make: RuntimeFactory) {
    let mut harness = cycle_with_untaken_branch(&make, true);
    harness.node("after", TestNode::pass()).wire("b.out", "after.x");
    harness.wire("dead.out", "a.b").wire("dead.out", "b.z").wire("a.out", "b.x");
    harness.back("b.out", "a.a", CycleDraft::new(3).until("out > 1"));
    assert_eq!(skipped(&harness.ok().await), ["a", "b", "after"]);
}

pub(super) async fn conditions_see_the_outputs_of_every_node_of_the_cycle(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    let report = TestNode::inline(|inputs, _| {
        let n = inputs.int(0)?.unwrap_or(0);
        one(value!({"error": (10 - n), "n": n}))
    });
    harness.node("step", step(Flavour::Inline, &calls)).node("report", report.required(&["x"]));
    let until = "error < 4 and out.error == error and step.out == 10 - error and iteration == step.out - 1";
    harness.wire("step.out", "report.x").back("report.out.n", "step.x", CycleDraft::new(50).until(until));
    assert_eq!(*out(&harness.ok().await, "step"), value!(7));
}

pub(super) async fn two_connections_with_one_id_close_one_cycle(make: RuntimeFactory) {
    for (first, second) in [(Some("error < 1"), None), (None, Some("error < 1"))] {
        let mut harness = Harness::new(&make);
        let calls = Counter::default();
        let error = TestNode::inline(|inputs, _| one(5 - inputs.int(0)?.unwrap_or(0)))
            .optional(&["x"])
            .outputs(&["error"]);
        harness.node("step", step(Flavour::Inline, &calls).optional(&["x", "seen"])).node("check", error);
        harness.wire("step.out", "check.x");
        let cycle = |until: Option<&str>, max_iterations| CycleDraft {
            id: Some("both".into()),
            convergence: until.map(Text::from),
            ..CycleDraft::new(max_iterations)
        };
        // The condition names an output of `check`, whichever connection carries it.
        let (a, b) = if first.is_some() {
            (("check.error", "step.seen"), ("step.out", "step.x"))
        } else {
            (("step.out", "step.x"), ("check.error", "step.seen"))
        };
        harness.back(a.0, a.1, cycle(first, 20)).back(b.0, b.1, cycle(second, 20));
        let results = harness.ok().await;
        assert_eq!(results.get("check", "error"), Some(&value!(0)), "{first:?} {second:?}");
        assert_eq!(calls.get(), 5);
    }
}

pub(super) async fn outside_value_is_available_in_every_iteration(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("outside", TestNode::constant(value!({"by": 10}))).node("step", TestNode::add());
    harness.wire("outside.out.by", "step.a").back("step.out", "step.b", CycleDraft::new(4));
    harness.settings.keep = crate::OutputRetention::Leaves;
    assert_eq!(*out(&harness.ok().await, "step"), value!(40));
}

pub(super) async fn back_edge_overrides_the_entry_edge(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    harness.node("start", TestNode::constant(100)).node("step", step(Flavour::Inline, &calls));
    harness.back("step.out", "step.x", CycleDraft::new(3)).wire("start.out", "step.x");
    assert_eq!(*out(&harness.ok().await, "step"), value!(103));
}

pub(super) async fn open_input_on_a_back_edge_is_absent_in_the_first_iteration(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let seen = Arc::new(Mutex::new(Vec::<Option<Value>>::new()));
    let recorded = Arc::clone(&seen);
    let open = TestNode::inline(move |inputs, _| {
        recorded.lock().expect("no panic").push(inputs.get(0).cloned());
        // The second output is a branch that is never taken.
        only(0, 1)
    });
    harness.node("open", open.open().outputs(&["out", "never"])).node("other", TestNode::pass());
    harness.back("open.never", "open.before", CycleDraft::new(2)).wire("open.out", "other.x");
    // This connection continues the cycle.
    harness.back("other.out", "open.other", CycleDraft::new(2));
    harness.ok().await;
    assert_eq!(
        *seen.lock().expect("no panic"),
        [None, Some(Value::Null)],
        "absent at first, then a branch not taken"
    );
}

pub(super) async fn iterations_have_distinct_unit_ids_and_keys(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let seen = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&seen);
    let node = TestNode::inline(move |_, cx| {
        let record = (cx.unit().to_string(), cx.idempotency_key());
        recorded.lock().expect("no panic").push(record);
        one(1)
    });
    harness.node("first", TestNode::add()).node("node", node.optional(&["x"])).wire("first.out", "node.x");
    harness.back("node.out", "first.a", CycleDraft::new(3));
    harness.ok().await;
    let seen = seen.lock().expect("no panic");
    let names: Vec<&str> = seen.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["node", "node#1", "node#2"], "a unit id shows the iteration, not the cycle");
    let keys: std::collections::HashSet<&String> = seen.iter().map(|(_, key)| key).collect();
    assert_eq!(keys.len(), 3, "each iteration has a distinct key");
}

pub(super) async fn failure_in_a_cycle_names_node_and_iteration_and_retains_its_results(
    make: RuntimeFactory,
) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    let fails = Counter::default();
    harness.node("step", step(Flavour::Inline, &calls));
    let fail = TestNode::inline(move |mut inputs, _| {
        if fails.hit() == 3 {
            Err(kailash_core::Error::node("test.third", "third time"))
        } else {
            one(inputs.value(0)?)
        }
    });
    harness.node("fails", fail.required(&["x"])).node("after", TestNode::pass());
    harness.wire("step.out", "fails.x").wire("fails.out", "after.x").back(
        "fails.out",
        "step.x",
        CycleDraft::new(9),
    );
    let ended = harness.unfinished().await;
    assert_eq!(failures(&ended), [("fails#2", "test.third")]);
    assert_eq!(*out(&ended.results, "step"), value!(3), "the outputs of the last iteration are retained");
    assert_eq!(ended.results.status("fails"), Some(crate::NodeStatus::Failed));
    assert_eq!(ended.results.status("after"), Some(crate::NodeStatus::Skipped));
}

pub(super) async fn condition_that_cannot_be_evaluated_fails_the_run(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    harness.node("step", step(Flavour::Inline, &calls)).back(
        "step.out",
        "step.x",
        CycleDraft::new(9).until("eror < 1"),
    );
    let ended = harness.unfinished().await;
    assert_eq!(failures(&ended), [("step", "expression.eval")]);
    assert_eq!(calls.get(), 1);
}

pub(super) async fn cycle_connection_that_closes_no_cycle_is_a_forward_edge(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("a", TestNode::constant(3)).node("b", TestNode::pass()).back(
        "a.out",
        "b.x",
        CycleDraft::new(5),
    );
    let (results, _) = harness.run_with(Params::new()).await.expect("the run completes");
    assert_eq!(*out(&results, "b"), value!(3));
}
