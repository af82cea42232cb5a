//! Tests that columnar evaluation always matches the engine.

use proptest::{prelude::*, sample::select, test_runner::RngSeed};

use super::*;
use crate::{Value, value};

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
        "äb",
        "inf",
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

/// Compares the results for `rows` with the engine, and returns how many rows were evaluated without fallback.
fn check_against_engine(source: &str, columns: &Columns, rows: &[u32]) -> usize {
    let expr = Expr::compile(source).unwrap();
    let Some(columnar) = ColumnExpr::new(&expr, "item") else { return 0 };
    let cells = columnar.cells(columns, rows);
    for (row, cell) in rows.iter().zip(&cells) {
        let Some(cell) = cell else { continue };
        let item = Value::from(columns.row(*row));
        let expected = expr.eval_item("item", &item).unwrap_or_else(|error| panic!("{item:?}: {error}"));
        // Compare as text, so that 1 differs from 1.0 and NaN equals NaN.
        assert_eq!(format!("{cell:?}"), format!("{:?}", Cell::from(&expected)), "`{source}` of {item:?}");
    }
    cells.iter().flatten().count()
}

const OPERATORS: [&str; 16] =
    ["==", "!=", "<", "<=", ">", ">=", "in", "not in", "and", "or", "+", "-", "*", "/", "//", "%"];

fn any_source() -> impl Strategy<Value = String> {
    let leaf = select(
        &["a", "b", "item.a", "item['b']", "a", "b", "7", "0", "2.5", "'7'", "'ab'", "none", "true"][..],
    );
    leaf.prop_map(str::to_owned).prop_recursive(3, 12, 3, |inner| {
        let suffix = select(&["|float", "|int", "|length", " is none", " is not none", " is defined"][..]);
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

#[test]
fn each_operator_matches_the_engine_for_every_pair_of_values() {
    let columns = pairs();
    let others = [
        "-a",
        "not a",
        "a|float",
        "a|int",
        "a|length",
        "a is none",
        "a is defined",
        "a in [b, 7]",
        "a not in (b, 'ab')",
        "a is startingwith(b)",
        "a is endingwith(b)",
        "0 < a <= b",
        "a if b else 'x'",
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
    fn random_expressions_match_the_engine(source in any_source(), first in 0_usize..17) {
        let columns = pairs();
        let rows: Vec<u32> = columns.all_rows().into_iter().skip(first).step_by(17).collect();
        check_against_engine(&source, &columns, &rows);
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
