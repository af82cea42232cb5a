//! The schema of a table: column names, types, and the conversion of text to values.

use jiff::Timestamp;
use kailash_core::{Error, Map, Result, Text, Value, columns::Cell, nearest};

use super::{
    cells::CellBuffer,
    number::{NumberFormat, NumberFormatSet, ParsedNumber},
    profile::{ColumnProfile, parse_boolean},
    settings::{ColumnType, Inference, TableSettings},
    time::DateFormat,
};

/// Texts that represent a missing number or time.
const MISSING_MARKERS: [&str; 12] =
    ["", "-", "na", "n/a", "nan", "null", "none", "nil", "inf", "-inf", "infinity", "-infinity"];

/// A column of a table.
#[derive(Clone, Debug)]
pub struct Column {
    pub(super) name: Text,
    pub(super) kind: ColumnType,
    majority_kind: ColumnType,
    number_format: NumberFormat,
    date_format: DateFormat,
    /// Whether an empty text cell is null.
    has_nulls: bool,
    /// Whether the type was inferred from the rows instead of being set.
    is_inferred: bool,
}

/// The schema that all batches of a table share.
#[derive(Clone, Debug, Default)]
pub(super) struct TableSchema {
    pub(super) columns: Vec<Column>,
    /// A row of nulls whose keys all rows share, or `None` if rows are lists.
    template: Option<Map>,
    /// Whether missing cells are omitted from a row.
    pub(super) omits_missing: bool,
}

impl Column {
    /// Returns the name from the header, or the 1-based column number without headers.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the type of the column's values.
    #[must_use]
    pub fn kind(&self) -> ColumnType {
        self.kind
    }

    /// Returns the type of more than half of the cells, if the table was read with [`Inference`].
    #[must_use]
    pub fn usual_type(&self) -> ColumnType {
        self.majority_kind
    }

    /// Converts the text of a cell to a value.
    pub(super) fn value(&self, text: &str) -> Result<Value> {
        Ok(match self.kind {
            ColumnType::Text if text.is_empty() && self.has_nulls => Value::Null,
            ColumnType::Text => Value::from(text),
            ColumnType::Integer | ColumnType::Number => match self.number(text)? {
                None => Value::Null,
                Some(ParsedNumber::Int(number)) => Value::Int(number),
                Some(ParsedNumber::Float(number)) => Value::Float(number),
            },
            ColumnType::Boolean => self.boolean(text)?.map_or(Value::Null, Value::Bool),
            ColumnType::Time => match self.time(text)? {
                None => Value::Null,
                Some(micros) => Timestamp::from_microsecond(micros)
                    .map(|time| Value::from(time.to_string()))
                    .map_err(|_| self.type_error(text))?,
            },
        })
    }

    /// Sets each of `cells` to the [value](Column::value) of its text. Returns `None` if that fails, and for times,
    /// whose text would have to be allocated.
    pub(super) fn read_cells<'a>(
        &self,
        texts: impl Iterator<Item = &'a str>,
        cells: &mut [Cell<'a>],
    ) -> Option<()> {
        // Each arm stores its own cell. Returning a cell and then copying it causes a processor stall that dominates
        // the loop.
        if self.kind == ColumnType::Text {
            for (cell, text) in cells.iter_mut().zip(texts) {
                match text.is_empty() && self.has_nulls {
                    true => *cell = Cell::Null,
                    false => *cell = Cell::Text(text),
                }
            }
            return Some(());
        }
        for (cell, text) in cells.iter_mut().zip(texts) {
            match (self.kind, self.number_format.parse_decimal(text)) {
                (ColumnType::Integer | ColumnType::Number, Some(ParsedNumber::Int(n))) => {
                    *cell = Cell::Int(n);
                }
                (ColumnType::Number, Some(ParsedNumber::Float(x))) => *cell = Cell::Float(x),
                _ => match self.value(text).ok()? {
                    Value::Null => *cell = Cell::Null,
                    Value::Bool(b) => *cell = Cell::Bool(b),
                    Value::Int(n) => *cell = Cell::Int(n),
                    Value::Float(x) => *cell = Cell::Float(x),
                    _ => return None,
                },
            }
        }
        Some(())
    }

    pub(super) fn number(&self, text: &str) -> Result<Option<ParsedNumber>> {
        let number = self.number_format.parse(text.trim());
        match number {
            Some(ParsedNumber::Float(_)) if self.kind == ColumnType::Integer => Err(self.type_error(text)),
            None if !is_missing(text) => Err(self.type_error(text)),
            number => Ok(number),
        }
    }

    pub(super) fn time(&self, text: &str) -> Result<Option<i64>> {
        let time = match self.date_format.is_numeric() {
            true => self
                .number_format
                .parse(text.trim())
                .and_then(|number| self.date_format.number_to_micros(number.value())),
            false => self.date_format.read(text.trim()),
        };
        match time {
            None if !is_missing(text) => Err(self.type_error(text)),
            time => Ok(time),
        }
    }

    pub(super) fn boolean(&self, text: &str) -> Result<Option<bool>> {
        match parse_boolean(text.trim()) {
            None if !is_missing(text) => Err(self.type_error(text)),
            value => Ok(value),
        }
    }

    fn type_error(&self, text: &str) -> Error {
        let problem = match self.kind {
            ColumnType::Integer => "not an integer",
            ColumnType::Number => "not a number",
            ColumnType::Boolean => "neither true nor false",
            ColumnType::Time => "not a time",
            ColumnType::Text => "not text",
        };
        let preview: String = text.chars().take(60).collect();
        let name = &self.name;
        let error = Error::invalid("table.value", format!("`{preview}` in column `{name}` is {problem}"));
        // From 1973 to 2286, in milliseconds.
        let is_milliseconds = |number: ParsedNumber| (1e11..1e13).contains(&number.value());
        if self.kind == ColumnType::Time
            && self.date_format == DateFormat::Seconds
            && self.number_format.parse(text.trim()).is_some_and(is_milliseconds)
        {
            return error.with_hint("set `dates: milliseconds` if the values are milliseconds since 1970");
        }
        match self.is_inferred {
            true => error.with_hint(format!(
                "the type was inferred from earlier rows; set `types: {{ {name}: text }}`"
            )),
            false => error,
        }
    }
}

/// Returns whether `text` represents a missing value.
pub(super) fn is_missing(text: &str) -> bool {
    let text = text.trim();
    // `#N/A` and `#DIV/0!` are spreadsheet errors.
    text.starts_with('#') || MISSING_MARKERS.iter().any(|missing| missing.eq_ignore_ascii_case(text))
}

impl TableSchema {
    /// Creates text columns with these names. Without `headers`, rows are lists.
    pub(super) fn new(names: &[Text], headers: bool, inference: Inference) -> Self {
        let column = |name: &Text| Column {
            name: name.clone(),
            kind: ColumnType::Text,
            majority_kind: ColumnType::Text,
            number_format: NumberFormat::default(),
            date_format: DateFormat::YearFirst,
            has_nulls: inference == Inference::Values,
            is_inferred: false,
        };
        let template = headers.then(|| names.iter().map(|name| (name.clone(), Value::Null)).collect());
        Self { columns: names.iter().map(column).collect(), template, omits_missing: false }
    }

    /// Returns whether rows are maps.
    pub(super) fn has_names(&self) -> bool {
        self.template.is_some()
    }

    /// Returns the index of the column `name`.
    pub(super) fn position(&self, name: &str) -> Result<usize> {
        self.columns.iter().position(|column| column.name == *name).ok_or_else(|| {
            let error = Error::missing("csv.column", format!("there is no column `{name}`"));
            match nearest(name, self.columns.iter().map(|column| column.name.as_str())) {
                Some(near) => error.with_hint(format!("did you mean `{near}`?")),
                None => {
                    error.with_hint("check that `headers` is true and that the name matches the first line")
                }
            }
        })
    }

    /// Assigns column types from `settings` or from the `profiles`. Returns the names of columns that remain text
    /// because their numbers may be identifiers or are ambiguous.
    ///
    /// # Errors
    /// Code `table.ambiguous` if a column with a declared type has an ambiguous format.
    pub(super) fn resolve_types(
        &mut self,
        profiles: &[ColumnProfile],
        settings: &TableSettings,
        delimiter: u8,
    ) -> Result<Vec<Text>> {
        let mut ambiguous = Vec::new();
        let allowed = NumberFormatSet::allowed(settings.decimal, settings.thousands);
        let others = profiles
            .iter()
            .fold(NumberFormatSet::ALL, |all, profile| all.intersect(profile.unambiguous_formats()));
        for (column, profile) in self.columns.iter_mut().zip(profiles) {
            let declared =
                settings.types.iter().find(|(name, _)| column.name == **name).map(|(_, kind)| *kind);
            column.majority_kind = profile.majority_type();
            column.is_inferred = declared.is_none();
            column.kind = declared.unwrap_or(match settings.inference {
                Inference::Off | Inference::Series => ColumnType::Text,
                Inference::Values => profile.common_type(allowed),
            });
            let profile = if declared.is_some() { &profile.clone().declared() } else { profile };
            let detection = column.detect_formats(profile, settings, allowed, others, delimiter);
            if declared.is_some() || !matches!(column.kind, ColumnType::Integer | ColumnType::Number) {
                detection?;
                continue;
            }
            // An explicit digit grouping shows that the user expects numbers.
            let is_grouping_set = settings.thousands.is_some()
                || (settings.decimal.is_some() && profile.has_single_separators());
            let has_identifiers = column.number_format.thousands.is_some()
                && profile.has_grouped_identifiers()
                && !is_grouping_set;
            if detection.is_err() || has_identifiers {
                (column.kind, column.number_format) = (ColumnType::Text, NumberFormat::default());
                ambiguous.push(column.name.clone());
            }
        }
        Ok(ambiguous)
    }

    /// Sets the type of the column at `index`, overriding inference.
    pub(super) fn set_type(
        &mut self,
        (index, kind): (usize, ColumnType),
        profiles: &[ColumnProfile],
        settings: &TableSettings,
        delimiter: u8,
    ) -> Result<()> {
        let allowed = NumberFormatSet::allowed(settings.decimal, settings.thousands);
        let others = profiles
            .iter()
            .fold(NumberFormatSet::ALL, |all, profile| all.intersect(profile.unambiguous_formats()));
        if let (Some(column), Some(profile)) = (self.columns.get_mut(index), profiles.get(index)) {
            (column.kind, column.is_inferred) = (kind, false);
            column.detect_formats(profile, settings, allowed, others, delimiter)?;
        }
        Ok(())
    }

    /// Converts a row to a value.
    pub(super) fn row(&self, text: &str, cells: &CellBuffer, row: usize) -> Result<Value> {
        let value = |index: usize, column: &Column| {
            column.value(text.get(cells.range(row, index)).unwrap_or_default())
        };
        let width = if self.omits_missing { cells.row(row).len() } else { self.columns.len() };
        let Some(template) = &self.template else {
            let values =
                self.columns.iter().enumerate().take(width).map(|(index, column)| value(index, column));
            return Ok(Value::list(values.collect::<Result<Vec<_>>>()?));
        };
        // Cloning the template reuses its key table and avoids rehashing.
        let mut map = template.clone();
        let mut index = 0;
        let mut first_error = None;
        map.retain(|_, slot| {
            if let Some(column) = self.columns.get(index).filter(|_| index < width) {
                match value(index, column) {
                    Ok(value) => *slot = value,
                    Err(error) => first_error = first_error.take().or(Some(error)),
                }
            }
            index += 1;
            index <= width
        });
        match first_error {
            Some(error) => Err(error),
            None => Ok(map.into()),
        }
    }
}

impl Column {
    /// Detects the number and date formats of the column, if its type needs them.
    fn detect_formats(
        &mut self,
        profile: &ColumnProfile,
        settings: &TableSettings,
        allowed: NumberFormatSet,
        others: NumberFormatSet,
        delimiter: u8,
    ) -> Result<()> {
        match self.kind {
            ColumnType::Integer | ColumnType::Number => {
                self.number_format =
                    profile.detect_number_format(&self.name, allowed, others, delimiter == b',')?;
            }
            ColumnType::Time => {
                self.date_format = match settings.dates {
                    Some(date_format) => date_format,
                    None => profile.detect_date_format(&self.name)?,
                };
                if self.date_format.is_numeric() {
                    self.number_format =
                        profile.detect_number_format(&self.name, allowed, others, delimiter == b',')?;
                }
            }
            ColumnType::Text | ColumnType::Boolean => {}
        }
        Ok(())
    }
}
