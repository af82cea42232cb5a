//! A backup at three in the night, and what can go wrong with it.
use jiff::{Timestamp, tz::TimeZone};

use super::{QUALITIES, noise};
use crate::anomaly::{Alarm, Detector, DetectorSettings, Reason};

const DAY: i64 = 86_400;
/// Monday, 2 March 2026.
const START: i64 = 1_772_409_600;

/// Times are in minutes.
#[derive(Clone, Copy)]
struct Job {
    start: i64,
    duration: i64,
    height: f64,
}

const BACKUP: Job = Job { start: 180, duration: 5, height: 50.0 };
const NO_BACKUP: Job = Job { height: 0.0, ..BACKUP };

/// Runs `job` on each of 30 days in `zone`, for both grades, several sampling rates, and with and without a daily wave.
/// Asserts on which days from `first_day` on there are alarms, and returns those.
#[track_caller]
fn assert_alarms_in(zone: &TimeZone, first_day: i64, job: impl Fn(i64) -> Job, days: &[i64]) -> Vec<Alarm> {
    let settings = DetectorSettings::new(zone.clone(), None);
    let mut alarms = Vec::new();
    for quality in QUALITIES {
        for (sampling, wave) in [(300, 0.0), (300, 10.0), (60, 0.0), (15, 10.0)] {
            let mut detector = Detector::new(quality);
            let mut found = Vec::new();
            for second in (0..30 * DAY).step_by(sampling) {
                let at = Timestamp::from_second(START + second).unwrap();
                let local = second + i64::from(zone.to_offset(at).seconds());
                let Job { start, duration, height } = job(local / DAY);
                let is_running = (start..start + duration).contains(&(local % DAY / 60));
                let usual = 8.5 + wave * (local as f64 / DAY as f64 * std::f64::consts::TAU).sin();
                let value = usual + 3.0 * noise(second) + height * f64::from(is_running);
                let alarm = detector.assess(at.as_microsecond(), value, &settings).alarm;
                found.extend(alarm.filter(|_| local / DAY >= first_day).map(|alarm| (local / DAY, alarm)));
            }
            found.dedup_by_key(|(day, _)| *day);
            assert!(
                found.iter().map(|(day, _)| day).eq(days),
                "{quality:?}, {sampling} s, wave {wave}: {found:?}"
            );
            alarms.extend(found.into_iter().map(|(_, alarm)| alarm));
        }
    }
    alarms
}

#[track_caller]
fn assert_alarms(job: impl Fn(i64) -> Job, days: &[i64]) -> Vec<Alarm> {
    assert_alarms_in(&TimeZone::UTC, 3, job, days)
}

#[test]
fn peak_is_no_anomaly_after_the_third_night() {
    for duration in [5, 90] {
        assert_alarms(|_| Job { duration, ..BACKUP }, &[]);
    }
    assert_alarms(|_| Job { start: 1435, height: -50.0, ..BACKUP }, &[]);
}

#[test]
fn peak_may_vary_a_little() {
    let varying = |day| Job {
        start: 170 + (20.0 * noise(day)) as i64,
        duration: 10 + day % 3 * 5,
        height: 45.0 + 10.0 * noise(-day),
    };
    assert_alarms(varying, &[]);
}

#[test]
fn missing_peak_is_explained() {
    let days = [3, 20, 21];
    let alarms = assert_alarms(|day| if days.contains(&day) { NO_BACKUP } else { BACKUP }, &days);
    assert!(alarms.iter().all(|alarm| matches!(alarm.reason, Reason::PeakMissing { .. })), "{alarms:?}");
    let text = &alarms[1].explanation;
    assert!(
        text.starts_with("expected the recurring peak of about ")
            && text.ends_with(" since 2026-03-22 03:00:00 UTC"),
        "{text}"
    );
}

#[test]
fn peak_of_another_size_time_or_length_is_an_anomaly() {
    let changes = [
        Job { height: 75.0, ..BACKUP },
        Job { height: 25.0, ..BACKUP },
        Job { start: 210, ..BACKUP },
        Job { start: 60, ..BACKUP },
        Job { duration: 60, ..BACKUP },
    ];
    for changed in changes {
        assert_alarms(|day| if day == 10 { changed } else { BACKUP }, &[10]);
    }
    assert_alarms(|day| Job { duration: if day == 10 { 5 } else { 60 }, ..BACKUP }, &[10]);
}

#[test]
fn lasting_change_of_a_peak_is_learned_within_four_nights() {
    for changed in [NO_BACKUP, Job { start: 600, ..BACKUP }, Job { height: 200.0, ..BACKUP }] {
        assert_alarms_in(&TimeZone::UTC, 20, |day| if day >= 16 { changed } else { BACKUP }, &[]);
    }
}

#[test]
fn peak_may_skip_weekends_or_come_once_a_week() {
    assert_alarms_in(
        &TimeZone::UTC,
        7,
        |day| if (day % 7 < 5 && day != 21) || day == 27 { BACKUP } else { NO_BACKUP },
        &[21, 27],
    );
    assert_alarms_in(
        &TimeZone::UTC,
        16,
        |day| if day % 7 == 1 && day != 29 { BACKUP } else { NO_BACKUP },
        &[29],
    );
}

#[test]
fn peak_follows_summer_time() {
    // The clocks change on day 27, when the daily wave jumps too.
    assert_alarms_in(
        &TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap(),
        28,
        |_| Job { start: 240, ..BACKUP },
        &[],
    );
}
