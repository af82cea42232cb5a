//! The lines that people see. Pure.

use kailash_edge::monitor::{Severity, collect::ProcessUse};

use super::{
    look::{Alert, Look},
    rows::{COLUMNS, Row, rows, size},
};
use crate::cli::term::{self, Paint, one_line, padded};

/// How long a bar is at most, a value, and a name at most.
const BAR: usize = 20;
const VALUE: usize = 10;
const NAME: usize = 24;

/// Shares from low to high.
const LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// The lines of `look`, for a terminal of `width` columns.
pub(super) fn lines(look: &Look, paint: Paint, width: usize) -> Vec<String> {
    let mut lines = vec![paint.bold(one_line(&look.edge_node, width))];
    let rows = rows(&look.metrics);
    if rows.is_empty() {
        lines.push(paint.dim("nothing was measured in the last minutes"));
    }
    let names = rows.iter().map(|row| term::columns(&row.name)).max().unwrap_or(0).min(NAME);
    lines.extend(rows.iter().map(|row| measured(row, names, paint, width)));
    if !look.processes.is_empty() {
        lines.extend([String::new(), paint.dim(" cores    memory  process")]);
    }
    lines.extend(look.processes.iter().map(|process| busy(process, width)));
    lines.push(String::new());
    if look.alerts.is_empty() {
        lines.push(paint.dim("no alerts"));
    }
    lines.extend(look.alerts.iter().map(|alert| wrong(alert, paint, width)));
    lines
}

/// Name, bar, value, and the past as far as there is room for it.
fn measured(row: &Row, names: usize, paint: Paint, width: usize) -> String {
    let room = width.saturating_sub(names + VALUE + 4);
    let columns = room.min(COLUMNS);
    let length = room.saturating_sub(columns + 2).min(BAR);
    let full = (row.share * length as f64).round() as usize;
    let bar = graded(row.severity, paint, &"█".repeat(full)) + &paint.dim("░".repeat(length - full));
    let bar = if length > 0 { format!("  {bar}") } else { String::new() };
    let mut before = None;
    let past = row.past.iter().map(|share| {
        // Between two looks it stays as it was.
        before = share.or(before);
        before.map_or(' ', level)
    });
    let past: String = past.skip(COLUMNS - columns).collect();
    let name = padded(&one_line(&row.name, names), names);
    format!("{name}{bar}  {:>VALUE$}  {}", row.value, paint.cyan(past))
}

fn level(share: f64) -> char {
    LEVELS[((share * LEVELS.len() as f64) as usize).min(LEVELS.len() - 1)]
}

fn busy(process: &ProcessUse, width: usize) -> String {
    let ProcessUse { pid, name, cores, memory } = process;
    one_line(&format!("{cores:6.2}  {:>8}  {name} ({pid})", size(*memory as f64)), width)
}

fn wrong(alert: &Alert, paint: Paint, width: usize) -> String {
    let severity = graded(Some(alert.severity), paint, &format!("{:8}", alert.severity.name()));
    format!("{severity}  {}", one_line(&alert.message, width.saturating_sub(10)))
}

/// `text` in the colour of how bad it is.
fn graded(severity: Option<Severity>, paint: Paint, text: &str) -> String {
    match severity {
        Some(Severity::Critical | Severity::Error) => paint.red(text),
        Some(Severity::Warning) => paint.yellow(text),
        None => paint.green(text),
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::exec::Timestamp;

    use super::{super::look::Sample, *};

    fn used(second: i64, resource: &str, value: f64) -> Sample {
        Sample {
            timestamp: Timestamp::from_unix_micros(second * 1_000_000),
            metric_type: "resource_usage".to_owned(),
            value,
            tags: [("resource".to_owned(), resource.to_owned())].into(),
        }
    }

    #[test]
    fn a_machine_is_told_with_its_past_its_processes_and_what_is_wrong() {
        let message = "resource_usage on press-3 (resource cpu) is 95.0 %: critical from 95.0 % upwards";
        let look = Look {
            edge_node: "press-3".to_owned(),
            metrics: vec![
                used(1000, "cpu", 0.1),
                used(1010, "cpu", 0.5),
                used(1020, "cpu", 0.95),
                used(1020, "memory", 0.5),
            ],
            processes: vec![ProcessUse {
                pid: 4711,
                name: "rustc".to_owned(),
                cores: 1.97,
                memory: 512_000_000,
            }],
            alerts: vec![Alert {
                timestamp: Timestamp::from_unix_micros(0),
                severity: Severity::Critical,
                message: message.to_owned(),
            }],
        };
        assert_eq!(
            lines(&look, Paint::none(), 80),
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
        let narrow = lines(&look, Paint::none(), 40);
        assert_eq!(narrow[1], "cpu         95.0 %                   ▁▅█");
    }

    #[test]
    fn a_machine_that_says_nothing_is_told_as_such() {
        let look = Look { edge_node: "press\u{1b}[2J".to_owned(), ..Look::default() };
        let expected = ["press\\u{1b}[2J", "nothing was measured in the last minutes", "", "no alerts"];
        assert_eq!(lines(&look, Paint::none(), 80), expected);
    }
}
