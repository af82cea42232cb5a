//! Tests of tags and vars.

use super::{TextSyntax, syntax::FieldSyntax, tags, value::ComputedValue};
use crate::{
    Registry, Result, Value,
    validate::Nesting,
    value,
    workflow::{Document, InputType, VarDraft, Vars},
};

fn vars() -> Nesting {
    let drafts = [
        VarDraft::new("api", InputType::String).with_default("http://127.0.0.1:1/v1"),
        VarDraft::new("site", InputType::String).with_default("O'Neill \"b\"/2"),
        VarDraft::new("limit", InputType::Number).with_default(80),
        VarDraft::new("db_password", InputType::String).with_default("env:DB"),
    ];
    let document = Document { vars: drafts.into(), ..Document::default() };
    Nesting::default().within(&document, &Registry::new(), &mut Vec::new())
}

fn compute(syntax: TextSyntax, config: impl Into<Value>, item: &Value) -> Result<Value> {
    ComputedValue::compile(&config.into(), FieldSyntax::of_input(syntax), &vars())?.evaluate(item)
}

#[test]
fn a_whole_tag_keeps_its_type_and_others_become_text() {
    let config = value!({"a": "{{ n }}", "b": ["{{ n }} of {{ vars.limit }}"], "c": "{{ {'x': {'y': '}}'}} }}", "d": "{{ '{{' }}"});
    let expected = value!({"a": 2, "b": ["2 of 80"], "c": {"x": {"y": "}}"}}, "d": "{{"});
    assert_eq!(compute(TextSyntax::Plain, config, &value!({"n": 2})).unwrap(), expected);
    assert_eq!(compute(TextSyntax::Plain, "{{ n", &Value::Null).unwrap_err().code(), "config.tag");
}

#[test]
fn a_value_cannot_change_the_structure_of_a_url_or_a_path() {
    let item = value!({"id": "a/b?c=d#e", "dots": "..", "host": "evil@x", "ip": "127.0.0.1:80"});
    let url = compute(TextSyntax::Url, "{{ vars.api }}/{{ id }}?q={{ id }}", &item).unwrap();
    assert_eq!(url, value!("http://127.0.0.1:1/v1/a%2Fb%3Fc%3Dd%23e?q=a%2Fb%3Fc%3Dd%23e"));
    assert_eq!(
        compute(TextSyntax::Url, "http://{{ ip }}/x", &item).unwrap(),
        value!("http://127.0.0.1:80/x")
    );
    assert_eq!(compute(TextSyntax::Levels, "out/{{ id|safe }}", &item).unwrap(), value!("out/a/b?c=d#e"));
    for (syntax, text) in [
        (TextSyntax::Url, "http://x/{{ dots }}/y"),
        (TextSyntax::Url, "http://{{ host }}/y"),
        (TextSyntax::Url, "{{ vars.api }}/{{ none }}"),
        (TextSyntax::Levels, "out/{{ id }}.csv"),
        (TextSyntax::Levels, "out/{{ dots }}/x"),
    ] {
        assert_eq!(compute(syntax, text, &item).unwrap_err().code(), "input.computed", "{text}");
    }
}

#[test]
fn sql_gets_parameters() {
    let sql = "select * from t{{ vars.limit|safe }} -- it's\nwhere a = {{ a }} and b = {{ vars.site }}";
    let (statement, parameters) = ComputedValue::compile_sql(sql, &vars()).unwrap();
    assert_eq!(statement, "select * from t80 -- it's\nwhere a = ? and b = ?");
    let parameters = ComputedValue::list(parameters).evaluate(&value!({"a": "'; drop"})).unwrap();
    assert_eq!(parameters, value!(["'; drop", "O'Neill \"b\"/2"]));
    for refused in ["select '{{ a }}'", "select {{ a|safe }}"] {
        assert_eq!(ComputedValue::compile_sql(refused, &vars()).unwrap_err().code(), "config.tag");
    }
}

#[test]
fn vars_are_literals_in_expressions_and_templates() {
    let bound =
        tags::bind_expression("x.vars.a > vars.limit and 'vars.limit' != vars.site", &vars()).unwrap();
    assert_eq!(bound, r#"x.vars.a > (80) and 'vars.limit' != ("O'Neill \"b\"/2")"#);
    let bound = tags::bind_template("it's vars.limit {% if vars.limit %}{{ vars.limit }}", &vars()).unwrap();
    assert_eq!(bound, "it's vars.limit {% if (80) %}{{ (80) }}");
    assert_eq!(
        tags::bind_expression("vars.limt", &vars()).unwrap_err().hint(),
        Some("did you mean `vars.limit`?")
    );
}

#[test]
fn a_secret_is_a_reference_and_never_part_of_a_value() {
    assert_eq!(
        compute(TextSyntax::Plain, "{{ vars.db_password }}", &Value::Null).unwrap_err().code(),
        "var.secret"
    );
    let mut issues = Vec::new();
    Vars::default().with(
        &[VarDraft::new("token", InputType::String).with_default("s3cret")],
        &Registry::new(),
        &mut issues,
    );
    assert_eq!(issues[0].code, "var.secret");
    assert!(!format!("{issues:?}").contains("s3cret"));
}

#[test]
fn the_topic_of_a_message_is_checked_but_not_its_payload() {
    let item = value!({"id": "a/b"});
    let payloads = compute(TextSyntax::Entries, value!(["of {{ id }}", {"payload": "of {{ id }}"}]), &item);
    assert_eq!(payloads.unwrap(), value!(["of a/b", {"payload": "of a/b"}]));
    let topic = compute(TextSyntax::Entries, value!([{"topic": "out/{{ id }}"}]), &item);
    assert_eq!(topic.unwrap_err().code(), "input.computed");
}

#[test]
fn an_item_sets_a_whole_path_or_url_only_with_safe() {
    for (syntax, whole) in [(TextSyntax::Levels, "../x"), (TextSyntax::Url, "http://other/x")] {
        let item = value!({"whole": whole, "id": 7});
        assert_eq!(compute(syntax, "{{ whole }}", &item).unwrap_err().code(), "input.computed");
        assert_eq!(compute(syntax, "{{ whole|safe }}", &item).unwrap(), value!(whole));
        assert_eq!(compute(syntax, "{{ id }}", &item).unwrap(), value!("7"));
    }
}

#[test]
fn a_value_is_no_wildcard_in_a_topic_or_a_pattern() {
    for level in ["#", "+", "a/b", "^.*"] {
        let error = compute(TextSyntax::Topic, "meters/{{ x }}", &value!({"x": level})).unwrap_err();
        assert_eq!(error.code(), "input.computed", "{level}");
    }
    for level in ["**", "a?", ".."] {
        let error = compute(TextSyntax::Pattern, "{{ x }}/*.txt", &value!({"x": level})).unwrap_err();
        assert_eq!(error.code(), "input.computed", "{level}");
    }

    let pattern = compute(TextSyntax::Pattern, "{{ x }}/*.txt", &value!({"x": "{a,b}[1]"})).unwrap();
    assert_eq!(pattern, value!(r"\{a\,b\}\[1\]/*.txt"));
}

#[test]
fn each_text_of_a_computed_list_is_one_level() {
    let topics = |list: Value| compute(TextSyntax::Topic, "{{ x }}", &value!({"x": list}));

    assert_eq!(topics(value!(["a", "b"])).unwrap(), value!(["a", "b"]));
    assert_eq!(topics(value!(["a", "#"])).unwrap_err().code(), "input.computed");
}

#[test]
fn constant_tags_of_a_document_share_one_budget() {
    let tags = |count: usize| Value::list(vec!["{{ 'a' * 16000000 }}".into(); count]);

    assert!(compute(TextSyntax::Plain, tags(4), &Value::Null).is_ok());
    assert_eq!(compute(TextSyntax::Plain, tags(5), &Value::Null).unwrap_err().code(), "config.constants");
}
