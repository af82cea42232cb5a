//! How the nodes of a flow stand, as a table for people.

use std::time::Duration;

use kailash_runtime::NodeStats;

use crate::cli::term::{Paint, clean, columns, one_line, padded};

/// What the columns are called.
const HEAD: [&str; 8] = ["node", "taken", "/s", "given", "missed", "failed", "waiting", "age p50 / p99"];

/// The lines of the table for whoever looks once: without rates.
pub(super) fn totals(now: &[NodeStats], paint: Paint, width: usize) -> Vec<String> {
    lines(now, now, Duration::ZERO, paint, width)
}

/// The lines of the table. Rates are those since `before`, which was `since` ago.
pub(super) fn lines(
    now: &[NodeStats],
    before: &[NodeStats],
    since: Duration,
    paint: Paint,
    width: usize,
) -> Vec<String> {
    let ids = now.iter().map(|node| columns(&node.node)).max().unwrap_or(0).clamp(4, 28);
    let row = |cells: &[String; 8]| {
        let [node, taken, rate, given, missed, failed, waiting, age] = cells;
        let node = padded(node, ids);
        format!("{node} {taken:>11} {rate:>9} {given:>11} {missed:>9} {failed:>7} {waiting:>8}  {age}")
    };
    let mut lines = vec![paint.dim(row(&HEAD.map(str::to_owned)).trim_end())];
    for (at, node) in now.iter().enumerate() {
        let moved = |node: &NodeStats| if node.taken > 0 { node.taken } else { node.given };
        let earlier = before.get(at).map_or(0, moved);
        let age = match node.age {
            [Duration::ZERO, Duration::ZERO] => String::new(),
            [half, most] => format!("{} / {}", time(half), time(most)),
        };
        let line = row(&[
            one_line(&node.node, ids),
            node.taken.to_string(),
            if since.is_zero() { String::new() } else { rate(moved(node).saturating_sub(earlier), since) },
            node.given.to_string(),
            node.missed.to_string(),
            node.failed.to_string(),
            node.waiting.to_string(),
            age,
        ]);
        lines.push(if node.ended { paint.dim(line) } else { line });
        if let Some(error) = node.error.as_ref().filter(|_| node.failed > 0 || !node.ended) {
            let text = format!("{}: {}", error.code(), error.message());
            lines.push(paint.red(clean(&one_line(&format!("{:ids$} {text}", ""), width))));
        }
    }
    lines
}

/// How many a second.
fn rate(count: u64, time: Duration) -> String {
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    let rate = count as f64 / time.as_secs_f64().max(1e-3);
    if rate < 100.0 { format!("{rate:.1}") } else { format!("{rate:.0}") }
}

/// A duration as one would say it.
fn time(duration: Duration) -> String {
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
    fn rates_are_those_since_the_last_look_and_the_last_error_stands_below() {
        let node = |name: &str, taken, given| NodeStats {
            node: name.into(),
            taken,
            given,
            failed: 0,
            missed: 0,
            waiting: 3,
            age: [Duration::from_micros(250), Duration::from_millis(12)],
            error: None,
            ended: false,
        };
        let mut store = node("store", 1500, 0);
        (store.failed, store.error) = (2, Some(Error::node("test.no", "not\u{1b}[2J that")));
        let now = [node("camera", 0, 2000), store];
        let before = [node("camera", 0, 1000), node("store", 900, 0)];
        let lines = lines(&now, &before, Duration::from_secs(2), Paint::none(), 80);
        insta::assert_snapshot!(lines.join("\n"));
    }
}
