//! The outcomes of a saga: completion, compensation and failed compensation.

use kailash::{
    LocalRuntime, ParallelRuntime, Params, Results, RunError, RunStatus, Runtime, Settings, Unfinished,
    Value, Workflow, WorkflowBuilder, value,
};

use super::action_log::{ActionLog, action_config, booking, failing_action, registry, saga};

/// Runs a saga on both runtimes, which must agree. Returns the outcome and the actions performed.
fn run(workflow: &Workflow) -> (Result<Results, Unfinished>, Vec<String>) {
    run_with(workflow, &Params::new())
}

fn run_with(workflow: &Workflow, params: &Params) -> (Result<Results, Unfinished>, Vec<String>) {
    let logs = [ActionLog::default(), ActionLog::default()];
    let settings = Settings::default;
    let runtimes: [Box<dyn Runtime>; 2] = [
        Box::new(LocalRuntime::with_settings(logs[0].services(), settings()).expect("settings")),
        Box::new(ParallelRuntime::with_settings(logs[1].services(), settings()).expect("settings")),
    ];
    let [local, parallel] = runtimes.map(|runtime| match runtime.execute(workflow, params.clone()) {
        Ok((results, _)) => Ok(results),
        Err(RunError::Unfinished(unfinished)) => Err(*unfinished),
        Err(error) => panic!("the run must start: {error}"),
    });
    assert_eq!(logs[0].actions(), logs[1].actions(), "both runtimes perform the same actions");
    let comparable = |outcome: &Result<Results, Unfinished>| match outcome {
        Ok(results) => Ok(results.to_map()),
        Err(unfinished) => Err(unfinished.error.to_string()),
    };
    assert_eq!(comparable(&local), comparable(&parallel));
    (local, logs[0].actions())
}

fn pay(action: Value) -> Value {
    value!({"id": "pay", "action": action})
}

#[test]
fn successful_saga_returns_the_results_of_its_steps() {
    let last =
        value!({"id": "pay", "action": (action_config("pay")), "compensation": (action_config("never"))});
    let (outcome, actions) = run(&saga(vec![booking("car"), booking("hotel"), last], "fail"));
    let results = outcome.expect("it completes");
    let done = |action: &str| value!({"done": action, "of": null});
    let expected = value!({"car": (done("car")), "hotel": (done("hotel")), "pay": (done("pay"))});
    assert_eq!(results.get("well", "result"), Some(&expected));
    assert_eq!(results.skipped().map(|id| id.as_str()).collect::<Vec<_>>(), ["ill"]);
    assert_eq!(actions, ["car", "hotel", "pay"]);
}

#[test]
fn failed_step_compensates_earlier_steps_in_reverse_order() {
    let plain = value!({"id": "insure", "action": (action_config("insure"))});
    let never = booking("never");
    let steps =
        vec![booking("car"), booking("hotel"), plain, booking("bus"), pay(failing_action("pay")), never];
    let (outcome, actions) = run(&saga(steps, "branch"));
    let results = outcome.expect("the branch is taken");
    let error = value!({
        "kind": "node", "code": "deed.refused", "message": "pay is refused", "node": "saga/pay/action",
    });
    let expected = value!({"failed_step": "pay", "error": error, "compensated": ["bus", "hotel", "car"]});
    assert_eq!(results.get("ill", "result"), Some(&expected));
    assert_eq!(results.skipped().map(|id| id.as_str()).collect::<Vec<_>>(), ["well"]);
    let expected =
        ["car", "hotel", "insure", "bus", "cancel of \"bus\"", "cancel of \"hotel\"", "cancel of \"car\""];
    assert_eq!(actions, expected);
}

#[test]
fn compensated_saga_fails_the_run_with_on_failure_fail() {
    let (outcome, actions) = run(&saga(vec![booking("car"), pay(failing_action("pay"))], "fail"));
    let unfinished = outcome.expect_err("the run is not completed");
    assert_eq!((unfinished.status, unfinished.error.code()), (RunStatus::Failed, "saga.failed"));
    assert_eq!(
        unfinished.error.message(),
        "step `pay` failed: pay is refused [deed.refused]; compensated: car"
    );
    assert_eq!(unfinished.errors.len(), 1, "a compensated step is not a separate failure");
    assert_eq!(actions, ["car", "cancel of \"car\""]);
}

#[test]
fn failed_first_step_needs_no_compensation() {
    let (outcome, actions) = run(&saga(vec![pay(failing_action("pay")), booking("car")], "branch"));
    let results = outcome.expect("the branch is taken");
    assert_eq!(results.get("ill", "result").and_then(|result| result.get("compensated")), Some(&value!([])));
    assert!(actions.is_empty());
}

#[test]
fn steps_and_compensations_follow_their_retry_options() {
    let retry = value!({"max_attempts": 3, "delay_ms": 1});
    let flaky = |action: &str| value!({"type": "Deed", "config": {"what": action, "fails": 2}, "retry": (retry.clone())});
    let step = value!({"id": "car", "action": (flaky("car")), "compensation": (flaky("cancel"))});
    let (outcome, actions) = run(&saga(vec![step, pay(failing_action("pay"))], "branch"));
    outcome.expect("the branch is taken");
    assert_eq!(actions, ["car", "cancel"]);
}

#[test]
fn failed_compensation_fails_the_saga_and_the_others_still_run() {
    let stuck = value!({"id": "hotel", "action": (action_config("hotel")), "compensation": (failing_action("leave"))});
    for on_failure in ["fail", "branch"] {
        let (outcome, actions) = run(&saga(
            vec![booking("car"), stuck.clone(), booking("bus"), pay(failing_action("pay"))],
            on_failure,
        ));
        let unfinished = outcome.expect_err("a failed compensation fails the run");
        assert_eq!(unfinished.error.code(), "saga.compensation_failed");
        assert_eq!(
            unfinished.error.message(),
            "step `pay` failed: pay is refused [deed.refused]; compensated: bus, car; not compensated: hotel (leave is \
             refused [deed.refused])"
        );
        assert_eq!(
            actions,
            ["car", "hotel", "bus", "cancel of \"bus\"", "cancel of \"car\""],
            "{on_failure}"
        );
    }
}

#[test]
fn step_on_an_untaken_branch_is_skipped_and_not_compensated() {
    let ask = value!({
        "id": "ask",
        "action": {"type": "Switch", "config": {"value": "yes"}, "inputs": {"input_data": "inputs.upgrade"}},
    });
    let upgrade = value!({
        "id": "upgrade",
        "action": {"type": "Deed", "config": {"what": "upgrade"}, "inputs": {"of": "ask.true_output"}},
        "compensation": (action_config("downgrade")),
    });
    let mut builder = WorkflowBuilder::new("asked");
    let config = value!({"steps": [ask, upgrade, (booking("car")), (pay(failing_action("pay")))], "on_failure": "branch"});
    builder.add_node("SagaCoordinator", "saga", config);
    let workflow = builder.build(&registry()).expect("the saga is valid");
    let with =
        |upgrade_choice: &str| run_with(&workflow, &Params::new().with("saga", "upgrade", upgrade_choice));
    let compensated = |results: &Results| {
        results.get("saga", "compensated").and_then(|result| result.get("compensated")).cloned()
    };
    let (outcome, actions) = with("no");
    assert_eq!(compensated(&outcome.expect("the branch is taken")), Some(value!(["car"])));
    assert_eq!(actions, ["car", "cancel of \"car\""]);
    let (outcome, actions) = with("yes");
    assert_eq!(compensated(&outcome.expect("the branch is taken")), Some(value!(["car", "upgrade"])));
    assert_eq!(actions, ["upgrade of \"yes\"", "car", "cancel of \"car\"", "downgrade"]);
}

#[test]
fn skipped_compensation_of_a_completed_action_fails_the_saga() {
    let ask = value!({
        "id": "ask",
        "action": {"type": "Switch", "config": {"value": "yes"}, "inputs": {"input_data": "inputs.upgrade"}},
        "compensation": {"type": "Deed", "config": {"what": "undo"}, "inputs": {"of": "action.true_output"}},
    });
    let mut builder = WorkflowBuilder::new("asked");
    let config =
        value!({"steps": [(booking("car")), ask, (pay(failing_action("pay")))], "on_failure": "branch"});
    builder.add_node("SagaCoordinator", "saga", config);
    let workflow = builder.build(&registry()).expect("the saga is valid");
    let (outcome, actions) = run_with(&workflow, &Params::new().with("saga", "upgrade", "no"));
    let unfinished = outcome.expect_err("the step was not compensated");
    assert_eq!(unfinished.error.code(), "saga.compensation_failed");
    assert!(unfinished.error.message().contains("not compensated: ask"), "{}", unfinished.error);
    assert!(unfinished.error.message().contains("[saga.compensation_skipped]"), "{}", unfinished.error);
    assert_eq!(actions, ["car", "cancel of \"car\""]);
    let (outcome, actions) = run_with(&workflow, &Params::new().with("saga", "upgrade", "yes"));
    outcome.expect("the branch is taken");
    assert_eq!(actions, ["car", "undo of \"yes\"", "cancel of \"car\""]);
}

#[test]
fn invalid_input_of_a_step_fails_that_step() {
    let path = value!({"type": "Deed", "config": {"what": "pay"}, "inputs": {"of": "car.done.id"}});
    let kind = value!({"type": "Sort", "inputs": {"data": "car.done"}});
    for (action, code) in [(path, "connection.path"), (kind, "input.kind")] {
        let (outcome, actions) = run(&saga(vec![booking("car"), pay(action)], "branch"));
        let results = outcome.expect("the branch is taken");
        let error = results.get("ill", "result").and_then(|result| result.get("error")?.get("code")).cloned();
        assert_eq!(error, Some(value!(code)));
        assert_eq!(actions, ["car", "cancel of \"car\""], "{code}");
    }
}

#[test]
fn actions_and_compensations_may_be_workflows() {
    let workflow = |action: &str, next: &str| {
        value!({
            "nodes": [{"id": "first", "type": "Deed", "config": {"what": action}}, {"id": "second", "type": "Deed", "config": {"what": next}}],
            "connections": [{"from_node": "first", "from_output": "done", "to_node": "second", "to_input": "of"}],
        })
    };
    let step = value!({
        "id": "car",
        "action": {"workflow": (workflow("reserve", "book")), "inputs": {"first.of": "inputs.who"}},
        "compensation": {"workflow": (workflow("stop", "cancel")), "inputs": {"first.of": "action.second_done"}},
    });
    let pay = value!({"id": "pay", "action": {"workflow": {
        "nodes": [{"id": "card", "type": "Deed", "config": {"what": "card"}}, {"id": "bank", "type": "Deed", "config": {"what": "bank", "fails": 9}}],
        "connections": [{"from_node": "card", "from_output": "done", "to_node": "bank", "to_input": "of"}],
    }}});
    let mut builder = WorkflowBuilder::new("workflows");
    builder.add_node("SagaCoordinator", "saga", value!({"steps": [step, pay], "who": "Ada"}));
    let (outcome, actions) = run(&builder.build(&registry()).expect("the saga is valid"));
    let unfinished = outcome.expect_err("the run is not completed");
    assert!(
        unfinished.error.message().contains("step `pay` failed: bank is refused"),
        "{}",
        unfinished.error
    );
    let expected =
        ["reserve of \"Ada\"", "book of \"reserve\"", "card", "stop of \"book\"", "cancel of \"stop\""];
    assert_eq!(actions, expected, "the partial work of a failed step is not compensated");
}

#[test]
fn saga_can_be_a_step_of_another_saga() {
    let inner = |last: Value| {
        let config = value!({"steps": [(booking("car")), (pay(last))]});
        value!({"id": "inner", "action": {"type": "SagaCoordinator", "config": config}, "compensation": (action_config("undo inner"))})
    };
    let (outcome, actions) = run(&saga(vec![booking("bus"), inner(failing_action("pay"))], "branch"));
    outcome.expect("the branch is taken");
    assert_eq!(actions, ["bus", "car", "cancel of \"car\"", "cancel of \"bus\""]);
    let last = value!({"id": "last", "action": (failing_action("last"))});
    let (outcome, actions) = run(&saga(vec![booking("bus"), inner(action_config("pay")), last], "branch"));
    outcome.expect("the branch is taken");
    assert_eq!(actions, ["bus", "car", "pay", "undo inner", "cancel of \"bus\""]);
}
