//! Tests that direct evaluation always matches the engine.

use std::sync::Arc;

use proptest::{prelude::*, sample::select, test_runner::RngSeed};

use super::ColumnExpr;
use crate::{
    Array, Numbers, Value,
    columns::{Cell, Column, Columns},
    data_warnings::DataWarnings,
    expr::{Expr, convert::Bindings},
    value,
};

/// Every pair of edge-case values, as columns `a` and `b`.
fn pairs() -> Columns {
    let values = value!([
        null,
        true,
        false,
        0,
        1,
        7,
        (-7),
        (i64::MAX),
        (i64::MIN),
        (u64::MAX),
        9_007_199_254_740_993_i64,
        0.0,
        (-0.0),
        1.0,
        2.5,
        (-2.5),
        1e300,
        9_007_199_254_740_992.0,
        (f64::NAN),
        "",
        "0",
        "7",
        "-7",
        "007",
        " 7 ",
        "2.50",
        "1e3",
        "2,5",
        "ab",
        "off",
        "TRUE",
        "äb",
        "inf",
        "30 °C",
        "2026-03-02T08:00:00Z",
        "1234567890123456789012",
        [7]
    ]);
    let values = values.as_list().unwrap();
    let (a, b): (Vec<Value>, Vec<Value>) =
        values.iter().flat_map(|a| values.iter().map(move |b| (a.clone(), b.clone()))).unzip();
    let named =
        [("a", a), ("b", b)].map(|(name, values)| (name.into(), Arc::new(Column::from_values(&values))));
    Columns::new(named.into()).unwrap()
}

/// Returns the result or the error of `expr` with its warnings. As text, 1 differs from 1.0, and NaN equals NaN.
fn outcome(expr: &Expr, item: &Value) -> String {
    let mut warnings = DataWarnings::default();
    let result = warnings.collect(|| expr.eval_item("item", item));
    format!("{result:?} {warnings:?}")
}

fn only_engine(source: &str) -> Expr {
    Expr { direct: None, ..Expr::compile(source).unwrap() }
}

/// Compares the outcome for each of `items` with that of the engine. Returns how many of them needed no engine.
fn check_items(source: &str, items: &[Value]) -> usize {
    let expr = Expr::compile(source).unwrap();
    let engine = only_engine(source);
    let Some(direct) = &expr.direct else { return 0 };

    let mut count = 0;
    for item in items {
        assert_eq!(outcome(&expr, item), outcome(&engine, item), "`{source}` of {item:?}");
        count += usize::from(direct.eval(Bindings::Item("item", item)).is_some());
    }
    count
}

/// Compares the results for `rows` with the engine, as items and as columns. Returns how many rows of the columns needed
/// no engine.
fn check_against_engine(source: &str, columns: &Columns, rows: &[u32]) -> usize {
    let items: Vec<Value> = rows.iter().map(|row| columns.row(*row).into()).collect();
    check_items(source, &items);

    let engine = only_engine(source);
    let Some(columnar) = ColumnExpr::new(&Expr::compile(source).unwrap(), "item") else { return 0 };
    let cells = columnar.cells(columns, rows);
    for (item, cell) in items.iter().zip(&cells) {
        let Some(cell) = cell else { continue };
        let expected = engine.eval_item("item", item).unwrap_or_else(|error| panic!("{item:?}: {error}"));
        assert_eq!(format!("{cell:?}"), format!("{:?}", Cell::from(&expected)), "`{source}` of {item:?}");
    }
    cells.iter().flatten().count()
}

const OPERATORS: [&str; 16] =
    ["==", "!=", "<", "<=", ">", ">=", "in", "not in", "and", "or", "+", "-", "*", "/", "//", "%"];

fn any_source() -> impl Strategy<Value = String> {
    let leaf = select(
        &[
            "a",
            "b",
            "item.a",
            "item['b']",
            "a",
            "b",
            "(a|default(1))",
            "(c|default(b))",
            "(b[0])",
            "7",
            "0",
            "2.5",
            "'7'",
            "'ab'",
            "none",
            "true",
        ][..],
    );
    leaf.prop_map(str::to_owned).prop_recursive(3, 12, 3, |inner| {
        let suffix = select(&["|float", "|int", "|length", "|abs", "|round", "|round(1)", " is none", " is not none", " is defined"][..]);
        let three = (inner.clone(), inner.clone(), inner.clone());
        prop_oneof![
            6 => (inner.clone(), select(&OPERATORS[..]), inner.clone()).prop_map(|(a, op, b)| format!("({a} {op} {b})")),
            1 => (select(&["not ", "-"][..]), inner.clone()).prop_map(|(op, a)| format!("({op}{a})")),
            1 => (inner, suffix).prop_map(|(a, suffix)| format!("({a}{suffix})")),
            1 => three.clone().prop_map(|(a, b, c)| format!("({a} if {b} else {c})")),
            1 => three.clone().prop_map(|(a, b, c)| format!("({a} < {b} <= {c})")),
            1 => three.prop_map(|(a, b, c)| format!("({a} in [{b}, {c}])")),
        ]
    })
}

fn any_result() -> impl Strategy<Value = String> {
    any_source().prop_recursive(2, 4, 2, |inner| {
        let shapes = ["{'x': A, 'y': B}", "[A, B]", "(A ~ '/' ~ B)"];
        (select(shapes.to_vec()), inner.clone(), inner)
            .prop_map(|(shape, a, b)| shape.replace('A', &a).replace('B', &b))
    })
}

#[test]
fn each_operator_matches_the_engine_for_every_pair_of_values() {
    let columns = pairs();
    let others = [
        "-a",
        "not a",
        "a|float",
        "a|int",
        "a|length",
        "a|abs",
        "a|round",
        "a|round(2)",
        "a|default(b)",
        "a is none",
        "a is defined",
        "a in [b, 7]",
        "a not in (b, 'ab')",
        "a is startingwith(b)",
        "a is endingwith(b)",
        "0 < a <= b",
        "a if b else 'x'",
        "a or b or 'x'",
        "(a and b) or 7",
        "a == '007'",
    ];
    for source in OPERATORS.map(|op| format!("a {op} b")).iter().map(String::as_str).chain(others) {
        assert!(
            check_against_engine(source, &columns, &columns.all_rows()) > 30,
            "`{source}` falls back to the engine"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(20), cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn random_expressions_match_the_engine(source in any_result(), first in 0_usize..17) {
        let columns = pairs();
        let rows: Vec<u32> = columns.all_rows().into_iter().skip(first).step_by(17).collect();
        check_against_engine(&source, &columns, &rows);
    }
}

#[test]
fn lookups_match_the_engine_whatever_they_find() {
    let deep = (0..crate::MAX_DEPTH).fold(value!(1), |inner, _| Value::list(vec![inner]));
    let array = Value::from(Array::new(Numbers::U8(vec![1, 2].into())));
    let mut parts = vec![deep, array, Value::bytes(vec![1]), Value::UInt(u64::MAX), "x".repeat(300).into()];
    parts.extend(
        value!([null, 5, "2026-03-02T08:00:00Z", [], [4], {}, {"b": 2, "hour": 3}, {"b": {"c": []}}])
            .as_list()
            .unwrap()
            .to_vec(),
    );
    let mut items = parts.clone();
    for part in parts {
        items.push(value!({"a": (part.clone()), "range": 1}));
        items.push(value!({"a": [part], "item": 2}));
    }

    let lookups =
        ["item", "a", "item.a", "a.b", "a['b'].c", "a[0]", "a.0.b", "a.hour", "a[0].hour", "a.keys", "range"];
    let uses =
        ["X", "X + 1", "X is defined", "X is undefined", "X|default(0)", "{'x': X}", "[[X]]", "X ~ ''"];
    for source in uses {
        let direct: usize =
            lookups.iter().map(|lookup| check_items(&source.replace('X', lookup), &items)).sum();
        assert!(direct > 5, "`{source}` falls back to the engine");
    }
}

#[test]
fn common_expressions_need_no_engine() {
    let item = value!({"topic": "hall/7", "payload": {"celsius": 21.46, "tags": ["a"]}, "line": "ERROR: jam", "n": 3});
    for source in [
        "payload.celsius > 20 and n != 0",
        "'ERROR' in line",
        "payload.bar|default(0) < 9",
        "{'id': topic ~ '/' ~ n, 'kelvin': (payload.celsius + 273.15)|round(1), 'tags': payload.tags}",
    ] {
        assert_eq!(check_items(source, std::slice::from_ref(&item)), 1, "{source}");
    }
}

#[test]
fn a_map_of_fields_shares_their_columns() {
    let column = |values: Value| Arc::new(Column::from_values(values.as_list().unwrap()));
    let columns =
        Columns::new(vec![("a".into(), column(value!(["2", "x"]))), ("b".into(), column(value!([3, 4])))]);
    let columns = columns.unwrap();
    let records = |source| ColumnExpr::new(&Expr::compile(source).unwrap(), "item")?.records(&columns);
    let batch = records("{'twice': b * 2, 'name': item.a}").unwrap();
    assert_eq!(Value::from(batch.row(1)).to_json().unwrap(), r#"{"twice":8,"name":"x"}"#);
    assert!(Arc::ptr_eq(batch.column("name").unwrap(), columns.column("a").unwrap()));
    for source in ["{'n': a * 2}", "{'n': c}", "{'n': a, 'n': b}", "{a: b}", "{}", "b"] {
        assert!(records(source).is_none(), "{source}");
    }
}
