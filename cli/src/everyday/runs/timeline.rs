//! The timeline in `kailash runs show`: when each node started, how long it took, and what happened in it.

use std::{
    io::{self, Write},
    time::Duration,
};

use kailash_core::exec::Timestamp;
use kailash_host_api::runs::RunNode;

use crate::{
    everyday::run::{format_millis, write_given_values, write_value},
    terminal::term::{TermPainter, columns, padded, sanitize},
};

/// The width of the bars, which stands for the whole run.
const BAR_COLUMNS: u32 = 24;

/// Longer unit names move the times of their own line only.
const MAX_UNIT_COLUMNS: usize = 32;

/// Writes one line for each node of a run that started at `began`, with its details below it.
pub(super) fn write_text(
    out: &mut impl Write,
    nodes: &[RunNode],
    began: Timestamp,
    with_values: bool,
) -> io::Result<()> {
    let time_of = |node: &RunNode| {
        let duration = Duration::try_from_secs_f64(node.duration_ms? / 1e3).ok()?;
        Some((node.started_at?.saturating_since(began), duration))
    };
    let ends = nodes.iter().filter_map(time_of).map(|(offset, duration)| offset.saturating_add(duration));
    let total = ends.max().unwrap_or_default();
    let unit_width = nodes.iter().map(|node| columns(&node.unit)).max().unwrap_or(0).min(MAX_UNIT_COLUMNS);
    let format = |duration: Duration| format_millis(duration.as_secs_f64() * 1e3);
    for node in nodes {
        let unit = sanitize(&node.unit);
        write!(out, "  {:<8}  ", if node.attempts == 0 { "reused".into() } else { sanitize(&node.status) })?;
        match time_of(node) {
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
        write_details(out, node, with_values)?;
    }
    Ok(())
}

fn write_details(out: &mut impl Write, node: &RunNode, with_values: bool) -> io::Result<()> {
    let paint = TermPainter::stdout();
    if node.attempts > 1 {
        writeln!(out, "   = attempts: {}", node.attempts)?;
    }
    for error in &node.retried_errors {
        writeln!(out, "   = retried after: {}", sanitize(error))?;
    }
    for line in node.printed.lines() {
        writeln!(out, "   = printed: {}", sanitize(line))?;
    }
    if let Some(error) = &node.error {
        writeln!(out, "   = error: {}", sanitize(&error.message))?;
        return write_given_values(out, paint, error.item.as_ref(), error.inputs.as_ref());
    }
    if with_values {
        write_given_values(out, paint, None, node.inputs.as_ref())?;
        for (name, value) in node.outputs.iter().flatten() {
            write_value(out, paint, &format!("output {name}"), value)?;
        }
    }
    Ok(())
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
