//! Tests of pipelines that extend, call or compose others, and of their schemas.

use serde_json::{Value, json};

use crate::pipelines::{
    service::MockService,
    stages::{assert_fails_at, assert_refused, broken, folder, get, output, pipeline, run_in, set, stage},
    support::CommandOutput,
};

/// Runs a pipeline whose only stage calls `child`.
fn call(child: &[Value], mut config: Value) -> CommandOutput {
    config["pipeline_id"] = json!("child");
    run_in(
        &folder(&pipeline(&[stage("call", "subpipeline", &[], config)]), &[("child", pipeline(child))]),
        &[],
    )
}

#[test]
fn child_overrides_replaces_and_adds_stages_over_two_generations() {
    let mut base =
        pipeline(&[set("a", &[], json!({"x": 1, "y": 2})), json!({"id": "b", "component_type": "abstract"})]);
    base["abstract"] = json!(true);
    let middle = json!({"name": "middle", "extends": "base@1.0.0", "overrides": {"a": {"config": {"value": {"y": 3}}}}});
    let mut b = set("b", &["a"], "replaced by the mapping");
    b["input_mapping"] = json!({"value": "{{upstream.a.value}}"});
    let main = json!({"name": "main", "extends": "middle", "stages": [b]});
    let includes = [("base", base.clone()), ("middle", middle.clone())];
    assert_eq!(output(&run_in(&folder(&main, &includes), &[]))["value"], json!({"x": 1, "y": 3}));
    assert_refused(&run_in(&folder(&base, &[]), &[]), "pipeline.abstract", "`test` is abstract");
    assert_refused(&run_in(&folder(&middle, &includes), &[]), "pipeline.abstract", "stage `b`");
}

#[test]
fn composition_maps_inputs_and_outputs() {
    let mut main = pipeline(&[set("after", &["part"], "{{upstream.part}}")]);
    main["compositions"] = json!([{"id": "part", "pipeline": "child@2", "input_mapping": {"n": "{{input.m}}"},
                                   "output_mapping": {"value": "renamed"}}]);
    let folder = folder(&main, &[("child", pipeline(&[set("echo", &[], "{{input.n}}")]))]);
    assert_eq!(output(&run_in(&folder, &["--param", "m=4"]))["value"], json!({"renamed": 4}));
}

#[test]
fn return_ends_only_the_subpipeline() {
    let child =
        [stage("stop", "return", &[], json!({"return_value": "{{input.n}}"})), broken("never", &["stop"])];
    let record = output(&call(&child, json!({"input_data": {"n": 5}})));
    assert_eq!((&record["status"], &record["result"]), (&json!("completed"), &json!(5)));
}

#[test]
fn failure_of_a_subpipeline_follows_on_error() {
    let child = [broken("inner", &[])];
    let propagated = call(&child, json!({}));
    assert_fails_at(&propagated, "call");
    assert_fails_at(&propagated, "inner");
    for (on_error, result) in [("default", json!(7)), ("ignore", Value::Null)] {
        let record = output(&call(&child, json!({"on_error": on_error, "default_result": 7})));
        assert_eq!((&record["status"], &record["result"]), (&json!("failed"), &result));
    }
}

#[test]
fn time_limit_of_a_subpipeline_interrupts_its_stages() {
    let child = [get("slow", &[], &format!("{}/hold", MockService::start().url))];
    let record = output(&call(&child, json!({"timeout_ms": 50, "on_error": "default", "default_result": 7})));
    assert_eq!((&record["status"], &record["result"]), (&json!("timeout"), &json!(7)));
}

#[test]
fn schema_mismatch_fails_only_a_strict_pipeline() {
    let mut main = pipeline(&[set("echo", &[], "{{input.n}}")]);
    main["input_schema"] = json!({"type": "object", "properties": {"n": {"type": "integer"}}});
    main["output_schema"] = json!({"type": "object", "properties": {"value": {"maximum": 9}}});
    assert_eq!(output(&run_in(&folder(&main, &[]), &["--param", "n=many"]))["value"], "many");
    main["strict_schemas"] = json!(true);
    let strict = folder(&main, &[]);
    assert_eq!(output(&run_in(&strict, &["--param", "n=3"]))["value"], 3);
    for (param, schema) in [("n=many", "input_schema"), ("n=10", "output_schema")] {
        assert_fails_at(&run_in(&strict, &["--param", param]), schema);
    }
}
