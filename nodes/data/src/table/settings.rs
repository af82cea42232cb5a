//! User settings for reading a table. All are optional.

use std::num::NonZeroUsize;

use jiff::tz::TimeZone;
use kailash_core::{Error, Result, Text, time_text::parse_zone};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    header_change::LaterHeaders, number::NumberFormat, repeated_hour::RepeatedHour, time::DateFormat,
};
use crate::{encoding::Encoding, growth::Growth};

/// The type of a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ColumnType {
    /// Text, exactly as in the file.
    #[default]
    #[serde(alias = "string", alias = "str")]
    Text,
    /// Integers.
    #[serde(alias = "int")]
    Integer,
    /// Numbers.
    #[serde(alias = "float", alias = "decimal")]
    Number,
    /// `true` and `false`.
    #[serde(alias = "bool")]
    Boolean,
    /// Dates and timestamps.
    #[serde(alias = "date", alias = "datetime", alias = "timestamp")]
    Time,
}

/// Type inference for the columns that `types` does not list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Inference {
    /// No inference: all columns are text.
    #[default]
    Off,
    /// Infer numbers and booleans.
    Values,
    /// All columns remain text, but [`Column::usual_type`](super::Column::usual_type) returns the type of most of their
    /// cells.
    Series,
}

/// Settings for reading a table. Unset options are detected.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TableSettings {
    /// Whether the first row names the columns.
    pub headers: bool,
    /// The sheet to read from a workbook. Defaults to the first visible sheet that contains a table.
    pub sheet: Option<String>,
    /// The field delimiter.
    pub delimiter: Option<char>,
    /// The encoding, by its WHATWG name, such as `utf-8` or `windows-1252`.
    pub encoding: Option<String>,
    /// The decimal separator: `.` or `,`.
    pub decimal: Option<char>,
    /// The thousands separator: `,`, `.`, a space or `'`.
    pub thousands: Option<char>,
    /// The format of dates and timestamps.
    pub dates: Option<DateFormat>,
    /// The zone of times without an offset, such as `Europe/Vienna` or `+01:00`. Defaults to UTC.
    pub timezone: Option<String>,
    /// The pass of a repeated hour, where the order of the rows does not show it.
    pub repeated_hour: Option<RepeatedHour>,
    /// The number of rows of the header, including group names and units.
    pub header_rows: Option<NonZeroUsize>,
    /// The number of lines to skip above the table.
    pub skip_lines: Option<u64>,
    /// Whether to read the table like Python's `csv` module: no format detection and no trimming of spaces. Extra cells
    /// are dropped, and a row has no value for a missing cell.
    pub is_plain: bool,
    /// Column types by name.
    pub types: Vec<(String, ColumnType)>,
    /// Type inference for the other columns.
    pub inference: Inference,
    /// Whether to infer types from the first 10,000 rows, so that the file is read once. Otherwise inference uses all
    /// rows, and the file is read twice.
    pub is_stream: bool,
    /// The maximum decompressed size of a compressed file, in bytes.
    pub max_bytes: u64,
    /// Whether reading continues after a damaged row. [`Table::take_skipped`](super::Table::take_skipped) returns its
    /// error.
    pub skip_invalid: bool,
    /// Whether a last row without a line break is skipped in the same way, even if it looks complete.
    pub skip_incomplete: bool,
    /// Whether an apostrophe before a formula is an [escape](crate::formula), unless the table is plain or a sheet.
    pub(crate) has_escapes: bool,
    /// Whether the text was converted from a workbook sheet.
    pub(crate) is_sheet: bool,
    /// The index and the last line of each column of that sheet.
    pub(crate) last_lines: Vec<(usize, u64)>,
    /// Whether a file without a header is a table without columns.
    pub(crate) accepts_empty: bool,
    /// Whether a flow stores its position in the table.
    pub(crate) has_position: bool,
    /// Set if the file is followed while it grows.
    pub(crate) growth: Option<Growth>,
    /// Whether a CR ends a row of a growing file at once, because no LF is expected after it.
    pub(crate) has_cr_endings: bool,
    /// Where a row is taken for another header. Batches end there, until `Table::adopt_next_header` is called.
    pub(crate) later_headers: LaterHeaders,
    /// The names of the columns, if the file has lost its header.
    pub(crate) former_names: Option<Vec<Text>>,
}

impl Default for TableSettings {
    fn default() -> Self {
        Self {
            headers: true,
            sheet: None,
            delimiter: None,
            encoding: None,
            decimal: None,
            thousands: None,
            dates: None,
            timezone: None,
            repeated_hour: None,
            header_rows: None,
            skip_lines: None,
            is_plain: false,
            types: Vec::new(),
            inference: Inference::Off,
            is_stream: false,
            max_bytes: u64::MAX,
            skip_invalid: false,
            skip_incomplete: false,
            has_escapes: true,
            is_sheet: false,
            last_lines: Vec::new(),
            accepts_empty: false,
            has_position: false,
            growth: None,
            has_cr_endings: false,
            later_headers: LaterHeaders::Never,
            former_names: None,
        }
    }
}

impl TableSettings {
    /// Validates the settings without opening a file.
    ///
    /// # Errors
    /// Kind `Invalid` for an unknown encoding or time zone, or an invalid delimiter or separator.
    pub fn check(&self) -> Result<()> {
        self.delimiter_byte()?;
        self.declared_encoding()?;
        if self.zone()?.is_some() && !self.has_times() {
            return Err(unused_zone());
        }
        NumberFormat::check(self.decimal, self.thousands)
    }

    /// Returns whether timestamps must be detected.
    pub(super) fn has_times(&self) -> bool {
        self.inference == Inference::Series || self.infers_times() || self.declares_times()
    }

    /// Returns whether inference selects the columns to which `timezone` applies.
    pub(super) fn infers_times(&self) -> bool {
        self.inference == Inference::Values && self.timezone.is_some() && !self.declares_times()
    }

    fn declares_times(&self) -> bool {
        self.types.iter().any(|(_, kind)| *kind == ColumnType::Time)
    }

    pub(super) fn zone(&self) -> Result<Option<TimeZone>> {
        self.timezone.as_deref().map(parse_zone).transpose()
    }

    pub(super) fn removes_escapes(&self) -> bool {
        self.has_escapes && !self.is_plain && !self.is_sheet
    }

    pub(super) fn delimiter_byte(&self) -> Result<Option<u8>> {
        let Some(delimiter) = self.delimiter.or(self.is_plain.then_some(',')) else { return Ok(None) };
        match u8::try_from(delimiter) {
            Ok(byte) if byte.is_ascii() && !matches!(byte, b'"' | b'\n' | b'\r' | 0) => Ok(Some(byte)),
            _ => Err(Error::invalid("csv.delimiter", format!("{delimiter:?} is not a delimiter"))
                .with_hint("use one ASCII character that is neither a quote nor a line ending: , ; | \\t")),
        }
    }

    pub(super) fn declared_encoding(&self) -> Result<Option<Encoding>> {
        let declared = self.encoding.as_deref().map(str::parse).transpose()?;
        Ok(declared.or(self.is_plain.then_some(Encoding::UTF_8)))
    }
}

pub(super) fn unused_zone() -> Error {
    Error::invalid("time.zone", "`timezone` is set, but no column has the type `time`")
        .with_hint("name the column, as in `types: { measured: time }`")
}
