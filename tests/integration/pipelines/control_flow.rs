//! Tests of conditional, router, foreach, trycatch and return, alone and inside each other.

use serde_json::{Value, json};

use crate::pipelines::{
    service::MockService,
    stages::{assert_fails_at, broken, get, output, run, set, stage},
};

fn skipped() -> Value {
    json!({"skipped": true, "reason": "control_flow"})
}

/// A stage whose `result` is `expression` applied to the record of `source`.
fn pick(id: &str, source: &str, expression: &str) -> Value {
    let data = format!("{{{{upstream.{source}}}}}");
    stage(id, "json_transform", &[source], json!({"data": data, "jmespath_expression": expression}))
}

fn each(items: Value, loop_stages: &[&str]) -> Value {
    let mut config = json!({"loop_stages": loop_stages});
    config["items"] = items;
    stage("each", "foreach", &[], config)
}

#[test]
fn skipping_does_not_spread_but_covers_a_whole_block() {
    let routes = json!({"value": 7, "routes": {"7": ["taken"], "8": ["each", "guard"]}});
    let stages = [
        stage("route", "router", &[], routes),
        set("taken", &["route"], 1),
        stage("each", "foreach", &["route"], json!({"items": [1], "loop_stages": ["body"]})),
        broken("body", &["each"]),
        stage("guard", "trycatch", &["route"], json!({"try_stages": ["risky"], "finally_stages": ["last"]})),
        broken("risky", &["guard"]),
        broken("last", &["guard"]),
        set(
            "after",
            &["body", "guard"],
            json!(["{{upstream.each}}", "{{upstream.guard}}", "{{upstream.taken.value}}"]),
        ),
    ];
    assert_eq!(output(&run(&stages))["value"], json!([skipped(), skipped(), 1]));
}

#[test]
fn parallel_items_have_their_own_variables() {
    let mut each = each(json!(["a", "b"]), &["meet", "label"]);
    each["config"]["parallel"] = json!(true);
    let meet = get("meet", &["each"], &format!("{}/pair", MockService::start().url));
    let label = set("label", &["meet"], "{{context.index}}{{context.item}}{{upstream.each.item}}");
    let result = output(&run(&[each, meet, label, pick("all", "each", "results[].value")]));
    assert_eq!(result["result"], json!(["0aa", "1bb"]));
}

#[test]
fn loop_over_no_items_skips_its_stages() {
    let after = set("after", &["body"], json!(["{{upstream.each.results}}", "{{upstream.body}}"]));
    let result = output(&run(&[each(json!([]), &["body"]), broken("body", &["each"]), after]));
    assert_eq!(result["value"], json!([[], skipped()]));
}

#[test]
fn failed_item_fails_the_run_or_is_left_out() {
    let mut each = each(json!([{"n": 1}, {}, {"n": 3}]), &["body"]);
    let body = set("body", &["each"], "{{context.item.n}}");
    assert_fails_at(&run(&[each.clone(), body.clone()]), "body");
    each["config"]["break_on_error"] = json!(false);
    let after =
        set("after", &["each"], json!(["{{upstream.each.results}}", "{{upstream.body_iter_2.value}}"]));
    let result = output(&run(&[each, body, after]));
    assert_eq!((result["value"][0].as_array().unwrap().len(), &result["value"][1]), (2, &json!(3)));
}

#[test]
fn conditional_and_loop_work_inside_a_loop() {
    let cells =
        json!({"items": "{{context.item}}", "item_variable": "n", "loop_stages": ["check", "big", "cell"]});
    let check = json!({"condition": "{{context.n}}", "condition_expression": "value > 2", "true_branch_stages": ["big"]});
    let stages = [
        each(json!([[1, 5], [], [3]]), &["cells"]),
        stage("cells", "foreach", &["each"], cells),
        stage("check", "conditional", &["cells"], check),
        set("big", &["check"], "{{context.n}} of row {{upstream.each.index}}"),
        pick("cell", "big", "value || 'small'"),
        pick("all", "each", "map(&results[].result, results)"),
    ];
    assert_eq!(output(&run(&stages))["result"], json!([["small", "5 of row 0"], [], ["3 of row 2"]]));
}

#[test]
fn return_gives_its_value_and_ends_later_waves() {
    let service = MockService::start();
    let stages = [
        set("beside", &[], 1),
        stage("stop", "return", &[], json!({"return_value": {"rows": 0}})),
        get("later", &["beside"], &service.url),
    ];
    assert_eq!(output(&run(&stages)), json!({"rows": 0}));
    assert!(service.paths().is_empty());
}

#[test]
fn return_inside_a_loop_inside_a_trycatch_runs_only_the_finally_stages() {
    let service = MockService::start();
    let visit = |id: &str, path: &str| get(id, &[], &format!("{}/{path}", service.url));
    let guard = json!({"try_stages": ["each"], "catch_stages": ["caught"], "finally_stages": ["last"]});
    let stages = [
        stage("guard", "trycatch", &[], guard),
        each(json!([1, 2, 3]), &["stop", "visit"]),
        stage(
            "stop",
            "return",
            &[],
            json!({"condition_expression": "item == 2", "return_value": "{{context.item}}"}),
        ),
        visit("visit", "{{context.item}}"),
        visit("caught", "caught"),
        visit("last", "finally"),
        get("later", &["guard"], &service.url),
    ];
    assert_eq!(output(&run(&stages)), 2);
    assert_eq!(service.paths(), ["/1", "/finally"]);
}

#[test]
fn trycatch_catches_the_failure_of_a_loop_and_keeps_earlier_records() {
    let guard =
        json!({"try_stages": ["first", "each"], "catch_stages": ["caught"], "error_scope": "continue"});
    let stages = [
        stage("guard", "trycatch", &[], guard),
        set("first", &["guard"], "kept"),
        each(json!([1, 2]), &["body"]),
        broken("body", &["each"]),
        set("caught", &["guard"], "{{upstream.first.value}} {{upstream.guard.error_type}}"),
        set("after", &["guard"], "{{upstream.guard.status}}: {{upstream.caught.value}}"),
    ];
    assert_eq!(output(&run(&stages))["value"], "caught: kept MappingExecutionError");
}

#[test]
fn error_type_that_is_not_listed_fails_the_run_after_the_finally_stages() {
    let service = MockService::start();
    let guard = json!({"try_stages": ["risky"], "catch_stages": ["caught"], "finally_stages": ["last"],
                       "error_scope": "continue", "catch_error_types": ["TimeoutExecutionError"]});
    let stages = [
        stage("guard", "trycatch", &[], guard),
        broken("risky", &["guard"]),
        get("caught", &["guard"], &format!("{}/caught", service.url)),
        get("last", &["guard"], &format!("{}/finally", service.url)),
    ];
    assert_fails_at(&run(&stages), "risky");
    assert_eq!(service.paths(), ["/finally"]);
}

#[test]
fn nested_retries_multiply_and_end_at_the_first_success() {
    for (path, requests, status) in [("drop", 6, "caught"), ("flaky", 3, "success")] {
        let service = MockService::start();
        let outer = json!({"try_stages": ["inner"], "max_retries": 2, "retry_delay_ms": 1, "error_scope": "continue"});
        let stages = [
            stage("outer", "trycatch", &[], outer),
            stage(
                "inner",
                "trycatch",
                &["outer"],
                json!({"try_stages": ["call"], "max_retries": 1, "retry_delay_ms": 1}),
            ),
            get("call", &["inner"], &format!("{}/{path}", service.url)),
            pick("status", "outer", "status"),
        ];
        assert_eq!(output(&run(&stages))["result"], status);
        assert_eq!(service.paths().len(), requests, "{path}");
    }
}

#[test]
fn retries_inside_a_loop_count_for_each_item() {
    let service = MockService::start();
    let guard =
        json!({"try_stages": ["call"], "max_retries": 1, "retry_delay_ms": 1, "error_scope": "continue"});
    let stages = [
        each(json!(["drop", "fine"]), &["guard"]),
        stage("guard", "trycatch", &["each"], guard),
        get("call", &["guard"], &format!("{}/{{{{context.item}}}}", service.url)),
        pick("all", "each", "results[].status"),
    ];
    assert_eq!(output(&run(&stages))["result"], json!(["caught", "success"]));
    assert_eq!(service.paths(), ["/drop", "/drop", "/fine"]);
}
