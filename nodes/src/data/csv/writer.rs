//! `CSVWriter`: a list or a stream of rows to a CSV file that appears whole or not at all.

use std::path::PathBuf;

use kailash_core::{
    Kind, Result, Text,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Output, Setup, Spec, Stage},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    dialect::delimiter,
    row_text::{LineEnding, RowFormat},
    table_file::{Extra, Options, TableFile},
};
use crate::data::{
    early,
    encoding::Encoding,
    stream::{FileStage, Held, write_whole},
};
use crate::policy::FileAccess;

/// Writes a CSV file.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(in crate::data) struct CsvWriter {
    /// What happens to keys of later rows that the first row doesn't have.
    extra: Extra,
    /// How lines end.
    line_ending: LineEnding,
    /// Whether directories on the way to the file are made if they are not there.
    create_directories: bool,
    /// Whether rows go behind those of the file, under its header; otherwise the file is replaced as a whole. It cannot be
    /// set at a run: a node that appends is not repeated after a crash amid it.
    append: bool,
    /// Whether text that a spreadsheet would take for a formula, such as `=1+1`, gets an apostrophe before it. Numbers
    /// such as -5 stay numbers.
    for_spreadsheets: bool,
    /// Whether numbers get a decimal comma, as spreadsheets of many countries want it.
    decimal_comma: bool,
    /// The text encoding, such as utf-8-sig (with a byte order mark, for Excel), utf-16 or windows-1252 [default: utf-8].
    encoding: Option<String>,
}

const DATA: usize = 0;
const FILE_PATH: usize = 1;
const HEADERS: usize = 2;
const DELIMITER: usize = 3;

impl NodeType for CsvWriter {
    fn spec() -> Spec {
        Spec::new("CSVWriter", "data", "Writes rows to a CSV file.")
            .inputs([
                Input::required("data", Kind::List, "The rows: maps, whose keys are the columns, or lists.")
                    .streaming(),
                Input::required("file_path", Kind::Text, "The file to write."),
                Input::with_default(
                    "headers",
                    Kind::Bool,
                    true,
                    "Whether the first line names the columns of maps.",
                ),
                Input::with_default("delimiter", Kind::Text, ",", "The character between two fields."),
            ])
            .outputs([
                Output::new("file_path", Kind::Text, "The path as it was given."),
                Output::new("rows_written", Kind::Int, "How many rows were written, without the header."),
            ])
            .effect(Effect::Idempotent)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("line_ending", "crlf").set("create_directories", true)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.append {
            setup.effect = Effect::Effectful;
        }
        self.encoding()?;
        early::check(setup, "delimiter", delimiter)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let (dir, this, encoding) = (FileAccess::of(cx), self.clone(), self.encoding()?);
        let (stage_dir, stage) = (dir.clone(), this.clone());
        let whole = move |mut inputs: Inputs, cx: Context| {
            let rows = inputs.list(DATA);
            let request = this.request(inputs, &dir, encoding);
            async move {
                let (file_path, path, options) = request?;
                write_whole(move || TableFile::create(&path, options), rows?, file_path, &cx).await
            }
        };
        let stage = move |inputs: Inputs, _: &Context| {
            let (file_path, path, options) = stage.request(inputs, &stage_dir, encoding)?;
            let sink = Held::closed(move || TableFile::create(&path, options));
            Ok(Box::new(FileStage { sink, file_path }) as Box<dyn Stage>)
        };
        Ok(Body::future(whole).with_stage(stage))
    }
}

impl CsvWriter {
    fn encoding(&self) -> Result<Encoding> {
        self.encoding.as_deref().map_or(Ok(Encoding::UTF_8), str::parse)
    }

    fn request(
        &self,
        mut inputs: Inputs,
        dir: &FileAccess,
        encoding: Encoding,
    ) -> Result<(Text, PathBuf, Options)> {
        let file_path = inputs.text(FILE_PATH)?;
        let rows = RowFormat {
            delimiter: delimiter(&inputs.text(DELIMITER)?)?,
            line_ending: self.line_ending,
            has_decimal_comma: self.decimal_comma,
            for_spreadsheets: self.for_spreadsheets,
        };
        let headers = inputs.bool(HEADERS)?.unwrap_or(true);
        let Self { append, extra, create_directories, .. } = *self;
        let options = Options { headers, append, extra, encoding, rows, create_directories };
        let path = dir.writable(&file_path)?;
        Ok((file_path, path, options))
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Map, Services, Value, testing::NodeTest, value};

    use super::*;
    use crate::data::WorkDir;

    struct Bench(tempfile::TempDir);

    impl Bench {
        fn new() -> Self {
            Self(tempfile::tempdir().unwrap())
        }

        fn node(&self, config: Value) -> NodeTest {
            let services = Services::builder().with(WorkDir(self.0.path().into())).unwrap().build();
            NodeTest::new::<CsvWriter>(config, &services).unwrap()
        }

        async fn write(&self, config: Value, data: Value) -> Result<Map> {
            self.node(config).run(value!({"file_path": "out.csv", "data": data})).await
        }

        fn content(&self) -> String {
            std::fs::read_to_string(self.0.path().join("out.csv")).unwrap()
        }

        fn files(&self) -> usize {
            std::fs::read_dir(self.0.path()).unwrap().count()
        }
    }

    #[tokio::test]
    async fn maps_are_written_under_the_columns_of_the_first() {
        let bench = Bench::new();
        let data = value!([{"id": 1, "name": "a,\"b\""}, {"name": "x\ny", "id": null}, {"id": true}]);
        let got = bench.write(value!({}), data).await.unwrap();
        assert_eq!(Value::from(got), value!({"file_path": "out.csv", "rows_written": 3}));
        assert_eq!(bench.content(), "id,name\n1,\"a,\"\"b\"\"\"\n,\"x\ny\"\ntrue,\n");
    }

    #[tokio::test]
    async fn lists_are_written_without_a_header() {
        let bench = Bench::new();
        let config = value!({"delimiter": ";", "line_ending": "crlf"});
        bench.write(config, value!([["a", 1.5], ["b", [1, 2]]])).await.unwrap();
        assert_eq!(bench.content(), "a;1.5\r\nb;[1,2]\r\n");
    }

    #[tokio::test]
    async fn no_rows_make_an_empty_file() {
        let bench = Bench::new();
        let got = bench.write(value!({}), value!([])).await.unwrap();
        assert_eq!(got.get("rows_written"), Some(&value!(0)));
        assert_eq!(bench.content(), "");
    }

    #[tokio::test]
    async fn a_row_that_does_not_fit_is_named_and_leaves_the_old_file() {
        let bench = Bench::new();
        std::fs::write(bench.0.path().join("out.csv"), "old").unwrap();
        for (data, message) in [
            (value!([[1], [1, 2]]), "the row has 2 fields, the first row 1"),
            (value!([{"a": 1}, [2]]), "a row is a map as the first here, not list"),
            (value!([{"a": 1}, {"a": (f64::NAN)}]), "NaN has no form in JSON"),
        ] {
            let error = bench.write(value!({}), data).await.unwrap_err();
            assert_eq!((error.code(), error.place()), ("csv.row", Some("row 2")));
            assert_eq!(error.message(), message);
        }
        let error = bench.write(value!({}), value!([1])).await.unwrap_err();
        assert_eq!(error.place(), Some("row 1"));
        assert_eq!((bench.content().as_str(), bench.files()), ("old", 1));
    }

    #[tokio::test]
    async fn keys_that_come_late_become_columns_unless_they_are_left_out_or_refused() {
        let bench = Bench::new();
        let data = value!([{"a": "x\ny"}, {"b": 3, "a": 2}, {"c": 4}]);
        bench.write(value!({}), data.clone()).await.unwrap();
        assert_eq!(bench.content(), "a,b,c\n\"x\ny\",,\n2,3,\n,,4\n");
        bench.write(value!({"extra": "ignore"}), data.clone()).await.unwrap();
        assert_eq!(bench.content(), "a\n\"x\ny\"\n2\n\"\"\n");
        let error = bench.write(value!({"extra": "error"}), data).await.unwrap_err();
        assert_eq!(error.message(), "key `b` is no column of the first row");
    }

    #[tokio::test]
    async fn rows_are_appended_under_one_header() {
        let bench = Bench::new();
        let config = value!({"append": true, "line_ending": "crlf"});
        for data in [value!([{"day": "Mo", "km": 5}]), value!([]), value!([{"km": 6}])] {
            bench.write(config.clone(), data).await.unwrap();
        }
        assert_eq!(bench.content(), "day,km\r\nMo,5\r\n,6\r\n");
        bench.write(config.clone(), value!([{"day": "Tu", "rain": true}])).await.unwrap();
        assert_eq!(bench.content(), "day,km,rain\r\nMo,5,\r\n,6,\r\nTu,,true\r\n");
        // A file from another program: without its last line end, or with another delimiter.
        std::fs::write(bench.0.path().join("out.csv"), "a,b\n1,2").unwrap();
        bench.write(value!({"append": true}), value!([[3, 4]])).await.unwrap();
        assert_eq!(bench.content(), "a,b\n1,2\n3,4\n");
        std::fs::write(bench.0.path().join("out.csv"), "a;b\n1;2\n").unwrap();
        let error = bench.write(config, value!([{"a": 3}])).await.unwrap_err();
        assert_eq!((error.code(), error.hint()), ("csv.append", Some("set `delimiter` to `;`")));
    }

    #[tokio::test]
    async fn a_file_for_a_spreadsheet_has_its_encoding_and_no_formulas() {
        let bench = Bench::new();
        let config = value!({
            "for_spreadsheets": true, "decimal_comma": true, "delimiter": ";", "encoding": "windows-1252",
        });
        bench
            .write(config.clone(), value!([{"name": "=1+1", "price": (-5.5)}, {"name": "5 €"}]))
            .await
            .unwrap();
        let bytes = std::fs::read(bench.0.path().join("out.csv")).unwrap();
        assert_eq!(bytes, b"name;price\n'=1+1;-5,5\n5 \x80;\n");
        let error = bench.write(config, value!([{"name": "ж"}])).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("text.encoding", Some("row 1")));
    }

    #[tokio::test]
    async fn a_stream_writes_the_same_file_as_the_whole() {
        let bench = Bench::new();
        let rows: Vec<Value> = (0..3000).map(|i| value!({"id": i, "name": (format!("n{i}"))})).collect();
        bench.write(value!({}), Value::list(rows.clone())).await.unwrap();
        let whole = bench.content();
        let batches = rows.chunks(700).map(<[Value]>::to_vec).collect();
        let given = value!({"file_path": "out.csv"});
        let got = bench.node(value!({})).stream(given, batches).await.unwrap();
        assert_eq!(got.outputs.get("rows_written"), Some(&value!(3000)));
        assert_eq!(bench.content(), whole);
    }

    #[tokio::test]
    async fn a_stream_that_fails_leaves_nothing() {
        let bench = Bench::new();
        let batches = vec![vec![value!({"a": 1})], vec![value!({"b": 1})]];
        let error =
            bench.node(value!({"extra": "error"})).stream(value!({"file_path": "out.csv"}), batches).await;
        assert_eq!(error.unwrap_err().code(), "csv.row");
        assert_eq!(bench.files(), 0);
    }
}
