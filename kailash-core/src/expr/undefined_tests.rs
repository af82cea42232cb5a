//! Tests of the errors for undefined variables and fields.

use super::{Expr, Template};
use crate::{Error, Map, Value, value};

fn variables() -> Map {
    let rows = value!([{"qty": 1, "note": "a"}, {"qty": 2}]);
    value!({"item": {"price": 5, "size": {"width": 1}}, "rows": rows, "key": "hunter2", "gone": null})
        .into_map()
        .unwrap()
}

fn eval(source: &str) -> Error {
    Expr::compile(source).unwrap().eval(variables()).unwrap_err()
}

fn render(source: &str) -> Error {
    Template::compile(source).unwrap().render(variables()).unwrap_err()
}

#[track_caller]
fn assert_explains(error: &Error, message: &str, hint: &str) {
    assert!(error.message().contains(message), "{error}");
    assert!(error.hint().unwrap_or_default().contains(hint), "{error}: {:?}", error.hint());
}

/// Sources that fail if `@` is undefined.
const FORMS: [&str; 16] = [
    "@",
    "@ + 1",
    "-@",
    "'a' * @",
    "1 < @",
    "@.a.b",
    "@|first",
    "@|list",
    "@|abs",
    "@|split",
    "@|items",
    "range(@)",
    "[1, @]|sum",
    "@ + other|default(1)",
    "@ + (1 if other is defined or 'a' in item else 2)",
    "@ + rows|selectattr('note', 'eq', 'a')|list|length",
];

#[test]
fn undefined_variable_is_named_with_those_that_exist() {
    for source in FORMS.map(|form| form.replace('@', "rowz")) {
        for error in [eval(&source), render(&format!("{{{{ {source} }}}}"))] {
            let hint = "did you mean `rows`? available variables: item, rows, key, gone;";
            assert_explains(&error, "there is no `rowz`", hint);
        }
    }
}

#[test]
fn undefined_field_is_named_with_those_that_exist() {
    let hint = "did you mean `price`? available fields: price, size";
    for source in FORMS.map(|form| form.replace('@', "item.pirce")) {
        for error in [eval(&source), render(&format!("{{{{ {source} }}}}"))] {
            assert_explains(&error, "there is no field `pirce`", hint);
        }
    }
    for source in ["item['pirce']", "{'a': [item.pirce]}", "item.pirce + item.size.pirce|default(0)"] {
        assert_explains(&eval(source), "there is no field `pirce`", hint);
    }
    assert_explains(&eval("item.size.height"), "there is no field `height`", "available fields: width");
}

#[test]
fn item_expression_lists_the_fields_of_its_item() {
    let eval = |source| Expr::compile(source).unwrap().eval_item("item", &value!({"price": 5})).unwrap_err();
    assert_explains(&eval("pirce > 1"), "there is no `pirce`", "available variables: price, item;");
    assert_explains(&eval("item.pirce > 1"), "there is no field `pirce`", "available fields: price");
}

#[test]
fn loop_reports_the_item_that_lacks_the_field() {
    let error = render("rows:\n{% for row in rows %}{{ row.note }}{% endfor %}");
    assert_eq!(error.message(), "there is no field `note`");
    assert_eq!((error.hint(), error.place()), (Some("available fields: qty"), Some("template line 2")));
}

#[test]
fn attribute_of_a_filter_is_named() {
    assert_explains(&eval("rows|map(attribute='qyt')|sum"), "there is no field `qyt`", "fields: qty");
    assert_explains(&eval("rows|sum(attribute='qyt')"), "no item has a field `qyt`", "fields: qty");
}

#[test]
fn value_without_fields_is_described() {
    assert_explains(&eval("gone.price"), "there is no field `price`", "the kind of `gone` is null");
    assert_explains(
        &eval("item.price.net * 2"),
        "there is no field `net`",
        "the kind of `item.price` is int",
    );
    assert_explains(&eval("rows.qty"), "there is no field `qty`", "the value is a list");
    assert_explains(&eval("rows[2].qty"), "outside a list of length 2", "index 0");
}

#[test]
fn handled_lookup_is_not_blamed_for_another_failure() {
    for source in ["other|default(1) + key * 2", "rows|sort(attribute='note')|length + key * 2"] {
        assert_eq!(eval(source).message(), format!("`{source}`: `hunter2` is not a number"));
    }
    assert!(eval("other if other is defined else []|first").message().ends_with("has no value"));
}

#[test]
fn computed_key_is_not_shown() {
    let error = eval("item[key]");
    assert_eq!(error.message(), "`item[key]`: there is no field with the computed name");
    assert_eq!(error.hint(), Some("the map has 2 entries; test with `in` for a key that may be absent"));
}

#[test]
fn list_of_names_is_bounded() {
    let field = |index| (format!("{index}{}", "é".repeat(1000)).into(), Value::Null);
    let item = Value::from((0..5000).map(field).collect::<Map>());
    let error = Expr::compile("item.a").unwrap().eval_item("item", &item).unwrap_err();
    let hint = error.hint().unwrap();
    assert!(hint.ends_with("... and 4980 more") && hint.len() < 3000, "{hint}");
}
