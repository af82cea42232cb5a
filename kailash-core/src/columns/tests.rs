//! Tests that a batch is equivalent to its rows in every representation.

use proptest::prelude::*;

use super::*;
use crate::{memory_of, value};

fn any_value() -> impl Strategy<Value = Value> {
    prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        (-1e9_f64..1e9).prop_map(Value::from),
        "[aä\"\\\\\n]{0,20}".prop_map(Value::from),
        Just(value!([1, {"a": null}])),
    ]
}

fn any_column(rows: usize) -> impl Strategy<Value = Vec<Value>> {
    let text = prop::option::of("[aä]{0,20}").prop_map(Value::from);
    let scalar = prop_oneof![Just(Value::Null), (0..3).prop_map(Value::from), Just(value!(1.0))];
    prop_oneof![
        3 => prop::collection::vec(text, rows),
        3 => prop::collection::vec(scalar, rows),
        1 => prop::collection::vec(any_value(), rows),
    ]
}

/// A batch of up to 20 columns, and the same rows built independently.
fn any_batch() -> impl Strategy<Value = (Columns, Vec<Value>)> {
    let table = (1_usize..12).prop_flat_map(|rows| prop::collection::vec(any_column(rows), 1..20));
    table.prop_map(|table| {
        let named =
            || table.iter().enumerate().map(|(index, values)| (Text::from(format!("c{index}")), values));
        let row =
            |row: usize| named().map(|(name, values)| (name, values[row].clone())).collect::<Map>().into();
        let columns = named().map(|(name, values)| (name, Arc::new(Column::from_values(values))));
        (Columns::new(columns.collect()).unwrap(), (0..table[0].len()).map(row).collect())
    })
}

fn shared(columns: &Columns) -> Vec<Value> {
    let mut list = Vec::new();
    columns.shared_rows(&mut list);
    list
}

fn numbers(count: i64) -> Columns {
    let values: Vec<Value> = (0..count).map(Value::from).collect();
    Columns::new(vec![("n".into(), Arc::new(Column::from_values(&values)))]).unwrap()
}

proptest! {
    #[test]
    fn cells_of_a_row_are_its_entries((columns, rows) in any_batch()) {
        for (shared, row) in shared(&columns).iter().zip(&rows) {
            for map in [shared.as_map().unwrap(), row.as_map().unwrap()] {
                let cells: Map = map.cells().map(|(name, cell)| (name.clone(), cell.to_value())).collect();
                prop_assert_eq!(Value::from(cells).to_json().unwrap(), row.to_json().unwrap());
            }
        }
    }

    #[test]
    fn shared_and_copied_rows_equal_the_rows_of_the_batch((columns, rows) in any_batch()) {
        let rows = Value::list(rows);
        for list in [shared(&columns), Item::values(columns.items().flatten().collect())].map(Value::list) {
            prop_assert_eq!(Size::of(&list, u64::MAX), Size::of(&rows, u64::MAX));
            prop_assert_eq!(list.to_json().unwrap(), rows.to_json().unwrap());
            prop_assert_eq!(format!("{list:?}"), format!("{rows:?}"));
            prop_assert_eq!(&list, &rows);
        }
    }

    #[test]
    fn changing_a_shared_row_does_not_modify_the_batch((columns, rows) in any_batch()) {
        let change = |row: &Value| {
            let mut row = row.clone().into_map().unwrap();
            (row.insert("c1", 7), row.remove("c0"), row.into_iter().collect::<Vec<_>>())
        };
        let list = shared(&columns);
        prop_assert_eq!(change(&list[0]), change(&rows[0]));
        prop_assert_eq!(list, rows);
    }

    #[test]
    fn take_returns_the_selected_rows((columns, rows) in any_batch(), picks in prop::collection::vec(0_u32..99, 0..20)) {
        let picks: Vec<u32> = picks.iter().map(|pick| pick % rows.len() as u32).collect();
        let expected: Vec<Value> = picks.iter().map(|row| rows[*row as usize].clone()).collect();
        prop_assert_eq!(shared(&columns.take(&picks)), expected);
    }

    #[test]
    fn rows_share_a_key_number_exactly_if_their_keys_are_identical((columns, _) in any_batch()) {
        let keys: Vec<&Column> = columns.iter().take(2).map(|(_, column)| &**column).collect();
        let mut seen: Vec<Vec<Cell<'_>>> = Vec::new();
        for (row, number) in (0..).zip(key_numbers(&keys, &columns.all_rows())) {
            let cells: Vec<Cell<'_>> = keys.iter().map(|column| column.cell(row)).collect();
            let is_flat = !cells.iter().any(|cell| matches!(cell, Cell::Other(_)));
            let position = seen.iter().position(|key| is_flat && *key == cells);
            prop_assert_eq!(number as usize, position.unwrap_or(seen.len()));
            seen.extend(position.is_none().then_some(cells));
        }
    }

    #[test]
    fn cell_json_matches_value_json(value in prop_oneof![any_value(), any::<f64>().prop_map(Value::from)]) {
        let mut json = String::new();
        Cell::from(&value).push_json(&mut json).unwrap();
        prop_assert_eq!(json, value.to_json().unwrap());
    }

    #[test]
    fn decimal_parse_matches_the_standard_library(text in "-?[0-9]{1,18}(\\.[0-9]{1,6}|\\.[0-9]{1,22})?") {
        let expected = text.parse().map_or_else(|_| Cell::Float(text.parse().unwrap()), Cell::Int);
        prop_assert_eq!(format!("{:?}", Decimal::parse(&text).unwrap().number), format!("{expected:?}"));
    }
}

#[test]
fn decimal_parse_rejects_other_notations() {
    for text in ["", "-", "+1", " 1", "1 ", ".5", "5.", "1e3", "1.2.3", "1-2", "9223372036854775808"] {
        assert_eq!(Decimal::parse(text), None, "{text}");
    }
}

#[test]
fn segments_split_a_list_at_batch_boundaries() {
    let first = shared(&numbers(20));
    let second = shared(&numbers(10));
    let list = [&[value!(1)], &first[5..], &second[..2], &first[..1], &second[..]].concat();
    let actual = segments(&list).map(|part| (part.items.len(), part.batch.map(|(_, rows)| rows[0])));
    assert_eq!(actual.collect::<Vec<_>>(), [(1, None), (15, Some(5)), (3, None), (10, Some(0))]);
}

#[test]
fn one_shared_row_counts_as_the_memory_of_its_batch() {
    let columns = numbers(10_000);
    let list = shared(&columns);
    let copies = Item::values(columns.items().flatten().collect());
    assert_eq!(memory_of(&list[..1], u64::MAX), 90_000);
    assert_eq!(memory_of(&list, u64::MAX), memory_of(&copies, u64::MAX));
}

#[test]
fn columns_of_different_lengths_are_rejected() {
    let error = numbers(3).with_column("m".into(), Column::new(&[Cell::Null])).unwrap_err();
    assert_eq!(error.code(), "columns.length");
}

#[test]
fn list_of_rows_does_not_keep_the_text_of_their_file_alive() {
    let text = Arc::new("Köln,,Wien".to_owned());
    let cities = Column::from_slices(Arc::clone(&text), vec![0..5, 6..6, 7..11], true);
    let mut list = Vec::new();
    Columns::new(vec![("city".into(), Arc::new(cities))]).unwrap().take(&[1, 0]).shared_rows(&mut list);
    assert_eq!(list, [value!({"city": null}), value!({"city": "Köln"})]);
    assert_eq!(Arc::strong_count(&text), 1);
}
