//! Tests of `CSVReader`.

use std::io::Write;

use kailash_core::{Services, testing::NodeTest, value};
use kailash_nodes_kit::files::WorkDir;

use super::*;

fn file(content: impl AsRef<[u8]>) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(content.as_ref()).unwrap();
    file
}

fn node(config: Value) -> NodeTest {
    NodeTest::new::<CsvReader>(config, &Services::default()).unwrap()
}

async fn read(content: impl AsRef<[u8]>, mut inputs: Value) -> Result<Map> {
    let file = file(content);
    if let Value::Map(map) = &mut inputs {
        std::sync::Arc::make_mut(map).insert("file_path", file.path().to_str().unwrap());
    }
    node(value!({})).run(inputs).await
}

async fn read_error(content: impl AsRef<[u8]>, inputs: Value) -> Error {
    read(content, inputs).await.unwrap_err()
}

fn line(error: &Error) -> &str {
    error.place().unwrap().rsplit("line ").next().unwrap()
}

#[tokio::test]
async fn rows_are_maps_of_column_to_text() {
    let outputs = read("id,name,value\n1,a,10\n2,b,20\n3,c,5\n", value!({})).await.unwrap();
    let rows = value!([
        {"id": "1", "name": "a", "value": "10"},
        {"id": "2", "name": "b", "value": "20"},
        {"id": "3", "name": "c", "value": "5"},
    ]);
    assert_eq!(outputs.get("data"), Some(&rows));
    assert!(!outputs.contains_key("data_indexed"));
}

#[tokio::test]
async fn without_headers_rows_are_lists_of_text() {
    let inputs = value!({"headers": false, "delimiter": ";"});
    let outputs = read("a;\"b;\"\"c\"\n\n1;2\n", inputs).await.unwrap();
    assert_eq!(outputs.get("data"), Some(&value!([["a", "b;\"c"], ["1", "2"]])));
    let empty = read("", value!({"headers": false})).await.unwrap();
    assert_eq!(empty.get("data"), Some(&value!([])));
}

#[tokio::test]
async fn plain_mode_matches_python() {
    let read = async |content: &str| {
        let file = file(content);
        let inputs = value!({"file_path": (file.path().to_str().unwrap())});
        node(value!({"plain": true})).run(inputs).await.unwrap()
    };
    let outputs = read("name, v\nA, 1\nB\nC,2,3\n").await;
    let rows = value!([{"name": "A", " v": " 1"}, {"name": "B"}, {"name": "C", " v": "2"}]);
    assert_eq!(outputs.get("data"), Some(&rows));
    let outputs = read("a;b\n1;2\n").await;
    assert_eq!(outputs.get("data"), Some(&value!([{"a;b": "1;2"}])));
    assert!(!outputs.contains_key("format"));
}

#[tokio::test]
async fn index_column_keys_the_rows() {
    let inputs = value!({"index_column": "id"});
    let outputs = read("id,v\n1,a\n2,b\n", inputs.clone()).await.unwrap();
    let indexed = value!({"1": {"id": "1", "v": "a"}, "2": {"id": "2", "v": "b"}});
    assert_eq!(outputs.get("data_indexed"), Some(&indexed));
    let error = read_error("id,v\n1,a\n1,b\n", inputs.clone()).await;
    assert_eq!((error.code(), line(&error)), ("csv.index", "3"));
    let error = read_error("ids,v\n1,a\n", inputs).await;
    assert_eq!((error.code(), error.hint()), ("csv.column", Some("did you mean `ids`?")));
}

#[tokio::test]
async fn type_inference_is_opt_in_and_per_column() {
    let file = file("a,b,c,d\n1,true,007,1.5\n,x,1.5,2\n");
    let config = value!({"infer_types": true, "file_path": (file.path().to_str().unwrap())});
    let outputs = node(config).run(value!({})).await.unwrap();
    let rows =
        value!([{"a": 1, "b": "true", "c": "007", "d": 1.5}, {"a": null, "b": "x", "c": "1.5", "d": 2}]);
    assert_eq!(outputs.get("data"), Some(&rows));
}

#[tokio::test]
async fn types_are_set_by_column_name() {
    let file = file("zip;price;day\n8000;1.250,50;02.03.2026\n9000;;\n");
    let types = value!({"zip": "text", "price": "number", "day": "time"});
    let config = value!({"types": types, "infer_types": true, "file_path": (file.path().to_str().unwrap())});
    let outputs = node(config).run(value!({})).await.unwrap();
    let rows = value!([
        {"zip": "8000", "price": 1250.5, "day": "2026-03-02T00:00:00Z"},
        {"zip": "9000", "price": null, "day": null},
    ]);
    assert_eq!(outputs.get("data"), Some(&rows));
    let config = value!({"types": {"zipp": "text"}, "file_path": (file.path().to_str().unwrap())});
    let error = node(config).run(value!({})).await.unwrap_err();
    assert_eq!((error.code(), error.hint()), ("csv.column", Some("did you mean `zip`?")));
}

#[tokio::test]
async fn detected_format_is_reported() {
    let outputs = read(b"id;name\n1;caf\xe9 5 \x80\n", value!({})).await.unwrap();
    assert_eq!(outputs.get("data"), Some(&value!([{"id": "1", "name": "café 5 €"}])));
    assert_eq!(outputs.get("format"), Some(&value!("encoding windows-1252, delimiter `;`")));
    let outputs = read(b"\xef\xbb\xbfid\n1\n", value!({})).await.unwrap();
    assert_eq!(Value::from(outputs), value!({"data": [{"id": "1"}]}));
    let outputs = read(b"id\ncaf\xe9\n", value!({"encoding": "latin-1"})).await.unwrap();
    assert_eq!(outputs.get("data"), Some(&value!([{"id": "café"}])));
}

#[tokio::test]
async fn short_rows_and_repeated_headers_are_accepted() {
    let outputs = read("id,name,note,name\n1,Ann,x,y\n2,Bob\n,,,\nid,name,note,name\n3,Cy\n", value!({}))
        .await
        .unwrap();
    let row = |id: &str, name: &str, note: &str, other: &str| value!({"id": id, "name": name, "note": note, "name_2": other});
    let rows = value!([(row("1", "Ann", "x", "y")), (row("2", "Bob", "", "")), (row("3", "Cy", "", ""))]);
    assert_eq!(outputs.get("data"), Some(&rows));
}

#[tokio::test]
async fn invalid_row_error_has_the_line_number() {
    for end in ["\n", "\r\n"] {
        let error = read_error(format!("a,b{end}1,2{end}3,4,x{end}"), value!({})).await;
        assert_eq!((error.code(), line(&error)), ("csv.row", "3"));
        assert_eq!(error.message(), "the row has 3 fields, but the header has 2: `x` has no column");
    }
    let error = read_error(b"a,b\n1,2\n3,\xff\n", value!({"encoding": "utf-8"})).await;
    assert_eq!((error.code(), line(&error)), ("csv.utf8", "3"));
    assert_eq!(error.message(), "column `b` is not UTF-8");
}

#[tokio::test]
async fn late_type_mismatch_in_a_stream_reports_line_column_and_setting() {
    let body: String = (0..10_000).map(|i| format!("{i},x\n")).collect();
    let file = file(format!("code,name\n{body}2B7,y\n"));
    let inputs = value!({"file_path": (file.path().to_str().unwrap())});
    let error = node(value!({"infer_types": true})).stream(inputs.clone(), vec![]).await.unwrap_err();
    assert_eq!((error.code(), line(&error)), ("table.value", "10002"));
    assert_eq!(error.message(), "`2B7` in column `code` is not an integer");
    assert!(error.hint().unwrap().contains("types: { code: text }"), "{error:?}");
    // Without streaming, inference uses all rows.
    let outputs = node(value!({"infer_types": true})).run(inputs).await.unwrap();
    assert_eq!(
        outputs.get("data").and_then(|rows| rows.as_list()?.first()?.get("code").cloned()),
        Some(value!("0"))
    );
}

#[tokio::test]
async fn missing_and_oversized_files_are_rejected() {
    let missing = node(value!({})).run(value!({"file_path": "/no/such.csv"})).await.unwrap_err();
    assert_eq!(missing.code(), "io.not_found");
    let directory = node(value!({})).run(value!({"file_path": "/"})).await.unwrap_err();
    assert_eq!(directory.code(), "io.is_directory");
    let file = file("a\n1\n");
    let config = value!({"max_bytes": 3, "file_path": (file.path().to_str().unwrap())});
    assert_eq!(node(config).run(value!({})).await.unwrap_err().code(), "file.too_large");
    assert_eq!(read_error("a\n", value!({"delimiter": ""})).await.code(), "csv.delimiter");
    assert_eq!(read_error("a\n", value!({"encoding": "utf-7"})).await.code(), "text.encoding");
}

#[tokio::test]
async fn large_decompressed_table_is_rejected_unless_streamed() {
    let compress = |content: &[u8]| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
        encoder.write_all(content).unwrap();
        file(encoder.finish().unwrap())
    };
    let many_rows = compress(&b"1\n".repeat(30_000));
    let long_rows = compress(&[&[b'x'; 1000][..], b"\n"].concat().repeat(1100));
    for file in [&many_rows, &long_rows] {
        assert!(file.as_file().metadata().unwrap().len() < 8000);
        let inputs = value!({"file_path": (file.path().to_str().unwrap()), "headers": false});
        let error = node(value!({"max_bytes": (1 << 20)})).run(inputs.clone()).await.unwrap_err();
        assert_eq!((error.code(), error.kind()), ("file.too_large", ErrorKind::Limit));
        assert!(error.message().contains("`max_bytes` (1048576)"), "{error}");
        assert!(error.hint().unwrap().contains("stream"), "{error:?}");
        node(value!({"max_bytes": (2 << 20)})).run(inputs.clone()).await.unwrap();
        node(value!({"max_bytes": (1 << 20)})).stream(inputs, vec![]).await.unwrap();
    }
    let config = CsvReader::default();
    assert_eq!((config.settings().max_bytes, config.max_bytes), (64 << 20, None));
}

#[test]
fn schema_default_is_the_limit_for_uncompressed_files() {
    let schema = serde_json::to_value(schemars::schema_for!(CsvReader)).unwrap();
    let max_bytes = &schema["properties"]["max_bytes"];
    assert_eq!((&max_bytes["default"], &max_bytes["type"]), (&(256 << 20).into(), &"integer".into()));
}

#[tokio::test]
async fn unclosed_quote_has_bounded_memory_use() {
    let mut content = b"a\n1\n\"".to_vec();
    content.resize(20 << 20, b'x');
    let error = read_error(&content, value!({})).await;
    assert_eq!((error.code(), line(&error)), ("csv.row_size", "3"));
}

#[tokio::test]
async fn stream_emits_the_same_rows_with_shared_keys() {
    let body: String = (0..5000).map(|i| format!("{i},x{i}\n")).collect();
    let file = file(format!("id,a name that is too long to be stored in place\n{body}"));
    let inputs = value!({"file_path": (file.path().to_str().unwrap())});
    let listed = node(value!({})).run(inputs.clone()).await.unwrap();
    let streamed = node(value!({})).stream(inputs, vec![]).await.unwrap();
    assert_eq!(listed.get("data"), Some(&Value::list(streamed.items[0].clone())));
    let key = |i: usize| streamed.items[0][i].as_map().unwrap().keys().nth(1).unwrap().as_ptr();
    assert_eq!(key(0), key(4999));
}

#[tokio::test]
async fn stream_rejects_an_index_column() {
    let inputs = value!({"file_path": "x.csv", "index_column": "id"});
    let error = node(value!({})).stream(inputs, vec![]).await.unwrap_err();
    assert_eq!(error.code(), "csv.index_stream");
}

#[tokio::test]
async fn relative_paths_resolve_against_the_host_directory() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("in.csv"), "a\n1\n").unwrap();
    let services = Services::builder().with(WorkDir(dir.path().into())).unwrap().build();
    let node = NodeTest::new::<CsvReader>(value!({"file_path": "in.csv"}), &services).unwrap();
    let outputs = node.run(value!({})).await.unwrap();
    assert_eq!(outputs.get("data"), Some(&value!([{"a": "1"}])));
}

#[tokio::test]
async fn markers_among_numbers_are_null_with_a_warning() {
    let file = file("n\n1\nunavailable\nNAN\n");
    let node = node(value!({"infer_types": true, "file_path": (file.path().to_str().unwrap())}));
    let outputs = node.run(value!({})).await.unwrap();
    assert_eq!(outputs.get("data"), Some(&value!([{"n": 1}, {"n": null}, {"n": null}])));
    let (count, first) = node.warnings().remove(0);
    assert_eq!((count, first.code(), line(&first)), (2, "table.missing", "3"));
}
