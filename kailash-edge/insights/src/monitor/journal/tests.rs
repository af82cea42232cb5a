//! What survives what.

use std::fs;

use kailash_core::log::LogSettings;

use super::{
    super::{
        alerts::Asked,
        series::{Selector, StoreSettings},
        *,
    },
    *,
};

const SECOND: i64 = 1_000_000;
const START: i64 = 1_800_000_000 * SECOND;

fn new() -> Monitor {
    Monitor::new(MonitorSettings::default(), None)
}

fn record(monitor: &mut Monitor, second: i64, edge: &str, value: f64) {
    let measured = Measurement { edge_node: edge, metric: "latency", tags: &[], value, at: None };
    monitor.record_metric(START + second * SECOND, &measured).unwrap();
}

fn values(monitor: &Monitor) -> Vec<MetricValue> {
    let all = Query { series: Selector::default(), from: 0, to: i64::MAX, step: None, limit: usize::MAX };
    monitor.query_metrics(&all).metrics
}

fn restored(records: &[bytes::Bytes], second: i64) -> Monitor {
    let mut replay = Replay::new(new());
    records.iter().for_each(|record| replay.apply(record).unwrap());
    replay.finish(START + second * SECOND)
}

#[test]
fn any_part_with_a_whole_round_restores_everything() {
    let mut monitor = new();
    monitor.keep_journal();
    let (mut records, mut rounds) = (Vec::new(), Vec::new());
    for second in 0..500 {
        for edge in 0..10 {
            record(&mut monitor, second, &format!("edge {edge}"), (second * 7 % 13) as f64 / 50.0);
        }
        let flush = monitor.flush(START + second * SECOND).unwrap();
        if flush.begins {
            rounds.push(records.len());
        }
        records.extend(flush.records);
    }
    assert!(rounds.len() > 3, "{rounds:?}");
    let expected = values(&monitor);
    assert_eq!(expected.len(), 5000);
    assert_eq!(values(&restored(&records, 500)), expected);
    // A segment may begin anywhere before the round.
    let before_the_last = rounds[rounds.len() - 2];
    for start in [before_the_last, before_the_last - 1, before_the_last / 2] {
        assert_eq!(values(&restored(&records[start..], 500)), expected, "from record {start}");
    }
}

#[test]
fn after_a_kill_only_what_was_not_flushed_is_missing() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("monitor");
    let copy = folder.path().join("copy");
    let opened = Kept::open(&path, new(), START).unwrap();
    let (mut monitor, mut kept) = (opened.monitor, opened.kept);
    assert!(opened.damage.is_none());
    record(&mut monitor, 0, "west", 3.0);
    monitor.set_threshold(START, MetricType::Throughput, Severity::Error, Some(7.0)).unwrap();
    pollster::block_on(kept.write(monitor.flush(START).unwrap())).unwrap();
    record(&mut monitor, 1, "west", 4.0);
    // What a killed process leaves is what is in its files at that moment.
    fs::create_dir(&copy).unwrap();
    for file in fs::read_dir(&path).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), copy.join(file.file_name())).unwrap();
    }
    let opened = Kept::open(&copy, new(), START + 5 * SECOND).unwrap();
    let mut monitor = opened.monitor;
    assert!(opened.damage.is_none());
    assert_eq!(values(&monitor).iter().map(|value| value.samples.last).collect::<Vec<_>>(), [3.0]);
    assert_eq!(monitor.thresholds().get(MetricType::Throughput, Severity::Error), Some(7.0));
    let active = Asked { active_only: true, ..Asked::default() };
    assert_eq!(monitor.get_alerts(&active).len(), 1);
    assert_eq!(monitor.book().outbox().waiting().len(), 1);
    record(&mut monitor, 6, "west", 0.1);
    assert!(monitor.get_alerts(&active).is_empty(), "an alert from before the crash ends by itself");
    let numbers: Vec<_> = monitor.book().outbox().waiting().map(|notice| notice.sequence).collect();
    assert!(numbers[1] > numbers[0] + 1000, "what went out before the crash has others: {numbers:?}");
}

#[test]
fn what_a_monitor_was_told_holds_after_a_restart_and_old_settings_do_not() {
    let day = 86_400 * SECOND;
    let keeping = |days: i64| {
        let store = StoreSettings { retention: days * day, ..StoreSettings::default() };
        Monitor::new(MonitorSettings { store, ..MonitorSettings::default() }, None)
    };
    let mut monitor = keeping(7);
    monitor.keep_journal();
    drop(monitor.flush(START).unwrap());
    monitor.keep_for(2 * day);
    monitor.expect_every(600 * SECOND);
    monitor.set_cooldown(5 * SECOND);
    monitor.set_anomaly_detection(false);
    let flush = monitor.flush(START).unwrap();
    for (configured, kept) in [(1, 2), (3, 3)] {
        let mut replay = Replay::new(keeping(configured));
        flush.records.iter().for_each(|record| replay.apply(record).unwrap());
        let restored = replay.finish(START);
        assert_eq!(restored.settings.store.retention, kept * day);
        assert_eq!(restored.settings.health.silence, 300 * SECOND, "a long interval ends");
        assert_eq!((restored.settings.alerts.cooldown, restored.detects), (5 * SECOND, false));
    }
}

#[test]
fn a_clock_that_is_not_set_ages_nothing_away() {
    let folder = tempfile::tempdir().unwrap();
    let Opened { mut monitor, mut kept, .. } = Kept::open(folder.path(), new(), START).unwrap();
    record(&mut monitor, 0, "west", 3.0);
    pollster::block_on(kept.write(monitor.flush(START).unwrap())).unwrap();
    drop(kept);
    let opened = Kept::open(folder.path(), new(), 5 * SECOND).unwrap();
    assert_eq!((opened.now, values(&opened.monitor).len()), (START, 1));
}

#[test]
fn damage_is_reported_and_put_aside() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("monitor");
    let Opened { mut monitor, mut kept, .. } = Kept::open(&path, new(), START).unwrap();
    for second in 0..5 {
        record(&mut monitor, second, "west", 0.1);
        pollster::block_on(kept.write(monitor.flush(START).unwrap())).unwrap();
    }
    drop(kept);
    let file = path.join("00000000000000000000.log");
    let mut bytes = fs::read(&file).unwrap();
    bytes[100] ^= 1;
    fs::write(&file, bytes).unwrap();
    for damaged in [true, false] {
        let opened = Kept::open(&path, new(), START).unwrap();
        assert_eq!(opened.damage.is_some(), damaged);
        assert!(values(&opened.monitor).is_empty());
    }
    assert!(folder.path().join("monitor.damaged").exists());
}

#[test]
fn the_journal_stays_within_a_few_times_the_store() {
    let folder = tempfile::tempdir().unwrap();
    let log = LogSettings { segment_bytes: 16 << 10, ..LogSettings::default() };
    let Opened { mut monitor, mut kept, .. } = Kept::open_with(folder.path(), new(), START, &log).unwrap();
    let mut written = 0;
    for second in 0..300 {
        for edge in 0..100 {
            record(&mut monitor, second, &format!("edge {edge}"), 0.1);
        }
        let flush = monitor.flush(START + second * SECOND).unwrap();
        written += flush.records.iter().map(bytes::Bytes::len).sum::<usize>();
        pollster::block_on(kept.write(flush)).unwrap();
    }
    let size = kept.size() as usize;
    assert!(written > 500_000 && size < 150_000, "{written} were written, {size} are left");
}

#[test]
fn after_a_failed_write_nothing_relies_on_it() {
    let mut monitor = new();
    monitor.keep_journal();
    record(&mut monitor, 0, "west", 0.1);
    drop(monitor.flush(START).unwrap());
    monitor.flush_failed();
    record(&mut monitor, 1, "west", 0.2);
    let flush = monitor.flush(START + SECOND).unwrap();
    assert!(flush.begins && !flush.done);
    assert_eq!(values(&restored(&flush.records, 1)), values(&monitor));
    assert!(monitor.flush(START + SECOND).unwrap().records.is_empty(), "a quiet host writes nothing");
}

#[test]
fn other_bytes_are_refused_without_panic() {
    let mut monitor = new();
    monitor.keep_journal();
    (0..8).for_each(|second| record(&mut monitor, second, "west", 3.0 - second as f64));
    let record = monitor.flush(START).unwrap().records.concat();
    let mut refused = 0;
    for at in 0..record.len() {
        for bytes in [&record[..at], &{
            let mut changed = record.clone();
            changed[at] ^= 0x55;
            changed
        }] {
            let mut replay = Replay::new(new());
            refused += u32::from(replay.apply(bytes).is_err());
            let monitor = replay.finish(START + 60 * SECOND);
            assert!(values(&monitor).len() <= 20);
        }
    }
    assert!(refused as usize > record.len() / 2);
}
