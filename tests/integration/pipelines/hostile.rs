//! Tests that malformed and hostile pipelines are refused with a reason.

use serde_json::{Value, json};

use crate::pipelines::stages::{assert_fails_at, assert_refused, folder, pipeline, run, run_in, set, stage};

fn call(id: &str, name: &str) -> Value {
    stage(id, "subpipeline", &[], json!({"pipeline_id": name}))
}

#[test]
fn unknown_component_is_refused_with_a_suggestion() {
    let refused = run(&[stage("shape", "json_transfrom", &[], json!({}))]);
    assert_refused(&refused, "pipeline.component", "stage `shape`");
    assert_eq!(refused.json()["errors"][0]["hint"], "did you mean `json_transform`?");
}

#[test]
fn cycles_and_unknown_dependencies_are_refused_by_name() {
    assert_refused(&run(&[set("a", &["b"], 1), set("b", &["a"], 1)]), "pipeline.cycle", "a -> b -> a");
    assert_refused(&run(&[set("a", &["gone"], 1)]), "pipeline.dependency", "`gone`");
    assert_refused(&run(&[set("a", &[], 1), set("a", &[], 2)]), "pipeline.invalid", "same id");
    let own_body = stage("each", "foreach", &[], json!({"items": [1], "loop_stages": ["each"]}));
    assert_refused(&run(&[own_body]), "pipeline.cycle", "each -> each");
}

#[test]
fn paths_in_names_are_refused() {
    for name in ["../main", "/main", "a\\b", "..", "C:main", "line\nbreak"] {
        let main = json!({"name": "main", "extends": name, "stages": []});
        assert_refused(&run_in(&folder(&main, &[]), &[]), "pipeline.name", "cannot be called");
        assert_refused(&run(&[call("call", name)]), "pipeline.name", "cannot be called");
    }
    assert_refused(&run(&[set("../up", &[], 1)]), "pipeline.name", "a stage cannot be called");
    assert_refused(
        &run_in(&folder(&json!({"name": "../up", "stages": []}), &[]), &[]),
        "pipeline.name",
        "../up",
    );
    assert_refused(&run(&[call("call", "{{input.name}}")]), "pipeline.invalid", "cannot contain a template");
    assert_refused(&run(&[call("call", "gone")]), "pipeline.missing", "`gone`");
}

#[test]
fn pipelines_that_include_themselves_are_refused() {
    let extends = |parent: &str| json!({"name": "child", "extends": parent, "stages": []});
    let parents = folder(&extends("a"), &[("a", extends("b")), ("b", extends("a"))]);
    assert_refused(&run_in(&parents, &[]), "pipeline.cycle", "a -> b -> a");
    let calls = |name: &str| pipeline(&[call("call", name)]);
    let callers = folder(&calls("a"), &[("a", calls("b")), ("b", calls("a"))]);
    assert_refused(&run_in(&callers, &[]), "pipeline.cycle", "a -> b -> a");
}

#[test]
fn exponential_inclusion_is_refused() {
    let level = |next: usize| {
        pipeline(&(0..10).map(|n| call(&format!("c{n}"), &format!("p{next}"))).collect::<Vec<_>>())
    };
    let names: Vec<String> = (0..=12).map(|depth| format!("p{depth}")).collect();
    let mut includes: Vec<(&str, Value)> =
        (0..12).map(|depth| (names[depth].as_str(), level(depth + 1))).collect();
    includes.push((&names[12], pipeline(&[set("leaf", &[], 1)])));
    assert_refused(&run_in(&folder(&level(0), &includes), &[]), "pipeline.limit", "10000 nodes");
}

#[test]
fn deep_nesting_and_too_many_stages_or_retries_are_refused() {
    let nested = |depth: usize, max_retries: u32| {
        let config =
            |level: usize| json!({"try_stages": [format!("s{}", level + 1)], "max_retries": max_retries});
        let blocks = (0..depth).map(|level| stage(&format!("s{level}"), "trycatch", &[], config(level)));
        run(&blocks.chain([set(&format!("s{depth}"), &[], 1)]).collect::<Vec<_>>())
    };
    assert_refused(&nested(200, 0), "pipeline.limit", "nested more than 16");
    assert_refused(&nested(2, 100), "pipeline.limit", "1000 attempts");
    let many: Vec<Value> = (0..1001).map(|n| set(&format!("s{n}"), &[], 1)).collect();
    assert_refused(&run(&many), "pipeline.limit", "1001 stages");
}

#[test]
fn nested_loops_fail_before_their_items_multiply_even_inside_a_trycatch() {
    let each = |id: &str, inner: &str| {
        let items: Vec<u32> = (0..400).collect();
        stage(id, "foreach", &[], json!({"items": items, "loop_stages": [inner], "break_on_error": false}))
    };
    let guard = stage("guard", "trycatch", &[], json!({"try_stages": ["rows"], "error_scope": "continue"}));
    let failed = run(&[each("rows", "cells"), each("cells", "body"), set("body", &[], 1), guard]);
    assert_fails_at(&failed, "cells");
    assert_eq!(failed.codes(), ["pipeline.limit"]);
}

#[test]
fn code_in_a_condition_is_refused() {
    let code = "().__class__.__base__.__subclasses__()";
    let refused =
        run(&[stage("check", "conditional", &[], json!({"condition": 1, "condition_expression": code}))]);
    assert_eq!((refused.code, &refused.json()["errors"][0]["node"]), (2, &json!("check")), "{refused:?}");
}
