//! What a stream did earlier does not hide a later fault.
use super::{QUALITIES, STEP, noise};
use crate::anomaly::Detector;

/// The reading at which each fault starts; it is also the time of the nightly peak.
const FAULT: i64 = 288 * 20 + 36;

#[track_caller]
fn assert_found_in(reading: impl Fn(i64) -> (i64, f64)) {
    for quality in QUALITIES {
        let mut detector = Detector::new(quality);
        let mut is_alarm = |(at, value)| detector.observe(at, value).is_alarm();
        let rows: Vec<_> = (0..FAULT + 400).filter(|row| is_alarm(reading(*row))).collect();
        assert!(rows.last() >= Some(&FAULT), "{quality:?}: {rows:?}");
    }
}

#[track_caller]
fn assert_found(value: impl Fn(i64) -> f64) {
    assert_found_in(|row| (row * STEP, value(row)));
}

/// Has a peak in each night but one.
fn nightly(row: i64) -> f64 {
    noise(row) + if row % 288 == 36 && row != FAULT { 60.0 } else { 0.0 }
}

#[test]
fn second_outage_of_a_flag_is_found() {
    assert_found(|row| f64::from(row != 1000 && row < FAULT));
}

#[test]
fn collapse_of_a_gauge_that_has_only_risen_is_no_reset() {
    assert_found(|row| if row < FAULT { row.min(200) as f64 } else { 0.0 });
    assert_found(|row| row as f64 + noise(row) - if row < FAULT { 0.0 } else { 5000.0 });
}

#[test]
fn small_incident_hides_no_large_one() {
    assert_found(|row| noise(row) + 5.0 * f64::from(row == FAULT - 6) + 500.0 * f64::from(row == FAULT));
}

#[test]
fn placeholder_at_the_start_is_forgotten() {
    assert_found(|row| if row < 3 { u32::MAX.into() } else { noise(row) + 5.0 * f64::from(row == FAULT) });
}

#[test]
fn late_reading_or_smaller_hourly_job_hides_no_missing_peak() {
    assert_found_in(|row| (if row == FAULT - 100 { 0 } else { row * STEP }, nightly(row)));
    assert_found(|row| nightly(row) + 25.0 * f64::from(row % 12 == 6));
}
