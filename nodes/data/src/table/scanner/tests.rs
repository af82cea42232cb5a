//! Tests of the scanner.

use std::io;

use super::*;

fn scan(text: &str, delimiter: u8, is_spaced: bool) -> Result<Vec<(u64, Vec<String>)>> {
    // Read byte by byte, so that each row is split at every position.
    struct OneByteReader(std::vec::IntoIter<u8>);
    impl Read for OneByteReader {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            Ok(self.0.next().map_or(0, |byte| {
                buffer[0] = byte;
                1
            }))
        }
    }
    scan_from(Box::new(OneByteReader(text.as_bytes().to_vec().into_iter())), delimiter, is_spaced)
}

fn scan_from(
    source: Box<dyn Read + Send>,
    delimiter: u8,
    is_spaced: bool,
) -> Result<Vec<(u64, Vec<String>)>> {
    let mut scanner = RowScanner::new(source, CsvDialect { delimiter, is_spaced }, 1);
    let mut cells = CellBuffer::default();
    let mut rows = Vec::new();
    loop {
        scanner.read(&mut cells, "t.csv".as_ref())?;
        if cells.len() == 0 {
            return Ok(rows);
        }
        rows.extend((0..cells.len()).map(|row| {
            let text = |cell: &_| String::from_utf8(cells.bytes(*cell).to_vec()).unwrap();
            (cells.line(row), cells.row(row).iter().map(text).collect())
        }));
    }
}

fn row(line: u64, cells: &[&str]) -> (u64, Vec<String>) {
    (line, cells.iter().map(|cell| (*cell).to_owned()).collect())
}

#[test]
fn line_numbers_are_correct_for_every_line_ending() {
    for end in ["\n", "\r\n", "\r"] {
        let text = format!("a,b{end}1,\"x{end}\"\"y\"\"\"{end}{end},{end}  {end}2,{end}");
        let quoted = format!("x{end}\"y\"");
        let rows = [row(1, &["a", "b"]), row(2, &["1", &quoted]), row(7, &["2", ""])];
        assert_eq!(scan(&text, b',', false).unwrap(), rows, "{end:?}");
    }
}

#[test]
fn quotes_are_read_as_spreadsheets_write_them() {
    let rows = [row(1, &["", "5\" pipe", "ab c", ";"]), row(2, &[""])];
    assert_eq!(scan("\"\";5\" pipe;\"a\"b c;\";\"\n\"\"", b';', false).unwrap(), rows);
    assert_eq!(scan("a, \"b, c\", d", b',', true).unwrap(), [row(1, &["a", "b, c", "d"])]);
    assert_eq!(scan("a, \"b\"", b',', false).unwrap(), [row(1, &["a", " \"b\""])]);
}

#[test]
fn unclosed_quote_error_has_the_line_number() {
    for text in ["a,b\r\n1,\"x\r\n2,y\r\n", "a,b\n1,\"x\n2,\"y\"\n"] {
        let error = scan(text, b',', false).unwrap_err();
        assert_eq!((error.code(), error.place()), ("csv.quote", Some("t.csv line 2")), "{text:?}");
    }
}

#[test]
fn fast_path_matches_the_general_scanner() {
    use proptest::prelude::*;
    // Without spaces in the text, `is_spaced` only turns the fast path off.
    proptest!(|(text in "(([aä\\x0b-]{0,10}|\"[a,]{0,9}\"|[a\"\r\n]{0,2})(,|,|\n|\r\n)){0,20}")| {
        let scanned = |is_spaced| {
            scan_from(Box::new(io::Cursor::new(text.clone())), b',', is_spaced).map_err(|error| format!("{error:?}"))
        };
        prop_assert_eq!(scanned(false), scanned(true));
    });
}

#[test]
fn well_formed_text_from_the_csv_crate_round_trips() {
    use proptest::prelude::*;
    let cell = prop_oneof!["[a-c ]{0,3}", "[a,\"\r\n;]{0,5}"];
    let table = proptest::collection::vec(proptest::collection::vec(cell, 2..4), 0..5);
    proptest!(ProptestConfig::with_cases(64), |(table in table)| {
        let mut writer = csv::WriterBuilder::new().flexible(true).quote_style(csv::QuoteStyle::Always).from_writer(Vec::new());
        for cells in &table {
            writer.write_record(cells).unwrap();
        }
        let text = String::from_utf8(writer.into_inner().unwrap()).unwrap();
        let rows: Vec<Vec<String>> = scan(&text, b',', false).unwrap().into_iter().map(|row| row.1).collect();
        prop_assert_eq!(rows, table);
    });
}
