//! Tests of typical expressions and templates, over rows as they are read from a CSV file.

use std::time::{Duration, Instant};

use super::{Expr, Template, parse_expression, rewrite};
use crate::{Value, value};

fn row() -> Value {
    value!({
        "first": "Ada", "last": "Lovelace", "title": "", "code": "42", "zip": "01067", "hour": "9",
        "year": "2024", "month": "05", "day": "7", "date": "2022-03-01", "price": "9.50", "qty": "3",
        "done": 3, "all": 8, "mark": "#", "part": 0.256, "missing": "n/a",
        "items": ["rope", "saw"], "readings": [1, null, 3], "rows": [{"p": "9"}, {"p": null}, {"p": "10"}],
    })
}

fn eval(source: &str) -> Result<Value, String> {
    let result = Expr::compile(source).and_then(|expr| expr.eval(row().into_map().unwrap()));
    result.map_err(|error| error.to_string())
}

fn render(template: &str) -> Result<String, String> {
    let result = Template::compile(template).and_then(|template| template.render(row().into_map().unwrap()));
    result.map_err(|error| error.to_string())
}

#[test]
fn typical_expressions_return_the_expected_values() {
    for (source, expected) in [
        // Names and codes.
        ("first + ' ' + last", value!("Ada Lovelace")),
        ("first ~ last", value!("AdaLovelace")),
        ("[first, none]|map('reverse')|list", value!(["adA", null])),
        ("first[0] + '. ' + last|upper", value!("A. LOVELACE")),
        ("(title + ' ' if title else '') + first", value!("Ada")),
        ("(code if code else '') + zip", value!("4201067")),
        ("[first, last]|join(', ')", value!("Ada, Lovelace")),
        // Padding.
        ("('0' if hour|length < 2 else '') + hour", value!("09")),
        ("year + ('0' + day if day|length < 2 else day)", value!("202407")),
        ("'0' * (5 - code|length) + code", value!("00042")),
        ("'%03d'|format(done) + code", value!("00342")),
        ("('#' if done else '-') * 3", value!("###")),
        // Dates.
        ("year + month + '-01'", value!("202405-01")),
        ("year + '-' + month + '-' + day", value!("2024-05-7")),
        ("date < '2024' and '2024' > date", value!(true)),
        ("'2022' <= date < '2023'", value!(true)),
        ("date >= '2022-01-01' and date[:4] == year|int - 2", value!(true)),
        // Numbers.
        ("done / all * 100", value!(37.5)),
        ("(part * 100)|round(1) ~ '%'", value!("25.6%")),
        ("price * qty", value!(28.5)),
        ("(qty if qty else '0') * 2 + 1", value!(7)),
        ("(qty if qty else '0') + 1", value!(4)),
        ("price|float + qty|float", value!(12.5)),
        ("items|length > 0 and items|length + 1 == 3", value!(true)),
        // Lists with missing values.
        ("readings|max", value!(3)),
        ("readings|min", value!(1)),
        ("[none, none]|max", value!(null)),
        ("(rows|max(attribute='p')).p", value!("10")),
    ] {
        assert_eq!(eval(source), Ok(expected), "{source}");
    }
    assert!(eval("missing * 2").unwrap_err().contains("`n/a` is not a number"));
    assert!(eval("year + month").unwrap_err().contains("`a ~ b` to join them"));
}

#[test]
fn typical_templates_render_the_expected_text() {
    for (source, expected) in [
        ("{% set bar = '#' %}{{ bar * 3 }}", "###"),
        ("{% set pad = '0' %}{{ pad * 3 + code }}", "00042"),
        ("{{ mark * 3 }} {{ qty * 2 }} {{ price * done }}", "### 6 28.5"),
        ("{{ mark * (done / all * 10)|int }}", "###"),
        ("{% for item in items %}{{ loop.index + 1 }}{{ item }} {% endfor %}", "2rope 3saw "),
        ("{% for item in items %}{{ loop.index * 10 }}. {{ item }}\n{% endfor %}", "10. rope\n20. saw\n"),
        ("{% if items|length > 0 %}{{ items|length }} items{% endif %}", "2 items"),
        (
            "{% if hour|length < 2 %}{% set zero = '0' %}{% else %}{% set zero = '' %}{% endif %}{{ zero + hour }}",
            "09",
        ),
        ("{% set n = qty %}{% if not n %}{% set n = '0' %}{% endif %}{{ n * 2 }}", "6"),
        ("{% set mark = '0' %}{% for mark in [qty] %}{{ mark * 2 }}{% endfor %}{{ mark * 2 }}", "600"),
        ("{% set line = '1' %}{% set line = line * 2 %}{{ line + '!' }}", "11!"),
        ("{{ '%.1f'|format(done / all * 100) }}%", "37.5%"),
        ("{{ 'Dear ' + first + ' ' + last }},", "Dear Ada Lovelace,"),
    ] {
        assert_eq!(render(source), Ok(expected.to_owned()), "{source}");
    }
    assert!(render("{{ mark * 90000000 }}").unwrap_err().contains("more than 16777216 bytes"));
    assert!(render("{{ mark * 1.5 }}").unwrap_err().contains("`#` is not a number"));
}

#[test]
fn groupby_unique_and_list_order_follow_the_comparison_rule() {
    let groups = |values: &str, options: &str| {
        let rows: Vec<String> = values.split(' ').map(|value| format!("{{'k': {value}}}")).collect();
        let each = "{{ key }}:{{ list|length }} {% endfor %}";
        render(&format!("{{% for key, list in [{}]|groupby('k'{options}) %}}{each}", rows.join(", ")))
            .unwrap()
    };
    assert_eq!(groups("'10' '9' 'b' '100' 'A' '9' 'a'", ""), "9:2 10:1 100:1 A:2 b:1 ");
    assert_eq!(groups("'a' 'A'", ", case_sensitive=true"), "A:1 a:1 ");
    assert_eq!(groups("10 '9' '10'", ""), "9:1 10:2 ", "a number equals its plain spelling");
    assert_eq!(groups("1.1 '1.10' '1.1'", ""), "1.1:2 1.10:1 ", "another spelling is another key");
    assert_eq!(
        groups("'01067' '1067' '01067'", ""),
        "01067:2 1067:1 ",
        "codes with leading zeros stay distinct"
    );
    for (source, expected) in [
        ("(rows|groupby('p'))[1].grouper", value!("10")),
        ("(rows|groupby(attribute='p'))[0].list", value!([{"p": "9"}])),
        ("rows|groupby('q', default='all')|map(attribute='grouper')|list", value!(["all"])),
        ("[10, '9', '10', 9, '09', 'Ä', 'ä']|unique|list", value!([10, "9", "09", "Ä"])),
        ("[['a', 1], ['a', '1'], ['a', '1.0']]|unique|length", value!(2)),
        ("[{'k': 1}, {'k': '1'}]|unique(attribute='k')|length", value!(1)),
        ("[['10', 'a'], ['9', 'b'], ['9']]|sort", value!([["9"], ["9", "b"], ["10", "a"]])),
        ("[['10'], ['9']]|max", value!(["10"])),
        ("['2024', '9'] < ['2024', '10']", value!(true)),
    ] {
        assert_eq!(eval(source), Ok(expected), "{source}");
    }
}

#[test]
fn joined_text_is_bounded() {
    let long = value!({"a": ("x".repeat(super::MAX_TEXT / 2))}).into_map().unwrap();
    let error = Expr::compile("a + a + '!'").unwrap().eval(long).unwrap_err();
    assert!(error.message().contains("more than 16777216 bytes"), "{error}");
    assert_eq!(eval(&("code + ".repeat(499) + "'!'")), Ok(Value::from("42".repeat(499) + "!")));
    assert!(eval("first + ' ' + lost").unwrap_err().contains("there is no `lost`"));
}

#[test]
fn long_chains_compile_quickly() {
    for part in ["a + ", "a * ", "a|float + ", "'-' + ", "a - "] {
        let source = part.repeat(499) + "a";
        let measure = || {
            let start = Instant::now();
            rewrite::expression(&parse_expression(&source).unwrap(), super::TextRules::Own);
            start.elapsed()
        };
        // Use the fastest of several runs, to exclude other load on the machine.
        let shortest = (0..5).map(|_| measure()).min().unwrap();
        assert!(shortest < Duration::from_millis(100), "`{part}`: {shortest:?}");
    }
}
