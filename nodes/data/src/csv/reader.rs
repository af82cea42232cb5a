//! `CSVReader`: reads a CSV file as a list or a stream of rows.

use std::{collections::BTreeMap, num::NonZeroUsize, path::PathBuf};

use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Retry, Text, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{
    files::{self, DEFAULT_MAX_BYTES},
    policy::FileAccess,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    dialect::parse_delimiter,
    rows::{TableRowReader, min_bytes},
};
use crate::{
    blocking_rows::RowReader,
    encoding::Encoding,
    invalid_line::SkipPolicy,
    rotation::{FileSegment, SourceSettings, whole_form},
    static_input,
    table::{ColumnType, DateFormat, FormerHeader, Inference, LaterHeaders, RepeatedHour, TableSettings},
};

/// Reads a table from CSV or other delimited text, optionally compressed (`.gz`, `.zst`), or from a sheet of an
/// `.xlsx`, `.ods` or `.xls` workbook.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct CsvReader {
    /// Whether to convert columns of numbers and booleans to typed values, and empty cells to null. Otherwise every
    /// cell is text. Inference uses all cells of a column, or the first 10,000 rows over a stream connection.
    /// A later cell that does not fit is an error. Text that only looks like a number stays text: `01067`,
    /// `1E5` among codes, 22 digits, `3.10` in a column named like `version`, and `12E3` in one named like
    /// `id`.
    infer_types: bool,
    /// Column types by name, such as `{ zip: text, price: number }`: text, integer, number, boolean or time.
    types: BTreeMap<String, ColumnType>,
    /// The sheet to read from a workbook. Defaults to the first visible sheet that contains a table.
    /// A cover sheet of one or two lines of text is skipped.
    #[schemars(transform = Role::Data)]
    sheet: Option<String>,
    /// The decimal separator of typed numbers: `.` or `,`. Detected if not set.
    #[schemars(transform = Role::Data)]
    decimal: Option<char>,
    /// The thousands separator of typed numbers: `,`, `.`, a space or `'`. Detected if not set. Detection
    /// accepts one beside decimals, and in a column of three or more numbers unless all are grouped alike, as
    /// codes and addresses are.
    #[schemars(transform = Role::Data)]
    thousands: Option<char>,
    /// The date format of `time` columns. Detected if not set.
    dates: Option<DateFormat>,
    /// The zone of the values without an offset in `time` columns, such as `Europe/Vienna` or `+01:00`. Defaults to UTC.
    /// Use an offset for a clock that ignores summer time. With `infer_types` and no `time` in `types`, it
    /// gives that type to the columns with both a date and a time of day. A column of zones is ignored with a
    /// warning, and ambiguous abbreviations such as `CST` are refused.
    #[schemars(transform = Role::Data)]
    timezone: Option<String>,
    /// Which pass of the repeated hour at the end of summer time is meant, where the order of the rows does not show it.
    /// Without it, such a row fails. Finding the order, oldest or newest first, reads the file once more, so
    /// a pipe needs this setting. A time in the skipped hour of spring always fails.
    repeated_hour: Option<RepeatedHour>,
    /// The number of rows of the header, including group names and units. Detected if not set. Detection
    /// warns of a header that looks like data or follows pairs such as `Serial,12345`, and of a row that may
    /// hold unknown units. A stream from a pipe may need this setting.
    header_rows: Option<NonZeroUsize>,
    /// The number of lines to skip above the table. Detected if not set. Detection skips the station line of
    /// TOA5, the annotations of InfluxDB and, with `headers`, titles that an empty line, a `#` or the columns
    /// below set apart. Group names above a complete header may be taken for a title; 0 prevents that.
    skip_lines: Option<u64>,
    /// Whether to read the file like Python's `csv` module: no format detection and no trimming of spaces. Extra cells
    /// are dropped, a row has no value for a missing cell, and an apostrophe before a formula stays.
    plain: bool,
    /// Whether to skip a damaged line with a warning. Otherwise it fails a run, and a flow applies `flow.on_error`.
    skip_invalid: bool,
    /// Whether to leave a last line without a line break for later, because the file is still being written.
    skip_incomplete: bool,
    /// Whether a flow waits for new lines at the end, and follows the file through rotations. `file_path` may then be a
    /// glob, such as `logs/*.csv`.
    follow: bool,
    /// With `follow`, the field that gets the name of each row's file.
    #[schemars(transform = Role::Data)]
    file_field: Option<String>,
    /// The maximum file size in bytes, unless the rows are sent over a stream connection. It also limits the
    /// decompressed size of a compressed file, which is 64 MiB if not set. By default, the rows may take 256
    /// MiB of memory. A sheet is held in memory as text, up to the decompressed limit, or 256 MiB over a
    /// stream connection. Its workbook may unpack to eight times that, and its shared strings and its styles
    /// may each take as much memory.
    #[schemars(with = "u64", default = "default_max_bytes")]
    max_bytes: Option<u64>,
}

fn default_max_bytes() -> u64 {
    DEFAULT_MAX_BYTES
}

/// Default limit on the decompressed size of a file that is read at once: 64 MiB. The compressed size does not predict
/// the table size. Rows need about four times the memory of their text, which equals [`DEFAULT_MAX_BYTES`].
const DEFAULT_MAX_DECOMPRESSED_BYTES: u64 = 64 << 20;
const MEMORY_PER_BYTE: u64 = DEFAULT_MAX_BYTES / DEFAULT_MAX_DECOMPRESSED_BYTES;

ports! {
    inputs In {
        FILE_PATH as ReadFile: required(Kind::Text, "The file to read."),
        HEADERS: with_default(
            Kind::Bool,
            true,
            "Whether the first line names the columns. If so, each row is a map, otherwise a list.",
        ),
        DELIMITER as Data: optional(Kind::Text, "The field delimiter. Detected if not set."),
        ENCODING as Data: optional(
            Kind::Text,
            "The text encoding, such as utf-8, utf-16 or windows-1252. Detected if not set.",
        ),
        INDEX_COLUMN as Data: optional(
            Kind::Text,
            "The column whose text is the key of `data_indexed`. Requires headers.",
        ),
    }
    outputs Out {
        DATA: new(
            Kind::List,
            "The rows: maps from column name to text, or lists of text without headers.",
        ).streaming(),
        DATA_INDEXED: new(
            Kind::Map,
            "The rows keyed by `index_column`, if that is set. Not available over stream connections.",
        ),
        FORMAT: new(
            Kind::Text,
            "Detected format details that differ from the defaults, such as the encoding. Not available over stream connections.",
        ),
    }
}

impl NodeType for CsvReader {
    fn spec() -> Spec {
        Spec::new("CSVReader", "data", "Reads the rows of a CSV file or a workbook sheet.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("plain", true)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        static_input::validate(setup, "delimiter", parse_delimiter)?;
        static_input::validate(setup, "encoding", str::parse::<Encoding>)?;
        SourceSettings::check(self.follow, self.file_field.as_deref())?;
        self.settings().check()
    }

    fn always_emits(&self, output: &str) -> bool {
        output == "data"
    }

    fn is_endless(&self) -> bool {
        self.follow
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let settings = self.settings();
        let max_bytes = self.max_bytes.unwrap_or(DEFAULT_MAX_BYTES);
        let skip = SkipPolicy { invalid: self.skip_invalid, incomplete: self.skip_incomplete };
        let source_settings = SourceSettings {
            access: dir.clone(),
            port: 0,
            skip,
            follow: self.follow,
            file_field: self.file_field.as_deref().map(Into::into),
        };
        let stream_settings = settings.clone();
        let read_all = move |inputs: Inputs, cx: Context| {
            let request = CsvReadRequest::new(inputs, &dir, settings.clone());
            async move {
                let request = request?;
                let task_cx = cx.clone();
                cx.blocking(move || request.read(max_bytes, skip, &task_cx)).await
            }
        };
        let source = move |inputs: Inputs, cx: &Context| {
            let CsvReadRequest { file_path, path, mut settings, index } =
                CsvReadRequest::new(inputs, &source_settings.access, stream_settings.clone())?;
            if index.is_some() {
                return Err(Error::invalid(
                    "csv.index_stream",
                    "`data_indexed` holds all rows and cannot be built while `data` is streamed",
                )
                .with_hint("remove `index_column`"));
            }
            settings.is_stream = true;
            settings.max_bytes = u64::MAX;
            let encoding = settings.encoding.as_deref().map(str::parse).transpose()?;
            let reader_cx = cx.clone();
            let open = move |file: &FileSegment| {
                let settings = TableSettings {
                    skip_incomplete: skip.incomplete && file.may_end_early(),
                    has_position: file.inode.is_some(),
                    growth: file.growth.clone(),
                    has_cr_endings: file.has_cr_endings,
                    ..settings.clone()
                };
                let rows = TableRowReader::open(&file.path, settings, &file.former_header, &reader_cx)?;
                if !file.is_reopened {
                    rows.report_format(&file.path);
                }
                Ok(rows)
            };
            source_settings.open(&file_path, path.display().to_string(), encoding, cx, open)
        };
        Ok(whole_form(self.follow, read_all).with_source(source))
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
            timezone: self.timezone.clone(),
            repeated_hour: self.repeated_hour,
            header_rows: self.header_rows,
            skip_lines: self.skip_lines,
            is_plain: self.plain,
            // The node decides on each invalid row once it has passed on the rows above.
            skip_invalid: true,
            skip_incomplete: self.skip_incomplete,
            accepts_empty: true,
            later_headers: if self.follow { LaterHeaders::Anywhere } else { LaterHeaders::AmongValues },
            max_bytes: self.max_bytes.unwrap_or(DEFAULT_MAX_DECOMPRESSED_BYTES),
            ..TableSettings::default()
        }
    }
}

/// The inputs of one execution.
struct CsvReadRequest {
    /// The path as configured.
    file_path: Text,
    path: PathBuf,
    settings: TableSettings,
    index: Option<String>,
}

impl CsvReadRequest {
    fn new(mut inputs: Inputs, dir: &FileAccess, mut settings: TableSettings) -> Result<Self> {
        let file_path = inputs.text(In::FILE_PATH)?;
        let path = dir.readable(&file_path)?;
        let mut text = |input: usize| match inputs.get(input) {
            None | Some(Value::Null) => Ok(None),
            Some(_) => inputs.text(input).map(|text| Some(text.as_str().to_owned())),
        };
        let index = text(In::INDEX_COLUMN)?;
        settings.delimiter =
            text(In::DELIMITER)?.map(|text| parse_delimiter(&text)).transpose()?.map(char::from);
        settings.encoding = text(In::ENCODING)?;
        settings.headers = inputs.bool(In::HEADERS)?.unwrap_or(true);
        settings.check()?;
        Ok(Self { file_path, path, settings, index })
    }

    fn read(self, max_bytes: u64, skip: SkipPolicy, cx: &Context) -> Result<Outcome> {
        files::open_bounded(&self.path, max_bytes)?;
        let path = self.path.clone();
        let decompressed_limit = self.settings.max_bytes;
        self.read_rows(skip, cx).map_err(|error| match error.code() {
            "file.too_large" => {
                let message = format!(
                    "{} is compressed, and its table exceeds `max_bytes` ({decompressed_limit})",
                    path.display()
                );
                Error::new(ErrorKind::Limit, "file.too_large", message)
                    .with_retry(Retry::Never)
                    .with_hint("connect `data` as a stream, or raise `max_bytes`")
            }
            _ => error,
        })
    }

    fn read_rows(self, skip: SkipPolicy, cx: &Context) -> Result<Outcome> {
        // A pipe can be read only once.
        let is_compressed = self.path.is_file() && files::is_compressed(&self.path)?;
        let memory = self.settings.max_bytes.saturating_mul(MEMORY_PER_BYTE);
        let mut rows = TableRowReader::open(&self.path, self.settings, &FormerHeader::Unused, cx)?;
        rows.report_format(&self.path);
        if is_compressed {
            rows = rows.with_memory_limit(memory);
        }
        let format = rows.format().to_string();
        let (data, indexed) = match self.index {
            None => (rows.read_all(skip, cx)?, None),
            Some(index) => {
                read_indexed(rows, &index, skip, cx).map(|(data, indexed)| (data, Some(indexed)))?
            }
        };
        let mut outputs = Outputs::none(Out::LEN);
        outputs.set(Out::DATA, data);
        if let Some(indexed) = indexed {
            outputs.set(Out::DATA_INDEXED, indexed);
        }
        if !format.is_empty() {
            outputs.set(Out::FORMAT, format);
        }
        Ok(outputs.into())
    }
}

fn read_indexed(
    mut rows: TableRowReader,
    index: &str,
    skip: SkipPolicy,
    cx: &Context,
) -> Result<(Vec<Value>, Map)> {
    rows.column(index)?;
    let mut data = Vec::new();
    let mut indexed = Map::new();
    let mut bytes = 0;
    while let Some(row) = rows.next_valid_row(skip, cx)? {
        bytes += min_bytes(&row);
        cx.check_value_bytes("the rows", bytes)?;
        // A later header may move the column.
        let key = rows.cell(rows.column(index)?);
        if indexed.insert(&key, row.clone()).is_some() {
            let message = format!("duplicate key `{key}` in index column `{index}`");
            return Err(rows.locate(Error::invalid("csv.index", message)));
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
