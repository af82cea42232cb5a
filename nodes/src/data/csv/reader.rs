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
mod tests;
