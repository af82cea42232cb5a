//! Formats the node statistics of a flow as a table.

use std::time::Duration;

use kailash_runtime::{NodeHealth, NodeStats};

use crate::terminal::term::{TermPainter, columns, one_line, padded, sanitize};

/// The column headers.
const HEADERS: [&str; 10] =
    ["node", "received", "/s", "emitted", "dropped", "failed", "waiting", "dead", "health", "age p50 / p99"];

/// Returns the lines of a one-off table, without rates.
pub(super) fn totals(current: &[NodeStats], paint: TermPainter, width: usize) -> Vec<String> {
    lines(current, current, Duration::ZERO, paint, width)
}

/// Returns the lines of the table. Rates are relative to `previous`, which was sampled `elapsed` ago.
pub(super) fn lines(
    current: &[NodeStats],
    previous: &[NodeStats],
    elapsed: Duration,
    paint: TermPainter,
    width: usize,
) -> Vec<String> {
    with_health(current, &[], previous, elapsed, paint, Some(width))
}

/// Returns the word for the health of a node.
pub(super) fn health_name(health: &NodeHealth) -> &'static str {
    if health.is_ok() { "ok" } else { "failing" }
}

/// Like [`lines`], with columns for `health` unless that is empty. Without a `width`, errors are not cut.
pub(super) fn with_health(
    current: &[NodeStats],
    health: &[NodeHealth],
    previous: &[NodeStats],
    elapsed: Duration,
    paint: TermPainter,
    width: Option<usize>,
) -> Vec<String> {
    let id_width = current.iter().map(|node| columns(&node.node)).max().unwrap_or(0).clamp(4, 28);
    let row = |cells: &[String; 10]| {
        let [node, received, rate, emitted, dropped, failed, waiting, dead, state, age] = cells;
        let health = if health.is_empty() { String::new() } else { format!(" {dead:>5}  {state:7}") };
        let node = padded(node, id_width);
        format!(
            "{node} {received:>11} {rate:>9} {emitted:>11} {dropped:>9} {failed:>7} {waiting:>8}{health}  {age}"
        )
    };
    let mut lines = vec![paint.dim(row(&HEADERS.map(str::to_owned)).trim_end())];
    for (index, node) in current.iter().enumerate() {
        let item_count = |node: &NodeStats| if node.taken > 0 { node.taken } else { node.given };
        let earlier = previous.get(index).map_or(0, item_count);
        let age = match node.age {
            [Duration::ZERO, Duration::ZERO] => String::new(),
            [p50, p99] => format!("{} / {}", format_duration(p50), format_duration(p99)),
        };
        let line = row(&[
            one_line(&node.node, id_width),
            node.taken.to_string(),
            if elapsed.is_zero() {
                String::new()
            } else {
                format_rate(item_count(node).saturating_sub(earlier), elapsed)
            },
            node.given.to_string(),
            node.missed.to_string(),
            node.failed.to_string(),
            node.waiting.to_string(),
            health.get(index).map(|health| health.dead_letters.to_string()).unwrap_or_default(),
            health.get(index).map(health_name).unwrap_or_default().to_owned(),
            age,
        ]);
        lines.push(if node.ended { paint.dim(line) } else { line });
        if let Some(error) = node.error.as_ref().filter(|_| node.failed > 0 || !node.ended) {
            let text = format!("{:id_width$} {}: {}", "", error.code(), error.message());
            let text = width.map_or_else(|| sanitize(&text).into_owned(), |width| one_line(&text, width));
            lines.push(paint.red(text));
        }
    }
    lines
}

/// Formats a rate per second.
fn format_rate(count: u64, elapsed: Duration) -> String {
    #[expect(clippy::cast_precision_loss, reason = "the rate is only displayed")]
    let rate = count as f64 / elapsed.as_secs_f64().max(1e-3);
    if rate < 100.0 { format!("{rate:.1}") } else { format!("{rate:.0}") }
}

/// Formats a duration in a suitable unit.
fn format_duration(duration: Duration) -> String {
    match duration.as_micros() {
        micros @ 0..1000 => format!("{micros} µs"),
        micros @ 1000..10_000 => format!("{}.{} ms", micros / 1000, micros % 1000 / 100),
        micros @ 10_000..10_000_000 => format!("{} ms", micros / 1000),
        micros => format!("{} s", micros / 1_000_000),
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::Error;

    use super::*;

    #[test]
    fn table_shows_rates_since_the_last_sample_and_the_last_error() {
        let node = |name: &str, received, emitted| NodeStats {
            node: name.into(),
            taken: received,
            given: emitted,
            failed: 0,
            missed: 0,
            waiting: 3,
            age: [Duration::from_micros(250), Duration::from_millis(12)],
            error: None,
            ended: false,
        };
        let mut store = node("store", 1500, 0);
        store.failed = 2;
        store.error = Some(Error::node("test.no", "not\u{1b}[2J that"));
        let current = [node("camera", 0, 2000), store];
        let previous = [node("camera", 0, 1000), node("store", 900, 0)];
        let lines = lines(&current, &previous, Duration::from_secs(2), TermPainter::none(), 80);
        insta::assert_snapshot!(lines.join("\n"));
    }
}
