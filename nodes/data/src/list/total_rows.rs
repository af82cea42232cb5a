//! Recognises the rows in which a report adds up its other rows.
//!
//! Adding numbers is cheaper than reading labels, so a label is looked for only beside a number that equals the sum.

use kailash_core::{
    Error, Map, Text, Value,
    columns::{Cell, Columns, Decimal, segments},
    comparison::{is_total_label, may_be_total_label},
    node::Context,
    reading::parse_number,
};
use kailash_nodes_kit::field::Field;

const CODE: &str = "data.total";

/// The number of last rows that may hold the total. Notes may follow it.
const LAST_ROWS: usize = 3;

fn is_average_label(text: &str) -> bool {
    matches!(text.trim_end_matches(':'), "Average" | "Mean" | "Mittelwert" | "Durchschnitt")
}

fn is_blank(cell: Cell<'_>) -> bool {
    matches!(cell, Cell::Null | Cell::Text(""))
}

/// Returns the text of `cell` if it is a label.
fn label(cell: Cell<'_>, is_label: fn(&str) -> bool) -> Option<&str> {
    let Cell::Text(text) = cell else { return None };
    is_label(text).then_some(text)
}

/// Returns the field and the text of the label of `row`.
fn row_label(row: &Value, is_label: fn(&str) -> bool) -> Option<(&str, &str)> {
    row.as_map()?.cells().find_map(|(name, cell)| Some((name.as_str(), label(cell, is_label)?)))
}

/// Returns the first field of `row` if it is blank, and the others hold nothing but numbers.
fn blank_label(row: &Value) -> Option<&str> {
    let mut cells = row.as_map()?.cells();
    let (name, first) = cells.next()?;
    if is_blank(first) && cells.all(|(_, cell)| is_blank(cell) || finite_number(cell).is_some()) {
        return Some(name.as_str());
    }
    None
}

/// Returns whether the first or one of the last `rows` of a batch has a label.
pub(super) fn may_have_total(columns: &Columns, rows: &[u32]) -> bool {
    let mut ends = rows.iter().rev().take(LAST_ROWS).chain(rows.first());
    ends.any(|row| has_label(columns, *row, |text| is_total_label(text) || is_average_label(text)))
}

fn has_label(columns: &Columns, row: u32, is_label: fn(&str) -> bool) -> bool {
    columns.iter().any(|(_, column)| label(column.cell(row), is_label).is_some())
}

fn has_sum_or_blank_label(columns: &Columns, row: u32) -> bool {
    has_label(columns, row, may_be_total_label)
        || columns.iter().next().is_some_and(|(_, column)| is_blank(column.cell(row)))
}

/// Warns of the labelled rows, for a node that keeps them. Searches only if a label stands at the start or the end.
pub(super) fn warn<'a>(rows: impl DoubleEndedIterator<Item = &'a Value> + Clone, cx: &Context) {
    warn_except(rows, &[], cx);
}

fn warn_except<'a>(rows: impl DoubleEndedIterator<Item = &'a Value> + Clone, totals: &[usize], cx: &Context) {
    let averages = rows.clone().rev().map(|row| row_label(row, is_average_label));
    // A word that repeats is a rating.
    if let Some((name, text)) = averages.clone().take(LAST_ROWS).flatten().next()
        && averages.flatten().nth(1).is_none()
    {
        cx.warn(CODE, 1, || warning(name, text, "may be an average, but counts as an ordinary row"));
    }
    if rows
        .clone()
        .rev()
        .take(LAST_ROWS)
        .chain(rows.clone().take(1))
        .all(|row| row_label(row, is_total_label).is_none())
    {
        return;
    }
    let others = rows.enumerate().filter(|(position, _)| totals.binary_search(position).is_err());
    for (name, text) in others.filter_map(|(_, row)| row_label(row, is_total_label)) {
        // In lower case, the word is usually the name of a meter.
        if text.contains(char::is_uppercase) {
            cx.warn(CODE, 1, || warning(name, text, "may be a total, but counts as an ordinary row"));
        }
    }
}

fn warning(name: &str, text: &str, verdict: &str) -> Error {
    Error::invalid(CODE, format!("the row with `{text:.40}` in field `{name}` {verdict}"))
        .with_hint(format!("remove totals first, with a `Filter` on `{name}`"))
}

/// Finds the labelled rows that hold the sum of the rows above them, however the rows are split into batches.
pub(super) struct TotalFinder {
    fields: Vec<Field>,
    sums: Vec<ColumnSum>,
    /// The numbers of the current row.
    numbers: Vec<Option<f64>>,
    /// A label in one of these fields makes a group of its own, so its row stays.
    keys: Vec<Field>,
    /// What the node does with a total, for the warning.
    treatment: &'static str,
}

impl TotalFinder {
    pub(super) fn new(mut fields: Vec<Field>, keys: Vec<Field>, treatment: &'static str) -> Self {
        fields.sort_by(|a, b| a.name().cmp(b.name()));
        fields.dedup_by(|a, b| a.name() == b.name());
        let sums = vec![ColumnSum::default(); fields.len()];
        Self { fields, sums, numbers: Vec::new(), keys, treatment }
    }

    /// Returns the sums by the names of their fields, for a checkpoint.
    pub(super) fn encode(&self) -> Value {
        let encode = |sum: &ColumnSum| Value::list(vec![sum.all.into(), sum.section.into(), sum.rows.into()]);
        let sums = self.fields.iter().zip(&self.sums);
        sums.map(|(field, sum)| (Text::from(field.name()), encode(sum))).collect::<Map>().into()
    }

    /// Continues with the sums of [`TotalFinder::encode`]. A field that has none starts at zero.
    pub(super) fn restore(&mut self, stored: Option<&Value>) {
        for (field, sum) in self.fields.iter().zip(&mut self.sums) {
            let parts = stored.and_then(|stored| stored.get(field.name())?.read().ok());
            let (all, section, rows) = parts.unwrap_or_default();
            *sum = ColumnSum { all, section, rows };
        }
    }

    /// Adds the next `rows`, and warns of the labelled ones. Returns the ascending positions of the totals.
    pub(super) fn find(&mut self, rows: &[Value], cx: &Context) -> Vec<usize> {
        let mut totals = Vec::new();
        let mut start = 0;
        for segment in segments(rows) {
            let is_added =
                segment.batch.as_ref().is_some_and(|(columns, rows)| self.add_columns(columns, rows));
            let end = start + segment.items.len();
            if !is_added {
                totals.extend((start..end).filter(|position| self.add_row(&rows[*position], cx)));
            }
            start = end;
        }
        warn_except(rows.iter(), &totals, cx);
        totals
    }

    /// Adds `rows` and returns true, unless they have to be searched one by one.
    pub(super) fn add_columns(&mut self, columns: &Columns, rows: &[u32]) -> bool {
        let mut sums = Vec::with_capacity(self.sums.len());
        for (field, mut sum) in self.fields.iter().zip(self.sums.iter().copied()) {
            let Some(column) = field.column(columns) else { return false };
            for row in rows {
                let Some(number) = finite_number(column.cell(*row)) else { continue };
                if sum.matches(number) && has_sum_or_blank_label(columns, *row) {
                    return false;
                }
                sum.add(number);
            }
            sums.push(sum);
        }
        self.sums = sums;
        true
    }

    /// Adds `row`, and returns whether it is a total.
    fn add_row(&mut self, row: &Value, cx: &Context) -> bool {
        self.numbers.clear();
        self.numbers.extend(self.fields.iter().map(|field| finite_number(Cell::from(&field.get(row)?))));
        let cells = self.sums.iter().zip(&self.numbers);
        let matching = cells.filter(|(sum, number)| number.is_some_and(|number| sum.matches(number)));
        let summed_rows = matching.map(|(sum, _)| sum.rows).max();
        let Some((name, text)) = summed_rows.and_then(|_| row_label(row, may_be_total_label)) else {
            if summed_rows > Some(2)
                && let Some(name) = blank_label(row)
            {
                cx.warn(CODE, 1, || {
                    warning(name, "", "equals the total of the rows above it, but counts as an ordinary row")
                });
            }
            for (sum, number) in self.sums.iter_mut().zip(&self.numbers) {
                if let Some(number) = number {
                    sum.add(*number);
                }
            }
            return false;
        };
        self.sums.iter_mut().for_each(|sum| sum.section = 0.0);
        // One equal row is no evidence.
        let is_total = summed_rows > Some(1) && self.keys.iter().all(|key| key.name() != name);
        cx.warn("verified totals", u64::from(is_total), || {
            warning(name, text, &format!("is the total of the rows above it, and {}", self.treatment))
        });
        is_total
    }
}

#[inline]
fn finite_number(cell: Cell<'_>) -> Option<f64> {
    let number = match cell {
        Cell::Int(number) => number as f64,
        Cell::Float(number) => number,
        Cell::Text(text) => match Decimal::parse(text) {
            Some(Decimal { number: Cell::Int(number), .. }) => number as f64,
            Some(Decimal { number: Cell::Float(number), point: Some(b'.'), .. }) => number,
            _ => parse_number(text)?.as_f64()?,
        },
        _ => return None,
    };
    number.is_finite().then_some(number)
}

/// The sums of the ordinary rows in one field.
#[derive(Clone, Copy, Default)]
struct ColumnSum {
    all: f64,
    /// The sum since the last total.
    section: f64,
    rows: u64,
}

impl ColumnSum {
    fn add(&mut self, number: f64) {
        self.all += number;
        self.section += number;
        self.rows += 1;
    }

    /// Returns whether `number` is the total or the subtotal.
    fn matches(&self, number: f64) -> bool {
        /// Reports round each row, but add the exact values.
        const TOLERANCE: f64 = 1e-3;
        [self.all, self.section].iter().any(|sum| (sum - number).abs() < number.abs() * TOLERANCE)
    }
}
