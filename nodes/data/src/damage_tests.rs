//! Tests of the readers with damaged, compressed and empty files.

use std::{io::Write, path::Path};

use kailash_core::{Registry, Services, Value, testing::NodeTest, value};

const CSV: &str = "CSVReader";
const JSON_LINES: &str = "JSONLinesReader";

fn node(name: &str, path: &Path, config: Value) -> NodeTest {
    let mut registry = Registry::new();
    super::register(&mut registry).unwrap();
    let mut config = config.into_map().unwrap();
    config.insert("file_path", path.to_str().unwrap());
    NodeTest::from_registry(&registry, name, config.into(), &Services::default(), &[]).unwrap()
}

fn file(content: &[u8]) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(content).unwrap();
    file
}

/// Compresses `text` as a logger does that has flushed, but not closed its file.
fn unfinished_gzip(text: &str) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.flush().unwrap();
    encoder.get_ref().clone()
}

/// Checks that `reader` streams the rows 1 and 2 with one warning, and gives the same rows at once.
async fn assert_one_line_skipped(reader: &NodeTest, case: &str) {
    let rows = reader.stream(value!({}), vec![]).await.unwrap().items.concat();
    let numbers: Vec<_> = rows.iter().map(|row| row.get("n").unwrap_or(row).as_str().unwrap()).collect();
    assert_eq!(numbers, ["1", "2"], "{case}");
    assert_eq!(reader.warnings().iter().map(|(count, _)| count).sum::<u64>(), 1, "{case}");
    if let Some(data) = reader.run(value!({})).await.unwrap().get("data") {
        assert_eq!(data, &Value::list(rows), "{case}");
    }
}

#[tokio::test]
async fn damaged_line_is_named_or_skipped() {
    let cases: [(&str, &[u8], &str, u64); 15] = [
        (CSV, b"n,a\n1,x\n8,9,x\n2,x\n", "csv.row", 3),
        (CSV, b"n,a\r\n1,x\r\n8,\"x\r\n2,x", "csv.quote", 3),
        (CSV, b"n,a\n1,x\n8,\"x\n\"2\",\"x\"\n", "csv.quote", 3),
        (CSV, b"n;a\n\0\0\x001;x\n2;x\n", "file.zero_bytes", 2),
        (CSV, b"n,a\n1,x\n\0\0\n2,x\n", "file.zero_bytes", 3),
        (CSV, b"n,a\n1,x\n8\0\0,x\n2,x\n", "file.zero_bytes", 3),
        (CSV, b"n,a\n1,x\n2,x\n\0\0", "file.zero_bytes", 4),
        (CSV, b"n,a\n1,\xc2\xb0\n8,\xc2\n2,\xc2\xb0\n", "csv.utf8", 3),
        (CSV, b"n\0\n\x001\0\n\0\0\0\0\x002\0\n\0", "file.zero_bytes", 3),
        (CSV, b"n\0\n\x001\0\n\x002\0\n\x003", "file.incomplete", 4),
        (CSV, &unfinished_gzip("n,a\n1,x\n2,x\n8,x"), "file.incomplete", 4),
        (JSON_LINES, b"\"1\"\n{\"n{\"n\": 8}\n\"2\"\n", "json.syntax", 2),
        (JSON_LINES, b"\0\0\0\"1\"\n\"2\"\n", "file.zero_bytes", 1),
        (JSON_LINES, &unfinished_gzip("\"1\"\n\"2\"\n8"), "file.incomplete", 3),
        ("TextReader", b"1\n8\0\0\n2\n", "file.zero_bytes", 2),
    ];
    for (name, content, code, line) in cases {
        let case = content.escape_ascii().to_string();
        let file = file(content);
        let error = node(name, file.path(), value!({})).stream(value!({}), vec![]).await.unwrap_err();
        let place = format!("{} line {line}", file.path().display());
        assert_eq!((error.code(), error.place()), (code, Some(place.as_str())), "{case}");
        assert_one_line_skipped(&node(name, file.path(), value!({"skip_invalid": true})), &case).await;
    }
}

#[tokio::test]
async fn last_line_without_a_line_break_can_be_left_for_later() {
    for (name, content) in
        [(CSV, "n,a\n1,10\n2,20\n3,3"), (JSON_LINES, "\"1\"\n\"2\"\n3"), ("TextReader", "1\n2\n3")]
    {
        let file = file(content.as_bytes());
        assert_one_line_skipped(&node(name, file.path(), value!({"skip_incomplete": true})), content).await;
    }
}

#[tokio::test]
async fn damaged_header_is_never_skipped() {
    let file = file(b"n\0\0,a\n1,x\n2,x\n");
    let error = node(CSV, file.path(), value!({"skip_invalid": true})).run(value!({})).await.unwrap_err();
    assert_eq!(error.code(), "file.zero_bytes");
}

#[tokio::test]
async fn result_without_rows_is_written_and_read_again() {
    let typed = value!({"types": {"n": "integer"}, "index_column": "n"});
    for (writer, settings, content, reader, config) in [
        ("CSVWriter", value!({}), &b""[..], CSV, typed.clone()),
        ("CSVWriter", value!({"encoding": "utf-16"}), &b"\xff\xfe"[..], CSV, value!({})),
        ("CSVWriter", value!({"columns": ["n", "a"]}), &b"n,a\n"[..], CSV, typed),
        ("JSONLinesWriter", value!({}), &b""[..], JSON_LINES, value!({})),
    ] {
        let file = file(b"old");
        node(writer, file.path(), settings).run(value!({"data": []})).await.unwrap();
        assert_eq!(std::fs::read(file.path()).unwrap(), content);
        let outputs = node(reader, file.path(), config).run(value!({})).await.unwrap();
        assert_eq!(outputs.get("data"), Some(&value!([])));
    }
}
