//! Notices that a file holds several series, such as the readings of two sensors.

use jiff::Timestamp;
use kailash_nodes::data::table::{Batch, Table};

use super::{SeriesPoint, columns::source_columns};

pub(super) struct SourceCheck {
    /// The columns that may name a sensor, each with its first text.
    columns: Vec<(usize, Option<String>)>,
    warning: Option<String>,
}

impl SourceCheck {
    pub(super) fn new(table: &Table) -> Self {
        Self {
            columns: source_columns(table).into_iter().map(|column| (column, None)).collect(),
            warning: None,
        }
    }

    pub(super) fn add(&mut self, batch: &Batch, row: usize) {
        for (column, first) in &mut self.columns {
            let text = batch.text(row, *column).trim();
            let first = first.get_or_insert_with(|| text.to_owned()).as_str();
            if first != text && self.warning.is_none() {
                let name = batch.columns()[*column].name();
                self.warning = Some(format!(
                    "`{first}` and `{text}` in column `{name}` are read as one series: select one with --where '{name}={first}'"
                ));
            }
        }
    }

    /// Returns a warning if the rows name several sources, or if the sorted `points` repeat a time.
    pub(super) fn warning(self, points: &[SeriesPoint]) -> Option<String> {
        self.warning.or_else(|| {
            let mut repeats = points.windows(2).filter(|pair| pair[0].at == pair[1].at);
            let first = Timestamp::from_microsecond(repeats.next()?[0].at).ok()?;
            Some(format!(
                "{} rows repeat the time of another, first at {first}: select one series with --where, or set --timezone for local times",
                repeats.count() + 1
            ))
        })
    }
}
