//! Tests of crash recovery from the monitor's journal.

use std::fs;

use kailash_core::log::LogSettings;

use super::{
    super::{
        alerts::AlertFilter,
        series::{Selector, StoreSettings},
        *,
    },
    *,
};

const SECOND: i64 = 1_000_000;
const START: i64 = 1_800_000_000 * SECOND;

fn new_monitor() -> Monitor {
    Monitor::new(MonitorSettings::default(), None)
}

fn record(monitor: &mut Monitor, second: i64, edge: &str, value: f64) {
    let measurement = Measurement { edge_node: edge, metric: "latency", tags: &[], value, at: None };
    monitor.record_metric(START + second * SECOND, &measurement).unwrap();
}

fn values(monitor: &Monitor) -> Vec<MetricValue> {
    let all = Query { series: Selector::default(), from: 0, to: i64::MAX, step: None, limit: usize::MAX };
    monitor.query_metrics(&all).metrics
}

fn restored(records: &[bytes::Bytes], second: i64) -> Monitor {
    let mut replay = Replay::new(new_monitor());
    records.iter().for_each(|record| replay.apply(record).unwrap());
    replay.finish(START + second * SECOND)
}

#[test]
fn log_suffix_with_a_complete_round_restores_everything() {
    let mut monitor = new_monitor();
    monitor.keep_journal();
    let mut records = Vec::new();
    let mut rounds = Vec::new();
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
    // A segment may start anywhere before the round.
    let before_the_last = rounds[rounds.len() - 2];
    for start in [before_the_last, before_the_last - 1, before_the_last / 2] {
        assert_eq!(values(&restored(&records[start..], 500)), expected, "from record {start}");
    }
}

#[test]
fn crash_loses_only_unflushed_data() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("monitor");
    let copy = folder.path().join("copy");
    let opened = JournalStorage::open(&path, new_monitor(), START).unwrap();
    let mut monitor = opened.monitor;
    let mut storage = opened.kept;
    assert!(opened.damage.is_none());
    record(&mut monitor, 0, "west", 3.0);
    monitor
        .set_threshold(START, "throughput", Threshold::at_most(7.0).with_severity(Severity::Error))
        .unwrap();
    pollster::block_on(storage.write(monitor.flush(START).unwrap())).unwrap();
    record(&mut monitor, 1, "west", 4.0);
    // A copy of the files is the state that a killed process would leave.
    fs::create_dir(&copy).unwrap();
    for file in fs::read_dir(&path).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), copy.join(file.file_name())).unwrap();
    }
    let opened = JournalStorage::open(&copy, new_monitor(), START + 5 * SECOND).unwrap();
    let mut monitor = opened.monitor;
    assert!(opened.damage.is_none());
    assert_eq!(values(&monitor).iter().map(|value| value.samples.last).collect::<Vec<_>>(), [3.0]);
    assert_eq!(monitor.thresholds().get(MetricType::Throughput, Severity::Error), Some(7.0));
    let active = AlertFilter { active_only: true, ..AlertFilter::default() };
    assert_eq!(monitor.get_alerts(&active).len(), 1);
    assert_eq!(monitor.alert_store().outbox().waiting().len(), 1);
    record(&mut monitor, 6, "west", 0.1);
    assert!(monitor.get_alerts(&active).is_empty(), "an alert from before the crash resolves automatically");
    let numbers: Vec<_> =
        monitor.alert_store().outbox().waiting().map(|notification| notification.sequence).collect();
    assert!(
        numbers[1] > numbers[0] + 1000,
        "sequence numbers from before the crash are not reused: {numbers:?}"
    );
}

#[test]
fn overrides_survive_a_restart_and_old_settings_do_not() {
    let day = 86_400 * SECOND;
    let with_retention = |days: i64| {
        let store = StoreSettings { retention: days * day, ..StoreSettings::default() };
        Monitor::new(MonitorSettings { store, ..MonitorSettings::default() }, None)
    };
    let mut monitor = with_retention(7);
    monitor.keep_journal();
    drop(monitor.flush(START).unwrap());
    monitor.keep_for(2 * day);
    monitor.expect_every(600 * SECOND);
    monitor.set_cooldown(5 * SECOND);
    monitor.set_anomaly_detection(false);
    let flush = monitor.flush(START).unwrap();
    for (configured, expected) in [(1, 2), (3, 3)] {
        let mut replay = Replay::new(with_retention(configured));
        flush.records.iter().for_each(|record| replay.apply(record).unwrap());
        let restored = replay.finish(START);
        assert_eq!(restored.settings.store.retention, expected * day);
        assert_eq!(restored.settings.health.silence, 300 * SECOND, "a restart resets the interval");
        assert_eq!((restored.settings.alerts.cooldown, restored.anomaly_detection), (5 * SECOND, false));
    }
}

#[test]
fn unset_clock_expires_no_samples() {
    let folder = tempfile::tempdir().unwrap();
    let RestoredMonitor { mut monitor, kept: mut storage, .. } =
        JournalStorage::open(folder.path(), new_monitor(), START).unwrap();
    record(&mut monitor, 0, "west", 3.0);
    pollster::block_on(storage.write(monitor.flush(START).unwrap())).unwrap();
    drop(storage);
    let opened = JournalStorage::open(folder.path(), new_monitor(), 5 * SECOND).unwrap();
    assert_eq!((opened.now, values(&opened.monitor).len()), (START, 1));
}

#[test]
fn damaged_journal_is_reported_and_renamed() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("monitor");
    let RestoredMonitor { mut monitor, kept: mut storage, .. } =
        JournalStorage::open(&path, new_monitor(), START).unwrap();
    for second in 0..5 {
        record(&mut monitor, second, "west", 0.1);
        pollster::block_on(storage.write(monitor.flush(START).unwrap())).unwrap();
    }
    drop(storage);
    let file = path.join("00000000000000000000.log");
    let mut bytes = fs::read(&file).unwrap();
    bytes[100] ^= 1;
    fs::write(&file, bytes).unwrap();
    for damaged in [true, false] {
        let opened = JournalStorage::open(&path, new_monitor(), START).unwrap();
        assert_eq!(opened.damage.is_some(), damaged);
        assert!(values(&opened.monitor).is_empty());
    }
    assert!(folder.path().join("monitor.damaged").exists());
}

#[test]
fn journal_size_stays_within_a_few_times_the_store() {
    let folder = tempfile::tempdir().unwrap();
    let log = LogSettings { segment_bytes: 16 << 10, ..LogSettings::default() };
    let RestoredMonitor { mut monitor, kept: mut storage, .. } =
        JournalStorage::open_with(folder.path(), new_monitor(), START, &log).unwrap();
    let mut written = 0;
    for second in 0..300 {
        for edge in 0..100 {
            record(&mut monitor, second, &format!("edge {edge}"), 0.1);
        }
        let flush = monitor.flush(START + second * SECOND).unwrap();
        written += flush.records.iter().map(bytes::Bytes::len).sum::<usize>();
        pollster::block_on(storage.write(flush)).unwrap();
    }
    let size = storage.size() as usize;
    assert!(written > 500_000 && size < 150_000, "{written} were written, {size} are left");
}

#[test]
fn flush_after_a_failed_write_is_self_contained() {
    let mut monitor = new_monitor();
    monitor.keep_journal();
    record(&mut monitor, 0, "west", 0.1);
    drop(monitor.flush(START).unwrap());
    monitor.flush_failed();
    record(&mut monitor, 1, "west", 0.2);
    let flush = monitor.flush(START + SECOND).unwrap();
    assert!(flush.begins && !flush.done);
    assert_eq!(values(&restored(&flush.records, 1)), values(&monitor));
    assert!(monitor.flush(START + SECOND).unwrap().records.is_empty(), "an idle host writes nothing");
}

#[test]
fn corrupt_records_are_rejected_without_panic() {
    let mut monitor = new_monitor();
    monitor.keep_journal();
    (0..8).for_each(|second| record(&mut monitor, second, "west", 3.0 - second as f64));
    let record = monitor.flush(START).unwrap().records.concat();
    let mut rejected = 0;
    for at in 0..record.len() {
        for bytes in [&record[..at], &{
            let mut changed = record.clone();
            changed[at] ^= 0x55;
            changed
        }] {
            let mut replay = Replay::new(new_monitor());
            rejected += u32::from(replay.apply(bytes).is_err());
            let monitor = replay.finish(START + 60 * SECOND);
            assert!(values(&monitor).len() <= 20);
        }
    }
    assert!(rejected as usize > record.len() / 2);
}
