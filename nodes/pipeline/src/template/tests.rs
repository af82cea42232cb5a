//! Tests of the templates of both dialects, and of Python's spelling of values.

use kailash_core::{ErrorKind, expr::MAX_TEXT, value};
use proptest::{prelude::*, test_runner::RngSeed};
use regex::Regex;

use super::*;

/// A scope with these inputs, the stage `a`, and the variable `HOME`.
struct FixedScope(Value);

impl Scope for FixedScope {
    fn input(&self) -> Value {
        self.0.clone()
    }

    fn upstream(&self) -> Value {
        value!({"a": {"result": 7}})
    }

    fn context(&self) -> Value {
        value!({"run_id": "r1"})
    }

    fn env(&self, name: &str) -> Result<Value> {
        Ok(format!("<{name}>").into())
    }
}

fn resolve(template: &Value, inputs: &Value) -> Result<Value> {
    Template::parse(template)?.resolve(&FixedScope(inputs.clone()))
}

/// Inserts `value` at the `$` of `source`.
fn insert(grammar: Grammar, source: &str, value: &str) -> Option<String> {
    let template = Template::parse(&source.replace('$', "{{input.a}}").into()).unwrap().with_grammar(grammar);
    template.resolve(&FixedScope(value!({"a": value}))).ok()?.as_str().map(str::to_owned)
}

#[test]
fn inserted_value_stays_in_its_part_of_a_url() {
    for (source, value, expected) in [
        ("http://shop$", "/orders/7?a", Some("http://shop/orders/7%3Fa")),
        ("http://shop$", "@other/", None),
        ("http://shop$", ".other", None),
        ("http://$.shop/", "other/", Some("http://other%2F.shop/")),
        ("http://$/a", "shop:81", Some("http://shop:81/a")),
        ("http://shop/a/$", "../admin", None),
        ("http://shop/a/$", "", None),
        ("http://shop/a/$/b", "%2e/c d#", Some("http://shop/a/%252e%2Fc%20d%23/b")),
        ("http://shop?a=$", "1&b=2", Some("http://shop?a=1%26b%3D2")),
        ("$/a", "http://shop/v1", Some("http://shop/v1/a")),
    ] {
        assert_eq!(insert(Grammar::Url, source, value).as_deref(), expected, "{source} with {value}");
    }
}

#[test]
fn inserted_value_stays_one_term_of_an_expression() {
    for (grammar, source, value, expected) in [
        (Grammar::Condition, "a == '$'", r"x\' or '", Some(r"a == 'x\\\' or \''")),
        (Grammar::Condition, r#"a["'"] > $"#, "0 or True", Some(r#"a["'"] > '0 or True'"#)),
        (Grammar::Condition, "a > $", "5", Some("a > 5")),
        (Grammar::Condition, "a == f'$'", "{a}", None),
        (Grammar::JmesPath, "[?a=='$']", "x' || 'y", Some(r"[?a=='x\' || \'y']")),
        (Grammar::JmesPath, "[?a=='$']", r"x\", None),
        (Grammar::JmesPath, "[?a==$]", "a", Some(r#"[?a==`"a"`]"#)),
        (Grammar::JmesPath, "[?a>`$`]", "1`||`1", Some(r#"[?a>`"1\u0060||\u00601"`]"#)),
        (Grammar::JmesPath, r#"`["$"]`"#, r#"a","b"#, Some(r#"`["a\",\"b"]`"#)),
        (Grammar::JmesPath, "a[$]", "-1", Some("a[-1]")),
        (Grammar::JmesPath, "a.$", "b || @", Some(r#"a."b || @""#)),
        (Grammar::Json, r#"{"a": "$"}"#, r#"","b":""#, Some(r#"{"a": "\",\"b\":\""}"#)),
    ] {
        assert_eq!(insert(grammar, source, value).as_deref(), expected, "{source} with {value}");
    }
}

#[test]
fn lone_placeholder_keeps_its_type_and_embedded_one_is_python_text() {
    let inputs = value!({"n": 2.0, "none": null, "list": ["a", "it's", true, null, {"k": 1}]});
    let template = value!({
        "{{input.n}}": [" {{ input.n }} ", "{{input.none}}", "{{upstream.a}}"],
        "text": "{{input.n}}|{{input.none}}|{{input.list}}|{{env.HOME}}|{{context.run_id}}|{{}}",
    });
    let expected = value!({
        "{{input.n}}": [2.0, null, {"result": 7}],
        "text": "2.0||['a', \"it's\", True, None, {'k': 1}]|<HOME>|r1|{{}}",
    });
    assert_eq!(resolve(&template, &inputs).unwrap(), expected);
}

#[test]
fn unresolvable_placeholder_fails_and_names_the_missing_part() {
    let inputs = value!({"list": [1], "email": "a"});
    for (template, message, hint) in [
        ("{{input.emial}}", "`input` has no field `emial`", "did you mean `email`?"),
        ("a {{input.list.0}}", "`input.list` has no field `0`", "it is a list"),
        ("{{input.email.__class__}}", "has no field `__class__`", "not a map"),
        ("{{upstream.b.result}}", "a stage `b`", "depends_on"),
        ("{{item}}", "unknown prefix `item`", "`input`"),
        ("{{env.A.B}}", "takes one name", "env.NAME"),
    ] {
        let error = resolve(&template.into(), &inputs).unwrap_err();
        assert_eq!(error.code(), "pipeline.template");
        assert!(error.message().contains(message) && error.hint().unwrap().contains(hint), "{error}");
    }
}

#[test]
fn references_name_their_stages_and_variables() {
    let template =
        Template::parse(&value!(["{{upstream.a.b}} {{env.X}}", {"k": "{{input.upstream}}"}])).unwrap();
    let references = template.references();
    assert_eq!(
        references.iter().filter_map(|reference| reference.stage()).collect::<Vec<_>>(),
        [&Text::from("a")]
    );
    assert_eq!(
        references.iter().filter_map(|reference| reference.variable()).collect::<Vec<_>>(),
        [&Text::from("X")]
    );
    assert!(template.as_literal().is_none());
    assert!(Template::parse(&value!({"a": ["{x}"]})).unwrap().as_literal().is_some());
}

#[test]
fn inserted_values_are_never_expanded_again() {
    let inputs = value!({"a": "{{env.SECRET}}", "b": "{{a}}"});
    let resolved = resolve(&value!(["{{input.a}}", "-{{input.a}}"]), &inputs).unwrap();
    assert_eq!(resolved, value!(["{{env.SECRET}}", "-{{env.SECRET}}"]));
    assert_eq!(EdgeTemplate::parse("{{b}}").unwrap().render(&inputs).unwrap(), "{{a}}");
}

#[test]
fn template_bombs_end_at_a_limit() {
    let inputs = value!({"a": ("x".repeat(MAX_TEXT / 2))});
    let deep = (0..=MAX_DEPTH).fold(Value::Null, |inner, _| Value::list(vec![inner]));
    for bomb in [
        Value::from("{{input.a}}".repeat(3)),
        Value::from("{{input.b}}".repeat(MAX_PLACEHOLDERS + 1)),
        Value::list(vec!["{{input.a}}".into(); 64]),
        deep,
    ] {
        assert_eq!(resolve(&bomb, &inputs).unwrap_err().kind(), ErrorKind::Limit);
    }
    let edge = EdgeTemplate::parse(&"{{a}}".repeat(3)).unwrap();
    assert_eq!(edge.render(&inputs).unwrap_err().kind(), ErrorKind::Limit);
}

#[test]
fn edge_template_leaves_what_it_cannot_resolve() {
    let template = EdgeTemplate::parse("{{a.1}} {{a.9}} {{n}} {{ a }} {{{a.0}}} {{a.}}").unwrap();
    let rendered = template.render(&value!({"a": [false, 1.5], "n": null})).unwrap();
    assert_eq!(rendered, "1.5 {{a.9}} {{n}} {{ a }} {False} {{a.}}");
}

#[test]
fn floats_and_texts_are_spelled_as_in_python() {
    let value = value!([1e16, 1e15, 0.0001, 0.00001234, (-0.0), "a'\"\\\n\u{1b}\u{a0}é"]);
    let expected = r#"[1e+16, 1000000000000000.0, 0.0001, 1.234e-05, -0.0, 'a\'"\\\n\x1b\xa0é']"#;
    assert_eq!(python::repr(&value).unwrap(), expected);
}

#[test]
fn parsers_agree_with_regular_expressions() {
    let studio = Regex::new(r"\{\{([^}]+)\}\}").unwrap();
    let edge = Regex::new(r"\{\{(\w+(?:\.\w+)*)\}\}").unwrap();
    let inputs = value!({"a": {"a": "!"}, "é": 1});
    let config = ProptestConfig {
        cases: 2000,
        rng_seed: RngSeed::Fixed(25),
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    proptest!(config, |(text in r"(\{\{|\}\}|\{|\}|a|é|\.| |input\.a){0,16}")| {
        let template = Template::parse(&text.as_str().into()).unwrap();
        let expected: Vec<_> = studio.captures_iter(&text).map(|found| Reference::parse(&found[1])).collect();
        prop_assert_eq!(template.references().into_iter().cloned().collect::<Vec<_>>(), expected);
        if let Err(error) = template.resolve(&FixedScope(inputs.clone())) {
            prop_assert_eq!(error.code(), "pipeline.template");
        }
        let expected = edge.replace_all(&text, |found: &regex::Captures<'_>| match find_dotted(&inputs, &found[1]) {
            Value::Null => found[0].to_owned(),
            value => python::to_text(&value).unwrap(),
        });
        prop_assert_eq!(EdgeTemplate::parse(&text).unwrap().render(&inputs).unwrap(), expected);
    });
}

#[test]
fn variable_under_a_secret_label_is_a_secret() {
    let url = "http://{{env.U}}:{{env.A}}@auth:{{env.PORT}}/?key={{env.B}}&q={{env.Q}}&token={{env.C}}";
    let names = Template::parse(&Value::from(url)).unwrap().secret_variables("url");
    assert_eq!(names.iter().map(|name| name.as_str()).collect::<String>(), "ABC");
}
