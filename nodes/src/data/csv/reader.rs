//! `CSVReader`: a CSV file to a list of rows, or to a stream of them.

use std::{collections::BTreeMap, path::PathBuf};

use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Retry, Value,
    import::SdkNode,
    node::{
        Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Outcome, Output, Outputs, Setup,
        Source, Spec,
    },
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{dialect::delimiter, rows::TableRows};
use crate::data::{
    early,
    encoding::Encoding,
    files::{self, DEFAULT_MAX_BYTES},
    rotation::{RotatingSource, Segment},
    stream::Rows,
    table::{ColumnType, DateFormat, Inference, TableSettings},
};
use crate::policy::FileAccess;

/// Reads a table: CSV and other delimited text, also packed as `.gz` or `.zst`, or a sheet of an `.xlsx`, `.ods` or `.xls`.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(in crate::data) struct CsvReader {
    /// Whether columns of numbers and truth values become typed, and empty cells null; otherwise every cell is text. All
    /// cells of a column decide, over a stream connection those of the first 10,000 rows.
    infer_types: bool,
    /// Types of columns by name, such as `{ zip: text, price: number }`: text, integer, number, boolean or time.
    types: BTreeMap<String, ColumnType>,
    /// The sheet of a workbook; the first visible one with a table if it is not set.
    sheet: Option<String>,
    /// The decimal sign of typed numbers, `.` or `,`; recognised if it is not set.
    decimal: Option<char>,
    /// What groups the digits of typed numbers by thousands: `,`, `.`, a space or `'`; recognised if it is not set.
    thousands: Option<char>,
    /// How columns of the type `time` are spelled; recognised if it is not set.
    dates: Option<DateFormat>,
    /// How many lines stand above the table; recognised if it is not set.
    skip_lines: Option<u64>,
    /// Whether the file is read as Python's `csv` module does: nothing is recognised, spaces stay, cells without a column are
    /// left out, and a row has no value for a cell that it lacks.
    plain: bool,
    /// The size in bytes above which a file is refused unless its rows leave over a stream connection. A packed file may
    /// unpack to as many, or to 64 MiB if this is not set.
    #[schemars(with = "u64", default = "default_max_bytes")]
    max_bytes: Option<u64>,
}

fn default_max_bytes() -> u64 {
    DEFAULT_MAX_BYTES
}

/// What a packed file that is read whole unpacks to at most unless `max_bytes` is set: 64 MiB. Its size does not warn of the
/// table in it, and rows take about four times the memory of their text: as much as [`DEFAULT_MAX_BYTES`].
const PACKED_MAX_BYTES: u64 = 64 << 20;
const MEMORY_PER_BYTE: u64 = DEFAULT_MAX_BYTES / PACKED_MAX_BYTES;

const FILE_PATH: usize = 0;
const HEADERS: usize = 1;
const DELIMITER: usize = 2;
const ENCODING: usize = 3;
const INDEX_COLUMN: usize = 4;

impl NodeType for CsvReader {
    fn spec() -> Spec {
        Spec::new("CSVReader", "data", "Reads the rows of a CSV file or of a sheet of a workbook.")
            .inputs([
                Input::required("file_path", Kind::Text, "The file to read."),
                Input::with_default(
                    "headers",
                    Kind::Bool,
                    true,
                    "Whether the first line names the columns; then a row is a map, else a list.",
                ),
                Input::optional(
                    "delimiter",
                    Kind::Text,
                    "The character between two fields; recognised if it is not set.",
                ),
                Input::optional(
                    "encoding",
                    Kind::Text,
                    "The text encoding, such as utf-8, utf-16 or windows-1252; recognised if it is not set.",
                ),
                Input::optional(
                    "index_column",
                    Kind::Text,
                    "The column whose text is the key of `data_indexed`; needs headers.",
                ),
            ])
            .outputs([
                Output::new(
                    "data",
                    Kind::List,
                    "The rows: maps of column to text, or without headers lists of text.",
                )
                .streaming(),
                Output::new(
                    "data_indexed",
                    Kind::Map,
                    "The rows by the text of `index_column`; only with that and not over stream connections.",
                ),
                Output::new(
                    "format",
                    Kind::Text,
                    "What was recognised and is not the usual, such as the encoding; not over stream connections.",
                ),
            ])
            .effect(Effect::Idempotent)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("plain", true)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        early::check(setup, "delimiter", delimiter)?;
        early::check(setup, "encoding", str::parse::<Encoding>)?;
        self.settings().check()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let (dir, settings, max_bytes) =
            (FileAccess::of(cx), self.settings(), self.max_bytes.unwrap_or(DEFAULT_MAX_BYTES));
        let (stream_dir, stream_settings) = (dir.clone(), settings.clone());
        let whole = move |inputs: Inputs, cx: Context| {
            let request = Request::new(inputs, &dir, settings.clone());
            async move {
                let (request, check) = (request?, cx.clone());
                cx.blocking(move || request.read(max_bytes, &check)).await
            }
        };
        let source = move |inputs: Inputs, _: &Context| {
            let Request { path, mut settings, index } =
                Request::new(inputs, &stream_dir, stream_settings.clone())?;
            if index.is_some() {
                return Err(Error::invalid(
                    "csv.index_stream",
                    "`data_indexed` holds all rows and cannot be made while `data` is streamed",
                )
                .with_hint("leave `index_column` out"));
            }
            (settings.is_stream, settings.max_bytes) = (true, u64::MAX);
            let file = path.display().to_string();
            let open = move |file: &Segment| {
                TableRows::open(&file.path, TableSettings { is_rotated: file.is_rotated, ..settings.clone() })
            };
            Ok(Box::new(RotatingSource::new(path, file, 0, &stream_dir.policy, open)) as Box<dyn Source>)
        };
        Ok(Body::future(whole).with_source(source))
    }
}

impl CsvReader {
    fn settings(&self) -> TableSettings {
        TableSettings {
            inference: if self.infer_types { Inference::Values } else { Inference::Off },
            types: self.types.iter().map(|(name, kind)| (name.clone(), *kind)).collect(),
            sheet: self.sheet.clone(),
            decimal: self.decimal,
            thousands: self.thousands,
            dates: self.dates,
            skip_lines: self.skip_lines,
            is_plain: self.plain,
            max_bytes: self.max_bytes.unwrap_or(PACKED_MAX_BYTES),
            ..TableSettings::default()
        }
    }
}

/// What one run asks for.
struct Request {
    path: PathBuf,
    settings: TableSettings,
    index: Option<String>,
}

impl Request {
    fn new(mut inputs: Inputs, dir: &FileAccess, mut settings: TableSettings) -> Result<Self> {
        let path = dir.readable(&inputs.text(FILE_PATH)?)?;
        let mut text = |input: usize| match inputs.get(input) {
            None | Some(Value::Null) => Ok(None),
            Some(_) => inputs.text(input).map(|text| Some(text.as_str().to_owned())),
        };
        let index = text(INDEX_COLUMN)?;
        settings.delimiter = text(DELIMITER)?.map(|text| delimiter(&text)).transpose()?.map(char::from);
        settings.encoding = text(ENCODING)?;
        settings.headers = inputs.bool(HEADERS)?.unwrap_or(true);
        settings.check()?;
        Ok(Self { path, settings, index })
    }

    fn read(self, max_bytes: u64, cx: &Context) -> Result<Outcome> {
        files::open_bounded(&self.path, max_bytes)?;
        let (path, unpacked_bytes) = (self.path.clone(), self.settings.max_bytes);
        self.read_rows(cx).map_err(|error| match error.code() {
            "file.too_large" => {
                let message = format!(
                    "{} is packed, and its table is too large for `max_bytes`, {unpacked_bytes} here",
                    path.display()
                );
                Error::new(ErrorKind::Limit, "file.too_large", message)
                    .with_retry(Retry::Never)
                    .with_hint("connect `data` as a stream, or set `max_bytes` higher")
            }
            _ => error,
        })
    }

    fn read_rows(self, cx: &Context) -> Result<Outcome> {
        // What a pipe has can be read once only.
        let is_packed = self.path.is_file() && files::is_packed(&self.path)?;
        let memory = self.settings.max_bytes.saturating_mul(MEMORY_PER_BYTE);
        let mut rows = TableRows::open(&self.path, self.settings)?;
        if is_packed {
            rows = rows.with_memory(memory);
        }
        let format = rows.format().to_string();
        let (data, indexed) = match self.index {
            None => (rows.all(cx)?, None),
            Some(index) => read_indexed(rows, &index, cx).map(|(data, indexed)| (data, Some(indexed)))?,
        };
        let mut outputs = Outputs::none(3);
        outputs.set(0, data);
        if let Some(indexed) = indexed {
            outputs.set(1, indexed);
        }
        if !format.is_empty() {
            outputs.set(2, format);
        }
        Ok(outputs.into())
    }
}

fn read_indexed(mut rows: TableRows, index: &str, cx: &Context) -> Result<(Vec<Value>, Map)> {
    let column = rows.column(index)?;
    let (mut data, mut indexed) = (Vec::new(), Map::new());
    while let Some(row) = rows.next_row()? {
        let key = rows.cell(column);
        if indexed.insert(&key, row.clone()).is_some() {
            let message = format!("`{key}` stands twice in index column `{index}`");
            return Err(rows.place(Error::invalid("csv.index", message)));
        }
        data.push(row);
        if data.len() % 1024 == 0 {
            cx.check()?;
        }
    }
    Ok((data, indexed))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;
    use crate::data::WorkDir;

    fn file(content: impl AsRef<[u8]>) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(content.as_ref()).unwrap();
        file
    }

    fn node(config: Value) -> NodeTest {
        NodeTest::new::<CsvReader>(config, &Services::default()).unwrap()
    }

    async fn read(content: impl AsRef<[u8]>, mut given: Value) -> Result<Map> {
        let file = file(content);
        if let Value::Map(map) = &mut given {
            std::sync::Arc::make_mut(map).insert("file_path", file.path().to_str().unwrap());
        }
        node(value!({})).run(given).await
    }

    async fn refused(content: impl AsRef<[u8]>, given: Value) -> Error {
        read(content, given).await.unwrap_err()
    }

    fn line(error: &Error) -> &str {
        error.place().unwrap().rsplit("line ").next().unwrap()
    }

    #[tokio::test]
    async fn rows_are_maps_of_column_to_text() {
        let got = read("id,name,value\n1,a,10\n2,b,20\n3,c,5\n", value!({})).await.unwrap();
        let rows = value!([
            {"id": "1", "name": "a", "value": "10"},
            {"id": "2", "name": "b", "value": "20"},
            {"id": "3", "name": "c", "value": "5"},
        ]);
        assert_eq!(got.get("data"), Some(&rows));
        assert!(!got.contains_key("data_indexed"));
    }

    #[tokio::test]
    async fn without_headers_rows_are_lists_of_text() {
        let given = value!({"headers": false, "delimiter": ";"});
        let got = read("a;\"b;\"\"c\"\n\n1;2\n", given).await.unwrap();
        assert_eq!(got.get("data"), Some(&value!([["a", "b;\"c"], ["1", "2"]])));
        let empty = read("", value!({"headers": false})).await.unwrap();
        assert_eq!(empty.get("data"), Some(&value!([])));
    }

    #[tokio::test]
    async fn a_plain_table_is_read_as_in_python() {
        let read = async |content: &str| {
            let file = file(content);
            let given = value!({"file_path": (file.path().to_str().unwrap())});
            node(value!({"plain": true})).run(given).await.unwrap()
        };
        let got = read("name, v\nA, 1\nB\nC,2,3\n").await;
        let rows = value!([{"name": "A", " v": " 1"}, {"name": "B"}, {"name": "C", " v": "2"}]);
        assert_eq!(got.get("data"), Some(&rows));
        let got = read("a;b\n1;2\n").await;
        assert_eq!(got.get("data"), Some(&value!([{"a;b": "1;2"}])));
        assert!(!got.contains_key("format"));
    }

    #[tokio::test]
    async fn an_index_column_gives_the_rows_by_its_text() {
        let given = value!({"index_column": "id"});
        let got = read("id,v\n1,a\n2,b\n", given.clone()).await.unwrap();
        let indexed = value!({"1": {"id": "1", "v": "a"}, "2": {"id": "2", "v": "b"}});
        assert_eq!(got.get("data_indexed"), Some(&indexed));
        let error = refused("id,v\n1,a\n1,b\n", given.clone()).await;
        assert_eq!((error.code(), line(&error)), ("csv.index", "3"));
        let error = refused("ids,v\n1,a\n", given).await;
        assert_eq!((error.code(), error.hint()), ("csv.column", Some("did you mean `ids`?")));
    }

    #[tokio::test]
    async fn a_column_has_one_type_and_only_on_request() {
        let file = file("a,b,c,d\n1,true,007,1.5\n,x,1.5,2\n");
        let config = value!({"infer_types": true, "file_path": (file.path().to_str().unwrap())});
        let got = node(config).run(value!({})).await.unwrap();
        let rows =
            value!([{"a": 1, "b": "true", "c": "007", "d": 1.5}, {"a": null, "b": "x", "c": "1.5", "d": 2}]);
        assert_eq!(got.get("data"), Some(&rows));
    }

    #[tokio::test]
    async fn types_are_given_by_name() {
        let file = file("zip;price;day\n8000;1.250,50;02.03.2026\n9000;;\n");
        let types = value!({"zip": "text", "price": "number", "day": "time"});
        let config =
            value!({"types": types, "infer_types": true, "file_path": (file.path().to_str().unwrap())});
        let got = node(config).run(value!({})).await.unwrap();
        let rows = value!([
            {"zip": "8000", "price": 1250.5, "day": "2026-03-02T00:00:00Z"},
            {"zip": "9000", "price": null, "day": null},
        ]);
        assert_eq!(got.get("data"), Some(&rows));
        let config = value!({"types": {"zipp": "text"}, "file_path": (file.path().to_str().unwrap())});
        let error = node(config).run(value!({})).await.unwrap_err();
        assert_eq!((error.code(), error.hint()), ("csv.column", Some("did you mean `zip`?")));
    }

    #[tokio::test]
    async fn what_is_recognised_is_reported() {
        let got = read(b"id;name\n1;caf\xe9 5 \x80\n", value!({})).await.unwrap();
        assert_eq!(got.get("data"), Some(&value!([{"id": "1", "name": "café 5 €"}])));
        assert_eq!(got.get("format"), Some(&value!("encoding windows-1252, delimiter `;`")));
        let got = read(b"\xef\xbb\xbfid\n1\n", value!({})).await.unwrap();
        assert_eq!(Value::from(got), value!({"data": [{"id": "1"}]}));
        let got = read(b"id\ncaf\xe9\n", value!({"encoding": "latin-1"})).await.unwrap();
        assert_eq!(got.get("data"), Some(&value!([{"id": "café"}])));
    }

    #[tokio::test]
    async fn rows_without_their_empty_end_and_repeated_headers_are_read() {
        let got = read("id,name,note,name\n1,Ann,x,y\n2,Bob\n,,,\nid,name,note,name\n3,Cy\n", value!({}))
            .await
            .unwrap();
        let row = |id: &str, name: &str, note: &str, other: &str| value!({"id": id, "name": name, "note": note, "name_2": other});
        let rows = value!([(row("1", "Ann", "x", "y")), (row("2", "Bob", "", "")), (row("3", "Cy", "", ""))]);
        assert_eq!(got.get("data"), Some(&rows));
    }

    #[tokio::test]
    async fn a_bad_row_is_named_by_its_line() {
        for end in ["\n", "\r\n"] {
            let error = refused(format!("a,b{end}1,2{end}3,4,x{end}"), value!({})).await;
            assert_eq!((error.code(), line(&error)), ("csv.row", "3"));
            assert_eq!(error.message(), "the row has 3 fields, the header 2: `x` has no column");
        }
        let error = refused(b"a,b\n1,2\n3,\xff\n", value!({"encoding": "utf-8"})).await;
        assert_eq!((error.code(), line(&error)), ("csv.utf8", "3"));
        assert_eq!(error.message(), "column `b` is not UTF-8");
    }

    #[tokio::test]
    async fn a_stream_whose_later_cells_do_not_fit_fails_with_line_column_and_setting() {
        let body: String = (0..10_000).map(|i| format!("{i},x\n")).collect();
        let file = file(format!("code,name\n{body}2B7,y\n"));
        let given = value!({"file_path": (file.path().to_str().unwrap())});
        let error = node(value!({"infer_types": true})).stream(given.clone(), vec![]).await.unwrap_err();
        assert_eq!((error.code(), line(&error)), ("table.value", "10002"));
        assert_eq!(error.message(), "`2B7` in column `code` is no whole number");
        assert!(error.hint().unwrap().contains("types: { code: text }"), "{error:?}");
        // All rows decide where they are kept.
        let got = node(value!({"infer_types": true})).run(given).await.unwrap();
        assert_eq!(
            got.get("data").and_then(|rows| rows.as_list()?.first()?.get("code").cloned()),
            Some(value!("0"))
        );
    }

    #[tokio::test]
    async fn an_empty_a_missing_and_an_oversized_file_are_refused() {
        assert_eq!(refused("", value!({})).await.code(), "csv.empty");
        let missing = node(value!({})).run(value!({"file_path": "/no/such.csv"})).await.unwrap_err();
        assert_eq!(missing.code(), "io.not_found");
        let directory = node(value!({})).run(value!({"file_path": "/"})).await.unwrap_err();
        assert_eq!(directory.code(), "io.is_directory");
        let file = file("a\n1\n");
        let config = value!({"max_bytes": 3, "file_path": (file.path().to_str().unwrap())});
        assert_eq!(node(config).run(value!({})).await.unwrap_err().code(), "file.too_large");
        assert_eq!(refused("a\n", value!({"delimiter": ""})).await.code(), "csv.delimiter");
        assert_eq!(refused("a\n", value!({"encoding": "utf-7"})).await.code(), "text.encoding");
    }

    #[tokio::test]
    async fn a_small_packed_file_with_a_large_table_is_refused_unless_it_is_streamed() {
        let packed = |content: &[u8]| {
            let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
            packer.write_all(content).unwrap();
            file(packer.finish().unwrap())
        };
        let many_rows = packed(&b"1\n".repeat(30_000));
        let long_rows = packed(&[&[b'x'; 1000][..], b"\n"].concat().repeat(1100));
        for file in [&many_rows, &long_rows] {
            assert!(file.as_file().metadata().unwrap().len() < 8000);
            let given = value!({"file_path": (file.path().to_str().unwrap()), "headers": false});
            let error = node(value!({"max_bytes": (1 << 20)})).run(given.clone()).await.unwrap_err();
            assert_eq!((error.code(), error.kind()), ("file.too_large", ErrorKind::Limit));
            assert!(error.message().contains("`max_bytes`, 1048576 here"), "{error}");
            assert!(error.hint().unwrap().contains("stream"), "{error:?}");
            node(value!({"max_bytes": (2 << 20)})).run(given.clone()).await.unwrap();
            node(value!({"max_bytes": (1 << 20)})).stream(given, vec![]).await.unwrap();
        }
        let config = CsvReader::default();
        assert_eq!((config.settings().max_bytes, config.max_bytes), (64 << 20, None));
    }

    #[test]
    fn the_limit_of_unpacked_files_stays_the_default_in_the_schema() {
        let schema = serde_json::to_value(schemars::schema_for!(CsvReader)).unwrap();
        let max_bytes = &schema["properties"]["max_bytes"];
        assert_eq!((&max_bytes["default"], &max_bytes["type"]), (&(256 << 20).into(), &"integer".into()));
    }

    #[tokio::test]
    async fn a_quote_never_closed_does_not_take_all_memory() {
        let mut content = b"a\n1\n\"".to_vec();
        content.resize(20 << 20, b'x');
        let error = refused(&content, value!({})).await;
        assert_eq!((error.code(), line(&error)), ("csv.row_size", "3"));
    }

    #[tokio::test]
    async fn a_stream_gives_the_same_rows_whose_keys_are_shared() {
        let body: String = (0..5000).map(|i| format!("{i},x{i}\n")).collect();
        let file = file(format!("id,a name that is too long to be stored in place\n{body}"));
        let given = value!({"file_path": (file.path().to_str().unwrap())});
        let whole = node(value!({})).run(given.clone()).await.unwrap();
        let streamed = node(value!({})).stream(given, vec![]).await.unwrap();
        assert_eq!(whole.get("data"), Some(&Value::list(streamed.items[0].clone())));
        let key = |i: usize| streamed.items[0][i].as_map().unwrap().keys().nth(1).unwrap().as_ptr();
        assert_eq!(key(0), key(4999));
    }

    #[tokio::test]
    async fn a_stream_cannot_index() {
        let given = value!({"file_path": "x.csv", "index_column": "id"});
        let error = node(value!({})).stream(given, vec![]).await.unwrap_err();
        assert_eq!(error.code(), "csv.index_stream");
    }

    #[tokio::test]
    async fn relative_paths_start_from_the_hosts_directory() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("in.csv"), "a\n1\n").unwrap();
        let services = Services::builder().with(WorkDir(dir.path().into())).unwrap().build();
        let node = NodeTest::new::<CsvReader>(value!({"file_path": "in.csv"}), &services).unwrap();
        let got = node.run(value!({})).await.unwrap();
        assert_eq!(got.get("data"), Some(&value!([{"a": "1"}])));
    }
}
