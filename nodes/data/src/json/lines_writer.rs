//! `JSONLinesWriter`: writes a list or a stream of values to a file, one JSON value per line.

use std::{
    io::Write,
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, Kind, Result, Text, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Setup, Spec, Stage},
    ports,
};
use kailash_nodes_kit::{atomic::AtomicFile, policy::FileAccess};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{writer::serialize_error, written_form};
use crate::{
    appending::{AppendCall, Appender, writer_body},
    blocking_rows::{BlockingHandle, FileStage, RowWriter, write_rows, writer_outputs},
    columns::ColumnsConfig,
    growing_file::{GrowingFile, RowEncoder},
};

/// Writes a JSON Lines file.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct JsonLinesWriter {
    /// The keys of each line in their order: a list of fields, or a map with an expression for each.
    columns: Option<ColumnsConfig>,
    /// Whether to append to the file in place instead of replacing it.
    append: bool,
    /// Whether numeric arrays are written as nested lists. Otherwise they are packed in base64, with their type.
    arrays_as_lists: bool,
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The values, one per line.").streaming(),
        FILE_PATH as WriteFile: required(
            Kind::Text,
            "The file to write. It is replaced atomically, unless it grows.",
        ),
    }
    outputs Out {
        FILE_PATH: new(Kind::Text, "The `file_path` input, unchanged."),
        ROWS_WRITTEN: new(Kind::Int, "The number of lines written."),
    }
}

impl NodeType for JsonLinesWriter {
    fn spec() -> Spec {
        Spec::new("JSONLinesWriter", "data", "Writes values to a file, one JSON value per line.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.append {
            setup.effect = Effect::Effectful;
        }
        ColumnsConfig::check(self.columns.as_ref(), setup)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let append = self.append;
        let encoder = JsonEncoder { arrays_as_lists: self.arrays_as_lists };
        let dir = FileAccess::of(cx);
        let stage_dir = dir.clone();
        let appender = append.then(|| JsonAppender(dir.clone(), encoder));
        let write_all = move |mut inputs: Inputs, cx: Context| {
            let dir = dir.clone();
            async move {
                let rows = inputs.list(In::DATA)?;
                let file_path = inputs.text(In::FILE_PATH)?;
                let path = dir.writable(&file_path)?;
                if append {
                    let count = rows.len() as u64;
                    cx.blocking(move || GrowingFile::new(path, encoder).append_once(&rows)).await?;
                    return Ok(writer_outputs(&file_path, count).into());
                }
                write_rows(move || JsonRowWriter::create(&path, encoder), rows, file_path, &cx).await
            }
        };
        let stage = move |mut inputs: Inputs, cx: &Context| {
            let file_path = inputs.text(In::FILE_PATH)?;
            let path = stage_dir.writable(&file_path)?;
            if append || cx.is_behind_durable_link() {
                return Ok(GrowingFile::new(path, encoder).into_stage(file_path, !append));
            }
            let sink = BlockingHandle::lazy(move || JsonRowWriter::create(&path, encoder));
            Ok(Box::new(FileStage { sink, file_path }) as Box<dyn Stage>)
        };
        ColumnsConfig::apply(self.columns.as_ref(), writer_body(write_all, appender).with_stage(stage))
    }
}

struct JsonAppender(FileAccess, JsonEncoder);

impl Appender for JsonAppender {
    type Encoder = JsonEncoder;

    fn call(&self, inputs: &mut Inputs) -> Result<AppendCall> {
        Ok(AppendCall::of_rows(inputs.text(In::FILE_PATH)?, inputs.list(In::DATA)?))
    }

    fn file(&self, file_path: &Text, _: Inputs) -> Result<GrowingFile<JsonEncoder>> {
        Ok(GrowingFile::new(self.0.writable(file_path)?, self.1))
    }
}

#[derive(Clone, Copy)]
struct JsonEncoder {
    arrays_as_lists: bool,
}

impl RowEncoder for JsonEncoder {
    fn start(&mut self, _: &Path, _: Option<&Value>, _: bool) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }

    fn encode(&mut self, row: &Value) -> Result<Vec<u8>> {
        Ok((written_form(row, self.arrays_as_lists).to_json()? + "\n").into_bytes())
    }

    fn line_end(&self) -> Vec<u8> {
        b"\n".to_vec()
    }
}

struct JsonRowWriter {
    file: AtomicFile,
    path: PathBuf,
    rows: u64,
    encoder: JsonEncoder,
}

impl JsonRowWriter {
    fn create(path: &Path, encoder: JsonEncoder) -> Result<Self> {
        Ok(Self { file: AtomicFile::create(path)?, path: path.to_owned(), rows: 0, encoder })
    }
}

impl RowWriter for JsonRowWriter {
    fn write_row(&mut self, row: &Value) -> Result<()> {
        self.rows += 1;
        serde_json::to_writer(&mut self.file, &*written_form(row, self.encoder.arrays_as_lists))
            .map_err(|error| serialize_error(&self.path, error).at(format!("row {}", self.rows)))?;
        self.file.write_all(b"\n").map_err(|error| Error::io(&self.path, error))
    }

    fn finish(self) -> Result<u64> {
        self.file.commit().map(|()| self.rows)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};
    use kailash_nodes_kit::files::WorkDir;

    use super::*;

    fn node(dir: &Path) -> NodeTest {
        let services = Services::builder().with(WorkDir(dir.into())).unwrap().build();
        NodeTest::new::<JsonLinesWriter>(value!({"file_path": "out.jsonl"}), &services).unwrap()
    }

    #[tokio::test]
    async fn values_are_written_one_per_line_from_a_list_or_stream() {
        let dir = tempfile::tempdir().unwrap();
        let rows = vec![value!({"a": "x\ny"}), value!([1]), value!(null)];
        let content = || std::fs::read_to_string(dir.path().join("out.jsonl")).unwrap();
        let outputs = node(dir.path()).run(value!({"data": (rows.clone())})).await.unwrap();
        assert_eq!(Value::from(outputs), value!({"file_path": "out.jsonl", "rows_written": 3}));
        assert_eq!(content(), "{\"a\":\"x\\ny\"}\n[1]\nnull\n");
        let batches = rows.into_iter().map(|row| vec![row]).collect();
        let streamed = node(dir.path()).stream(value!({}), batches).await.unwrap();
        assert_eq!(streamed.outputs.get("rows_written"), Some(&value!(3)));
        assert_eq!(content(), "{\"a\":\"x\\ny\"}\n[1]\nnull\n");
    }

    #[tokio::test]
    async fn unserializable_value_reports_its_row_and_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let batches = vec![vec![value!(1)], vec![value!(f64::INFINITY)]];
        let error = node(dir.path()).stream(value!({}), batches).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("json.value", Some("row 2")));
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
