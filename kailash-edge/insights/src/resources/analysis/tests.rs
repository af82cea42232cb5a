//! Tests of the analyzer through its public API.

use std::f64::consts::TAU;

use super::*;
use crate::resources::ResourceKey;

const MINUTE: i64 = 60_000_000;

fn key(edge: &str, resource: &str) -> ResourceKey {
    ResourceKey::new(edge, resource).unwrap()
}

type UsageCurve<'a> = (&'a str, &'a str, &'a dyn Fn(f64) -> f64);

/// Returns an analyzer with one hour of records, one every 30 seconds, of `used` out of 100.
fn analyzer_with_one_hour(resources: &[UsageCurve<'_>]) -> (Analyzer, i64) {
    let mut analyzer = Analyzer::new(AnalyzerSettings::default()).unwrap();
    for (edge, resource, used) in resources {
        for half in 0..120 {
            let used = used(half as f64 / 2.0);
            let amounts = Amounts { used, available: 100.0 - used, total: 100.0, requested: 30.0 };
            analyzer.record_metric(&key(edge, resource), half * MINUTE / 2, amounts).unwrap();
        }
    }
    (analyzer, 60 * MINUTE)
}

fn pattern_kinds(used: &dyn Fn(f64) -> f64) -> Vec<PatternKind> {
    let (analyzer, now) = analyzer_with_one_hour(&[("berlin", "cpu", used)]);
    analyzer.analyze(now, 60).patterns.iter().map(|pattern| pattern.pattern_type).collect()
}

#[test]
fn analyzer_distinguishes_the_pattern_kinds() {
    assert_eq!(pattern_kinds(&|_| 50.0), [PatternKind::Steady]);
    assert_eq!(pattern_kinds(&|minute| 50.0 + 30.0 * (minute * TAU / 10.0).sin()), [PatternKind::Periodic]);
    assert_eq!(pattern_kinds(&|minute| 10.0 + minute), [PatternKind::Growing]);
    let peaks = [7.0, 8.5, 20.0, 41.5];
    assert_eq!(
        pattern_kinds(&|minute| if peaks.contains(&minute) { 90.0 } else { 20.0 }),
        [PatternKind::Bursty]
    );
}

#[test]
fn analyzer_finds_bottlenecks_contention_and_imbalance() {
    let (analyzer, now) = analyzer_with_one_hour(&[
        ("berlin", "cpu", &|_| 95.0),
        ("berlin", "memory", &|_| 90.0),
        ("oslo", "cpu", &|_| 20.0),
    ]);
    let analysis = analyzer.analyze(now, 60);
    assert_eq!(analysis.bottlenecks[0].key, key("berlin", "cpu"));
    assert_eq!(analysis.contention[0].members.len(), 2);
    assert_eq!(analysis.imbalance[0].idlest, "oslo");
    assert_eq!(analysis.analysis_summary.short, 2);
    let advice = analyzer.recommendations(now, 60);
    assert!(advice[0].urgency > 0.7 && advice[0].target == "cpu on berlin", "{advice:?}");
}

#[test]
fn free_capacity_in_small_parts_is_fragmentation() {
    let (analyzer, now) = analyzer_with_one_hour(&[("berlin", "gpu", &|_| 75.0), ("oslo", "gpu", &|_| 80.0)]);
    let finding = &analyzer.analyze(now, 60).fragmentation[0];
    assert_eq!((finding.free, finding.largest_free, finding.requested), (45.0, 25.0, 30.0));
}

#[test]
fn outlier_is_an_anomaly_and_does_not_mask_itself() {
    let (analyzer, now) = analyzer_with_one_hour(&[("berlin", "cpu", &|minute| {
        if minute == 42.0 { 90.0 } else { 20.0 + minute % 3.0 }
    })]);
    let anomalies = analyzer.analyze(now, 60).anomalies;
    assert_eq!(anomalies.len(), 1);
    assert_eq!(anomalies[0].at, 42 * MINUTE);
    assert!(anomalies[0].deviations > 20.0);
}

#[test]
fn trend_predicts_when_a_resource_is_full() {
    let (analyzer, now) = analyzer_with_one_hour(&[("berlin", "disk", &|minute| 20.0 + minute / 2.0)]);
    let trend = &analyzer.trends(now, 60)[0];
    assert!((trend.per_hour - 0.3).abs() < 0.01, "{trend:?}");
    assert!((trend.hours_until_full.unwrap() - 1.7).abs() < 0.1, "{trend:?}");
}

#[test]
fn invalid_records_are_rejected_without_effect() {
    let mut analyzer = Analyzer::new(AnalyzerSettings { resource_limit: 1, ..Default::default() }).unwrap();
    let amounts = Amounts { used: 1.0, available: 1.0, total: 2.0, requested: 0.0 };
    for used in [f64::NAN, f64::INFINITY, -1.0, 1e300] {
        let rejected = analyzer.record_metric(&key("a", "cpu"), 0, Amounts { used, ..amounts });
        assert!(matches!(rejected, Err(AnalysisError::Amount { field: "used", .. })));
    }
    let zero_total = Amounts { total: 0.0, ..amounts };
    assert_eq!(analyzer.record_metric(&key("a", "cpu"), 0, zero_total), Err(AnalysisError::Nothing));
    assert_eq!(analyzer.record_metric(&key("a", "cpu"), i64::MIN, amounts), Ok(0.5));
    assert_eq!(analyzer.record_metric(&key("b", "cpu"), 0, amounts), Err(AnalysisError::Full { limit: 1 }));
    assert_eq!(analyzer.analyze(i64::MAX, 60).analysis_summary.resources, 0);
    assert_eq!(analyzer.analyze(i64::MIN, u32::MAX).analysis_summary.resources, 1);
    assert_eq!(analyzer.record_metric(&key("a", "cpu"), i64::MAX, amounts), Ok(0.5), "after a long pause");
    assert_eq!(analyzer.record_metric(&key("a", "cpu"), 0, amounts), Err(AnalysisError::Astray));
}

/// The name of a bad input sequence, and a generator of the timestamp and value of each record.
type BadInputCase = (&'static str, fn(i64) -> (i64, f64));

#[test]
fn analyzer_finds_a_bottleneck_after_bad_input() {
    let cases: [BadInputCase; 8] = [
        ("invalid numbers", |n| (n * MINUTE, [f64::NAN, f64::INFINITY, -1.0][n as usize % 3])),
        ("one record", |n| (0, if n == 0 { 1e30 } else { f64::NAN })),
        ("a constant", |n| (n * MINUTE, 50.0)),
        ("growing gaps", |n| (n * n * MINUTE, 50.0 * (n as f64).sin().abs())),
        ("identical timestamps", |n| (7, n as f64)),
        ("unordered timestamps", |n| (n * 7919 % 500 * MINUTE, 50.0 * (n as f64).sin().abs())),
        ("microseconds between records", |n| (n, n as f64)),
        ("a clock that jumps", |n| (if n % 100 < 50 { n * MINUTE } else { i64::MAX - 500 + n }, 1e30)),
    ];
    for (name, generate) in cases {
        let mut analyzer = Analyzer::new(AnalyzerSettings::default()).unwrap();
        let hour = (0..120).map(|half| (half * MINUTE / 2 + 600 * MINUTE, 95.0));
        for (at, used) in (0..500).map(generate).chain(hour) {
            let amounts = Amounts { used, available: 5.0, total: 100.0, requested: 0.0 };
            // A rejected record has no effect.
            analyzer.record_metric(&key("berlin", "cpu"), at, amounts).ok();
        }
        let now = 660 * MINUTE;
        let report = format!("{:?} {:?}", analyzer.analyze(now, 60), analyzer.recommendations(now, 60));
        assert!(report.contains("cpu on berlin is 95 % used"), "{name}: {report}");
        let mut words = report.split(|letter: char| !letter.is_alphanumeric());
        assert!(!words.any(|word| word == "NaN" || word == "inf"), "{name}: {report}");
        assert!(Analyzer::restore(AnalyzerSettings::default(), analyzer.save()).is_ok(), "{name}");
    }
}

#[test]
fn bottleneck_without_recent_records_is_not_reported() {
    let (analyzer, now) = analyzer_with_one_hour(&[("berlin", "cpu", &|_| 95.0)]);
    let short = |minutes| analyzer.analyze(now + 30 * MINUTE, minutes).analysis_summary.short;
    assert_eq!((short(20), short(40)), (0, 1));
}

#[test]
fn restored_analyzer_finds_the_same_patterns() {
    let (analyzer, now) = analyzer_with_one_hour(&[("berlin", "cpu", &|minute| 20.0 + minute)]);
    let saved = serde_json::from_str(&serde_json::to_string(&analyzer.save()).unwrap()).unwrap();
    let restored = Analyzer::restore(AnalyzerSettings::default(), saved).unwrap();
    assert_eq!(restored.analyze(now, 60).patterns.len(), analyzer.analyze(now, 60).patterns.len());
}
