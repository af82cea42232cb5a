//! Benchmark of the monitor: the cost of a sample, an idle series, a query and a restart.
//!
//! Run with `cargo bench --bench monitor`. It measures the CPU time of one thread (Linux), so other load on the machine
//! has little effect.
#![expect(clippy::print_stdout, reason = "the benchmark prints its results")]

mod support;

use std::hint::black_box;

use kailash_insights::monitor::{
    Measurement, Monitor, MonitorSettings, Query,
    journal::Replay,
    series::{Selector, SeriesKey, StoreSettings},
};
use support::{XorshiftRng, cpu_nanos, resident_bytes};

const SECOND: i64 = 1_000_000;
const START: i64 = 1_800_000_000 * SECOND;
const KEYS: usize = 100_000;

fn monitor(budget: usize) -> Monitor {
    let store = StoreSettings { budget, ..StoreSettings::default() };
    Monitor::new(MonitorSettings { store, ..MonitorSettings::default() }, None)
}

fn timed<T>(label: &str, count: usize, operation: impl FnOnce() -> T) -> T {
    let started = cpu_nanos();
    let result = operation();
    let elapsed = cpu_nanos() - started;
    let ns_each = elapsed / count as f64;
    println!("{label:<56} {ns_each:>9.0} ns each {:>11.0} /s {:>8.1} ms", 1e9 / ns_each, elapsed / 1e6);
    result
}

fn bench_compression() {
    type ValueGenerator = fn(&mut XorshiftRng, i64) -> f64;
    let kinds: [(&str, ValueGenerator); 5] = [
        ("constant", |_, _| 0.25),
        ("counter", |_, at| at as f64),
        ("two decimals", |noise, _| (noise.next() * 100.0).round() / 100.0),
        ("whole numbers below 1000", |noise, _| (noise.next() * 1000.0).floor()),
        ("any number", |noise, _| noise.next()),
    ];
    for (name, value) in kinds {
        for (jitter, timing) in [(0.0, "exact"), (2000.0, "2 ms off")] {
            let mut monitor = monitor(1 << 30);
            let id =
                monitor.series(START, &SeriesKey::new("x", "", []).unwrap_or_else(|_| unreachable!())).ok();
            let before = monitor.store().status().bytes;
            let mut noise = XorshiftRng(7);
            for second in 0..3600 {
                let at = START + second * SECOND + (noise.next() * jitter) as i64;
                let value = value(&mut noise, second);
                id.and_then(|id| monitor.record(at, id, at, value).ok());
            }
            let bytes = (monitor.store().status().bytes - before) as f64 / 3600.0;
            println!(
                "compressed: {:<44} {bytes:>5.1} bytes per sample (raw: 16)",
                format!("{name}, timestamps {timing}")
            );
        }
    }
}

/// Measures the analysis of 64 series with 1000 samples each.
fn bench_analysis() {
    let mut monitor = monitor(64 << 20);
    let mut noise = XorshiftRng(5);
    for series in 0..64 {
        let service = series.to_string();
        for minute in 0..1000 {
            let now = START + minute * 60 * SECOND;
            let tags = [("service", service.as_str())];
            let value = noise.next() * 0.1 + minute as f64 / 5000.0;
            let measurement = Measurement {
                edge_node: "west",
                metric: "resource_usage",
                tags: &tags,
                value,
                at: Some(now),
            };
            black_box(monitor.record_metric(now, &measurement).ok());
        }
    }
    timed("evidence about 64 series of 1000 samples", 50, || {
        (0..50).map(|_| monitor.evidence("west", 0, i64::MAX).series.len()).sum::<usize>()
    });
    timed("analysis of the same series", 5, || {
        (0..5).map(|_| monitor.get_analytics("west", 0, i64::MAX).trends.len()).sum::<usize>()
    });
}

fn main() {
    bench_compression();
    let names: Vec<(String, String)> =
        (0..KEYS).map(|key| (format!("edge-{:03}", key % 500), format!("service-{}", key / 500))).collect();
    let before = resident_bytes();
    let mut monitor = monitor(512 << 20);
    let measure = |monitor: &mut Monitor, round: i64, key: usize, value: f64| {
        let tags = [("region", "eu-west"), ("service", names[key].1.as_str())];
        let measurement =
            Measurement { edge_node: &names[key].0, metric: "latency", tags: &tags, value, at: None };
        monitor.record_metric(START + round * 10 * SECOND, &measurement)
    };
    let mut noise = XorshiftRng(3);
    timed("first sample of 100,000 new series", KEYS, || {
        (0..KEYS).filter_map(|key| measure(&mut monitor, 0, key, 0.1).ok()).count()
    });
    timed("10 more samples of each, by name", KEYS * 10, || {
        for round in 1..=10 {
            for key in 0..KEYS {
                black_box(measure(&mut monitor, round, key, noise.next() * 0.4).ok());
            }
        }
    });
    let status = monitor.store().status();
    let reported = status.bytes / status.series;
    let actual = (resident_bytes() - before) / status.series;
    println!(
        "memory of an idle series: {reported} bytes reported, {actual} resident ({} series)",
        status.series
    );

    let ids = monitor.store().select(&Selector::default());
    timed("10 more samples of each of 100,000 series, by id", KEYS * 10, || {
        for round in 11..=20 {
            let now = START + round * 10 * SECOND;
            for id in &ids {
                black_box(monitor.record(now, *id, now, noise.next() * 0.4).ok());
            }
        }
    });
    timed("1000 series, 1000 samples each, by id", 1_000_000, || {
        for round in 0..1000 {
            let now = START + 600 * SECOND + round * SECOND / 10;
            for id in &ids[..1000] {
                black_box(monitor.record(now, *id, now, noise.next() * 0.4).ok());
            }
        }
    });
    let now = START + 1200 * SECOND;
    timed("the same by name", 1_000_000, || {
        for _ in 0..1000 {
            for key in 0..1000 {
                black_box(measure(&mut monitor, 120, key, 0.3).ok());
            }
        }
    });
    timed("samples that are all critical, by id", 200_000, || {
        for _ in 0..200 {
            for id in &ids[..1000] {
                black_box(monitor.record(now, *id, now, 3.0).ok());
            }
        }
    });
    let status = monitor.store().status();
    println!(
        "memory: {} MB of 537 reported, {} MB resident",
        status.bytes / 1_000_000,
        resident_bytes() / 1_000_000
    );

    timed("tick", 20, || (0..20).for_each(|tick| monitor.tick(now + tick * SECOND)));
    let edge = Selector { metric: Some("latency"), edge: Some("edge-007"), tags: &[] };
    let query = Query { series: edge, from: 0, to: i64::MAX, step: None, limit: 10_000 };
    timed("query of one edge (200 series)", 10, || {
        (0..10).map(|_| monitor.query_metrics(&query).count).sum::<usize>()
    });
    timed("health of one edge", 10, || (0..10).for_each(|_| drop(monitor.get_health(now, "edge-007"))));
    bench_analysis();

    monitor.keep_journal();
    let mut records =
        timed("first flush", 1, || monitor.flush(now)).map(|flush| flush.records).unwrap_or_default();
    timed("samples with a journal, by id", KEYS * 5, || {
        for round in 0..5 {
            let now = now + (200 + round) * SECOND;
            for id in &ids {
                black_box(monitor.record(now, *id, now, noise.next() * 0.4).ok());
            }
            records.extend(monitor.flush(now).map(|flush| flush.records).unwrap_or_default());
        }
    });
    println!("journal: {} MB", records.iter().map(|record| record.len()).sum::<usize>() / 1_000_000);
    timed("restart: samples read", KEYS * 5, || {
        let mut replay = Replay::new(self::monitor(512 << 20));
        assert!(records.iter().all(|record| replay.apply(record).is_ok()));
        replay.finish(now + 300 * SECOND).store().status().series
    });
}
