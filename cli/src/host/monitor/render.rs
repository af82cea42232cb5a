//! Renders a machine snapshot as lines of text. Performs no I/O.

use kailash_edge::monitor::{Severity, collect::ProcessUse};

use super::{
    rows::{HISTORY_COLUMNS, MetricRow, rows},
    snapshot::{ActiveAlert, MachineSnapshot},
};
use crate::terminal::term::{self, TermPainter, format_bytes, one_line, padded};

/// The widths of the bar, value and name columns.
const MAX_BAR_WIDTH: usize = 20;
const VALUE_WIDTH: usize = 10;
const MAX_NAME_WIDTH: usize = 24;

/// The characters of a sparkline, from low to high.
const LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Renders `snapshot` for a terminal of `width` columns.
pub(super) fn lines(snapshot: &MachineSnapshot, paint: TermPainter, width: usize) -> Vec<String> {
    let mut lines = vec![paint.bold(one_line(&snapshot.edge_node, width))];
    let rows = rows(&snapshot.metrics);
    if rows.is_empty() {
        lines.push(paint.dim("nothing was measured in the last minutes"));
    }
    let name_width = rows.iter().map(|row| term::columns(&row.name)).max().unwrap_or(0).min(MAX_NAME_WIDTH);
    lines.extend(rows.iter().map(|row| metric_line(row, name_width, paint, width)));
    if !snapshot.processes.is_empty() {
        lines.extend([String::new(), paint.dim(" cores    memory  process")]);
    }
    lines.extend(snapshot.processes.iter().map(|process| process_line(process, width)));
    lines.push(String::new());
    if snapshot.alerts.is_empty() {
        lines.push(paint.dim("no alerts"));
    }
    lines.extend(snapshot.alerts.iter().map(|alert| alert_line(alert, paint, width)));
    lines
}

/// Renders the name, the bar, the value, and as much history as fits.
fn metric_line(row: &MetricRow, name_width: usize, paint: TermPainter, width: usize) -> String {
    let available = width.saturating_sub(name_width + VALUE_WIDTH + 4);
    let columns = available.min(HISTORY_COLUMNS);
    let length = available.saturating_sub(columns + 2).min(MAX_BAR_WIDTH);
    let filled = (row.share * length as f64).round() as usize;
    let bar =
        paint_severity(row.severity, paint, &"█".repeat(filled)) + &paint.dim("░".repeat(length - filled));
    let bar = if length > 0 { format!("  {bar}") } else { String::new() };
    let mut previous = None;
    let history = row.history.iter().map(|share| {
        // Repeat the previous value where a column has no sample.
        previous = share.or(previous);
        previous.map_or(' ', level)
    });
    let history: String = history.skip(HISTORY_COLUMNS - columns).collect();
    let name = padded(&one_line(&row.name, name_width), name_width);
    format!("{name}{bar}  {:>VALUE_WIDTH$}  {}", row.value, paint.cyan(history))
}

fn level(share: f64) -> char {
    LEVELS[((share * LEVELS.len() as f64) as usize).min(LEVELS.len() - 1)]
}

fn process_line(process: &ProcessUse, width: usize) -> String {
    let ProcessUse { pid, name, cores, memory } = process;
    one_line(&format!("{cores:6.2}  {:>8}  {name} ({pid})", format_bytes(*memory as f64)), width)
}

fn alert_line(alert: &ActiveAlert, paint: TermPainter, width: usize) -> String {
    let severity = paint_severity(Some(alert.severity), paint, &format!("{:8}", alert.severity.name()));
    format!("{severity}  {}", one_line(&alert.message, width.saturating_sub(10)))
}

/// Colours `text` by severity.
fn paint_severity(severity: Option<Severity>, paint: TermPainter, text: &str) -> String {
    match severity {
        Some(Severity::Critical | Severity::Error) => paint.red(text),
        Some(Severity::Warning) => paint.yellow(text),
        None => paint.green(text),
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::exec::Timestamp;

    use super::{super::snapshot::MetricSample, *};

    fn usage(second: i64, resource: &str, value: f64) -> MetricSample {
        MetricSample {
            timestamp: Timestamp::from_unix_micros(second * 1_000_000),
            metric_type: "resource_usage".to_owned(),
            value,
            tags: [("resource".to_owned(), resource.to_owned())].into(),
        }
    }

    #[test]
    fn snapshot_renders_history_processes_and_alerts() {
        let message = "resource_usage on press-3 (resource cpu) is 95.0 %: critical from 95.0 % upwards";
        let snapshot = MachineSnapshot {
            edge_node: "press-3".to_owned(),
            metrics: vec![
                usage(1000, "cpu", 0.1),
                usage(1010, "cpu", 0.5),
                usage(1020, "cpu", 0.95),
                usage(1020, "memory", 0.5),
            ],
            processes: vec![ProcessUse {
                pid: 4711,
                name: "rustc".to_owned(),
                cores: 1.97,
                memory: 512_000_000,
            }],
            alerts: vec![ActiveAlert {
                timestamp: Timestamp::from_unix_micros(0),
                severity: Severity::Critical,
                message: message.to_owned(),
            }],
        };
        assert_eq!(
            lines(&snapshot, TermPainter::none(), 80),
            [
                "press-3",
                "cpu     ███████████████████░      95.0 %                             ▁▅█",
                "memory  ██████████░░░░░░░░░░      50.0 %                               ▅",
                "",
                " cores    memory  process",
                "  1.97    512 MB  rustc (4711)",
                "",
                "critical  resource_usage on press-3 (resource cpu) is 95.0 %: critical from 95.…",
            ]
        );
        let narrow = lines(&snapshot, TermPainter::none(), 40);
        assert_eq!(narrow[1], "cpu         95.0 %                   ▁▅█");
    }

    #[test]
    fn empty_snapshot_renders_placeholders() {
        let snapshot =
            MachineSnapshot { edge_node: "press\u{1b}[2J".to_owned(), ..MachineSnapshot::default() };
        let expected = ["press\\u{1b}[2J", "nothing was measured in the last minutes", "", "no alerts"];
        assert_eq!(lines(&snapshot, TermPainter::none(), 80), expected);
    }
}
