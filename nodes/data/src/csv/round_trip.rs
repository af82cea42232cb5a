//! Property test: a table written by `CSVWriter` reads back unchanged, for any content and dialect.

use std::path::Path;

use kailash_core::{Map, Text, Value};
use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};

use super::{
    row_format::{LineEnding, RowFormat},
    table_file::{CsvFileWriter, CsvWriteOptions, ExtraKeys},
};
use crate::{
    blocking_rows::RowWriter,
    table::{Table, TableSettings},
};

/// Generates cell text that is hard to escape, using only characters of windows-1252.
fn cell() -> impl Strategy<Value = String> {
    prop_oneof![
        "[ab1]{0,2}",
        "[a1,;|\t\"\r\n '.=#-]{0,5}",
        select(vec![
            "5 €",
            "Größe",
            "01.02.2024",
            "1,5",
            "1.234",
            "sep=;",
            "```",
            "+A1",
            "'=1",
            " x",
            "name",
            "id",
            "true"
        ])
        .prop_map(str::to_owned),
    ]
}

/// Generates unique column names and rows of matching width.
fn table() -> impl Strategy<Value = (Vec<String>, Vec<Vec<String>>)> {
    let names = vec(prop_oneof![select(vec!["id", "name", "a b"]).prop_map(str::to_owned), cell()], 1..4);
    names.prop_flat_map(|names| {
        let names: Vec<String> = names
            .iter()
            .enumerate()
            .map(|(index, name)| match names[..index].contains(name) {
                true => format!("{name}{index}x"),
                false => name.clone(),
            })
            .collect();
        let rows = vec(vec(prop_oneof![cell(), select(names.clone())], names.len()), 0..6);
        (Just(names), rows)
    })
}

fn options(delimiter: u8, line_ending: LineEnding, encoding: &str, append: bool) -> CsvWriteOptions {
    let rows = RowFormat { delimiter, line_ending, has_decimal_comma: false, for_spreadsheets: true };
    let encoding = encoding.parse().unwrap();
    CsvWriteOptions {
        headers: true,
        append,
        extra: ExtraKeys::Add,
        encoding,
        rows,
        create_directories: false,
    }
}

fn write(path: &Path, options: CsvWriteOptions, names: &[String], rows: &[Vec<String>]) {
    let mut file = CsvFileWriter::create(path, options).unwrap();
    for row in rows {
        let cells = names.iter().zip(row).map(|(name, cell)| (Text::from(name), Value::from(cell.as_str())));
        file.write_row(&cells.collect::<Map>().into()).unwrap();
    }
    file.finish().unwrap();
}

fn read(path: &Path, settings: TableSettings) -> (Vec<String>, Vec<Vec<String>>) {
    let mut table = Table::open(path, settings).unwrap();
    let names: Vec<String> = table.columns().iter().map(|column| column.name().to_owned()).collect();
    let mut rows = Vec::new();
    while let Some(batch) = table.next_batch().unwrap() {
        rows.extend((0..batch.len()).map(|row| {
            (0..names.len()).map(|column| batch.text(row, column).to_owned()).collect::<Vec<_>>()
        }));
    }
    (names, rows)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, rng_seed: RngSeed::Fixed(18), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn table_round_trips(
        (names, rows) in table(),
        delimiter in select(vec![b',', b';', b'\t', b'|']),
        line_ending in select(vec![LineEnding::Lf, LineEnding::Crlf]),
        encoding in select(vec!["utf-8", "utf-8-sig", "utf-16", "windows-1252"]),
        appended in 0_usize..3,
    ) {
        prop_assume!(!rows.is_empty());
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("t.csv");
        let (first, rest) = rows.split_at(rows.len() - appended.min(rows.len() - 1));
        write(&path, options(delimiter, line_ending, encoding, false), &names, first);
        if encoding == "utf-8" && !rest.is_empty() {
            write(&path, options(delimiter, line_ending, encoding, true), &names, rest);
        }
        let written = if encoding == "utf-8" { &rows[..] } else { first };
        // A few letters are not enough to detect the code page.
        let encoding = (encoding == "windows-1252").then(|| encoding.to_owned());
        let settings = TableSettings { encoding, ..TableSettings::default() };
        let (read_names, read_rows) = read(&path, settings);
        prop_assert_eq!(read_names, names);
        prop_assert_eq!(read_rows, written);
    }
}
