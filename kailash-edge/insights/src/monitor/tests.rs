//! Tests of the monitor's public behaviour, including regressions for defects seen elsewhere.

use super::{
    alerts::{Alert, AlertFilter, Event},
    health::HealthStatus,
    series::{RecordError, Selector, StoreSettings},
    *,
};

const SECOND: i64 = 1_000_000;
const START: i64 = 1_800_000_000 * SECOND;

fn monitor() -> Monitor {
    Monitor::new(MonitorSettings::default(), None)
}

fn record(monitor: &mut Monitor, second: i64, metric: &str, value: f64) {
    let now = START + second * SECOND;
    monitor.record_metric(now, &measurement(metric, value)).unwrap();
}

fn measurement(metric: &str, value: f64) -> Measurement<'_> {
    Measurement { edge_node: "west", metric, tags: &[("service", "api")], value, at: None }
}

fn active(monitor: &Monitor) -> Vec<&Alert> {
    monitor.get_alerts(&AlertFilter { active_only: true, ..AlertFilter::default() })
}

#[test]
fn threshold_alert_is_raised_and_resolves_automatically() {
    let mut monitor = monitor();
    record(&mut monitor, 0, "latency", 0.6);
    record(&mut monitor, 1, "latency", 2.5);
    let alerts = active(&monitor);
    assert_eq!(
        alerts.iter().map(|alert| alert.severity).collect::<Vec<_>>(),
        [Severity::Critical, Severity::Warning]
    );
    assert_eq!(alerts[0].message, "latency on west (service api) is 2.500 s: critical from 2.000 s upwards");
    assert_eq!(monitor.get_health(START + SECOND, "west").status, HealthStatus::Unhealthy);
    record(&mut monitor, 2, "latency", 0.1);
    assert!(active(&monitor).is_empty());
    let events: Vec<_> =
        monitor.alert_store().outbox().waiting().map(|notification| notification.event).collect();
    assert_eq!(events, [Event::Raised, Event::Raised, Event::Resolved, Event::Resolved]);
}

#[test]
fn health_lists_issues_and_expires_silent_series() {
    let mut monitor = monitor();
    let unknown = monitor.get_health(START, "west");
    assert_eq!((unknown.status, unknown.issues.len()), (HealthStatus::Unknown, 1));
    record(&mut monitor, 0, "error_rate", 0.15);
    record(&mut monitor, 0, "latency", 0.1);
    monitor.tick(START + 10 * SECOND);
    let health = monitor.get_health(START + 10 * SECOND, "west");
    assert_eq!(health.status, HealthStatus::Degraded);
    assert_eq!(health.issues, ["error_rate on west (service api) is 15.0 %: error from 10.0 % upwards"]);
    assert_eq!((health.uptime_seconds, health.metrics_summary["latency"].current), (10.0, 0.1));
    for second in (20..400).step_by(10) {
        record(&mut monitor, second, "latency", 0.1);
        monitor.tick(START + second * SECOND);
    }
    assert!(active(&monitor).is_empty(), "the error rate is stale");
    assert_eq!(monitor.get_health(START + 400 * SECOND, "west").status, HealthStatus::Healthy);
    monitor.tick(START + 1000 * SECOND);
    assert_eq!(monitor.get_health(START + 1000 * SECOND, "west").status, HealthStatus::Unknown);
}

#[test]
fn results_use_the_documented_field_names() {
    let mut monitor = monitor();
    record(&mut monitor, 0, "latency", 0.25);
    let query = Query { series: Selector::default(), from: START, to: i64::MAX, step: None, limit: 10 };
    let metrics = serde_json::to_value(monitor.query_metrics(&query)).unwrap();
    let metric = serde_json::json!({
        "timestamp": START, "edge_node": "west", "metric_type": "latency", "value": 0.25, "tags": {"service": "api"},
    });
    assert_eq!(metrics, serde_json::json!({"metrics": [metric], "count": 1, "truncated": false}));
    let keys = |value: serde_json::Value| {
        let mut keys: Vec<_> = value.as_object().unwrap().keys().cloned().collect();
        keys.sort();
        keys.join(" ")
    };
    let health = serde_json::to_value(monitor.get_health(START, "west")).unwrap();
    assert_eq!(health["status"], "healthy");
    assert_eq!(keys(health), "edge_node issues last_check metrics_summary since status uptime_seconds");
    let summary = serde_json::to_value(monitor.get_summary(START)).unwrap();
    assert_eq!(summary["health_summary"], serde_json::json!({"healthy": 1}));
    for key in ["monitoring_active", "total_nodes", "active_nodes", "recent_alerts", "total_metrics"] {
        assert!(summary.get(key).is_some(), "{key}");
    }
    let analytics = serde_json::to_value(monitor.get_analytics("west", START, i64::MAX)).unwrap();
    assert_eq!(analytics["metrics_summary"]["latency"]["count"], 1);
    assert_eq!(keys(analytics), "anomalies edge_node metrics_summary omitted recommendations trends");
}

#[test]
fn query_returns_the_latest_values_and_reports_truncation() {
    let mut monitor = monitor();
    (0..5000).for_each(|second| record(&mut monitor, second, "latency", second as f64 / 1e5));
    let series = Selector { metric: Some("latency"), edge: Some("west"), tags: &[("service", "api")] };
    let to = START + 5000 * SECOND;
    let query = Query { series, from: to - 3600 * SECOND, to, step: None, limit: 100 };
    let latest = monitor.query_metrics(&query);
    assert_eq!((latest.count, latest.truncated), (100, true));
    assert_eq!(latest.metrics[99].samples.at, START + 4999 * SECOND);
    let steps = monitor.query_metrics(&Query { step: Some(600 * SECOND), ..query });
    assert_eq!((steps.count, steps.truncated, steps.metrics[0].samples.count), (6, false, 600));
}

#[test]
fn new_threshold_applies_to_the_latest_values() {
    let mut monitor = monitor();
    record(&mut monitor, 0, "throughput", 5.0);
    record(&mut monitor, 0, "latency", 0.6);
    assert_eq!(active(&monitor).len(), 1);
    monitor
        .set_threshold(START, "throughput", Threshold::at_most(10.0).with_severity(Severity::Error))
        .unwrap();
    assert_eq!(active(&monitor).len(), 2);
    monitor.set_threshold(START, "latency", Threshold::at_least(0.61)).unwrap();
    assert_eq!(active(&monitor).len(), 1);
}

#[test]
fn cpu_load_counts_after_a_minute_and_disk_usage_immediately() {
    let mut monitor = monitor();
    let mut used = |second: i64, resource: &str, value: f64| {
        let tags = [("resource", resource)];
        let used = Measurement { tags: &tags, ..measurement("resource_usage", value) };
        monitor.record_metric(START + second * SECOND, &used).unwrap();
        active(&monitor).iter().map(|alert| alert.severity).max()
    };
    for second in (0..60).step_by(10) {
        assert_eq!(used(second, "cpu", 1.0), None, "after {second} s");
    }
    assert_eq!(used(60, "cpu", 0.8), Some(Severity::Warning), "the minimum over a minute counts");
    assert_eq!(used(70, "cpu", 1.0), Some(Severity::Warning));
    assert_eq!(used(129, "cpu", 1.0), Some(Severity::Warning));
    assert_eq!(used(130, "cpu", 1.0), Some(Severity::Critical));
    assert_eq!(used(131, "cpu", 0.1), None, "the severity falls immediately");
    assert_eq!(used(132, "cpu", 1.0), None);
    assert_eq!(used(133, "disk", 1.0), Some(Severity::Critical));
}

#[test]
fn filling_disk_is_reported_with_a_forecast() {
    let mut monitor = monitor();
    for minute in 0..120 {
        let used = 0.5 + minute as f64 * 0.002 + f64::from((minute * 7 % 5) as i32) * 1e-4;
        let disk = Measurement { tags: &[("resource", "disk")], ..measurement("resource_usage", used) };
        monitor.record_metric(START + minute * 60 * SECOND, &disk).unwrap();
    }
    let analytics = monitor.get_analytics("west", START, i64::MAX);
    let advice = &analytics.recommendations[0];
    assert!(advice.starts_with("resource_usage{resource=\"disk\"} is used up in 2 h 1"), "{advice}");
}

#[test]
fn samples_microseconds_apart_are_analysed_like_others() {
    let mut monitor = monitor();
    for micro in 0..20_000 {
        let value =
            Measurement { at: Some(START + micro), ..measurement("resource_usage", micro as f64 / 1e5) };
        monitor.record_metric(START + SECOND, &value).unwrap();
    }
    // With a much later sample, a loop over every microsecond would take far too long.
    let late = START + 20 * 3600 * SECOND;
    monitor.record_metric(late, &measurement("resource_usage", 0.5)).unwrap();
    let analytics = monitor.get_analytics("west", START, i64::MAX);
    assert_eq!(analytics.metrics_summary["resource_usage"].count, 20_001);
    let steps =
        Query { series: Selector::default(), from: START, to: i64::MAX, step: Some(1), limit: 100_000 };
    assert!(monitor.query_metrics(&steps).count <= 20_001);
}

#[test]
fn late_sample_raises_no_alert() {
    let mut monitor = monitor();
    record(&mut monitor, 100, "latency", 0.1);
    let late = Measurement { at: Some(START + 50 * SECOND), ..measurement("latency", 9.0) };
    monitor.record_metric(START + 101 * SECOND, &late).unwrap();
    assert!(active(&monitor).is_empty());
}

#[test]
fn high_cardinality_keeps_memory_bounded() {
    let store = StoreSettings { budget: 2 << 20, ..StoreSettings::default() };
    let mut monitor = Monitor::new(MonitorSettings { store, ..MonitorSettings::default() }, None);
    record(&mut monitor, 0, "latency", 3.0);
    let mut rejected = 0;
    for number in 0..4000 {
        let name = number.to_string();
        let flood = Measurement { edge_node: &name, ..measurement("latency", 3.0) };
        rejected += u32::from(monitor.record_metric(START, &flood) == Err(RecordError::Full));
    }
    assert!(rejected > 1000);
    let summary = monitor.get_summary(START);
    assert!(summary.store.bytes <= 2 << 20 && summary.total_nodes == summary.store.series);
    monitor.tick(START + 2 * 86_400 * SECOND);
    for _ in 0..10 {
        monitor.tick(START + 2 * 86_400 * SECOND);
    }
    let summary = monitor.get_summary(START + 2 * 86_400 * SECOND);
    assert_eq!((summary.total_nodes, summary.store.series, summary.store.bytes), (0, 0, 0));
    assert!(active(&monitor).is_empty());
}

/// Maps an index to the host's clock, the timestamp and the value of a sample.
type BadInput = fn(i64) -> (i64, i64, f64);

#[test]
fn monitor_and_journal_work_after_bad_input() {
    let cases: [(&str, BadInput); 9] = [
        ("no numbers", |n| (n * SECOND, n * SECOND, [f64::NAN, f64::INFINITY][n as usize % 2])),
        ("one sample", |n| (n * SECOND, if n == 0 { 0 } else { i64::MIN }, 0.1)),
        ("a constant", |n| (n * SECOND, n * SECOND, 0.1)),
        ("huge values", |n| (n * SECOND, n * SECOND, if n % 2 == 0 { f64::MAX } else { f64::MIN })),
        ("growing gaps", |n| (n * n * SECOND, n * n * SECOND, (n as f64).sin())),
        ("one stamp for all", |n| (n * SECOND, 0, (n as f64).sin())),
        ("stamps in no order", |n| (n * SECOND, n * 7919 % 600 * SECOND, (n as f64).sin())),
        ("microseconds between samples", |n| (n, n, (n as f64).sin())),
        ("a clock that jumps", |n| {
            let at = n * SECOND + if n % 500 < 250 { 0 } else { 1 << 56 };
            (at, at, (n as f64).sin())
        }),
    ];
    let store = StoreSettings { budget: 128 << 10, ..StoreSettings::default() };
    let settings = MonitorSettings { store, ..MonitorSettings::default() };
    for (name, input) in cases {
        let mut monitor = Monitor::new(settings.clone(), Some(Detectors::default()));
        monitor.keep_journal();
        let mut records = Vec::new();
        let normal = (5_000_000..5_000_300).map(|second| (second * SECOND, second * SECOND, 0.1));
        for (number, (now, at, value)) in (0..).zip((0..1000).map(input).chain(normal)) {
            let now = START + now;
            let sample = Measurement { at: Some(START.saturating_add(at)), ..measurement("latency", value) };
            // The store counts rejected samples.
            monitor.record_metric(now, &sample).ok();
            if number % 100 == 0 {
                monitor.tick(now);
                records.extend(monitor.flush(now).unwrap().records);
            }
        }
        let now = START + 5_000_300 * SECOND;
        monitor.record_metric(now, &measurement("latency", 3.0)).unwrap();
        records.extend(monitor.flush(now).unwrap().records);
        let status = monitor.store().status();
        assert!(status.bytes <= store.budget, "{name}: {status:?}");
        assert_eq!(status.samples + status.refused, 1301, "{name}");
        assert_eq!(monitor.get_health(now, "west").status, HealthStatus::Unhealthy, "{name}");
        let mut replay = journal::Replay::new(Monitor::new(settings.clone(), None));
        records.iter().for_each(|record| replay.apply(record).unwrap());
        // A journal record has a single time. If the clock jumps back within a record, the first sample after the jump
        // may be lost.
        let from = START + 5_000_001 * SECOND;
        let query = Query { series: Selector::default(), from, to: now + 1, step: None, limit: 1000 };
        let expected = monitor.query_metrics(&query);
        assert_eq!((expected.count, replay.finish(now).query_metrics(&query)), (300, expected), "{name}");
    }
}

/// Reports values over 100 as anomalies.
struct FixedLimitDetector;

impl Detector for FixedLimitDetector {
    fn observe(&mut self, _: i64, value: f64) -> Judgement {
        Judgement { score: value / 100.0, reason: "it was never so high".to_owned() }
    }

    fn alarm(&self) -> f64 {
        1.0
    }
}

#[test]
fn anomaly_alert_resolves_after_a_quiet_minute() {
    let detectors = Detectors::new(1, |_| Box::new(FixedLimitDetector));
    let mut monitor = Monitor::new(MonitorSettings::default(), Some(detectors));
    record(&mut monitor, 0, "queue_length", 120.0);
    record(&mut monitor, 0, "other", 120.0);
    let alerts = active(&monitor);
    assert_eq!((alerts.len(), alerts[0].severity), (1, Severity::Warning));
    assert_eq!(alerts[0].message, "queue_length on west is unusual: it was never so high");
    assert_eq!(monitor.evidence("west", START, i64::MAX).anomalies.len(), 1);
    monitor.tick(START + 59 * SECOND);
    assert_eq!(active(&monitor).len(), 1);
    monitor.tick(START + 60 * SECOND);
    assert!(active(&monitor).is_empty());
}

#[test]
fn disabled_anomaly_detection_raises_no_alert() {
    let detectors = Detectors::new(1, |_| Box::new(FixedLimitDetector));
    let mut monitor = Monitor::new(MonitorSettings::default(), Some(detectors));
    monitor.set_anomaly_detection(false);
    record(&mut monitor, 0, "queue_length", 120.0);
    assert!(active(&monitor).is_empty() && !monitor.get_summary(START).anomaly_detection);
    monitor.set_anomaly_detection(true);
    record(&mut monitor, 1, "queue_length", 120.0);
    assert_eq!(active(&monitor).len(), 1);
}

#[test]
fn overrides_only_extend_retention_and_silence() {
    let mut monitor = monitor();
    monitor.keep_for(3600 * SECOND);
    assert_eq!(monitor.get_summary(START).retention_period, 86_400.0);
    monitor.keep_for(2 * 86_400 * SECOND);
    assert_eq!(monitor.get_summary(START).retention_period, 172_800.0);
    record(&mut monitor, 0, "error_rate", 0.15);
    monitor.expect_every(600 * SECOND);
    monitor.tick(START + 1000 * SECOND);
    assert_eq!(active(&monitor).len(), 1, "it is not silent yet");
    monitor.tick(START + 1800 * SECOND);
    assert!(active(&monitor).is_empty());
}

#[test]
fn shorter_cooldown_releases_deferred_notifications() {
    let mut monitor = monitor();
    record(&mut monitor, 0, "latency", 0.6);
    let web = Measurement { tags: &[("service", "web")], ..measurement("latency", 0.6) };
    monitor.record_metric(START + SECOND, &web).unwrap();
    monitor.tick(START + 5 * SECOND);
    assert_eq!(monitor.alert_store().outbox().waiting().len(), 1);
    monitor.set_cooldown(5 * SECOND);
    monitor.tick(START + 5 * SECOND);
    assert_eq!(monitor.alert_store().outbox().waiting().len(), 2);
}
