//! Tests with tables that could be misread silently.

use std::time::{Duration, Instant};

use kailash_core::Result;

use super::{ColumnData, ColumnType, DateFormat, Inference, Table, TableSettings};

pub(super) fn open(text: impl AsRef<[u8]>, settings: TableSettings) -> Result<Table> {
    Table::read(&mut text.as_ref(), "t.csv".as_ref(), settings)
}

fn inferred() -> TableSettings {
    TableSettings { inference: Inference::Values, ..TableSettings::default() }
}

pub(super) fn typed(column: &str, kind: ColumnType) -> TableSettings {
    TableSettings { types: vec![(column.to_owned(), kind)], ..TableSettings::default() }
}

/// Returns the cell texts of all rows.
pub(super) fn texts(table: &mut Table) -> Vec<Vec<String>> {
    let columns = table.columns().len();
    let mut rows = Vec::new();
    while let Some(batch) = table.next_batch().unwrap() {
        let row = |row| (0..columns).map(|column| batch.text(row, column).to_owned()).collect();
        rows.extend((0..batch.len()).map(row));
    }
    rows
}

#[test]
fn without_headers_all_rows_and_cells_are_preserved() {
    for (text, rows, width) in [
        ("Ann,,x\nBob,Graz,y\nCy,Linz,5\n", 3, 3),
        ("Report\n\nname,age\nann,7\nbob,8\n", 4, 2),
        ("a,b,\nc,d,\n", 2, 3),
    ] {
        let settings = TableSettings { headers: false, ..TableSettings::default() };
        let cells = texts(&mut open(text, settings).unwrap());
        assert_eq!((cells.len(), cells[0].len()), (rows, width), "{text}");
    }
}

#[test]
fn grouped_identifiers_remain_text() {
    for cells in [
        ["192.168.100.101", "192.168.100.102", "10.168.100.103"],
        ["732 829 320", "552 100 554", "444 608 442"],
        ["212.555.123", "212.555.124", "415.555.125"],
    ] {
        let table = open(format!("x,y\n{},1.5\n", cells.join(",1.5\n")), inferred()).unwrap();
        let kinds = [table.columns()[0].kind(), table.columns()[1].kind()];
        assert_eq!(kinds, [ColumnType::Text, ColumnType::Number], "{cells:?}");
        assert!(table.format().to_string().contains("`x` stayed text"), "{}", table.format());
    }
    // Identifiers do not affect the decimal separator of other columns.
    let text = "ip,x\n192.168.100.101,1.234\n192.168.100.102,2.345\n192.168.100.103,3.456\n";
    let mut table = open(text, inferred()).unwrap();
    let batch = table.next_batch().unwrap().unwrap();
    assert_eq!(batch.column(1).unwrap(), ColumnData::Number(vec![Some(1.234), Some(2.345), Some(3.456)]));
}

#[test]
fn grouped_amounts_are_numbers() {
    for text in ["x\n\"1,250\"\n89\n\"12,000\"\n", "x;y\n1 250;a\n89;b\n12 000;c\n"] {
        let mut table = open(text, inferred()).unwrap();
        let batch = table.next_batch().unwrap().unwrap();
        let numbers: Vec<_> = (0..3).map(|row| batch.number(row, 0).unwrap()).collect();
        assert_ne!(table.columns()[0].kind(), ColumnType::Text, "{text}");
        assert_eq!(numbers, [Some(1250.0), Some(89.0), Some(12_000.0)], "{text}");
    }
}

#[test]
fn decimal_commas_are_numbers_and_long_or_mixed_identifiers_are_text() {
    use ColumnType::{Number, Text};
    for (text, kinds) in [
        ("Ort;Betrag\nWien;89,90\nGraz;7,25\nLinz;1250,50\n", [Text, Number]),
        ("room;temperature\nkitchen;21,5\ncellar;9\nattic;31,0\n", [Text, Number]),
        ("plz,part\n01067,2B7\n10115,1E5\n", [Text, Text]),
        ("version,id\n3.9,12E3\n3.10,45E1\n", [Text, Text]),
        ("parcel,kg\n9400111899223197428490,2.5\n", [Text, Number]),
        ("time,value\n2026-03-02 00:00:00,\"1,396.9\"\n2026-03-02 00:10:00,\"1,419.2\"\n", [Text, Number]),
    ] {
        let table = open(text, inferred()).unwrap();
        assert_eq!([0, 1].map(|column: usize| table.columns()[column].kind()), kinds, "{text}");
        assert!(!table.format().to_string().contains("stayed text"), "{text}");
    }
}

#[test]
fn ambiguous_column_fails_only_with_a_declared_type() {
    for text in ["x,y\n\"1,234\",a\n\"2,345\",b\n\"3,456\",c\n", "x\ty\n1.234\ta\n2.345\tb\n3.456\tc\n"] {
        let table = open(text, inferred()).unwrap();
        assert_eq!(table.columns()[0].kind(), ColumnType::Text, "{text}");
        assert!(table.format().to_string().contains("`x` stayed text"), "{}", table.format());
        let error = open(text, typed("x", ColumnType::Number)).err().unwrap();
        assert_eq!(error.code(), "table.ambiguous", "{text}");
        let settings = TableSettings { decimal: Some('.'), ..inferred() };
        assert_ne!(open(text, settings).unwrap().columns()[0].kind(), ColumnType::Text, "{text}");
    }
}

#[test]
fn times_without_separators_are_detected_or_get_a_hint() {
    let mut table = open("t\n20240101\n20240229\n", typed("t", ColumnType::Time)).unwrap();
    let batch = table.next_batch().unwrap().unwrap();
    let days = ["2024-01-01", "2024-02-29"].map(|day| DateFormat::YearFirst.read(day));
    assert_eq!(batch.column(0).unwrap(), ColumnData::Time(days.to_vec()));

    let mut table = open("t\n1404172800500\n", typed("t", ColumnType::Time)).unwrap();
    let error = table.next_batch().unwrap().unwrap().column(0).unwrap_err();
    assert!(error.hint().unwrap().contains("`dates: milliseconds`"), "{error}");
}

#[test]
fn two_digit_year_is_not_mistaken_for_a_day() {
    let error = open("t\n24-01-30\n24-01-31\n", typed("t", ColumnType::Time)).err().unwrap();
    assert!(error.message().contains("`dates: year_first` and `dates: day_first`"), "{error}");
    assert!(open("t\n24-01-30\n32-01-31\n", typed("t", ColumnType::Time)).is_ok());
    assert!(open("t\n7 Mar 2014\n", typed("t", ColumnType::Time)).is_ok());
}

#[test]
fn many_duplicate_names_are_numbered_quickly() {
    let started = Instant::now();
    let table = open(format!("x_3{}\n", ",x".repeat(4000)), TableSettings::default()).unwrap();
    let names: Vec<&str> = table.columns().iter().take(5).map(|column| column.name()).collect();
    assert_eq!(names, ["x_3", "x", "x_2", "x_4", "x_5"]);
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
}

#[test]
fn dos_encoded_text_is_rejected_after_an_ascii_prefix() {
    let error = open(b"city,n\nK\x94ln,1\n", TableSettings::default()).err().unwrap();
    assert!(error.hint().unwrap().contains("`encoding"), "{error}");
    assert_eq!(texts(&mut open(b"city\nK\xf6ln\n", TableSettings::default()).unwrap()), [["Köln"]]);
}

#[test]
fn column_that_may_be_misread_warns() {
    for (text, settings, warnings) in [
        ("k;v\na;1.250\nb;980\n", TableSettings::default(), 1),
        ("k;v\na;1.250\nb;980\n", inferred(), 1),
        ("k;v\n0.5;1.250\n1.5;980\n", TableSettings::default(), 0),
        ("t,tz\n2024-07-01 12:00,EDT\n", typed("t", ColumnType::Time), 1),
        ("t,tz\n2024-07-01T12:00Z,EDT\n", typed("t", ColumnType::Time), 0),
    ] {
        assert_eq!(open(text, settings).unwrap().format().warnings().len(), warnings, "{text}");
    }
}
