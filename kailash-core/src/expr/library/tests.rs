//! Tests of the catalog's examples, and of everyday sources beyond them.

use std::collections::BTreeSet;

use crate::{
    Result, Value,
    exec::Timestamp,
    expr::{
        ENVIRONMENT, EvaluationTime, Expr, Template, budget,
        catalog::{self, CallKind},
        guard,
    },
    value,
};

/// Evaluates an expression, or a template that starts with a statement, at 2026-03-02T12:30:00Z.
fn eval(source: &str) -> Result<Value> {
    let _now = EvaluationTime::set(Timestamp::from_unix_millis(1_772_454_600_000));
    let inputs = value!({"temp": "21.456", "sum": 2, "seen": "2026-03-02 13:00:00+01:00", "day": "2026-02-28", "row": {"items": [1], "hour": 5}});
    let inputs = inputs.into_map().unwrap();
    if source.starts_with("{%") {
        Template::compile(source)?.render(inputs).map(Value::from)
    } else {
        Expr::compile(source)?.eval(inputs)
    }
}

/// Asserts that each source has the result, which is JSON.
fn assert_results<'s>(cases: impl IntoIterator<Item = (&'s str, &'s str)>) {
    let wrong: Vec<_> = (cases.into_iter())
        .filter(|(source, result)| eval(source).ok() != Some(Value::from_json(result).unwrap()))
        .map(|(source, _)| format!("{source}: {:?}", eval(source)))
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn catalog_examples_have_their_results() {
    assert_results(catalog::rows().map(|[_, _, example, result, _]| (example, result)));
}

#[test]
fn catalog_lists_exactly_the_registered_names() {
    // The engine lists its filters and tests only here.
    let report = format!("{:?}", *ENVIRONMENT);
    let registered = |field: &str| {
        let list = report.split_once(field).unwrap().1.split_once(']').unwrap().0;
        list.split('"').skip(1).step_by(2).filter(|name| !name.starts_with('_')).collect::<BTreeSet<_>>()
    };
    let mut functions = registered("filters: ");
    functions.extend(ENVIRONMENT.globals().map(|(name, _)| name));
    assert_eq!(&functions, CallKind::Function.names());
    assert_eq!(&registered("tests: "), CallKind::Test.names());
    let methods: BTreeSet<_> = guard::method_names().chain(["cycle", "changed"]).collect();
    assert_eq!(&methods, CallKind::Method.names());
}

#[test]
fn everyday_sources_have_their_results() {
    assert_results([
        ("[sum([sum, 1]), len is defined, now|default(4)]", "[3, false, 4]"),
        ("[row.items, len(row.items()), row.get('x'), [row][0].hour]", "[[1], 2, null, 5]"),
        ("'order 123456789: %.1f %d%% %s' % (temp, temp, '007')", r#""order 123456789: 21.5 21% 007""#),
        ("'%(hour)02d' % row + str(1)", r#""051""#),
        ("'{0:>6.1f} {{{1[hour]}}} {2:6.1%}'.format(temp, row, 0.5)", r#""  21.5 {5}  50.0%""#),
        ("[round(temp, 1), ' 7 '|int, 'n/a'|bool(none), 'x'|fromjson(none)]", "[21.5, 7, null, null]"),
        (r"'é on one'|regex_findall('\bon\b')", r#"["on"]"#),
        (r"'aé'|regex_replace('(?P<x>b*)', '-\g<x>')", r#""-a-é-""#),
        (r"('word 12 ' * 2000)|regex_findall('\w+')|length", "4000"),
        ("['180,5'|float(0), '1,250.50'|int]", "[180.5, 1250]"),
        ("['NAN'|int(-1), '2'|pluralize]", r#"[-1, "s"]"#),
        ("'a b c'.split(maxsplit=1)|sort(true)", r#"["b c", "a"]"#),
        ("dict(zip('ab', [sum([1], 2), ''|default(4, boolean=true)]))", r#"{"a": 3, "b": 4}"#),
        ("'0000ac41'|from_hex|unpack('<f')", "21.5"),
        ("{% set now = now() %}{{ now.hour }} {{ now().minute }}", r#""12 30""#),
        ("{% set ns = namespace(day=1) %}{% set ns.day = ns.day + 1 %}{{ ns.day }}", r#""2""#),
        ("{% macro title(x, y=2) %}{{ x * y }}{% endmacro %}{{ title(3) }}", r#""6""#),
        ("{% macro m() %}<{{ caller(1) }}>{% endmacro %}{% call(x) m() %}{{ x }}{% endcall %}", r#""<1>""#),
        ("{% for x in 'abc' %}{% if x == 'b' %}{% break %}{% endif %}{{ x }}{% endfor %}", r#""a""#),
    ]);
}

#[test]
fn times_follow_their_zones() {
    assert_results([
        ("[now() - seen, seen < now(), as_datetime(seen).hour, (now() - day).days]", "[1800, true, 13, 2]"),
        ("[seen + 60, day + timedelta(days=1)]", r#"["2026-03-02T13:01:00+01:00", "2026-03-01"]"#),
        ("1772454600.1|strftime('%H:%M:%S.%f %Z', 'Europe/Berlin')", r#""13:30:00.100000 CET""#),
        ("'1772454600'|as_datetime", r#""2026-03-02T12:30:00Z""#),
        ("seen|strptime('%Y-%m-%d %H:%M:%S%z')", r#""2026-03-02T13:00:00+01:00""#),
        (
            "'2026-03-29T12:00Z'|astimezone('Europe/Berlin')|floor_time('day')",
            r#""2026-03-29T00:00:00+01:00""#,
        ),
        ("'2026-10-25T01:30Z'|floor_time('hour', 'Europe/Berlin')", r#""2026-10-25T02:00:00+01:00""#),
        ("'2026-10-25 02:30'|as_datetime('Europe/Berlin', fold=1)", r#""2026-10-25T02:30:00+01:00""#),
        ("'2026-03-28 12:00'|add_time('1 day', 'Europe/Berlin')", r#""2026-03-29T12:00:00+02:00""#),
        ("'2.3.26 8:05Z'|strptime('%d.%m.%y %H:%M%z')|timestamp_custom('%R', false)", r#""08:05""#),
        ("day|floor_time('week')", r#""2026-02-23T00:00:00Z""#),
        ("['PT90M', '01:30:00', '2 days', '15']|map('duration')", "[5400, 5400, 172800, 15]"),
    ]);
}

#[test]
fn errors_name_the_cause() {
    for (source, part) in [
        ("'01/02/2026'|as_datetime", "strptime"),
        ("1772454600000|as_datetime", "milliseconds"),
        ("'2026-10-25 02:30'|as_datetime('Europe/Berlin')", "fold=0"),
        ("day + 1", "timedelta"),
        ("now()|floor_time('7m')", "does not divide"),
        ("sen|as_timestamp(0)", "did you mean `seen`"),
        ("now.hour", "did you mean `now()`"),
        ("tmp.split()", "did you mean `temp`"),
        ("temp.splitt()", "did you mean `split`"),
        ("temp|uper", "did you mean `upper`"),
        ("[1, 'unavailable']|average", "`unavailable` is not a number"),
        ("'off'|float", "`off` is not a number"),
        ("int('10', 16)", "base=16"),
        ("'7' % 2", "formats 0 values"),
        ("sum & 1", "bitwise_and"),
        ("'01ff'|unpack('>h')", "from_hex"),
        ("'a' is match('(?=a)')", "look-around"),
        ("{% include 'template' %}", "not supported"),
        ("{% for x in 'a' %}{% set y %}{% break %}{% endset %}{% endfor %}", "only `if`"),
        ("{% macro m() %}{{ m() }}{% endmacro %}{{ m() }}", "recursion"),
    ] {
        let error = eval(source).unwrap_err();
        let text = format!("{} {}", error.message(), error.hint().unwrap_or_default());
        assert!(text.contains(part), "{source}: {text}");
    }
}

#[test]
fn unknown_names_are_warnings() {
    for (source, expected) in [
        ("{{ x|map('uper') if false }}", Some("did you mean `upper`?")),
        ("{{ lenn(x) }}", Some("did you mean `len`?")),
        ("{{ x is defind }}", Some("did you mean `defined`?")),
        ("{{ x|strip }}", Some("`strip` is a method: write `x.strip()`")),
        ("{% macro a() %}{{ b() }}{% endmacro %}{% macro b() %}{{ caller() }}{% endmacro %}", None),
    ] {
        let hint = Template::compile(source).unwrap().warnings("here").find_map(|warning| warning.hint);
        assert_eq!(hint.as_deref(), expected, "{source}");
    }
}

#[test]
fn large_results_and_long_searches_hit_a_limit() {
    budget::shrink(1_000_000, 4 << 20);
    for source in [
        "'a'.center(99999999)",
        "'a'.zfill(99999999)",
        "'%99999999d' % 1",
        "'{:99999999}'.format(1)",
        "('{0}' * 9999).format('a' * 9999)",
        "('a' * 9999).join(range(9999))",
        "('a' * 9999).replace('a', 'b' * 9999)",
        "(',' * 500000).rsplit(',')",
        "('a ' * 9999)|wordwrap(1, wrapstring='b' * 9999)",
        "('[' ~ '[],' * 99999 ~ '1]')|fromjson",
        "('A' * 9999)|regex_findall('.*[^A-Z]|[A-Z]')",
        "('a' * 9999)|regex_replace('', 'b' * 9999)",
        "('a' * 2000000)|base64_encode",
        "{% macro m(x) %}{{ m(x ~ x ~ x ~ x) }}{% endmacro %}{{ m('a') }}",
    ] {
        assert_eq!(
            eval(source).map(drop).map_err(|error| error.kind()),
            Err(crate::ErrorKind::Limit),
            "{source}"
        );
    }
}
