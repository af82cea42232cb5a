//! Tests of the scheduler without a runtime: the tests act as the driver.

#![expect(clippy::expect_used, reason = "a test panics if its setup fails")]

use std::{collections::BTreeSet, sync::Arc};

use kailash_core::{
    Error, RunId, Value,
    exec::FailurePolicy,
    node::{OnItemError, Outputs, UnitKey},
    value,
    workflow::{CycleDraft, Params},
};
use proptest::prelude::*;

use super::{FrameLineage, MemberStatus, ReadyUnit, Schedule, SchedulerEvent};
use crate::{
    plan::Plan,
    testing::{TestNode, TestWorkflow},
};

/// A run whose bodies the test simulates. By default, each body returns `[name, inputs...]`.
struct TestDriver {
    plan: Arc<Plan>,
    lineage: Arc<FrameLineage>,
    schedule: Schedule,
    /// Units that the scheduler returned and that have not completed.
    ready: Vec<ReadyUnit>,
}

type FinalState = (Vec<Option<Value>>, Vec<MemberStatus>);

impl TestDriver {
    fn new(flow: &TestWorkflow, policy: FailurePolicy) -> Self {
        let plan = Arc::new(Plan::new(&flow.workflow(), &flow.services()).expect("a plan"));
        let bound = plan.bind(&Params::new()).expect("nothing is missing");
        let lineage = Arc::<FrameLineage>::default();
        let schedule =
            Schedule::new(Arc::clone(&plan), bound, Arc::clone(&lineage), policy, Vec::new(), true);
        let mut driver = Self { plan, lineage, schedule, ready: Vec::new() };
        driver.collect_ready();
        driver
    }

    fn collect_ready(&mut self) {
        while let Some(ready) = self.schedule.next() {
            self.ready.push(ready);
        }
    }

    fn name(&self, unit: UnitKey) -> String {
        self.lineage.unit_id(RunId::from_u128(0), &self.plan, unit).to_string()
    }

    fn names(&self) -> BTreeSet<String> {
        self.ready.iter().map(|ready| self.name(ready.unit)).collect()
    }

    fn take(&mut self, name: &str) -> ReadyUnit {
        let index = self.ready.iter().position(|ready| self.name(ready.unit) == name);
        self.ready.remove(index.unwrap_or_else(|| panic!("`{name}` is ready, of {:?}", self.names())))
    }

    /// Completes the unit `name` with `outputs`.
    fn complete(&mut self, name: &str, outputs: &[Option<Value>]) -> &mut Self {
        let unit = self.take(name).unit;
        self.schedule.complete(unit, outputs.iter().cloned().collect());
        self.collect_ready();
        self
    }

    fn fail(&mut self, name: &str) -> &mut Self {
        let unit = self.take(name).unit;
        self.schedule.fail(unit, Error::node("test.fails", "on purpose"));
        self.collect_ready();
        self
    }

    fn assert_ready(&self, names: &[&str]) {
        assert_eq!(self.names(), names.iter().map(|name| (*name).to_owned()).collect());
    }

    /// Completes all units in the order that `choices` selects. A unit's output depends only on its name and inputs.
    fn run_to_end(mut self, choices: &[prop::sample::Index]) -> FinalState {
        let mut choices = choices.iter().cycle();
        while !self.schedule.is_done() {
            assert!(!self.ready.is_empty(), "nothing is ready, but the run is not done");
            let choice = choices.next().map_or(0, |choice| choice.index(self.ready.len()));
            let ReadyUnit { unit, scope, inputs, .. } = self.ready.swap_remove(choice);
            let name = self.name(unit);
            if name.contains("fails") {
                self.schedule.fail(unit, Error::node("test.fails", "on purpose"));
            } else {
                let values = (0..inputs.len()).map(|index| inputs.get(index).cloned().unwrap_or_default());
                let output: Value = std::iter::once(Value::from(name)).chain(values).collect();
                let slots = self.plan.scopes[scope as usize].units[unit.node as usize].slots.len();
                // Of two outputs only the first branch is taken.
                let outputs = (0..slots).map(|slot| (slot == 0).then(|| output.clone()));
                self.schedule.complete(unit, outputs.collect());
            }
            self.collect_ready();
        }
        self.schedule.take_root()
    }
}

fn flow(build: impl FnOnce(&mut TestWorkflow)) -> TestWorkflow {
    let mut flow = TestWorkflow::new();
    build(&mut flow);
    flow
}

fn diamond() -> TestWorkflow {
    flow(|flow| {
        flow.node("top", TestNode::constant(0))
            .node("left", TestNode::pass())
            .node("right", TestNode::pass())
            .node("join", TestNode::add());
        flow.wire("top.out", "left.x")
            .wire("top.out", "right.x")
            .wire("left.out", "join.a")
            .wire("right.out", "join.b");
    })
}

/// A workflow with branches, a failure, two caught failures, nested cycles, a foreach and a nested workflow.
fn complex_flow() -> TestWorkflow {
    let mut item = TestWorkflow::new();
    item.node("one", TestNode::pass()).node("two", TestNode::pass()).wire("one.out", "two.x");
    let mut nested = TestWorkflow::new();
    nested.node("in1", TestNode::pass()).node("in2", TestNode::add()).wire("in1.out", "in2.a");
    nested.back("in2.out", "in2.b", CycleDraft::new(3));
    let mut tried = TestWorkflow::new();
    tried
        .node("fails too", TestNode::pass())
        .node("fails again", TestNode::pass())
        .node("works", TestNode::pass());
    tried.wire("works.out", "fails again.x");
    flow(|flow| {
        flow.node("start", TestNode::constant(0).outputs(&["out", "dead"]))
            .node("dead", TestNode::pass())
            .wire("start.dead", "dead.x");
        flow.node("fails", TestNode::pass())
            .wire("start.out", "fails.x")
            .node("after", TestNode::add())
            .wire("fails.out", "after.a");
        flow.node("beside", TestNode::add()).wire("start.out", "beside.a").wire("dead.out", "beside.b");
        flow.node("each", item.each(&[(0, "one.x")], "two.out", 2, OnItemError::Fail))
            .wire("start.out", "each.items");
        flow.node(
            "tried",
            tried.catching(&[(0, "fails too.x"), (0, "works.x")], "fails again.out").required(&["x"]),
        )
        .wire("start.out", "tried.x");
        flow.node("handler", TestNode::pass()).wire("tried.error", "handler.x");
        flow.node("nest", nested.nested(&[(0, "in1.x")], &["in2.out"], None).required(&["x"]))
            .wire("beside.out", "nest.x");
        flow.node("a", TestNode::add())
            .node("b", TestNode::add())
            .wire("nest.out", "a.a")
            .wire("a.out", "b.a");
        let inner = CycleDraft { id: Some("in".into()), parent: Some("out".into()), ..CycleDraft::new(2) };
        flow.back("a.out", "a.b", inner).back(
            "b.out",
            "a.a",
            CycleDraft { id: Some("out".into()), ..CycleDraft::new(3) },
        );
        flow.node("last", TestNode::add()).wire("b.out", "last.a").wire("each.out", "last.b");
    })
}

#[test]
fn node_is_ready_when_its_last_dependency_completes() {
    let mut run = TestDriver::new(&diamond(), FailurePolicy::FailFast);
    run.assert_ready(&["top"]);
    run.complete("top", &[Some(value!(1))]).assert_ready(&["left", "right"]);
    run.complete("right", &[Some(value!(2))]).assert_ready(&["left"]);
    run.complete("left", &[Some(value!(3))]);
    let join = run.take("join");
    assert_eq!((join.inputs.get(0), join.inputs.get(1)), (Some(&value!(3)), Some(&value!(2))));
    assert!(!run.schedule.is_done());
}

#[test]
fn untaken_branch_is_skipped_in_one_step() {
    let flow = flow(|flow| {
        flow.node("n0", TestNode::constant(0));
        for n in 1..1000 {
            flow.node(&format!("n{n}"), TestNode::pass())
                .wire(&format!("n{}.out", n - 1), &format!("n{n}.x"));
        }
    });
    let mut run = TestDriver::new(&flow, FailurePolicy::FailFast);
    run.complete("n0", &[None]);
    assert!(run.schedule.is_done());
    let skipped = run.schedule.take_events();
    assert_eq!(skipped.iter().filter(|event| matches!(event, SchedulerEvent::Skipped(_))).count(), 999);
}

#[test]
fn fail_fast_ends_the_run_and_ignores_late_results() {
    let mut run = TestDriver::new(&diamond(), FailurePolicy::FailFast);
    run.complete("top", &[Some(value!(1))]).fail("left");
    assert!(run.schedule.is_done());
    run.complete("right", &[Some(value!(2))]).assert_ready(&[]);
    assert_eq!(run.schedule.failures().len(), 1);
    let (slots, status) = run.schedule.take_root();
    assert_eq!(slots.iter().flatten().count(), 1, "the late result is discarded");
    assert_eq!(status.iter().filter(|status| **status == MemberStatus::Failed).count(), 1);
}

#[test]
fn result_for_a_closed_frame_is_ignored() {
    let flow = flow(|flow| {
        flow.node("turn", TestNode::add()).back("turn.out", "turn.a", CycleDraft::new(2));
    });
    let mut run = TestDriver::new(&flow, FailurePolicy::FailFast);
    let first = run.ready[0].unit;
    run.complete("turn", &[Some(value!(1))]).assert_ready(&["turn#1"]);
    run.schedule.complete(first, Outputs::one(value!(99)));
    run.schedule.fail(first, Error::node("test.late", "late"));
    run.collect_ready();
    run.assert_ready(&["turn#1"]);
    run.complete("turn#1", &[Some(value!(2))]);
    assert!(run.schedule.is_done());
    assert!(run.schedule.failures().is_empty());
    assert_eq!(run.schedule.take_root().0, [Some(value!(2))]);
}

#[test]
fn foreach_respects_its_concurrency_and_abandons_items_after_a_failure() {
    let mut item = TestWorkflow::new();
    item.node("item", TestNode::pass());
    let flow = flow(|flow| {
        flow.node("list", TestNode::constant(0))
            .node("each", item.each(&[(0, "item.x")], "item.out", 2, OnItemError::Fail));
        flow.wire("list.out", "each.items")
            .node("after", TestNode::pass())
            .wire("each.out", "after.x")
            .node("beside", TestNode::constant(1));
    });
    let mut run = TestDriver::new(&flow, FailurePolicy::SkipDependents);
    run.complete("list", &[Some(value!([1, 2, 3, 4]))]).assert_ready(&[
        "beside",
        "each/item",
        "each/item[1]",
    ]);
    run.complete("each/item[1]", &[Some(value!(0))]).assert_ready(&["beside", "each/item", "each/item[2]"]);
    run.fail("each/item").fail("each/item[2]");
    assert_eq!(run.schedule.failures().len(), 1, "the second item was abandoned with the foreach");
    run.assert_ready(&["beside"]);
    run.complete("beside", &[Some(value!(1))]);
    assert!(run.schedule.is_done());
}

#[test]
fn failed_item_becomes_null_and_the_next_item_starts() {
    let mut item = TestWorkflow::new();
    item.node("item", TestNode::pass()).node("then", TestNode::pass()).wire("item.out", "then.x");
    let flow = flow(|flow| {
        flow.node("list", TestNode::constant(0))
            .node("each", item.each(&[(0, "item.x")], "then.out", 1, OnItemError::Null));
        flow.wire("list.out", "each.items");
    });
    let mut run = TestDriver::new(&flow, FailurePolicy::FailFast);
    run.complete("list", &[Some(value!([1, 2]))]).assert_ready(&["each/item"]);
    run.fail("each/item").assert_ready(&["each/item[1]"]);
    run.complete("each/item[1]", &[Some(value!(5))]).complete("each/then[1]", &[Some(value!(6))]);
    assert!(run.schedule.is_done() && run.schedule.failures().is_empty());
    assert_eq!(run.schedule.take_root().0[1], Some(value!([null, 6])));
}

#[test]
fn too_many_outputs_fail_the_node_without_writing_other_slots() {
    let mut run = TestDriver::new(&diamond(), FailurePolicy::SkipDependents);
    run.complete("top", &[Some(value!(1)), Some(value!(2))]);
    assert!(run.schedule.is_done(), "all others depend on it");
    assert_eq!(run.schedule.failures()[0].error.code(), "internal");
    assert_eq!(run.schedule.take_root().0.iter().flatten().count(), 0);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn final_state_is_independent_of_completion_order(
        choices in prop::collection::vec(any::<prop::sample::Index>(), 1..60),
        policy in prop_oneof![Just(FailurePolicy::SkipDependents), Just(FailurePolicy::Continue)],
    ) {
        let flow = complex_flow();
        let in_order = TestDriver::new(&flow, policy).run_to_end(&[]);
        let shuffled = TestDriver::new(&flow, policy).run_to_end(&choices);
        prop_assert_eq!(in_order, shuffled);
    }
}
