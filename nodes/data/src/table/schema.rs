//! The schema of a table: its columns, and the choice of their types and formats.

use kailash_core::{Error, Map, Result, Text, Value, nearest};

use super::{
    cells::CellBuffer,
    column::Column,
    number::{NumberFormat, NumberFormatSet},
    profile::ColumnProfile,
    settings::{ColumnType, Inference, TableSettings},
    time_column::TimeReader,
};

/// The schema that all batches of a table share.
#[derive(Clone, Debug, Default)]
pub(super) struct TableSchema {
    pub(super) columns: Vec<Column>,
    /// A row of nulls whose keys all rows share, or `None` if rows are lists.
    template: Option<Map>,
    /// Whether missing cells are omitted from a row.
    pub(super) omits_missing: bool,
}

impl TableSchema {
    /// Creates text columns with these names. Without `headers`, rows are lists.
    pub(super) fn new(names: &[Text], headers: bool, inference: Inference) -> Self {
        let column = |name: &Text| Column::new(name.clone(), inference == Inference::Values);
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
        let detector = FormatDetector::new(&self.columns, profiles, settings, delimiter);
        for (index, (column, profile)) in self.columns.iter_mut().zip(profiles).enumerate() {
            let declared =
                settings.types.iter().find(|(name, _)| column.name == **name).map(|(_, kind)| *kind);
            column.majority_kind = profile.majority_type();
            column.is_inferred = declared.is_none();
            column.kind = declared.unwrap_or(match settings.inference {
                Inference::Off | Inference::Series => ColumnType::Text,
                Inference::Values
                    if settings.infers_times() && has_timestamps(profiles, &detector.names, index) =>
                {
                    ColumnType::Time
                }
                Inference::Values if profile.has_codes(&column.name) => ColumnType::Text,
                Inference::Values => profile.common_type(detector.allowed),
            });
            let profile = if declared.is_some() { &profile.clone().declared() } else { profile };
            let detection = detector.detect(index, column, profile);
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
                column.kind = ColumnType::Text;
                column.number_format = NumberFormat::default();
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
        let detector = FormatDetector::new(&self.columns, profiles, settings, delimiter);
        if let (Some(column), Some(profile)) = (self.columns.get_mut(index), profiles.get(index)) {
            column.kind = kind;
            column.is_inferred = false;
            detector.detect(index, column, profile)?;
        }
        Ok(())
    }

    /// Converts a row to a value.
    pub(super) fn row(&self, text: &str, cells: &CellBuffer, row: usize) -> Result<Value> {
        let line = cells.line(row);
        let cell = |index: usize| text.get(cells.range(row, index)).unwrap_or_default();
        let value = |index: usize, column: &Column| column.value_in_row(index, line, cell);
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

/// Detects the formats of a column with the help of the others.
struct FormatDetector<'a> {
    names: Vec<Text>,
    profiles: &'a [ColumnProfile],
    settings: &'a TableSettings,
    allowed: NumberFormatSet,
    /// The formats that fit all unambiguous columns.
    common: NumberFormatSet,
    is_comma_separated: bool,
}

impl<'a> FormatDetector<'a> {
    fn new(
        columns: &[Column],
        profiles: &'a [ColumnProfile],
        settings: &'a TableSettings,
        delimiter: u8,
    ) -> Self {
        let allowed = NumberFormatSet::allowed(settings.decimal, settings.thousands);
        let common = profiles
            .iter()
            .fold(NumberFormatSet::ALL, |all, profile| all.intersect(profile.unambiguous_formats()));
        let names = columns.iter().map(|column| column.name.clone()).collect();
        Self { names, profiles, settings, allowed, common, is_comma_separated: delimiter == b',' }
    }

    /// Sets the formats that the type of the column at `index` needs.
    fn detect(&self, index: usize, column: &mut Column, profile: &ColumnProfile) -> Result<()> {
        column.times = None;
        match column.kind {
            ColumnType::Integer | ColumnType::Number => {
                column.number_format = self.numbers(&column.name, profile)?;
            }
            ColumnType::Time => column.times = Some(Box::new(self.times(index, &column.name, profile)?)),
            ColumnType::Text | ColumnType::Boolean => {}
        }
        Ok(())
    }

    fn numbers(&self, name: &str, profile: &ColumnProfile) -> Result<NumberFormat> {
        profile.detect_number_format(name, self.allowed, self.common, self.is_comma_separated)
    }

    fn times(&self, index: usize, name: &str, profile: &ColumnProfile) -> Result<TimeReader> {
        let date_column = date_column(self.profiles, index, |column| self.names[column].as_str());
        if profile.has_times_of_day() && date_column.is_none() {
            let message = format!("column `{name}` holds times of day, but no single column has their dates");
            return Err(Error::invalid("table.ambiguous", message)
                .with_hint("put the dates into the column to its left"));
        }
        let profile = date_column.map_or(profile, |date| &self.profiles[date]);
        let format = match self.settings.dates {
            Some(format) => format,
            None => profile.detect_date_format(&self.names[date_column.unwrap_or(index)])?,
        };
        let numbers =
            if format.is_numeric() { self.numbers(name, profile)? } else { NumberFormat::default() };
        TimeReader::new(name, index, date_column, format, numbers, self.settings)
    }
}

/// Returns whether the column at `index` has times of day with their dates, which may stand to its left.
fn has_timestamps(profiles: &[ColumnProfile], names: &[Text], index: usize) -> bool {
    profiles[index].has_dates_with_hours()
        || date_column(profiles, index, |column| names[column].as_str()).is_some_and(|date| date + 1 == index)
}

/// Returns the column with the dates for the times of day at `index`: one of a matching name, its left neighbour, or
/// the only one with dates.
pub(super) fn date_column<'a>(
    profiles: &[ColumnProfile],
    index: usize,
    name: impl Fn(usize) -> &'a str,
) -> Option<usize> {
    const MAX_DISTANCE: usize = 8;
    if !profiles.get(index)?.has_times_of_day() {
        return None;
    }
    let has_dates = |column: &usize| profiles[*column].has_dates_only();
    let mut all = (0..profiles.len()).filter(has_dates);
    let date_name = name(index).to_lowercase().replace("time", "date").replace("zeit", "datum");
    let named = all
        .clone()
        .find(|column| column.abs_diff(index) <= MAX_DISTANCE && name(*column).to_lowercase() == date_name);
    // Where times precede their dates, the left neighbour belongs to another time.
    let is_date_first = all.clone().next() < profiles.iter().position(ColumnProfile::has_times_of_day);
    let left = index.checked_sub(1).filter(|column| is_date_first && has_dates(column));
    named.or(left).or_else(|| all.next().filter(|_| all.next().is_none()))
}
