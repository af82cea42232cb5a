//! Tests with workbooks written by other programs (`nodes/data/tests/workbooks/make.py`), and with damaged or oversized
//! ones.

use std::{
    io::{Cursor, Write},
    path::PathBuf,
};

use kailash_core::{Result, Value, value};

use crate::table::{ColumnType, Inference, Table, TableSettings, header_tests::outline};

const ORDERS: [&str; 3] = ["orders.xlsx", "orders.ods", "orders.xls"];

fn sample(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/workbooks").join(name)
}

fn inferred() -> TableSettings {
    TableSettings { inference: Inference::Values, ..TableSettings::default() }
}

fn sheet(name: &str) -> TableSettings {
    TableSettings { sheet: Some(name.to_owned()), ..inferred() }
}

fn rows(mut table: Table) -> Result<Value> {
    let mut rows = Vec::new();
    while let Some(batch) = table.next_batch()? {
        for row in 0..batch.len() {
            rows.push(batch.row(row)?);
        }
    }
    Ok(Value::list(rows))
}

fn read_bytes(bytes: &[u8], settings: TableSettings) -> Result<Value> {
    rows(Table::read(&mut &*bytes, "upload".as_ref(), settings)?)
}

fn archive(parts: &[(&str, &[u8])]) -> Vec<u8> {
    let mut writer = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in parts {
        writer.start_file(*name, zip::write::SimpleFileOptions::default()).unwrap();
        writer.write_all(content).unwrap();
    }
    writer.finish().unwrap().into_inner()
}

#[test]
fn every_format_yields_the_displayed_values() {
    let expected = value!([
        {"zip": "01067", "note": "two\nlines, \"quoted\"", "kg": 1.234, "sum": 0.3, "paid": true, "due": "2026-03-02", "start": "08:30:00"},
        {"zip": "10115", "note": "Zoë", "kg": 2.345, "sum": 12, "paid": false, "due": "2026-03-13 12:30:00", "start": "17:00:05"},
        {"zip": "80331", "note": null, "kg": 3.456, "sum": (-7.5), "paid": true, "due": null, "start": null},
    ]);
    for name in ORDERS {
        let table = Table::open(&sample(name), inferred()).unwrap();
        assert_eq!(table.format().to_string(), "sheet `Orders`, 3 lines above the table skipped", "{name}");
        assert_eq!(rows(table).unwrap(), expected, "{name}");
        assert_eq!(
            read_bytes(&std::fs::read(sample(name)).unwrap(), inferred()).unwrap(),
            expected,
            "{name}"
        );
    }
}

#[test]
fn number_cells_are_unaffected_by_text_cells_and_settings() {
    for name in ORDERS {
        let read = |settings| rows(Table::open(&sample(name), settings).unwrap()).unwrap();
        assert_eq!(
            read(sheet("mixed")),
            value!([{"kg": 1.234, "price": "7,5"}, {"kg": 2.345, "price": "8,25"}])
        );
        let german = TableSettings { decimal: Some(','), ..sheet("mixed") };
        assert_eq!(read(german), value!([{"kg": 1.234, "price": 7.5}, {"kg": 2.345, "price": 8.25}]));
    }
}

#[test]
fn errors_name_the_sheet_row_and_suggest_a_sheet() {
    for name in ORDERS {
        let types = vec![("sum".to_owned(), ColumnType::Integer), ("note".to_owned(), ColumnType::Text)];
        let error =
            rows(Table::open(&sample(name), TableSettings { types, ..inferred() }).unwrap()).unwrap_err();
        assert!(error.place().unwrap().ends_with("line 5"), "{error:?}");
        let error = Table::open(&sample(name), sheet("Order")).err().unwrap();
        assert_eq!((error.code(), error.hint()), ("table.sheet", Some("did you mean `Orders`?")));
    }
    let error = read_bytes(b"a,b\n1,2\n", sheet("Orders")).unwrap_err();
    assert_eq!(error.code(), "table.sheet");
}

#[test]
fn formula_without_a_result_is_an_error() {
    let error = Table::open(&sample("orders.xlsx"), sheet("Formulas")).err().unwrap();
    assert_eq!(error.message(), "the formula in cell B2 has no stored result");
}

#[test]
fn other_archives_and_truncated_workbooks_are_rejected() {
    let error = read_bytes(&archive(&[("a.csv", b"a\n1\n")]), inferred()).unwrap_err();
    assert_eq!(error.message(), "the file is a ZIP archive, but not an .xlsx or .ods workbook");
    for name in ORDERS {
        let bytes = std::fs::read(sample(name)).unwrap();
        for length in (4..bytes.len() / 2).step_by(97) {
            assert_eq!(
                read_bytes(&bytes[..length], inferred()).unwrap_err().code(),
                "table.format",
                "{name}"
            );
        }
    }
}

#[test]
fn decompression_bomb_is_rejected() {
    let inflated = archive(&[("[Content_Types].xml", &vec![b' '; 1 << 20])]);
    let small = TableSettings { max_bytes: 1 << 16, ..inferred() };
    assert_eq!(read_bytes(&inflated, small).unwrap_err().code(), "table.workbook_size");

    let content = br#"<table:table table:name="s"><table:table-row table:number-rows-repeated="6000">
        <table:table-cell table:number-columns-repeated="16000" office:value-type="float" office:value="1"/>
        </table:table-row></table:table>"#;
    let repeated =
        archive(&[("mimetype", b"application/vnd.oasis.opendocument.spreadsheet"), ("content.xml", content)]);
    assert_eq!(read_bytes(&repeated, inferred()).unwrap_err().code(), "table.workbook_size");
}

#[test]
fn shared_strings_and_styles_count_with_their_size_in_memory() {
    let long_font = format!(r#"<font><name val="{}"/></font>"#, "a".repeat(10_000));
    for (name, content) in [
        ("xl/sharedStrings.xml", "<si/>".repeat(10_000)),
        ("other/STYLES.xml", "<x:xf/>".repeat(2000)),
        ("xl/styles.xml", long_font + &"<xf/>".repeat(100)),
    ] {
        let workbook = archive(&[("[Content_Types].xml", b""), (name, content.as_bytes())]);
        let small = TableSettings { max_bytes: 1 << 16, ..inferred() };
        assert_eq!(read_bytes(&workbook, small).unwrap_err().code(), "table.workbook_size", "{name}");
    }
}

/// Builds an `.ods` from rows such as `a,b;c,d`. The cell `a*2*3` spans two rows and three columns.
fn ods(rows: &str) -> Vec<u8> {
    let cell = |cell: &str| {
        let parts: Vec<&str> = cell.split('*').chain(["1", "1"]).collect();
        let spans = format!(
            r#"table:number-rows-spanned="{}" table:number-columns-spanned="{}""#,
            parts[1], parts[2]
        );
        match parts[0] {
            "" => "<table:table-cell/>".to_owned(),
            text => format!(
                r#"<table:table-cell office:value-type="string" {spans}><text:p>{text}</text:p></table:table-cell>"#
            ),
        }
    };
    let row = |row: &str| {
        format!("<table:table-row>{}</table:table-row>", row.split(',').map(cell).collect::<String>())
    };
    let content = format!(
        r#"<table:table table:name="s">{}</table:table>"#,
        rows.split(';').map(row).collect::<String>()
    );
    archive(&[
        ("mimetype", b"application/vnd.oasis.opendocument.spreadsheet"),
        ("META-INF/manifest.xml", b""),
        ("content.xml", content.as_bytes()),
    ])
}

#[test]
fn merged_cells_and_notes_are_read_as_displayed() {
    for (rows, expected) in [
        ("line,n,by;A*2,1,Ann*2;,2;B,3", "line|n|by / A|1|Ann / A|2|Ann / B|3|"),
        ("Report*1*3;day*2,A*1*2;,ok,bad;Mon,1,2", "day|A ok|A bad / Mon|1|2"),
        ("day,early,late;Mon,Ann*1*2", "day|early|late / Mon|Ann|Ann"),
        ("line,n;A,1;B,2,checked;C,3", "line|n| / A|1| / B|2|checked / C|3|"),
    ] {
        assert_eq!(outline(Table::read(&mut &*ods(rows), "upload".as_ref(), inferred()).unwrap()), expected);
    }
}

#[test]
fn entry_with_two_different_times_is_read() {
    let mut bytes = ods("n;1;2");
    bytes[10] ^= 1;
    assert_eq!(read_bytes(&bytes, inferred()).unwrap(), value!([{"n": 1}, {"n": 2}]));
}
