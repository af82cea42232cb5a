//! Tests that appending rows to a CSV file preserves its existing content.

use std::path::Path;

use kailash_core::{Error, Result, Value, value};

use super::{
    row_format::{LineEnding, RowFormat},
    table_file::{CsvFileWriter, CsvWriteOptions, ExtraKeys},
};
use crate::blocking_rows::RowWriter;

fn options() -> CsvWriteOptions {
    let rows = RowFormat {
        delimiter: b',',
        line_ending: LineEnding::Lf,
        has_decimal_comma: false,
        for_spreadsheets: false,
    };
    let encoding = "utf-8".parse().unwrap();
    CsvWriteOptions {
        headers: true,
        append: true,
        extra: ExtraKeys::Add,
        encoding,
        rows,
        create_directories: false,
    }
}

fn append(path: &Path, options: CsvWriteOptions, rows: &Value) -> Result<u64> {
    let mut file = CsvFileWriter::create(path, options)?;
    rows.as_list().unwrap().iter().try_for_each(|row| file.write_row(row))?;
    file.finish()
}

/// Returns the content of the file `name` after `rows` are appended to `content`, and the error, if any.
fn appended(name: &str, content: &[u8], options: CsvWriteOptions, rows: &Value) -> (Vec<u8>, Option<Error>) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(name);
    std::fs::write(&path, content).unwrap();
    let error = append(&path, options, rows).err();
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
    (std::fs::read(&path).unwrap(), error)
}

fn text(content: &str, rows: &Value) -> String {
    let (content, error) = appended("t.csv", content.as_bytes(), options(), rows);
    assert!(error.is_none(), "{error:?}");
    String::from_utf8(content).unwrap()
}

#[test]
fn append_without_new_columns_preserves_existing_bytes() {
    for (content, row, line) in [
        ("city,,note\nWien,x,good\nGraz,y,\n", value!({"city": "Linz", "note": "ok"}), "Linz,,ok\n"),
        ("Report\n\nday,km\nMo,5\n", value!({"km": 6, "day": "Tu"}), "Tu,6\n"),
        ("a,a,\r\n\"1\", 2,\r\n\r\na,a,\r\n", value!({"a": 3, "a_2": 4}), "3,4,\n"),
        ("day,km\nMo,5\n\0\0Tu,\"6\n", value!({"day": "We"}), "We,\n"),
        ("sep=,\nid,km\n1,2\n", value!({"id": 3}), "3,\n"),
    ] {
        assert_eq!(text(content, &value!([row])), format!("{content}{line}"));
    }
}

#[test]
fn new_column_preserves_the_preamble_and_existing_cells() {
    for (content, row, expected) in [
        (
            "city,,note\nWien,x,good\nGraz,y,\n",
            value!({"city": "Linz", "km": 5}),
            "city,,note,km\nWien,x,good,\nGraz,y,,\nLinz,,,5\n",
        ),
        (
            "Pipes of 5\"\n\nday,km\r\nMo,\"5\n\"\"\"\r\n\r\nday,km\r\n5\" x",
            value!({"day": "Tu", "rain": "a,b"}),
            "Pipes of 5\"\n\nday,km,rain\r\nMo,\"5\n\"\"\",\r\n\r\nday,km,rain\r\n5\" x,,\nTu,,\"a,b\"\n",
        ),
        ("a,a,\n1,2,\n", value!({"a": 3, "b": 4}), "a,a,,b\n1,2,,\n3,,,4\n"),
        ("a, b\n1, \"2, 3\"\n", value!({"a": 4, "c": 5}), "a, b, c\n1, \"2, 3\", \n4,,5\n"),
    ] {
        assert_eq!(text(content, &value!([row])), expected);
    }
}

#[test]
fn unsafe_append_is_rejected_and_leaves_the_file_unchanged() {
    let row = value!([{"day": "Tu", "new": 1}]);
    let gzip = b"\x1f\x8b\x08\0\0\0\0\0\0\x03\x03\0\0\0\0\0\0\0\0\0";
    for (name, content, code, hint) in [
        ("log.csv.gz", &gzip[..], "csv.append", "decompress it"),
        ("log.csv", &gzip[..], "csv.append", "decompress it"),
        ("log.csv.ZST", b"", "csv.append", "decompress it"),
        ("log.csv", b"day,km\nMo,5,6\n", "csv.row", "fix the row"),
        ("log.csv", b"day,km\nMo,5\nTu,\"6\n", "csv.quote", "close the quote"),
        ("log.csv", b"Report\n\nname,km\nAnn,5\n", "csv.append", "a column of the file"),
        ("log.csv", b"Report, \"new\n\nday,km\nMo,5\n", "csv.append", "a column of the file"),
    ] {
        let (after, error) = appended(name, content, options(), &row);
        let error = error.unwrap();
        assert_eq!((error.code(), after.as_slice()), (code, content), "{error:?}");
        assert!(error.hint().unwrap().contains(hint), "{error:?}");
    }
    let latin = CsvWriteOptions { encoding: "windows-1252".parse().unwrap(), ..options() };
    let (_, error) = appended("t.csv", "day\nMärz\n".as_bytes(), latin, &row);
    assert_eq!(error.unwrap().hint(), Some("set `encoding` to `utf-8`"));
}

#[test]
fn append_preserves_the_encoding_and_escaped_names() {
    let utf_16 = CsvWriteOptions { encoding: "utf-16".parse().unwrap(), ..options() };
    let bytes = |text: &str| {
        let units = std::iter::once(0xfeff).chain(text.encode_utf16());
        units.flat_map(u16::to_le_bytes).collect::<Vec<u8>>()
    };
    let row = value!([{"day": "Tu", "new": "ж"}]);
    let (after, error) = appended("t.csv", &bytes("day\nMärz\n"), utf_16, &row);
    assert!(error.is_none(), "{error:?}");
    assert_eq!(after, bytes("day,new\nMärz,\nTu,ж\n"));

    let mut escaped = options();
    escaped.rows.for_spreadsheets = true;
    let (after, _) = appended("t.csv", b"'=a,km\n=1,2\n", escaped, &value!([{"=a": 3, "b": "=4"}]));
    assert_eq!(String::from_utf8(after).unwrap(), "'=a,km,b\n=1,2,\n3,,'=4\n");
}

#[test]
fn concurrent_appends_lose_no_rows() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("log.csv");
    std::thread::scope(|scope| {
        for run in 0..4 {
            let path = &path;
            scope.spawn(move || {
                for row in 0..10 {
                    append(path, options(), &value!([{"run": run, "row": row}])).unwrap();
                }
            });
        }
    });
    let content = std::fs::read_to_string(&path).unwrap();
    assert_eq!((content.lines().count(), content.matches("run").count()), (41, 1), "{content}");
}
