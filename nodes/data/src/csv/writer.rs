//! `CSVWriter`: writes a list or a stream of rows to a CSV file atomically.

use std::path::PathBuf;

use kailash_core::{
    Error, Kind, Result, Text, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Role, Setup, Spec, Stage},
    ports,
};
use kailash_nodes_kit::{files::create_parent_dirs, policy::FileAccess};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    dialect::parse_delimiter,
    row_encoder::{CsvEncoder, NEW_COLUMN},
    row_format::{LineEnding, RowFormat},
    table_file::{CsvFileWriter, CsvWriteOptions, ExtraKeys},
};
use crate::{
    appending::{AppendCall, Appender, writer_body},
    blocking_rows::{BlockingHandle, FileStage, RowWriter, write_rows, writer_outputs},
    columns::ColumnsConfig,
    encoding::Encoding,
    growing_file::GrowingFile,
    static_input,
};

/// Writes a CSV file.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct CsvWriter {
    /// The columns in their order: a list of fields, or a map with an expression for each. A file without rows then has
    /// its header, too. Defaults to the keys of the rows. Without it, a result without rows is an empty file.
    columns: Option<ColumnsConfig>,
    /// How to handle keys that the first row or the existing file lacks. `add` makes them columns of all
    /// rows, including earlier ones.
    extra: ExtraKeys,
    /// Whether a file that exists stays as it is. The node then writes no rows.
    keep_existing: bool,
    /// The line ending to write.
    line_ending: LineEnding,
    /// Whether to create missing parent directories.
    create_directories: bool,
    /// Whether to append rows under the file's existing header instead of replacing the file. This cannot be set per
    /// run, because an appending node is not re-executed after a crash during the append. In a run, each
    /// append copies the file, so that it is never incomplete. Compressed files and workbooks are refused.
    append: bool,
    /// Whether text that a spreadsheet would evaluate gets a leading apostrophe, which `CSVReader` removes again: text
    /// that begins with `=` or `@`, or with a sign and then holds a call or a reference. Numbers and phone numbers are
    /// unchanged. The names of columns are protected too.
    #[serde(default = "default_for_spreadsheets")]
    for_spreadsheets: bool,
    /// Whether to write numbers with a decimal comma, as spreadsheets in many locales expect.
    decimal_comma: bool,
    /// The text encoding, such as utf-8-sig (with a byte order mark, for Excel), utf-16 or windows-1252 [default: utf-8].
    #[schemars(transform = Role::Data)]
    encoding: Option<String>,
}

fn default_for_spreadsheets() -> bool {
    true
}

ports! {
    inputs In {
        DATA as Data: required(
            Kind::List,
            "The rows: maps, whose keys are the columns, or lists.",
        ).streaming(),
        FILE_PATH as WriteFile: required(Kind::Text, "The file to write."),
        HEADERS: with_default(Kind::Bool, true, "Whether to write a header line when the rows are maps."),
        DELIMITER as Data: with_default(Kind::Text, ",", "The field delimiter."),
    }
    outputs Out {
        FILE_PATH: new(Kind::Text, "The `file_path` input, unchanged."),
        ROWS_WRITTEN: new(Kind::Int, "The number of rows written, excluding the header."),
    }
}

impl NodeType for CsvWriter {
    fn spec() -> Spec {
        Spec::new("CSVWriter", "data", "Writes rows to a CSV file.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new()
            .set("line_ending", "crlf")
            .set("create_directories", true)
            .set("for_spreadsheets", false)
            .ignored(&["columns"])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.append {
            setup.effect = Effect::Effectful;
        }
        if self.append && self.keep_existing {
            return Err(Error::invalid("config.invalid", "`append` and `keep_existing` exclude each other")
                .at("append"));
        }
        ColumnsConfig::check(self.columns.as_ref(), setup)?;
        self.encoding()?;
        static_input::validate(setup, "delimiter", parse_delimiter)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let this = self.clone();
        let stage_dir = dir.clone();
        let stage = this.clone();
        let appender = self.append.then(|| CsvAppender { writer: self.clone(), dir: dir.clone() });
        let write_all = move |mut inputs: Inputs, cx: Context| {
            let rows = inputs.list(In::DATA);
            let request = this.request(inputs, &dir);
            async move {
                let request = request?;
                let rows = rows?;
                let file_path = request.file_path.clone();
                // Copying the file for each item of a flow would take ever longer.
                if request.options.append && cx.flow_start().is_some() {
                    let in_place = request.clone();
                    let appended = rows.clone();
                    match cx.blocking(move || in_place.growing_file()?.append_once(&appended)).await {
                        Err(error) if error.code() == NEW_COLUMN => {}
                        appended => {
                            return appended.map(|()| writer_outputs(&file_path, rows.len() as u64).into());
                        }
                    }
                }
                write_rows(move || request.create(), rows, file_path, &cx).await
            }
        };
        let stage = move |inputs: Inputs, cx: &Context| {
            let request = stage.request(inputs, &stage_dir)?;
            let file_path = request.file_path.clone();
            if cx.is_behind_durable_link() && !request.keeps_existing {
                return Ok(request.growing_file()?.into_stage(file_path, !request.options.append));
            }
            Ok(Box::new(FileStage { sink: BlockingHandle::lazy(move || request.create()), file_path })
                as Box<dyn Stage>)
        };
        ColumnsConfig::apply(self.columns.as_ref(), writer_body(write_all, appender).with_stage(stage))
    }
}

struct CsvAppender {
    writer: CsvWriter,
    dir: FileAccess,
}

impl Appender for CsvAppender {
    type Encoder = CsvEncoder;

    fn call(&self, inputs: &mut Inputs) -> Result<AppendCall> {
        Ok(AppendCall::of_rows(inputs.text(In::FILE_PATH)?, inputs.list(In::DATA)?))
    }

    fn file(&self, file_path: &Text, mut inputs: Inputs) -> Result<GrowingFile<CsvEncoder>> {
        inputs.set(In::FILE_PATH, file_path.clone().into());
        self.writer.request(inputs, &self.dir)?.growing_file()
    }

    fn rewrite(&self, file_path: &Text, mut inputs: Inputs, rows: &[Value], obstacle: Error) -> Result<()> {
        if obstacle.code() != NEW_COLUMN {
            return Err(obstacle);
        }
        inputs.set(In::FILE_PATH, file_path.clone().into());
        let mut file = self.writer.request(inputs, &self.dir)?.create()?;
        rows.iter().try_for_each(|row| file.write_row(row))?;
        file.finish().map(drop)
    }
}

/// One file to write.
#[derive(Clone)]
struct CsvRequest {
    /// The path as configured.
    file_path: Text,
    path: PathBuf,
    options: CsvWriteOptions,
    columns: Vec<String>,
    keeps_existing: bool,
}

impl CsvRequest {
    /// Returns the writer, or `None` for a file that stays. Blocks.
    fn create(&self) -> Result<Option<CsvFileWriter>> {
        let is_kept = self.keeps_existing && self.path.exists();
        (!is_kept)
            .then(|| CsvFileWriter::create(&self.path, self.options)?.with_columns(&self.columns))
            .transpose()
    }

    fn growing_file(&self) -> Result<GrowingFile<CsvEncoder>> {
        if self.options.create_directories {
            create_parent_dirs(&self.path)?;
        }
        Ok(GrowingFile::new(self.path.clone(), CsvEncoder::new(self.options, &self.columns)))
    }
}

impl CsvWriter {
    fn encoding(&self) -> Result<Encoding> {
        self.encoding.as_deref().map_or(Ok(Encoding::UTF_8), str::parse)
    }

    fn request(&self, mut inputs: Inputs, dir: &FileAccess) -> Result<CsvRequest> {
        let file_path = inputs.text(In::FILE_PATH)?;
        let rows = RowFormat {
            delimiter: parse_delimiter(&inputs.text(In::DELIMITER)?)?,
            line_ending: self.line_ending,
            has_decimal_comma: self.decimal_comma,
            for_spreadsheets: self.for_spreadsheets,
        };
        let headers = inputs.bool(In::HEADERS)?.unwrap_or(true);
        let Self { append, extra, create_directories, .. } = *self;
        let options =
            CsvWriteOptions { headers, append, extra, encoding: self.encoding()?, rows, create_directories };
        let path = dir.writable(&file_path)?;
        let columns = self.columns.as_ref().map(ColumnsConfig::names).unwrap_or_default();
        Ok(CsvRequest { file_path, path, options, columns, keeps_existing: self.keep_existing })
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Map, Services, Value, testing::NodeTest, value};
    use kailash_nodes_kit::files::WorkDir;

    use super::*;
    use crate::csv::CsvReader;

    struct WriterFixture(tempfile::TempDir);

    impl WriterFixture {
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

        async fn read(&self, config: Value) -> Value {
            let reader = NodeTest::new::<CsvReader>(config, &Services::default()).unwrap();
            let path = self.0.path().join("out.csv");
            let outputs = reader.run(value!({"file_path": (path.to_str().unwrap())})).await.unwrap();
            outputs.get("data").cloned().unwrap()
        }

        fn content(&self) -> String {
            std::fs::read_to_string(self.0.path().join("out.csv")).unwrap()
        }

        fn file_count(&self) -> usize {
            std::fs::read_dir(self.0.path()).unwrap().count()
        }
    }

    #[tokio::test]
    async fn maps_use_the_columns_of_the_first_row() {
        let fixture = WriterFixture::new();
        let data = value!([{"id": 1, "name": "a,\"b\""}, {"name": "x\ny", "id": null}, {"id": true}]);
        let outputs = fixture.write(value!({}), data).await.unwrap();
        assert_eq!(Value::from(outputs), value!({"file_path": "out.csv", "rows_written": 3}));
        assert_eq!(fixture.content(), "id,name\n1,\"a,\"\"b\"\"\"\n,\"x\ny\"\ntrue,\n");
    }

    #[tokio::test]
    async fn lists_are_written_without_a_header() {
        let fixture = WriterFixture::new();
        let config = value!({"delimiter": ";", "line_ending": "crlf"});
        fixture.write(config, value!([["a", 1.5], ["b", [1, 2]]])).await.unwrap();
        assert_eq!(fixture.content(), "a;1.5\r\nb;[1,2]\r\n");
    }

    #[tokio::test]
    async fn empty_input_writes_an_empty_file() {
        let fixture = WriterFixture::new();
        let outputs = fixture.write(value!({}), value!([])).await.unwrap();
        assert_eq!(outputs.get("rows_written"), Some(&value!(0)));
        assert_eq!(fixture.content(), "");
    }

    #[tokio::test]
    async fn nan_is_an_empty_cell_and_infinity_a_word() {
        let fixture = WriterFixture::new();
        let rows = value!([{"a": (f64::NAN), "b": (f64::INFINITY), "c": (f64::NEG_INFINITY)}]);
        fixture.write(value!({}), rows).await.unwrap();
        assert_eq!(fixture.content().lines().collect::<Vec<_>>(), ["a,b,c", ",inf,-inf"]);
    }

    #[tokio::test]
    async fn invalid_row_is_reported_and_leaves_the_old_file() {
        let fixture = WriterFixture::new();
        std::fs::write(fixture.0.path().join("out.csv"), "old").unwrap();
        for (data, message) in [
            (value!([[1], [1, 2]]), "the row has 2 fields, but the first row has 1"),
            (value!([{"a": 1}, [2]]), "a row must be a map like the first row, not list"),
            (value!([{"a": 1}, {"a": [(f64::NAN)]}]), "NaN cannot be represented in JSON"),
        ] {
            let error = fixture.write(value!({}), data).await.unwrap_err();
            assert_eq!((error.code(), error.place()), ("csv.row", Some("row 2")));
            assert_eq!(error.message(), message);
        }
        let error = fixture.write(value!({}), value!([1])).await.unwrap_err();
        assert_eq!(error.place(), Some("row 1"));
        assert_eq!((fixture.content().as_str(), fixture.file_count()), ("old", 1));
    }

    #[tokio::test]
    async fn later_keys_are_added_ignored_or_rejected() {
        let fixture = WriterFixture::new();
        let data = value!([{"a": "x\ny"}, {"b": 3, "a": 2}, {"c": 4}]);
        fixture.write(value!({}), data.clone()).await.unwrap();
        assert_eq!(fixture.content(), "a,b,c\n\"x\ny\",,\n2,3,\n,,4\n");
        fixture.write(value!({"extra": "ignore"}), data.clone()).await.unwrap();
        assert_eq!(fixture.content(), "a\n\"x\ny\"\n2\n\"\"\n");
        let error = fixture.write(value!({"extra": "error"}), data).await.unwrap_err();
        assert_eq!(error.message(), "key `b` is not a column of the first row");
    }

    #[tokio::test]
    async fn rows_are_appended_under_one_header() {
        let fixture = WriterFixture::new();
        let config = value!({"append": true, "line_ending": "crlf"});
        for data in [value!([{"day": "Mo", "km": 5}]), value!([]), value!([{"km": 6}])] {
            fixture.write(config.clone(), data).await.unwrap();
        }
        assert_eq!(fixture.content(), "day,km\r\nMo,5\r\n,6\r\n");
        fixture.write(config.clone(), value!([{"day": "Tu", "rain": true}])).await.unwrap();
        assert_eq!(fixture.content(), "day,km,rain\r\nMo,5,\r\n,6,\r\nTu,,true\r\n");
        // Files from other programs: one without a final line ending, one with another delimiter.
        std::fs::write(fixture.0.path().join("out.csv"), "a,b\n1,2").unwrap();
        fixture.write(value!({"append": true}), value!([[3, 4]])).await.unwrap();
        assert_eq!(fixture.content(), "a,b\n1,2\n3,4\n");
        std::fs::write(fixture.0.path().join("out.csv"), "a;b\n1;2\n").unwrap();
        let error = fixture.write(config, value!([{"a": 3}])).await.unwrap_err();
        assert_eq!((error.code(), error.hint()), ("csv.append", Some("set `delimiter` to `;`")));
    }

    #[tokio::test]
    async fn spreadsheet_output_is_encoded_and_escapes_formulas() {
        let fixture = WriterFixture::new();
        let config = value!({
            "decimal_comma": true, "delimiter": ";", "encoding": "windows-1252",
        });
        fixture
            .write(config.clone(), value!([{"name": "=1+1", "price": (-5.5)}, {"name": "5 €"}]))
            .await
            .unwrap();
        let bytes = std::fs::read(fixture.0.path().join("out.csv")).unwrap();
        assert_eq!(bytes, b"name;price\n'=1+1;-5,5\n5 \x80;\n");
        let error = fixture.write(config, value!([{"name": "ж"}])).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("text.encoding", Some("row 1")));
    }

    #[tokio::test]
    async fn formula_is_escaped_in_the_file_and_read_back_unchanged() {
        let fixture = WriterFixture::new();
        let rows = value!([{"=name": "=1+1", "phone": "+41 79"}, {"=name": "'=2", "phone": "'none'"}]);
        fixture.write(value!({}), rows.clone()).await.unwrap();
        assert_eq!(fixture.content(), "'=name,phone\n'=1+1,+41 79\n''=2,'none'\n");

        assert_eq!(fixture.read(value!({})).await, rows);
        let plain = fixture.read(value!({"plain": true})).await;
        assert_eq!(plain.as_list().unwrap()[0], value!({"'=name": "'=1+1", "phone": "+41 79"}));
    }

    #[tokio::test]
    async fn without_for_spreadsheets_text_is_written_as_it_is() {
        let fixture = WriterFixture::new();
        for _ in 0..2 {
            let config = value!({"for_spreadsheets": false, "append": true});
            fixture.write(config, value!([{"'=a": "=1+1", "b": 2}])).await.unwrap();
        }
        assert_eq!(fixture.content(), "'=a,b\n=1+1,2\n=1+1,2\n");
    }

    #[tokio::test]
    async fn stream_and_list_write_the_same_file() {
        let fixture = WriterFixture::new();
        let rows: Vec<Value> = (0..3000).map(|i| value!({"id": i, "name": (format!("n{i}"))})).collect();
        fixture.write(value!({}), Value::list(rows.clone())).await.unwrap();
        let expected = fixture.content();
        let batches = rows.chunks(700).map(<[Value]>::to_vec).collect();
        let inputs = value!({"file_path": "out.csv"});
        let streamed = fixture.node(value!({})).stream(inputs, batches).await.unwrap();
        assert_eq!(streamed.outputs.get("rows_written"), Some(&value!(3000)));
        assert_eq!(fixture.content(), expected);
    }

    #[tokio::test]
    async fn failed_stream_leaves_no_file() {
        let fixture = WriterFixture::new();
        let batches = vec![vec![value!({"a": 1})], vec![value!({"b": 1})]];
        let error =
            fixture.node(value!({"extra": "error"})).stream(value!({"file_path": "out.csv"}), batches).await;
        assert_eq!(error.unwrap_err().code(), "csv.row");
        assert_eq!(fixture.file_count(), 0);
    }
}
