//! Tests that the fuel of a template counts its instructions, and suffices for a pass over its data.

use super::{Expr, Template};
use crate::{Map, Result, Value, value};

/// Runs `body` 999 times, in a template that has only a tenth of its fuel left. That makes the tests ten times faster.
fn repeat(body: &str) -> Result<String> {
    let source = format!("{{{{ ''|_ran(900000) }}}}{{% for i in range(999) %}}{body}{{% endfor %}}");
    Template::compile(&source)?.render(Map::new())
}

#[test]
fn large_data_needs_no_fuel() {
    let numbers: Value = (0..300_000).map(Value::from).collect();
    let inputs = value!({"numbers": numbers, "text": ("x".repeat(8 << 20))}).into_map().unwrap();

    let total = Expr::compile("numbers|select|list|length + text|trim|length").unwrap();
    assert_eq!(total.eval(inputs.clone()).unwrap(), value!(299_999 + (8 << 20)));

    let letters = Template::compile("{% for i in range(20) %}{{ text|first }}{% endfor %}").unwrap();
    assert_eq!(letters.render(inputs).unwrap(), "x".repeat(20));
}

fn table(rows: i64) -> Map {
    let rows: Value = (0..rows).map(|number| value!({"name": "oven", "celsius": number})).collect();
    Map::from_iter([("rows".into(), rows)])
}

#[test]
fn loop_over_a_large_table_has_enough_fuel() {
    let source =
        "{% for row in rows %}<tr><td>{{ row.name }}</td><td>{{ row.celsius }}</td></tr>\n{% endfor %}";

    let text = Template::compile(source).unwrap().render(table(100_000)).unwrap();

    assert_eq!(text.lines().count(), 100_000);
    assert_eq!(text.lines().last(), Some("<tr><td>oven</td><td>99999</td></tr>"));
}

#[test]
fn loop_over_all_pairs_of_rows_runs_out_of_fuel() {
    let source = "{{ ''|_ran(900000) }}{% for a in rows %}{% for b in rows %}{% endfor %}{% endfor %}";

    let error = Template::compile(source).unwrap().render(table(1000)).unwrap_err();

    assert_eq!(error.code(), "template.fuel");
    // The input has three values for each row, and their list.
    assert_eq!(error.message(), format!("the template takes more than {} steps", 1_000_000 + 32 * 3001));
}

#[test]
fn every_kind_of_repetition_runs_out_of_fuel() {
    let names = "i, ".repeat(200);
    for body in [
        "{% for j in range(200) %}{% endfor %}".to_owned(),
        "{% for j in range(200) if false %}{% endfor %}".to_owned(),
        "{% for j in range(200) %}{% continue %}{% endfor %}".to_owned(),
        format!("{{% for j in [1] %}}{{% set a = [{names}] %}}{{% break %}}{{% endfor %}}"),
        format!("{{% if true %}}{{% set a = [{names}] %}}{{% endif %}}"),
        format!("{{% for j in [] %}}{{% else %}}{{% set a = [{names}] %}}{{% endfor %}}"),
        format!("{{% set a = true and [{}] %}}", names.repeat(4)),
        format!("{{% macro unused() %}}{{{{ [{}] }}}}{{% endmacro %}}", names.repeat(4)),
        "{% macro m(n) %}{{ n and [m(n - 1), m(n - 1)]|length }}{% endmacro %}{{ m(6) }}".to_owned(),
    ] {
        let error = repeat(&body).unwrap_err();

        assert_eq!(error.code(), "template.fuel", "{body}: {error}");
        assert_eq!(error.message(), "the template takes more than 1000000 steps");
        assert_eq!(error.place(), Some("template line 1"));
    }
}

#[test]
fn code_that_does_not_run_needs_no_fuel() {
    let long = "{{ i }}".repeat(500);
    for body in [
        format!("{{% if i < 0 %}}{long}{{% endif %}}"),
        format!("{{% if i >= 0 %}}{{% continue %}}{{% endif %}}{long}"),
        format!("{{% for j in [] %}}{long}{{% endfor %}}"),
        format!("{{% set constant = [{}] %}}", "1, ".repeat(500)),
    ] {
        assert_eq!(repeat(&body).unwrap(), "");
    }
}
