//! Tests of saga config validation and of the internal saga nodes.

use kailash_core::{
    ErrorKind, Map, NodeConfig, Registry, Result, Services, Text,
    node::{BuildContext, Effect, NodeType, Scope, Whole},
    testing::NodeTest,
    validate::{Issue, Nesting},
    value,
};

use super::{
    outcome::OutcomeNode,
    pick::PickNode,
    unwind::{ERROR, LATER, UnwindNode},
};
use kailash_core::Value;

fn configure(config: &Value) -> Result<NodeConfig, Vec<Issue>> {
    let mut registry = Registry::new();
    crate::register_all(&mut registry).unwrap();
    let saga = registry.get("SagaCoordinatorNode").unwrap();
    saga.configure(config.as_map().unwrap(), &registry, &Nesting::default())
}

/// Returns the locations and codes of the issues.
fn issues(config: &Value) -> Vec<(String, String)> {
    let issues = configure(config).expect_err("there are issues");
    issues.iter().map(|issue| (issue.place.clone().unwrap_or_default(), issue.code.to_string())).collect()
}

fn locations(config: &Value) -> Vec<String> {
    issues(config).into_iter().map(|(location, _)| location).collect()
}

fn expression(source: &str, inputs: Value) -> Value {
    value!({"type": "Expression", "config": {"expression": source}, "inputs": inputs})
}

fn trip() -> Value {
    value!({"steps": [
        {
            "id": "car",
            "action": (expression("order.days * 40", value!({"order": "inputs.order"}))),
            "compensation": (expression("price", value!({"price": "action.result"}))),
        },
        {
            "id": "hotel",
            "action": (expression("car + nights", value!({"car": "car.result", "nights": "inputs.order.nights"}))),
            "compensation": {
                "workflow": {"nodes": [{"id": "say", "type": "Template", "config": {"template": "{{ why }}"}}], "connections": []},
                "inputs": {"say.why": "failure.error.message"},
            },
        },
        {"id": "pay", "action": (expression("hotel.result", value!({"hotel": "hotel"})))},
    ]})
}

fn scope(node: &NodeConfig) -> Scope {
    let cx = BuildContext { services: &Services::default(), node: &Text::from("saga"), inputs: &[] };
    match node.build(&cx).unwrap().whole {
        Some(Whole::Scope(scope)) => (*scope).clone(),
        _ => panic!("a saga has a scope"),
    }
}

#[test]
fn saga_inputs_are_derived_from_the_steps() {
    let node = configure(&trip()).unwrap();
    let inputs: Vec<_> =
        node.ports.inputs.iter().map(|input| (input.name.as_str(), input.required)).collect();
    assert_eq!(inputs, [("order", true)], "a dot path into it makes it required");
    let outputs: Vec<_> = node.ports.outputs.iter().map(|output| output.name.as_str()).collect();
    assert_eq!(outputs, ["completed", "compensated"]);
    assert_eq!(node.effect, Effect::Pure);
    let ends: Vec<_> = scope(&node).feeds.into_iter().map(|feed| (feed.node, feed.input)).collect();
    assert_eq!(ends, [("car".into(), "order".into()), ("hotel".into(), "nights".into())]);
}

#[test]
fn input_may_be_set_in_the_config_and_is_required_only_if_the_step_requires_it() {
    let step = |inputs| {
        let action = value!({"type": "Switch", "config": {"value": 1}, "inputs": inputs});
        value!({"steps": [{"id": "a", "action": action}], "x": 3})
    };
    let node = configure(&step(value!({"input_data": "inputs.x", "value": "inputs.y"}))).unwrap();
    let inputs: Vec<_> =
        node.ports.inputs.iter().map(|input| (input.name.as_str(), input.required)).collect();
    assert_eq!(inputs, [("x", true), ("y", false)]);
    assert_eq!(node.inputs, [Some(value!(3)), None]);
    let typo = issues(&step(value!({"input_data": "inputs.xx"})));
    assert_eq!(typo, [("config.x".to_owned(), "config.unknown".to_owned())]);
}

#[test]
fn input_with_incompatible_kinds_is_rejected() {
    let text =
        value!({"type": "TextWriter", "config": {"file_path": "a.txt"}, "inputs": {"text": "inputs.x"}});
    let list = value!({"type": "Sort", "inputs": {"data": "inputs.x"}});
    let config = value!({"steps": [{"id": "a", "action": text}, {"id": "b", "action": list}]});
    let expected = ("config.steps[0].action.inputs.text".to_owned(), "saga.input.kind".to_owned());
    assert_eq!(issues(&config), [expected]);
}

#[test]
fn saga_has_the_effect_of_its_steps() {
    let write = value!({"type": "TextWriter", "config": {"file_path": "a.txt", "text": "x", "append": true}});
    let config = value!({"steps": [{"id": "a", "action": (expression("1", Value::Null)), "compensation": write}, {"id": "b", "action": (expression("1", Value::Null))}]});
    assert_eq!(configure(&config).unwrap().effect, Effect::Effectful);
}

#[test]
fn every_step_issue_is_reported_with_its_location() {
    let config = value!({"steps": [
        {"id": "a", "action": {"type": "Swich"}},
        {"id": "a", "action": {"type": "Merge", "config": {"merge_typ": "zip"}}},
        {"id": "b.c", "action": {"type": "Switch"}, "compensation": {"type": "Filter", "workflow": {}}},
        {"id": "d", "action": {"type": "Template", "config": {"template": "{{ x }}"}, "inputs": {"x": "inputs"}, "retry": {"max_attempts": 0}}},
        {"id": "e", "action": {"workflow": {"nodes": [{"id": "n", "type": "Merge", "config": {"merge_typ": 1}}], "connections": []}}},
        {"id": "f", "action": {"typ": "Merge"}},
        {"id": "g", "acton": 1},
        {"id": "failure", "action": {"type": "Merge", "inputs": {"data9": "inputs.x"}}},
    ]});
    let expected = [
        "config.steps[0].action.type",
        "config.steps[1].action.config.merge_typ",
        "config.steps[1].id",
        "config.steps[2].action.inputs.input_data",
        "config.steps[2].compensation",
        "config.steps[2].id",
        "config.steps[3].action",
        "config.steps[3].action.inputs.x",
        "config.steps[4].action.workflow.nodes[0].config.merge_typ",
        "config.steps[5].action.typ",
        "config.steps[6].acton",
        "config.steps[7].action.inputs.data9",
        "config.steps[7].id",
    ];
    let mut locations = locations(&config);
    locations.sort();
    assert_eq!(locations, expected, "{:#?}", configure(&config).unwrap_err());
}

#[test]
fn origin_must_be_an_output_of_an_earlier_step() {
    let compensation = expression("x", value!({"x": "pay.result"}));
    let config = value!({"steps": [
        {"id": "car", "action": (expression("x", value!({"x": "hotel.result"}))), "compensation": compensation},
        {"id": "hotel", "action": (expression("x", value!({"x": "car.reslt"}))), "compensation": (expression("x", value!({"x": "action.reslt"})))},
        {"id": "pay", "action": (expression("x", value!({"x": "failure.error"})))},
    ]});
    let reported = configure(&config).unwrap_err();
    assert!(reported.iter().all(|issue| issue.code == "saga.origin"), "{reported:#?}");
    let mut reported: Vec<_> =
        reported.iter().map(|issue| (issue.place.as_deref(), issue.hint.as_deref())).collect();
    reported.sort_unstable();
    let expected = [
        (Some("config.steps[0].action.inputs.x"), Some("there are: inputs")),
        (Some("config.steps[0].compensation.inputs.x"), Some("there are: inputs, action, failure")),
        (Some("config.steps[1].action.inputs.x"), Some("it has: result")),
        (Some("config.steps[1].compensation.inputs.x"), Some("it has: result")),
        (Some("config.steps[2].action.inputs.x"), Some("there are: car, hotel, inputs")),
    ];
    assert_eq!(reported, expected);
}

#[test]
fn saga_without_steps_is_rejected() {
    assert_eq!(issues(&value!({"steps": []})), [("config.steps".to_owned(), "saga.steps".to_owned())]);
    assert_eq!(configure(&value!({})).unwrap_err()[0].code, "config.invalid");
}

#[test]
fn sagas_nest_up_to_the_depth_limit() {
    let mut config = value!({"steps": [{"id": "a", "action": (expression("1", Value::Null))}]});
    config = value!({"steps": [{"id": "a", "action": {"type": "SagaCoordinator", "config": config}}]});
    assert!(configure(&config).is_ok());
    for _ in 0..12 {
        config = value!({"steps": [{"id": "a", "action": {"type": "SagaCoordinator", "config": config}}]});
    }
    let reported = configure(&config).unwrap_err();
    assert_eq!(reported[0].code, "workflow.depth");
}

async fn run<T: NodeType>(config: Value, inputs: Value) -> Result<Map> {
    NodeTest::new::<T>(config, &Services::default())?.run(inputs).await
}

#[tokio::test]
async fn pick_resolves_paths_and_omits_absent_inputs() {
    let picks = value!({"picks": [["x", ["a", "0"]], ["y", []], ["z", ["b"]]]});
    let inputs = value!({"x": {"a": [7]}, "y": 1});
    let picked = run::<PickNode>(picks.clone(), inputs).await.unwrap();
    assert_eq!(Value::from(picked), value!({"x": 7, "y": 1}));
    let error = run::<PickNode>(picks, value!({"z": {"a": 1}})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Missing, "connection.path"));
    assert!(error.message().contains("no `b` in path"), "{error}");
}

fn error_value(code: &str) -> Value {
    value!({"kind": "timeout", "code": code, "message": "it took too long", "node": "saga/x/action"})
}

/// Returns the unwind report of a saga whose step `pay` failed. `undone` lists the earlier steps and their unwind
/// inputs.
async fn unwind_report(undone: &[(&str, Value)]) -> Value {
    unwind_report_with_code("test.slow", undone).await
}

/// Like [`unwind_report`], but `pay` fails with `code`.
async fn unwind_report_with_code(code: &str, undone: &[(&str, Value)]) -> Value {
    let initial =
        run::<UnwindNode>(value!({"step": "pay"}), value!({ERROR: (error_value(code))})).await.unwrap();
    let mut report = initial.get("account").cloned().unwrap();
    for (step, result) in undone {
        let mut inputs = result.clone().into_map().unwrap();
        inputs.insert(LATER, report);
        report = run::<UnwindNode>(value!({"step": (*step)}), inputs.into())
            .await
            .unwrap()
            .remove("account")
            .unwrap();
    }
    report
}

async fn run_outcome(on_failure: &str, report: Value) -> Result<Map> {
    run::<OutcomeNode>(
        value!({"steps": ["car", "pay"], "on_failure": on_failure}),
        value!({":account": report, "car": {}}),
    )
    .await
}

#[tokio::test]
async fn compensated_saga_fails_or_branches() {
    // The action of `bus` was skipped, or it has no compensation.
    let undone = [("hotel", value!({"done": {}})), ("bus", value!({})), ("car", value!({"done": {"x": 1}}))];
    let report = unwind_report(&undone).await;
    let outputs = run_outcome("branch", report.clone()).await.unwrap();
    let expected =
        value!({"failed_step": "pay", "error": (error_value("test.slow")), "compensated": ["hotel", "car"]});
    assert_eq!(Value::from(outputs), value!({"compensated": expected}));
    let error = run_outcome("fail", report).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Timeout, "saga.failed"));
    assert_eq!(error.message(), "step `pay` failed: it took too long [test.slow]; compensated: hotel, car");
}

#[tokio::test]
async fn failed_compensation_reports_both_errors() {
    let undone =
        [("hotel", value!({"undo_error": (error_value("test.gone"))})), ("car", value!({"done": {}}))];
    for on_failure in ["branch", "fail"] {
        let error = run_outcome(on_failure, unwind_report(&undone).await).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Node, "saga.compensation_failed"));
        assert_eq!(
            error.message(),
            "step `pay` failed: it took too long [test.slow]; compensated: car; not compensated: hotel (it took too long [test.gone])"
        );
        assert_eq!(error.hint(), Some("manually undo the effects of: hotel"));
        assert_eq!(error.retry(), kailash_core::Retry::Never);
    }
}

#[tokio::test]
async fn a_compensation_that_was_skipped_although_its_action_ran_counts_as_failed() {
    let undone = [("hotel", value!({"done": null})), ("car", value!({"done": {}}))];
    for on_failure in ["branch", "fail"] {
        let error = run_outcome(on_failure, unwind_report(&undone).await).await.unwrap_err();
        assert_eq!(error.code(), "saga.compensation_failed");
        assert!(
            error.message().contains("compensated: car; not compensated: hotel (it was skipped"),
            "{error}"
        );
        assert!(error.message().contains("[saga.compensation_skipped]"), "{error}");
    }
}

#[tokio::test]
async fn step_in_doubt_is_not_compensated() {
    let undone = [("car", value!({"done": {}}))];
    for on_failure in ["branch", "fail"] {
        for code in ["node.in_doubt", "http.in_doubt", "saga.in_doubt", "saga.compensation_failed"] {
            let error =
                run_outcome(on_failure, unwind_report_with_code(code, &undone).await).await.unwrap_err();
            assert_eq!(
                (error.code(), error.retry()),
                ("saga.in_doubt", kailash_core::Retry::Never),
                "{code}"
            );
            assert!(
                error.message().starts_with("step `pay` failed") && error.hint().unwrap().contains("`pay`")
            );
            assert!(error.message().ends_with("compensated: car"), "{error}");
        }
        let undone = [("car", value!({"undo_error": (error_value("test.gone"))}))];
        let error = run_outcome(on_failure, unwind_report_with_code("node.in_doubt", &undone).await)
            .await
            .unwrap_err();
        assert_eq!(error.code(), "saga.compensation_failed");
        assert_eq!(
            error.hint(),
            Some("manually undo the effects of: car; check whether `pay` took effect"),
            "both are reported"
        );
    }
}

#[tokio::test]
async fn completed_saga_outputs_the_results_of_all_steps() {
    let outputs = run::<OutcomeNode>(
        value!({"steps": ["car", "pay"], "on_failure": "fail"}),
        value!({"pay": {"x": 1}}),
    )
    .await
    .unwrap();
    assert_eq!(Value::from(outputs), value!({"completed": {"car": null, "pay": {"x": 1}}}));
}
