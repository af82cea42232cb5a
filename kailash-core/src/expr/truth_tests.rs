//! Tests of texts that are true or false, and of texts that spell one number differently.

use super::{Expr, Template, TextRules};
use crate::{Map, Result, Value, value};

fn row() -> Map {
    let row = value!({
        "off": "FALSE", "zero": "0", "on": "true", "word": "STOPPED", "blank": "", "country": "NO",
        "ordered": "10", "delivered": "10.0", "sizes": ["9", "10.0"], "both": ["10.0", "10"],
        "rows": [{"id": "10.0", "ok": "no"}, {"id": "2", "ok": "yes"}],
        "long": ("1".repeat(45)), "longer": ("1".repeat(44) + "2"),
    });
    row.into_map().unwrap()
}

/// Evaluates `source`, and checks that the engine alone has the same outcome.
fn eval(source: &str) -> Result<Value> {
    let result = Expr::compile(source).unwrap().eval(row());
    let engine = Expr { direct: None, ..Expr::compile(source).unwrap() };
    assert_eq!(format!("{result:?}"), format!("{:?}", engine.eval(row())), "{source}");
    result
}

#[test]
fn text_that_is_false_fails_every_kind_of_condition() {
    for source in [
        "off",
        "not on",
        "on and zero",
        "off and on",
        "off or zero",
        "(on and off) or (zero and on)",
        "1 if off else 0",
        "iif(off, 1, 0)",
        "[off, zero]|any",
        "[on, off]|all",
        "[off, zero]|select|list",
        "[on, word]|reject|list",
        "rows[:1]|selectattr('ok')|list",
        "rows[1:]|rejectattr('ok')|list",
    ] {
        assert!(!eval(source).unwrap().is_truthy(), "{source}");
    }
    for source in ["on", "word", "not off", "off or on", "not (off or zero)", "on and word"] {
        assert!(eval(source).unwrap().is_truthy(), "{source}");
    }
}

#[test]
fn text_that_is_false_fails_the_conditions_of_a_template() {
    let source = "{% if off %}a{% elif on and zero %}b{% else %}c{% endif %}{% for row in rows if row.ok %}{{ row.id }}{% endfor %}";
    assert_eq!(Template::compile(source).unwrap().render(row()).unwrap(), "c2");
}

#[test]
fn long_chain_of_conditions_compiles() {
    let source = vec!["off"; 100].join(" or ");
    assert_eq!(eval(&format!("not ({source})")).unwrap(), value!(true));
}

#[test]
fn literal_default_keeps_a_text_that_is_false() {
    for (source, expected) in [
        ("country or 'unknown'", "NO"),
        ("blank or zero or -1", "0"),
        ("off or word or ''", "FALSE"),
        ("blank or 'unknown'", "unknown"),
        ("country|default(word, true)", "NO"),
    ] {
        assert_eq!(eval(source).unwrap(), value!(expected), "{source}");
    }
}

#[test]
fn text_equals_the_boolean_that_it_spells() {
    for source in
        ["on == true", "false == off", "zero in [false]", "word != true", "word != false", "off != 'false'"]
    {
        assert_eq!(eval(source).unwrap(), value!(true), "{source}");
    }
}

#[test]
fn fields_that_spell_one_number_differently_are_not_compared() {
    for source in [
        "ordered == delivered",
        "ordered != delivered",
        "ordered is eq(delivered)",
        "ordered is ne(delivered)",
        "ordered in sizes",
        "ordered not in [delivered, none]",
        "0 < ordered == delivered",
        "0 < ordered|trim == delivered",
        "sizes|select('==', ordered)|list",
        "rows|rejectattr('id', 'eq', ordered)|list",
    ] {
        let error = eval(source).unwrap_err();
        assert!(error.message().contains("`a|float == b`"), "{source}: {error}");
    }
}

#[test]
fn literal_a_conversion_or_an_order_decides_between_spellings() {
    for source in [
        "ordered != '10.0'",
        "ordered not in ['10.0', word]",
        "ordered|float == delivered",
        "ordered|string != delivered",
        "ordered <= delivered <= ordered",
        "ordered in both",
        "long != longer",
        "sizes|select('==', '10')|list == []",
    ] {
        assert_eq!(eval(source).unwrap(), value!(true), "{source}");
    }
}

#[test]
fn rules_of_python_take_every_text_as_it_is() {
    for source in ["off", "off and zero", "on != true", "ordered != delivered"] {
        let condition = Expr::compile_as(source, TextRules::Python).unwrap();
        assert!(condition.holds(row()).unwrap(), "{source}");
    }
}
