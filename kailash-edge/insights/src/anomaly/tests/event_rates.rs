//! Bursts at random times, whose rate changes or stays the same.
use std::ops::Range;

use super::{QUALITIES, STEP, noise};
use crate::anomaly::{Detector, DetectorQuality, Reason};

const CHANGE: Range<i64> = 3000..3200;

/// Returns whether a burst comes in `row`, if one in `gap` rows has one.
fn has_burst(seed: i64, row: i64, gap: f64) -> bool {
    noise(seed * 1_000_000 + row) < 1.0 / gap
}

/// Returns the rows and reasons of the alarms after the first days.
fn alarms(quality: DetectorQuality, rows: i64, value: impl Fn(i64) -> f64) -> Vec<(i64, Reason)> {
    let mut detector = Detector::new(quality);
    let mut alarms = Vec::new();
    for row in 0..rows {
        let judgement = detector.observe(row * STEP, value(row));
        if row >= 1000 && judgement.is_alarm() {
            alarms.push((row, judgement.reason.unwrap()));
        }
    }
    alarms
}

fn burst(is_there: bool, row: i64) -> f64 {
    if is_there { 95.0 + 10.0 * noise(-row) } else { 0.0 }
}

#[test]
fn denser_bursts_raise_one_alarm_within_a_few_hours() {
    for quality in QUALITIES {
        for seed in 0..5 {
            let gap = |row: i64| if CHANGE.contains(&row) { 5.0 } else { 60.0 };

            let alarms = alarms(quality, 4000, |row: i64| burst(has_burst(seed, row, gap(row)), row));

            let [(row, Reason::EventRate { events, usual_events, .. })] = alarms[..] else {
                panic!("{quality:?}, seed {seed}: {alarms:?}");
            };
            assert!((CHANGE.start..CHANGE.start + 120).contains(&row), "{row}");
            assert!(f64::from(events) > 4.0 * usual_events, "{alarms:?}");
        }
    }
}

#[test]
fn denser_dropouts_of_a_noisy_level_are_found_too() {
    let gap = |row: i64| if CHANGE.contains(&row) { 5.0 } else { 60.0 };
    let value = |row: i64| if has_burst(1, row, gap(row)) { 0.0 } else { 230.0 + noise(-row) };

    let alarms = alarms(DetectorQuality::Fast, 4000, value);

    let is_found =
        |(row, reason): &(i64, Reason)| CHANGE.contains(row) && matches!(reason, Reason::EventRate { .. });
    assert!(alarms.iter().any(is_found), "{alarms:?}");
}

#[test]
fn end_of_the_bursts_is_found() {
    let value = |row: i64| noise(-row) + burst(row < CHANGE.start && has_burst(1, row, 30.0), row);

    let alarms = alarms(DetectorQuality::Fast, 4500, value);

    let is_found =
        |(row, reason): &(i64, Reason)| *row > CHANGE.start && matches!(reason, Reason::EventRate { .. });
    assert!(alarms.iter().any(is_found), "{alarms:?}");
}

#[test]
fn bursts_at_a_steady_rate_are_no_recurring_peak_and_no_change() {
    for gap in [45.0, 60.0, 100.0] {
        for seed in 0..8 {
            let alarms =
                alarms(DetectorQuality::Deep, 6000, |row: i64| burst(has_burst(seed, row, gap), row));

            assert_eq!(alarms, [], "gap {gap}, seed {seed}");
        }
    }
}

#[test]
fn bursts_that_come_only_by_day_are_no_change() {
    let gap = |row: i64| if (96..192).contains(&(row % 288)) { 12.0 } else { 300.0 };

    let alarms = alarms(DetectorQuality::Fast, 10_000, |row: i64| burst(has_burst(2, row, gap(row)), row));

    assert!(!alarms.iter().any(|(_, reason)| matches!(reason, Reason::EventRate { .. })), "{alarms:?}");
}
