//! Recognises the rows in which a report adds up its other rows.
//!
//! A report starts or ends with a total, so its other rows are searched only if a label stands there.

use kailash_core::{
    Error, Value,
    columns::{Cell, Columns},
    comparison::{as_number, is_total_label},
    node::Context,
};
use kailash_nodes_kit::field::Field;

const CODE: &str = "data.total";

/// The number of last rows that may hold the total. Notes may follow it.
const LAST_ROWS: usize = 3;

/// Returns the text of `cell` if it is the label of a total.
fn label(cell: Cell<'_>) -> Option<&str> {
    let Cell::Text(text) = cell else { return None };
    is_total_label(text).then_some(text)
}

/// Returns the field and the text of the label of `row`.
fn row_label(row: &Value) -> Option<(&str, &str)> {
    let row = row.as_map()?;
    row.keys().find_map(|name| Some((name.as_str(), label(row.cell(name)?)?)))
}

/// Returns whether the first or one of the last `rows` of a batch has a label.
pub(super) fn may_have_total(columns: &Columns, rows: &[u32]) -> bool {
    let has_label = |row: &u32| columns.iter().any(|(_, column)| label(column.cell(*row)).is_some());
    rows.iter().rev().take(LAST_ROWS).chain(rows.first()).any(has_label)
}

/// Warns of the labelled rows, for a node that keeps them.
pub(super) fn warn(rows: &[Value], cx: &Context) {
    find(rows.iter(), &[], &[], cx);
}

/// Warns of the labelled rows. Returns the ascending positions of those to leave out, which hold the sum of the rows
/// above them in one of `fields`. A label in one of `keys` makes a group of its own, so its row stays.
pub(super) fn find<'a>(
    rows: impl DoubleEndedIterator<Item = &'a Value> + Clone,
    fields: &[&Field],
    keys: &[Field],
    cx: &Context,
) -> Vec<usize> {
    let mut totals = Vec::new();
    if rows.clone().rev().take(LAST_ROWS).chain(rows.clone().take(1)).all(|row| row_label(row).is_none()) {
        return totals;
    }
    let mut sums = vec![ColumnSum::default(); fields.len()];
    for (position, row) in rows.enumerate() {
        let numbers = fields.iter().map(|field| as_number(&field.get(row)?)?.as_f64());
        let cells = sums.iter_mut().zip(numbers).filter_map(|(sum, number)| Some((sum, number?)));
        let Some((name, text)) = row_label(row) else {
            cells.for_each(|(sum, number)| sum.add(number));
            continue;
        };
        let mut is_total = false;
        for (sum, number) in cells {
            is_total |= sum.end_section(number);
        }
        let warning = |verdict: &str| {
            Error::invalid(CODE, format!("the row with `{text:.40}` in field `{name}` {verdict}"))
                .with_hint(format!("remove totals first, with a `Filter` on `{name}`"))
        };
        if is_total && keys.iter().all(|key| key.name() != name) {
            totals.push(position);
            cx.warn("totals left out", 1, || warning("is the total of the rows above it, and is left out"));
        } else if text.contains(char::is_uppercase) {
            // In lower case, the word is usually the name of a meter.
            cx.warn(CODE, 1, || warning("may be a total, but counts as an ordinary row"));
        }
    }
    totals
}

/// The sums of the unlabelled rows in one field.
#[derive(Clone, Default)]
struct ColumnSum {
    all: f64,
    /// The sum since the last labelled row.
    section: f64,
    rows: usize,
}

impl ColumnSum {
    fn add(&mut self, number: f64) {
        if number.is_finite() {
            self.all += number;
            self.section += number;
            self.rows += 1;
        }
    }

    /// Returns whether the `number` of a labelled row is a total or a subtotal.
    fn end_section(&mut self, number: f64) -> bool {
        /// Reports round each row, but add the exact values.
        const TOLERANCE: f64 = 1e-3;
        let sums = [self.all, std::mem::take(&mut self.section)];
        // One equal row is no evidence.
        self.rows > 1 && sums.iter().any(|sum| (sum - number).abs() < number.abs() * TOLERANCE)
    }
}
