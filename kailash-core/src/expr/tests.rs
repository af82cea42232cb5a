//! Evaluation of expressions: operators, lookups, undefined names and limits on the source.

use super::*;
use crate::value;

fn map(value: Value) -> Map {
    value.into_map().unwrap()
}

#[test]
fn python_like_conditions_evaluate_to_true() {
    let variables = map(value!({"error": 0.001, "iteration": 3, "done": true, "rows": [{"v": 5}]}));
    for source in [
        "error < 0.01 and iteration > 2",
        "done == True",
        "rows[0].v == 5",
        "not (iteration in [1, 2])",
        "rows|length == 1",
    ] {
        assert!(Expr::compile(source).unwrap().holds(variables.clone()).unwrap(), "{source}");
    }
}

#[test]
fn arithmetic_returns_values() {
    let variables = map(value!({"xs": [1, 2], "n": 7}));
    assert_eq!(Expr::compile("n * 2 + 0.5").unwrap().eval(variables.clone()).unwrap(), value!(14.5));
    assert_eq!(
        Expr::compile("{'a': xs, 'b': [n]}").unwrap().eval(variables).unwrap(),
        value!({"a": [1, 2], "b": [7]})
    );
}

#[test]
fn text_and_numbers_follow_the_comparison_rule() {
    let row = value!({"qty": "100", "min": "20", "price": "9.50", "zip": "01067", "name": "Ada", "none": null, "xs": ["9", 10]});
    for (source, expected) in [
        ("qty > 20", value!(true)),
        ("qty > min", value!(true)),
        ("9 < price < 10.5", value!(true)),
        ("1 < xs|length <= 2", value!(true)),
        ("name > 3", value!(false)),
        ("none < 3 or none > 3", value!(false)),
        ("100.0 == qty and qty != 99 and zip == 1067", value!(true)),
        ("9 in xs and '10' in xs and 'a' not in xs", value!(true)),
        ("price * 2", value!(19.0)),
        ("price + 1", value!(10.5)),
        ("-price", value!(-9.5)),
        ("qty // min % 3 ** 2", value!(5)),
        ("name + '!' ~ zip", value!("Ada!01067")),
        ("'-' * 3 + zip", value!("---01067")),
        ("xs + [1]", value!(["9", 10, 1])),
        ("xs|sum", value!(19)),
        ("xs|max", value!(10)),
        ("['100', '20', 'n/a', '3']|sort", value!(["3", "20", "100", "n/a"])),
        ("[{'p': '9'}, {'p': '10'}]|selectattr('p', '>', 9)|map(attribute='p')|list", value!(["10"])),
        (
            "[{'p': '9'}, {'p': '10'}]|sort(attribute='p', reverse=true)|map(attribute='p')|first",
            value!("10"),
        ),
        ("[{'p': '9'}, {}]|sum(attribute='p')", value!(9)),
        ("price|abs is number and min is even", value!(true)),
        ("zip", value!("01067")),
        ("none|default(1, true) if none is none else 2", value!(1)),
    ] {
        let actual = Expr::compile(source).unwrap().eval(map(row.clone()));
        assert_eq!(actual.unwrap(), expected, "{source}");
    }
}

#[test]
fn arithmetic_error_names_the_non_numeric_value() {
    let row = value!({"price": "n/a", "net": "9.50", "tax": "1.80", "none": null});
    let error = |source: &str| {
        Expr::compile(source).unwrap().eval(map(row.clone())).unwrap_err().message().to_owned()
    };
    assert_eq!(error("price * 2"), "`price * 2`: `n/a` is not a number");
    assert_eq!(error("[1, price]|sum"), "`[1, price]|sum`: `n/a` is not a number");
    assert!(error("net + tax").contains("`a|float + b|float`"), "{}", error("net + tax"));
    assert!(error("none + 1").contains("none"), "{}", error("none + 1"));
}

#[test]
fn maps_preserve_key_order() {
    let result = Expr::compile("{'name': 'Ada', 'age': 36, 'born': 1815}").unwrap().eval(Map::new()).unwrap();
    assert_eq!(result.to_json().unwrap(), r#"{"name":"Ada","age":36,"born":1815}"#);
}

#[test]
fn undefined_name_error_suggests_the_nearest_name() {
    let row = value!({"price": 5, "a": {}});
    let eval = |source: &str| Expr::compile(source).unwrap().eval(map(row.clone()));
    for source in [
        "[prise, 26]|sum",
        "prise",
        "prise > 1",
        "prise and true",
        "not prise",
        "1 if prise else 2",
        "prise ~ 'a'",
        "[prise, 'a']|join",
        "[3, prise]|max",
        "{'total': prise}",
        "prise in [1]",
        "prise == 1",
        "[prise, 2]|sort",
        "[price, prise]|unique|list",
        "price + prise",
        "[[prise]]",
        "prise|tojson",
    ] {
        let error = eval(source).unwrap_err();
        assert_eq!(error.code(), "expression.eval", "{source}");
        assert!(error.message().ends_with("there is no `prise`"), "{source}: {error}");
        let hint = error.hint().unwrap();
        assert!(hint.starts_with("did you mean `price`? available variables: price, a;"), "{source}: {hint}");
    }
    for (source, expected) in [
        ("prise is defined", value!(false)),
        ("prise|default(3)", value!(3)),
        ("prise if prise is defined else 4", value!(4)),
        ("a.x is defined or a.x|default(0) == 0", value!(true)),
        ("[]|first|default(1)", value!(1)),
    ] {
        assert_eq!(eval(source).unwrap(), expected, "{source}");
    }
    assert!(eval("[]|first > 1").unwrap_err().hint().unwrap().contains("a part of it is missing"));
    let error = eval("range(prise)|list").unwrap_err();
    assert!(error.message().contains("prise"), "{error}");
}

proptest::proptest! {
    #[test]
    fn operators_agree_with_the_comparison_rule(a in "-?[0-9]{1,3}(\\.[0-9])?|[a-c1-3]{0,3}", n in -50_i64..50, x in -9.0_f64..9.0) {
        use crate::comparison::Comparison;
        let values = [Value::from(a.as_str()), value!(n), value!(x), value!("7")];
        let comparison = Comparison::default();
        for (a, b) in values.iter().flat_map(|a| values.iter().map(move |b| (a, b))) {
            let names = map(value!({"a": (a.clone()), "b": (b.clone())}));
            let holds = |source: &str| Expr::compile(source).unwrap().holds(names.clone()).unwrap();
            let order = comparison.order(a, b);
            proptest::prop_assert_eq!(holds("a == b"), comparison.equal(a, b));
            proptest::prop_assert_eq!(holds("a < b"), order.is_some_and(std::cmp::Ordering::is_lt));
            proptest::prop_assert_eq!(holds("a >= b"), order.is_some_and(std::cmp::Ordering::is_ge));
        }
    }
}

#[test]
fn plain_lookup_matches_the_engine_and_preserves_the_type() {
    let bytes = Value::bytes(vec![1, 2]);
    let variables = map(value!({"a": {"b": {"c": null}, "items": [1]}, "raw": (bytes.clone())}));
    for source in ["a", "a.b", "a.b.c", "a.items"] {
        let plain = Expr::compile(source).unwrap().eval(variables.clone()).unwrap();
        // Parentheses force evaluation by the engine.
        let evaluated = Expr::compile(&format!("({source})")).unwrap().eval(variables.clone()).unwrap();
        assert_eq!(plain, evaluated, "{source}");
    }
    assert_eq!(Expr::compile("raw").unwrap().eval(variables.clone()).unwrap(), bytes);
    for source in ["a.x", "a.b.c.d", "x", "x.y"] {
        assert_eq!(
            Expr::compile(source).unwrap().eval(variables.clone()).unwrap_err().code(),
            "expression.eval"
        );
    }
}

#[test]
fn an_unknown_name_is_an_error_not_false() {
    let error = Expr::compile("misspelt > 1").unwrap().holds(Map::new()).unwrap_err();
    assert_eq!(error.code(), "expression.eval");
}

#[test]
fn long_expression_evaluates_and_oversized_source_is_rejected() {
    let variables = map(value!({"xs": (Value::list(vec![value!(1); 10_000]))}));
    let source = "1 if 7 in xs else ".repeat(3) + "xs|map('string')|list|length";
    assert!(Expr::compile(&source).unwrap().eval(variables).is_ok());
    let many = "1+".repeat(MAX_OPERATORS) + "1";
    assert_eq!(Expr::compile(&many).unwrap().eval(Map::new()).unwrap(), value!(501));
    assert_eq!(Expr::compile(&"1+".repeat(MAX_SOURCE)).unwrap_err().code(), "expression.length");
}

#[test]
fn a_syntax_error_shows_the_expression() {
    let error = Expr::compile("a <").unwrap_err();
    assert_eq!(error.code(), "expression.syntax");
    assert!(error.message().contains("`a <`"));
}
