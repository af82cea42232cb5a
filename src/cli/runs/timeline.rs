//! The timeline in `kailash runs show`: when each node started, how long it took, and what a failed node was given.

use std::{
    io::{self, Write},
    time::Duration,
};

use kailash_core::exec::Timestamp;
use kailash_runtime::TimelineEntry;
use serde_json::{Value as Json, json};

use crate::cli::{
    run::{format_millis, write_given_values},
    term::{TermPainter, columns, padded, sanitize},
};

/// The width of the bars, which stands for the whole run.
const BAR_COLUMNS: u32 = 24;

/// Longer unit names move the times of their own line only.
const MAX_UNIT_COLUMNS: usize = 32;

/// Writes one line for each entry of a run that started at `began`.
pub(super) fn write_text(
    out: &mut impl Write,
    entries: &[TimelineEntry],
    began: Timestamp,
) -> io::Result<()> {
    let time_of = |entry: &TimelineEntry| Some((entry.started_at?.saturating_since(began), entry.duration?));
    let ends = entries.iter().filter_map(time_of).map(|(offset, duration)| offset.saturating_add(duration));
    let total = ends.max().unwrap_or_default();
    let unit_width =
        entries.iter().map(|entry| columns(&entry.unit)).max().unwrap_or(0).min(MAX_UNIT_COLUMNS);
    let format = |duration: Duration| format_millis(duration.as_secs_f64() * 1e3);
    for entry in entries {
        let unit = sanitize(&entry.unit);
        write!(out, "  {:<8}  ", entry.what)?;
        match time_of(entry) {
            Some((offset, duration)) => writeln!(
                out,
                "{}  at {:>9}  took {:>9}  |{}|",
                padded(&unit, unit_width),
                format(offset),
                format(duration),
                bar(offset, duration, total)
            )?,
            None => writeln!(out, "{unit}")?,
        }
        if let Some(error) = &entry.error {
            writeln!(out, "   = error: {}", sanitize(&error.to_string()))?;
            write_given_values(out, TermPainter::stdout(), error)?;
        }
    }
    Ok(())
}

/// Returns the nodes that ended, with their times.
pub(super) fn to_json(entries: &[TimelineEntry]) -> Json {
    let ended = entries.iter().filter(|entry| matches!(entry.what, "done" | "failed"));
    let node = |entry: &TimelineEntry| {
        let duration_ms = entry.duration.map(|duration| (duration.as_secs_f64() * 1e6).round() / 1e3);
        let mut node = json!({
            "unit": entry.unit, "status": entry.what, "started_at": entry.started_at, "duration_ms": duration_ms,
        });
        if let Some(error) = &entry.error {
            node["error"] = json!({
                "code": error.code(), "message": error.to_string(), "item": error.item(), "inputs": error.inputs(),
            });
        }
        node
    };
    ended.map(node).collect()
}

/// Draws the part of `total` that a node took. Even the shortest node gets one column.
fn bar(offset: Duration, duration: Duration, total: Duration) -> String {
    let start_of = |column: u32| total / BAR_COLUMNS * column;
    let first = (0..BAR_COLUMNS).rfind(|column| start_of(*column) <= offset).unwrap_or(0);
    let is_busy =
        |column| column == first || column > first && start_of(column) < offset.saturating_add(duration);
    (0..BAR_COLUMNS).map(|column| if is_busy(column) { '#' } else { ' ' }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bar_shows_the_share_of_a_node() {
        let ms = Duration::from_millis;
        assert_eq!(bar(ms(2), ms(3), ms(24)).trim_end(), "  ###");
        assert_eq!(bar(ms(0), ms(24), ms(24)), "#".repeat(24));
        assert_eq!(bar(ms(24), ms(0), ms(24)).trim_start(), "#");
        assert_eq!(bar(ms(0), ms(0), ms(0)).trim(), "#");
    }
}
