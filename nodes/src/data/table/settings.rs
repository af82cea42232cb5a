//! What users can say about a table. All of it is optional.

use kailash_core::{Error, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{number::NumberFormat, time::DateFormat};
use crate::data::encoding::Encoding;

/// The type of a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ColumnType {
    /// Text as it stands in the file.
    #[default]
    #[serde(alias = "string", alias = "str")]
    Text,
    /// Whole numbers.
    #[serde(alias = "int")]
    Integer,
    /// Numbers.
    #[serde(alias = "float", alias = "decimal")]
    Number,
    /// `true` and `false`.
    #[serde(alias = "bool")]
    Boolean,
    /// Points in time.
    #[serde(alias = "date", alias = "datetime", alias = "timestamp")]
    Time,
}

/// Which columns get a type that `types` doesn't give them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Inference {
    /// None: all are text.
    #[default]
    Off,
    /// Those of numbers and truth values.
    Values,
    /// All stay text, but [`Column::usual_type`](super::Column::usual_type) tells what most of their cells are.
    Series,
}

/// How a table is to be read. What is not set is recognised.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TableSettings {
    /// Whether the first row names the columns.
    pub headers: bool,
    /// The sheet of a workbook; the first visible one with a table if it is not set.
    pub sheet: Option<String>,
    /// The character between two cells.
    pub delimiter: Option<char>,
    /// The encoding, by its WHATWG name, such as `utf-8` or `windows-1252`.
    pub encoding: Option<String>,
    /// The decimal sign: `.` or `,`.
    pub decimal: Option<char>,
    /// What groups digits by thousands: `,`, `.`, a space or `'`.
    pub thousands: Option<char>,
    /// How points in time are spelled.
    pub dates: Option<DateFormat>,
    /// How many lines stand above the table.
    pub skip_lines: Option<u64>,
    /// Whether the table is read as Python's `csv` module does: nothing is recognised, spaces stay, cells without a column
    /// are left out, and a row has no value for a cell that it lacks.
    pub is_plain: bool,
    /// Types of columns by their names.
    pub types: Vec<(String, ColumnType)>,
    /// Which other columns get a type.
    pub inference: Inference,
    /// Whether the first 10,000 rows decide the types, so that a file is read once; else all rows do, and it is read twice.
    pub is_stream: bool,
    /// How many bytes a packed file may unpack to.
    pub max_bytes: u64,
    /// Whether the text was made of a sheet.
    pub(crate) is_sheet: bool,
    /// Whether a last row that was cut off is left out instead of refused, because the file is no longer written.
    pub(crate) is_rotated: bool,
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
            skip_lines: None,
            is_plain: false,
            types: Vec::new(),
            inference: Inference::Off,
            is_stream: false,
            max_bytes: u64::MAX,
            is_sheet: false,
            is_rotated: false,
        }
    }
}

impl TableSettings {
    /// Checks what can be checked without a file.
    ///
    /// # Errors
    /// Kind `Invalid` for an unknown encoding, or signs that cannot stand where they should.
    pub fn check(&self) -> Result<()> {
        self.delimiter_byte()?;
        self.declared_encoding()?;
        NumberFormat::check(self.decimal, self.thousands)
    }

    /// Whether points in time are looked for.
    pub(super) fn has_times(&self) -> bool {
        self.inference == Inference::Series || self.types.iter().any(|(_, kind)| *kind == ColumnType::Time)
    }

    pub(super) fn delimiter_byte(&self) -> Result<Option<u8>> {
        let Some(sign) = self.delimiter.or(self.is_plain.then_some(',')) else { return Ok(None) };
        match u8::try_from(sign) {
            Ok(byte) if byte.is_ascii() && !matches!(byte, b'"' | b'\n' | b'\r' | 0) => Ok(Some(byte)),
            _ => Err(Error::invalid("csv.delimiter", format!("{sign:?} is not a delimiter"))
                .with_hint("give one ASCII character that is neither a quote nor a line end: , ; | \\t")),
        }
    }

    pub(super) fn declared_encoding(&self) -> Result<Option<Encoding>> {
        let declared = self.encoding.as_deref().map(str::parse).transpose()?;
        Ok(declared.or(self.is_plain.then_some(Encoding::UTF_8)))
    }
}
