//! Tests of the order of stages, their failures and their time limits.

use serde_json::json;

use crate::pipelines::{
    service::MockService,
    stages::{assert_fails_at, broken, folder, get, output, pipeline, run, run_in, set},
};

#[test]
fn failed_stage_fails_the_run_and_stops_its_dependents() {
    let service = MockService::start();
    assert_fails_at(&run(&[broken("first", &[]), get("second", &["first"], &service.url)]), "first");
    assert!(service.paths().is_empty());
}

#[test]
fn time_limits_of_a_stage_and_of_the_run_are_enforced() {
    let mut slow = get("slow", &[], &format!("{}/hold", MockService::start().url));
    slow["timeout_ms"] = json!(50);
    let limited = run(&[slow]);
    assert_fails_at(&limited, "slow");
    assert_eq!(limited.codes(), ["node.timeout"]);

    let slow = get("slow", &[], &format!("{}/hold", MockService::start().url));
    let limited = run_in(&folder(&pipeline(&[slow]), &[]), &["--timeout", "0.2"]);
    assert_eq!((limited.code, &limited.json()["errors"][0]["kind"]), (1, &json!("timeout")), "{limited:?}");
}

#[test]
fn edge_stages_follow_depends_on_and_output_stage_id() {
    let stage = |id: &str, depends_on: &[&str], source: &str, text: &str| {
        json!({"id": id, "component_type": "variable-set", "depends_on": depends_on, "inputs": {"x": source},
               "config": {"variables": {"text": text}}})
    };
    let stages = [
        stage("late", &["early"], "$early.text", "{{x}}!"),
        stage("early", &[], "$inputs", "hello {{x.name}}"),
        stage("other", &[], "literal", "{{x}}"),
    ];
    let main = json!({"name": "edge", "stages": stages, "output_stage_id": "late"});
    assert_eq!(output(&run_in(&folder(&main, &[]), &["--param", "name=Ada"])), json!({"text": "hello Ada!"}));
}

#[test]
fn independent_stages_run_at_the_same_time() {
    let url = format!("{}/pair", MockService::start().url);
    let both = set("both", &["a", "b"], "{{upstream.a.status_code}} {{upstream.b.status_code}}");
    assert_eq!(output(&run(&[get("a", &[], &url), get("b", &[], &url), both]))["value"], "200 200");
}

#[test]
fn stage_reads_earlier_waves_but_not_its_own() {
    let a = set("a", &[], 1);
    let b = set("b", &[], 2);
    assert_eq!(output(&run(&[a.clone(), b, set("c", &["b"], "{{upstream.a.value}}")]))["value"], 1);
    assert_fails_at(&run(&[a, set("c", &[], "{{upstream.a.value}}")]), "c");
}
