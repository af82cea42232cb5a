//! Tests that excessive use of memory, time or stack hits a limit, and that large legitimate work does not.

use super::{Expr, Template, budget};
use crate::{Array, Error, ErrorKind, Map, Numbers, Result, Value, value};

/// The suffixes of the budget error codes. It does not matter which limit an operation reaches first.
const BUDGET_CODES: &[&str] = &["memory", "steps"];

fn has_code(error: &Error, suffixes: &[&str]) -> bool {
    suffixes.iter().any(|suffix| error.code().ends_with(suffix))
}

fn inputs() -> Map {
    let rows: Value = (0..200).map(|n| value!({"id": n, "name": "row"})).collect();
    let samples = Array::new(Numbers::U8(vec![1, 2, 3].into()));
    value!({"rows": rows, "text": ("x".repeat(10_000)), "samples": samples}).into_map().unwrap()
}

fn eval(source: &str) -> Result<Value> {
    Expr::compile(source)?.eval(inputs())
}

fn render(source: &str) -> Result<String> {
    Template::compile(source)?.render(inputs())
}

/// Returns a template that initializes `ns.v` to `first` and runs `body` 9,999 times.
fn looped(first: &str, body: &str) -> String {
    format!("{{% set ns = namespace(v={first}) %}}{{% for i in range(9999) %}}{body}{{% endfor %}}")
}

fn expect_limit<T>(result: Result<T>, source: &str) -> Error {
    let Err(error) = result else { panic!("`{source}` reached no limit") };
    assert_eq!(error.kind(), ErrorKind::Limit, "`{source}`: {error}");
    error
}

#[test]
fn values_that_grow_in_a_loop_hit_a_limit() {
    budget::shrink(2_000_000, 4 << 20);
    for (first, next, code) in [
        ("'x'", "ns.v ~ ns.v", BUDGET_CODES),
        ("'x'", "ns.v + ns.v", BUDGET_CODES),
        ("'x'", "[ns.v, ns.v]|join", BUDGET_CODES),
        ("'x'", "[ns.v, ns.v]|sum(start='')", BUDGET_CODES),
        ("'x'", "'%s%s'|format(ns.v, ns.v)", BUDGET_CODES),
        ("'\\\\'", "[ns.v]|string", BUDGET_CODES),
        ("[1]", "ns.v + ns.v", BUDGET_CODES),
        ("[1]", "ns.v * 2", BUDGET_CODES),
        ("[1]", "ns.v|chain(ns.v)", BUDGET_CODES),
        ("[1]", "[ns.v, ns.v]", BUDGET_CODES),
        ("[1]", "ns.v|zip(ns.v)", BUDGET_CODES),
        ("[1]", "ns.v|batch(2, ns.v)", BUDGET_CODES),
        ("(1,)", "ns.v + ns.v", BUDGET_CODES),
        ("1", "(ns.v, ns.v)", BUDGET_CODES),
        ("1", "{'a': ns.v, 'b': ns.v}", BUDGET_CODES),
        ("1", "dict(a=ns.v, b=ns.v)", BUDGET_CODES),
        ("[]", "ns.v + [text ~ i]", BUDGET_CODES),
        ("1", "[ns.v]", &["depth"]),
        ("1", "(ns.v,)", &["depth"]),
        ("1", "{ns.v: 1}", BUDGET_CODES),
        ("1", "{{ns.v: ns.v, 'a': ns.v}: 1}", BUDGET_CODES),
        ("[1]", "ns.v|batch(1)", &["depth"]),
        ("[1]", "ns.v|groupby('x', default=1)", &["depth"]),
        ("1", "range(9999)|sort|first", BUDGET_CODES),
        ("1", "[rows] * 50 == [rows|list] * 50", BUDGET_CODES),
        ("1", "text|title|length", BUDGET_CODES),
    ] {
        let source = looped(first, &format!("{{% set ns.v = {next} %}}"));
        let error = expect_limit(render(&source), next);
        assert!(has_code(&error, code) && error.place() == Some("template line 1"), "{next}: {error}");
    }
}

#[test]
fn text_captured_by_blocks_hits_a_limit() {
    let raw = "x".repeat(100_000);
    for source in [
        looped("'x'", "{% set ns.v %}{{ ns.v }}{{ ns.v }}{% endset %}"),
        format!("{{% set all %}}{}{{% endset %}}", looped("1", &raw)),
        format!("{{% filter length %}}{}{{% endfilter %}}", looped("1", "{{ text }}")),
        format!(
            "{{% for a in [range(9999)] recursive %}}{raw}{{{{ loop(a)|length if a is sequence }}}}{{% endfor %}}"
        ),
        looped("1", &raw),
    ] {
        assert_eq!(expect_limit(render(&source), &source[..60]).code(), "template.text");
    }
}

#[test]
fn single_operations_hit_a_limit() {
    budget::shrink(2_000_000, 4 << 20);
    for (source, code) in [
        ("'x' * 99999999", &["text"][..]),
        ("''|indent(99999999999)", &["text"][..]),
        ("[1] * 99999999", BUDGET_CODES),
        ("(1,) * 99999999", BUDGET_CODES),
        ("[text] * 9999", BUDGET_CODES),
        ("('x' * 500000)|list", BUDGET_CODES),
        ("('x' * 500000)|split('')", BUDGET_CODES),
        ("(['x'] * 9999)|map('replace', 'x', text)", BUDGET_CODES),
        ("('%(a)s' * 9999)|format(a=text)", BUDGET_CODES),
        ("('x' * 200000)|trim('y' * 200000)", BUDGET_CODES),
        ("[rows] * 9999", BUDGET_CODES),
        ("([rows] * 9999)|string", BUDGET_CODES),
        ("([rows] * 9999)|upper", BUDGET_CODES),
        ("([rows] * 9999)|tojson", BUDGET_CODES),
        ("([rows] * 9999)|sort", BUDGET_CODES),
        ("([rows] * 9999) ~ ''", BUDGET_CODES),
        ("{[rows] * 9999: 1}", BUDGET_CODES),
        ("{'a': 1}[[rows] * 9999]", BUDGET_CODES),
        ("range(9999)|select('in', range(9999))", BUDGET_CODES),
        ("'a'|map(*(['map'] * 999))", &["eval"]),
    ] {
        let error = eval(source).expect_err(source);
        assert!(has_code(&error, code), "{source}: {error}");
    }
}

#[test]
fn namespace_cannot_contain_itself() {
    for body in [
        "{% set ns.v = ns %}",
        "{% set ns.v = [ns] %}",
        "{% set ns.v, ns.w = ns, 1 %}",
        "{% set ns.v | default(ns, true) %}{% endset %}",
        "{% set ns.v = loop %}",
        "{% set other = namespace(inner=ns) %}",
        "{{ loop.changed(loop) }}",
    ] {
        let error = render(&looped("1", body)).expect_err(body);
        assert!(error.message().contains("cannot be stored"), "{body}: {error}");
    }
}

#[test]
fn long_chains_are_rejected_before_parsing() {
    // The quote in the raw block hides the rest of the source from the operator count.
    let hidden = |rest: String| format!("{{% raw %}}{{{{ '{{% endraw %}}{rest}");
    for source in [
        format!("{{{{ rows{} }}}}", "[0]".repeat(100_000)),
        format!("{{{{ range{} }}}}", "()".repeat(100_000)),
        format!("{{{{ 1{} }}}}", " < 1".repeat(100_000)),
        format!("{{% set {}a = 1 %}}", "(".repeat(100_000)),
        format!("{{{{ {} }}}}", "a".repeat(100_000)),
        hidden(format!("{{{{ {}1 }}}}", "-".repeat(100_000))),
        hidden(format!("{{% if a %}}{}{{% endif %}}", "{% elif a %}".repeat(50_000))),
    ] {
        assert_eq!(expect_limit(render(&source), &source[..40]).code(), "expression.nesting");
    }
    assert_eq!(
        expect_limit(eval(&format!("rows{}", "[0]".repeat(1000))), "indices").code(),
        "expression.nesting"
    );
}

#[test]
fn the_longest_allowed_chains_fit_the_stack() {
    for link in
        ["[0]", "[i]", "()", "|abs", " ~ 1", " * i", " + i", " < 2", " or 1", " if 1 else 1", " is odd"]
    {
        let result = render(&format!("{{% set i = 1 %}}{{{{ 1{} }}}}", link.repeat(595)));
        assert!(
            result.as_ref().err().is_none_or(|error| error.code() == "template.eval"),
            "{link}: {result:?}"
        );
    }
    let branches = format!("{{% if 0 %}}{}{{% else %}}last{{% endif %}}", "{% elif 0 %}".repeat(595));
    assert_eq!(render(&branches).unwrap(), "last");
}

#[test]
fn edge_case_operands_do_not_panic_the_engine() {
    for source in [
        "{{ 1 is divisibleby(0) }}",
        "{% for a in [1] %}{{ loop.cycle() }}{% endfor %}",
        "{{ debug() }}",
        "{{ '%.99999f'|format(3) }}",
    ] {
        let error = render(source).expect_err(source);
        assert!(error.code() == "template.eval" && !error.message().contains("panic"), "{source}: {error}");
    }
    assert_eq!(render("{{ ''[::-1] }}{{ [][::-1] }}{{ 'abc'[0:2:-1] }}").unwrap(), "[]");
}

#[test]
fn rewritten_operators_match_python() {
    for (source, expected) in [
        ("'häuser'[1:4] ~ 'häuser'[::-2] ~ 'abc'[-9:9] ~ 'abc'[2:0:-1]", value!("äusrsäabccb")),
        ("range(9)[-2:] + range(9)[7:2:-2] + range(9)[:5:3]", value!([7, 8, 7, 5, 3, 0, 3])),
        ("[0] * 2 + 2 * [1] + [2] * 0", value!([0, 0, 1, 1])),
        ("((1,) + (2,) * 2)[1:]|string", value!("(2, 2)")),
        ("rows[rows|length - 1].id + rows[-2]['id']", value!(397)),
        ("1 ~ 2.5 ~ [3] ~ ('a' if false)", value!("12.5[3]")),
        ("{'b': 1}|chain({'a': 2})|items|map('join')|list", value!(["a2", "b1"])),
        ("[samples[1], samples|sum, samples[1:], samples]", value!([2, 6, [2, 3], [1, 2, 3]])),
        ("rows[0].id * 2.5 + rows[3].id * 2", value!(6.0)),
    ] {
        assert_eq!(eval(source).unwrap(), expected, "{source}");
    }
    let loops = "{% for a in [1, 1, 2] %}{{ loop.cycle('a', 'b') }}{{ '!' if loop.changed(a) }}{% endfor %}";
    assert_eq!(render(loops).unwrap(), "a!ba!");
    assert_eq!(
        render("{% autoescape true %}{{ '<' ~ 1 }}{{ ['>'] }}{% endautoescape %}")
            .unwrap()
            .matches('&')
            .count(),
        4
    );
}

#[test]
fn dropped_values_do_not_count() {
    budget::shrink(50_000_000, 2 << 20);
    let text = looped("''", "{% set ns.v = ns.v ~ 'twenty bytes a line\\n' %}") + "{{ ns.v|length }}";
    assert_eq!(render(&text).unwrap(), "199980");
    let list = looped("[]", "{% set ns.v = ns.v + [i] %}") + "{{ ns.v|sum }} {{ ns.v[9998] }}";
    assert_eq!(render(&list).unwrap(), "49985001 9998");
}

#[test]
fn large_inputs_raise_the_budget() {
    budget::shrink(1000, 1 << 16);
    let rows: Value = (0..20_000).map(|n| value!({"id": n, "name": (format!("row {n}"))})).collect();
    let source =
        "rows|selectattr('id', 'odd')|sort(attribute='name')|map(attribute='name')|map('upper')|join|length";
    let length = Expr::compile(source).unwrap().eval(value!({"rows": rows}).into_map().unwrap());
    assert_eq!(length.unwrap(), value!(84_445));
}

#[test]
fn a_report_of_several_megabytes_fits() {
    let report = "{% set body %}{% for r in rows %}{{ r.id }} {{ text|upper ~ text ~ text }}\n{% endfor %}{% endset %}{{ body|trim }}";
    assert!(render(report).unwrap().len() > 6_000_000);
}
