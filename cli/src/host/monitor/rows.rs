//! Groups the samples of a machine into rows, each with its latest value and its history. Performs no I/O.

use std::collections::BTreeMap;

use kailash_edge::monitor::{MetricType, Severity, Thresholds};

use super::snapshot::{HISTORY_MINUTES, MetricSample};
use crate::terminal::term::format_bytes;

/// The time that one history column covers.
pub(super) const COLUMN_SECONDS: i64 = 10;

/// The number of history columns.
pub(super) const HISTORY_COLUMNS: usize = (HISTORY_MINUTES * 60 / COLUMN_SECONDS) as usize;

/// A row that lags this many columns behind the others is stale: its device has disappeared.
const STALE_COLUMNS: usize = 3;

/// The maximum number of rows of one kind.
const MAX_ROWS_PER_KIND: usize = 8;

/// The minimum traffic that a full bar represents, in bytes per second.
const MIN_TRAFFIC_SCALE: f64 = 1e6;

/// One metric with its latest value and its history.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct MetricRow {
    pub(super) name: String,
    /// The latest value, formatted.
    pub(super) value: String,
    /// The latest value as a fraction of a full bar.
    pub(super) share: f64,
    /// The severity of the latest value.
    pub(super) severity: Option<Severity>,
    /// The fractions of the last minutes; `None` for a column without a sample.
    pub(super) history: [Option<f64>; HISTORY_COLUMNS],
}

/// The kind of resource that a row shows, in display order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RowKind {
    Processor,
    Memory,
    Swap,
    Disk,
    Traffic,
    Temperature,
    Battery,
}

/// Returns the row kind and row name of a sample, or `None` if it is not a machine metric.
fn classify(sample: &MetricSample) -> Option<(RowKind, String)> {
    let tag = |name: &str| sample.tags.get(name).map_or("", String::as_str);
    Some(match (sample.metric_type.as_str(), tag("resource")) {
        ("resource_usage", "cpu") => (RowKind::Processor, "cpu".to_owned()),
        ("resource_usage", "memory") => (RowKind::Memory, "memory".to_owned()),
        ("swap_usage", _) => (RowKind::Swap, "swap".to_owned()),
        ("resource_usage", "disk") => (RowKind::Disk, format!("disk {}", tag("mount"))),
        ("network_receive", _) => (RowKind::Traffic, format!("{} in", tag("interface"))),
        ("network_transmit", _) => (RowKind::Traffic, format!("{} out", tag("interface"))),
        ("temperature", _) => (RowKind::Temperature, tag("sensor").to_owned()),
        ("battery_charge", _) => (RowKind::Battery, format!("battery {}", tag("battery"))),
        _ => return None,
    })
}

/// Builds the rows from `samples`, which must be in time order.
pub(super) fn rows(samples: &[MetricSample]) -> Vec<MetricRow> {
    let column =
        |sample: &MetricSample| sample.timestamp.unix_micros().div_euclid(COLUMN_SECONDS * 1_000_000);
    let mut series: BTreeMap<(RowKind, String), Vec<(i64, f64)>> = BTreeMap::new();
    for sample in samples {
        if let Some(row) = classify(sample) {
            series.entry(row).or_default().push((column(sample), sample.value));
        }
    }
    let now = series.values().flatten().map(|(column, _)| *column).max().unwrap_or_default();
    let mut counts = BTreeMap::new();
    let mut rows = Vec::new();
    for ((kind, name), values) in series {
        let Some(row) = build_row(kind, name, &values, now) else { continue };
        let count = counts.entry(kind).or_insert(0);
        *count += 1;
        if *count <= MAX_ROWS_PER_KIND {
            rows.push(row);
        }
    }
    rows
}

/// Builds one row. Returns `None` for a stale series and for an unused interface.
fn build_row(kind: RowKind, name: String, values: &[(i64, f64)], now: i64) -> Option<MetricRow> {
    let latest = values.last()?.1;
    let highest = values.iter().map(|(_, value)| *value).fold(0.0, f64::max);
    let scale = match kind {
        RowKind::Traffic if highest == 0.0 => return None,
        RowKind::Traffic => highest.max(MIN_TRAFFIC_SCALE),
        RowKind::Temperature => 100.0,
        _ => 1.0,
    };
    let mut history = [None; HISTORY_COLUMNS];
    for (column, value) in values {
        let age = usize::try_from(now - column).unwrap_or(usize::MAX);
        if let Some(index) = HISTORY_COLUMNS.checked_sub(age.saturating_add(1)) {
            // Keep the highest value of each column so that no peak is lost.
            let share = (value / scale).clamp(0.0, 1.0);
            history[index] = Some(history[index].map_or(share, |previous: f64| previous.max(share)));
        }
    }
    history[HISTORY_COLUMNS - STALE_COLUMNS..].iter().any(Option::is_some).then(|| MetricRow {
        name,
        value: match kind {
            RowKind::Traffic => format!("{}/s", format_bytes(latest)),
            RowKind::Temperature => format!("{latest:.0} °C"),
            _ => format!("{:.1} %", latest * 100.0),
        },
        share: (latest / scale).clamp(0.0, 1.0),
        severity: match kind {
            RowKind::Processor | RowKind::Memory | RowKind::Disk => {
                Thresholds::default().grade(MetricType::ResourceUsage, None, latest)
            }
            _ => None,
        },
        history,
    })
}

#[cfg(test)]
mod tests {
    use kailash_core::exec::Timestamp;

    use super::*;

    fn sample(second: i64, metric: &str, tags: &[(&str, &str)], value: f64) -> MetricSample {
        MetricSample {
            timestamp: Timestamp::from_unix_micros(second * 1_000_000),
            metric_type: metric.to_owned(),
            value,
            tags: tags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        }
    }

    #[test]
    fn rows_are_ordered_and_omit_stale_and_idle_series() {
        let disk = [("resource", "disk"), ("mount", "/")];
        let samples = [
            sample(900, "temperature", &[("sensor", "unplugged")], 40.0),
            sample(1000, "network_receive", &[("interface", "eth0")], 2.5e6),
            sample(1000, "network_receive", &[("interface", "unused")], 0.0),
            sample(1000, "resource_usage", &disk, 0.86),
            sample(1000, "resource_usage", &[("resource", "cpu")], 0.25),
            sample(1000, "latency", &[("workflow", "add")], 3.0),
        ];
        let actual: Vec<_> =
            rows(&samples).into_iter().map(|row| (row.name, row.value, row.share, row.severity)).collect();
        assert_eq!(
            actual,
            [
                ("cpu".to_owned(), "25.0 %".to_owned(), 0.25, None),
                ("disk /".to_owned(), "86.0 %".to_owned(), 0.86, Some(Severity::Error)),
                ("eth0 in".to_owned(), "2.5 MB/s".to_owned(), 1.0, None),
            ]
        );
    }

    #[test]
    fn history_column_holds_its_highest_value() {
        let cpu = |second, value| sample(second, "resource_usage", &[("resource", "cpu")], value);
        let rows = rows(&[cpu(1000, 0.1), cpu(1012, 0.9), cpu(1018, 0.2), cpu(1031, 0.3)]);
        assert_eq!(rows[0].history[HISTORY_COLUMNS - 4..], [Some(0.1), Some(0.9), None, Some(0.3)]);
        assert!(rows[0].history[..HISTORY_COLUMNS - 4].iter().all(Option::is_none));
    }
}
