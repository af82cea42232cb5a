//! The columns of a table: their names, types, and how text becomes a value.

use jiff::Timestamp;
use kailash_core::{Error, Map, Result, Text, Value, columns::Cell, nearest};

use super::{
    cells::Cells,
    number::{Number, NumberFormat, Spellings},
    profile::{Profile, boolean},
    settings::{ColumnType, Inference, TableSettings},
    time::DateFormat,
};

/// Texts that stand for a missing number or time.
const MISSING: [&str; 12] =
    ["", "-", "na", "n/a", "nan", "null", "none", "nil", "inf", "-inf", "infinity", "-infinity"];

/// A column of a table.
#[derive(Clone, Debug)]
pub struct Column {
    pub(super) name: Text,
    pub(super) kind: ColumnType,
    usual: ColumnType,
    numbers: NumberFormat,
    dates: DateFormat,
    /// Whether an empty cell of text is null.
    has_nulls: bool,
    /// Whether rows of the file decided its type, not a setting.
    is_inferred: bool,
}

/// What all batches of a table share.
#[derive(Clone, Debug, Default)]
pub(super) struct Schema {
    pub(super) columns: Vec<Column>,
    /// A row of nulls, whose keys are shared by all rows; none if rows are lists.
    template: Option<Map>,
    /// Whether a row has no value for a cell that it lacks.
    pub(super) omits_missing: bool,
}

impl Column {
    /// Its name in the header; without headers its number, from 1.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The type of its values.
    #[must_use]
    pub fn kind(&self) -> ColumnType {
        self.kind
    }

    /// The type of more than half of its cells, if the table was read with [`Inference`].
    #[must_use]
    pub fn usual_type(&self) -> ColumnType {
        self.usual
    }

    /// The value of a cell.
    pub(super) fn value(&self, text: &str) -> Result<Value> {
        Ok(match self.kind {
            ColumnType::Text if text.is_empty() && self.has_nulls => Value::Null,
            ColumnType::Text => Value::from(text),
            ColumnType::Integer | ColumnType::Number => match self.number(text)? {
                None => Value::Null,
                Some(Number::Int(number)) => Value::Int(number),
                Some(Number::Float(number)) => Value::Float(number),
            },
            ColumnType::Boolean => self.boolean(text)?.map_or(Value::Null, Value::Bool),
            ColumnType::Time => match self.time(text)? {
                None => Value::Null,
                Some(at) => Timestamp::from_microsecond(at)
                    .map(|time| Value::from(time.to_string()))
                    .map_err(|_| self.misfit(text))?,
            },
        })
    }

    /// Sets each of `cells` to the [value](Column::value) of its text. `None` where that fails, and for times, whose text
    /// has to be made.
    pub(super) fn read_cells<'a>(
        &self,
        texts: impl Iterator<Item = &'a str>,
        cells: &mut [Cell<'a>],
    ) -> Option<()> {
        // Each arm stores its own cell. One that is returned and then copied stalls the processor for longer than all else.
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
            match (self.kind, self.numbers.read_decimal(text)) {
                (ColumnType::Integer | ColumnType::Number, Some(Number::Int(n))) => *cell = Cell::Int(n),
                (ColumnType::Number, Some(Number::Float(x))) => *cell = Cell::Float(x),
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

    pub(super) fn number(&self, text: &str) -> Result<Option<Number>> {
        let number = self.numbers.read(text.trim());
        match number {
            Some(Number::Float(_)) if self.kind == ColumnType::Integer => Err(self.misfit(text)),
            None if !is_missing(text) => Err(self.misfit(text)),
            number => Ok(number),
        }
    }

    pub(super) fn time(&self, text: &str) -> Result<Option<i64>> {
        let time = match self.dates.is_count() {
            true => self.numbers.read(text.trim()).and_then(|number| self.dates.count(number.value())),
            false => self.dates.read(text.trim()),
        };
        match time {
            None if !is_missing(text) => Err(self.misfit(text)),
            time => Ok(time),
        }
    }

    pub(super) fn boolean(&self, text: &str) -> Result<Option<bool>> {
        match boolean(text.trim()) {
            None if !is_missing(text) => Err(self.misfit(text)),
            found => Ok(found),
        }
    }

    fn misfit(&self, text: &str) -> Error {
        let wanted = match self.kind {
            ColumnType::Integer => "no whole number",
            ColumnType::Number => "no number",
            ColumnType::Boolean => "neither true nor false",
            ColumnType::Time => "no time",
            ColumnType::Text => "no text",
        };
        let shown: String = text.chars().take(60).collect();
        let name = &self.name;
        let error = Error::invalid("table.value", format!("`{shown}` in column `{name}` is {wanted}"));
        // From 1973 to 2286, in milliseconds.
        let is_milliseconds = |number: Number| (1e11..1e13).contains(&number.value());
        if self.kind == ColumnType::Time
            && self.dates == DateFormat::Seconds
            && self.numbers.read(text.trim()).is_some_and(is_milliseconds)
        {
            return error.with_hint("set `dates: milliseconds` if it counts them since 1970");
        }
        match self.is_inferred {
            true => error
                .with_hint(format!("the rows before it decided the type; set `types: {{ {name}: text }}`")),
            false => error,
        }
    }
}

/// Whether `text` stands for a missing value.
pub(super) fn is_missing(text: &str) -> bool {
    let text = text.trim();
    // `#N/A` and `#DIV/0!` are errors of spreadsheets.
    text.starts_with('#') || MISSING.iter().any(|missing| missing.eq_ignore_ascii_case(text))
}

impl Schema {
    /// Columns of text with these names; rows are lists without `headers`.
    pub(super) fn new(names: &[Text], headers: bool, inference: Inference) -> Self {
        let column = |name: &Text| Column {
            name: name.clone(),
            kind: ColumnType::Text,
            usual: ColumnType::Text,
            numbers: NumberFormat::default(),
            dates: DateFormat::YearFirst,
            has_nulls: inference == Inference::Values,
            is_inferred: false,
        };
        let template = headers.then(|| names.iter().map(|name| (name.clone(), Value::Null)).collect());
        Self { columns: names.iter().map(column).collect(), template, omits_missing: false }
    }

    /// Whether rows are maps.
    pub(super) fn has_names(&self) -> bool {
        self.template.is_some()
    }

    /// The position of the column called `name`.
    pub(super) fn position(&self, name: &str) -> Result<usize> {
        self.columns.iter().position(|column| column.name == *name).ok_or_else(|| {
            let error = Error::missing("csv.column", format!("there is no column `{name}`"));
            match nearest(name, self.columns.iter().map(|column| column.name.as_str())) {
                Some(near) => error.with_hint(format!("did you mean `{near}`?")),
                None => error.with_hint("is `headers` true, and the name spelled as in the first line?"),
            }
        })
    }

    /// Gives the columns the types that `settings` or their `profiles` say. Returns the names of those that stay text, as
    /// their numbers may be codes or can be read in two ways.
    ///
    /// # Errors
    /// Code `table.ambiguous` if a column whose type was asked for can be read in two ways.
    pub(super) fn decide(
        &mut self,
        profiles: &[Profile],
        settings: &TableSettings,
        delimiter: u8,
    ) -> Result<Vec<Text>> {
        let mut undecided = Vec::new();
        let allowed = Spellings::allowed(settings.decimal, settings.thousands);
        let others =
            profiles.iter().fold(Spellings::ALL, |all, profile| all.and(profile.certain_spellings()));
        for (column, profile) in self.columns.iter_mut().zip(profiles) {
            let wanted = settings.types.iter().find(|(name, _)| column.name == **name).map(|(_, kind)| *kind);
            column.usual = profile.usual_type();
            column.is_inferred = wanted.is_none();
            column.kind = wanted.unwrap_or(match settings.inference {
                Inference::Off | Inference::Series => ColumnType::Text,
                Inference::Values => profile.common_type(allowed),
            });
            let profile = if wanted.is_some() { &profile.clone().declared() } else { profile };
            let spelled = column.spell(profile, settings, allowed, others, delimiter);
            if wanted.is_some() || !matches!(column.kind, ColumnType::Integer | ColumnType::Number) {
                spelled?;
                continue;
            }
            // Who sets how digits are grouped has numbers in mind.
            let is_grouping_set = settings.thousands.is_some()
                || (settings.decimal.is_some() && profile.has_single_separators());
            let has_codes =
                column.numbers.thousands.is_some() && profile.has_grouped_codes() && !is_grouping_set;
            if spelled.is_err() || has_codes {
                (column.kind, column.numbers) = (ColumnType::Text, NumberFormat::default());
                undecided.push(column.name.clone());
            }
        }
        Ok(undecided)
    }

    /// Gives the column at `index` a type, whatever its cells look like.
    pub(super) fn set_type(
        &mut self,
        (index, kind): (usize, ColumnType),
        profiles: &[Profile],
        settings: &TableSettings,
        delimiter: u8,
    ) -> Result<()> {
        let allowed = Spellings::allowed(settings.decimal, settings.thousands);
        let others =
            profiles.iter().fold(Spellings::ALL, |all, profile| all.and(profile.certain_spellings()));
        if let (Some(column), Some(profile)) = (self.columns.get_mut(index), profiles.get(index)) {
            (column.kind, column.is_inferred) = (kind, false);
            column.spell(profile, settings, allowed, others, delimiter)?;
        }
        Ok(())
    }

    /// The value of a row.
    pub(super) fn row(&self, text: &str, cells: &Cells, row: usize) -> Result<Value> {
        let value = |index: usize, column: &Column| {
            column.value(text.get(cells.range(row, index)).unwrap_or_default())
        };
        let width = if self.omits_missing { cells.row(row).len() } else { self.columns.len() };
        let Some(template) = &self.template else {
            let values =
                self.columns.iter().enumerate().take(width).map(|(index, column)| value(index, column));
            return Ok(Value::list(values.collect::<Result<Vec<_>>>()?));
        };
        // A copy keeps the table of keys, which would have to be hashed otherwise.
        let (mut map, mut index, mut failed) = (template.clone(), 0, None);
        map.retain(|_, slot| {
            if let Some(column) = self.columns.get(index).filter(|_| index < width) {
                match value(index, column) {
                    Ok(value) => *slot = value,
                    Err(error) => failed = failed.take().or(Some(error)),
                }
            }
            index += 1;
            index <= width
        });
        match failed {
            Some(error) => Err(error),
            None => Ok(map.into()),
        }
    }
}

impl Column {
    /// Decides how numbers and points in time are spelled in the column, if it has any.
    fn spell(
        &mut self,
        profile: &Profile,
        settings: &TableSettings,
        allowed: Spellings,
        others: Spellings,
        delimiter: u8,
    ) -> Result<()> {
        match self.kind {
            ColumnType::Integer | ColumnType::Number => {
                self.numbers = profile.numbers(&self.name, allowed, others, delimiter == b',')?;
            }
            ColumnType::Time => {
                self.dates = match settings.dates {
                    Some(dates) => dates,
                    None => profile.dates(&self.name)?,
                };
                if self.dates.is_count() {
                    self.numbers = profile.numbers(&self.name, allowed, others, delimiter == b',')?;
                }
            }
            ColumnType::Text | ColumnType::Boolean => {}
        }
        Ok(())
    }
}
