//! Prints the rows of a query as a table, as CSV or as JSON Lines.

use std::io::{BufWriter, StdoutLock, Write};

use anyhow::Result;
use jiff::tz::TimeZone;
use kailash_core::{Map, Value, exec::Timestamp};
use kailash_edge::plant::history::{Interval, Point};
use kailash_nodes::data::needs_formula_escape;

use crate::terminal::term::{columns, err, out, padded, sanitize};

/// The rows of a table whose columns are aligned together. A longer one is printed in parts, so its memory is bounded.
const ALIGNED_ROWS: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Table,
    Csv,
    JsonLines,
}

pub(super) struct RowWriter {
    format: Format,
    zone: TimeZone,
    out: BufWriter<StdoutLock<'static>>,
    has_rows: bool,
    /// The cells of a table that are not printed yet.
    waiting: Vec<Vec<String>>,
}

impl RowWriter {
    pub(super) fn new(format: Format, zone: TimeZone) -> Self {
        Self { format, zone, out: out(), has_rows: false, waiting: Vec::new() }
    }

    pub(super) fn write_sample(&mut self, name: &str, point: &Point) -> Result<()> {
        self.write(&[
            ("time", self.time(point.time)?),
            ("name", name.into()),
            ("value", point.value.clone()),
            ("quality", point.quality.as_str().into()),
        ])
    }

    pub(super) fn write_interval(&mut self, name: &str, interval: &Interval) -> Result<()> {
        self.write(&[
            ("time", self.time(interval.time)?),
            ("name", name.into()),
            ("count", interval.count.into()),
            ("bad", interval.bad.into()),
            ("min", interval.min.clone()),
            ("max", interval.max.clone()),
            ("mean", self.mean(interval.mean)),
            ("weighted_mean", self.mean(interval.weighted_mean)),
            ("last", interval.last.clone()),
        ])
    }

    pub(super) fn finish(mut self) -> Result<()> {
        self.print_waiting()?;
        self.out.flush()?;

        if !self.has_rows {
            writeln!(err(), "there are no samples")?;
        }
        Ok(())
    }

    fn write(&mut self, fields: &[(&str, Value)]) -> Result<()> {
        let is_first = !std::mem::replace(&mut self.has_rows, true);
        let headers = fields.iter().map(|(header, _)| *header);

        match self.format {
            Format::JsonLines => {
                let row: Map =
                    fields.iter().map(|(header, value)| ((*header).into(), value.clone())).collect();
                writeln!(self.out, "{}", Value::from(row).to_json()?)?;
            }
            Format::Csv => {
                if is_first {
                    writeln!(self.out, "{}", headers.collect::<Vec<_>>().join(","))?;
                }
                writeln!(
                    self.out,
                    "{}",
                    fields.iter().map(|(_, value)| csv_cell(value)).collect::<Vec<_>>().join(",")
                )?;
            }
            Format::Table => {
                if is_first {
                    self.waiting.push(headers.map(str::to_uppercase).collect());
                }
                self.waiting.push(fields.iter().map(|(_, value)| table_cell(value)).collect());
                if self.waiting.len() == ALIGNED_ROWS {
                    self.print_waiting()?;
                }
            }
        }
        Ok(())
    }

    fn print_waiting(&mut self) -> Result<()> {
        let mut widths = vec![0; self.waiting.first().map_or(0, Vec::len)];
        for row in &self.waiting {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = columns(cell).max(*width);
            }
        }

        for row in self.waiting.drain(..) {
            let cells: Vec<String> =
                row.iter().zip(&widths).map(|(cell, width)| padded(cell, *width)).collect();
            writeln!(self.out, "{}", cells.join("  ").trim_end())?;
        }
        Ok(())
    }

    fn time(&self, time: Timestamp) -> Result<Value> {
        if self.zone == TimeZone::UTC {
            return Ok(time.to_string().into());
        }
        let time = jiff::Timestamp::from_microsecond(time.unix_micros())?;
        Ok(time.display_with_offset(self.zone.to_offset(time)).to_string().into())
    }

    /// A table shows six digits of a mean, and the other formats all.
    fn mean(&self, mean: Option<f64>) -> Value {
        match mean {
            Some(mean) if self.format == Format::Table => {
                format!("{mean:.5e}").parse().unwrap_or(mean).into()
            }
            Some(mean) => mean.into(),
            None => Value::Null,
        }
    }
}

fn table_cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::Str(text) => sanitize(text).into_owned(),
        other => other.to_string(),
    }
}

fn csv_cell(value: &Value) -> String {
    let Some(text) = value.as_str() else {
        return if value.is_null() { String::new() } else { value.to_string() };
    };

    // A name or a text may come from a device, and a spreadsheet must not compute it.
    let guard = if needs_formula_escape(text) { "'" } else { "" };
    if text.contains([',', '"', '\n', '\r']) {
        return format!("\"{guard}{}\"", text.replace('"', "\"\""));
    }
    format!("{guard}{text}")
}
