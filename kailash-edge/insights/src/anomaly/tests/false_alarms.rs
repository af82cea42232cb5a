//! Ordinary series raise few alarms, and faults in them raise one.
use jiff::tz::TimeZone;

use super::QUALITIES;
use crate::anomaly::{
    Assessment, Detector, DetectorQuality, DetectorSettings,
    ordinary::{Generator, KINDS, SAMPLING_SECONDS},
};

fn series(name: &str, sampling: f64, seed: u64) -> Generator {
    Generator::new(KINDS.iter().find(|(kind, _)| *kind == name).unwrap().1, sampling, seed)
}

fn assess(
    quality: DetectorQuality,
    alarms_per_week: Option<f64>,
    readings: impl Iterator<Item = (i64, f64)>,
) -> impl Iterator<Item = Assessment> {
    let settings = DetectorSettings::new(TimeZone::UTC, alarms_per_week);
    let mut detector = Detector::new(quality);
    readings.map(move |(at, value)| detector.assess(at, value, &settings))
}

fn alarm_rows(assessments: impl Iterator<Item = Assessment>) -> Vec<usize> {
    assessments.enumerate().filter_map(|(row, assessment)| assessment.alarm.map(|_| row)).collect()
}

/// Checks every `step`th kind.
fn assert_one_alarm_in_10_000_at_most(quality: DetectorQuality, step: usize) {
    for (name, _) in KINDS.into_iter().step_by(step) {
        // The first steps of each size look like any level shift.
        let learning = if name == "steps" { 10_000 } else { 0 };
        let count = |sampling| {
            alarm_rows(assess(quality, None, series(name, sampling, 1000)).skip(learning).take(30_000)).len()
        };
        let counts = SAMPLING_SECONDS.map(count);
        assert!(counts.iter().sum::<usize>() <= 3 * counts.len(), "{quality:?}, {name}: {counts:?}");
    }
}

#[test]
fn ordinary_kinds_have_at_most_one_alarm_in_10_000_values() {
    assert_one_alarm_in_10_000_at_most(DetectorQuality::Fast, 1);
    assert_one_alarm_in_10_000_at_most(DetectorQuality::Deep, 7);
}

mod soak {
    #[test]
    #[ignore = "takes minutes in a development build"]
    fn each_ordinary_kind_has_at_most_one_deep_alarm_in_10_000_values() {
        super::assert_one_alarm_in_10_000_at_most(super::DetectorQuality::Deep, 1);
    }
}

#[test]
fn end_of_the_warm_up_is_no_anomaly() {
    for quality in QUALITIES {
        let rows: Vec<_> = (0..100)
            .flat_map(|seed| alarm_rows(assess(quality, None, series("gaussian", 600.0, seed).take(400))))
            .collect();
        assert!(rows.len() <= 2, "{quality:?}: {rows:?}");
    }
}

/// Changes a value, given the number of readings since the start of the fault.
type Fault = fn(usize, f64) -> f64;

#[test]
fn fault_in_an_ordinary_series_is_found_soon() {
    const START: usize = 5000;
    let spike: Fault = |row, value| if row == 0 { value + 16.0 } else { value };
    let cases: [(&str, Fault); 12] = [
        ("gaussian", |row, value| if row == 0 { 28.0 } else { value }),
        ("gaussian", |_, value| value + 3.0),
        ("gaussian", |_, value| 20.0 + 4.0 * (value - 20.0)),
        ("gaussian", |_, _| 20.0),
        ("daily", spike),
        ("daily", |_, value| value - 12.0),
        ("working days", |_, value| value + 100.0),
        ("drift", spike),
        ("quantised", spike),
        ("log-normal", |_, value| value * 10.0),
        ("mostly zeros", |_, _| 30.0),
        ("counter", |row, value| value + 100.0 * row as f64),
    ];
    let mut missed = Vec::new();
    for quality in QUALITIES {
        for (case, (name, fault)) in cases.into_iter().enumerate() {
            for sampling in SAMPLING_SECONDS {
                let readings = series(name, sampling, 7).take(START + 40).enumerate();
                let faulty = readings.map(|(row, (at, value))| {
                    (at, row.checked_sub(START).map_or(value, |row| fault(row, value)))
                });
                if alarm_rows(assess(quality, None, faulty).skip(START)).is_empty() {
                    missed.push((quality, case, sampling));
                }
            }
        }
    }
    assert_eq!(missed, []);
}

#[test]
fn alarms_follow_the_accepted_number_a_week() {
    for name in ["gaussian", "log-normal", "daily counts"] {
        for accepted in [2.0, 20.0] {
            let ten_weeks = series(name, 60.0, 3).take(100_800);
            let per_week =
                alarm_rows(assess(DetectorQuality::Fast, Some(accepted), ten_weeks)).len() as f64 / 10.0;
            assert!(
                (accepted / 10.0..=1.3 * accepted).contains(&per_week),
                "{name}: {per_week} for {accepted}"
            );
        }
    }
}

#[test]
fn about_one_value_in_n_or_fewer_has_a_rarity_of_n() {
    for name in ["gaussian", "exponential", "daily"] {
        let assessments: Vec<_> =
            assess(DetectorQuality::Fast, None, series(name, 300.0, 3).take(100_000)).collect();
        for rarity in [10.0, 100.0, 1000.0] {
            let count = assessments.iter().filter(|assessment| assessment.rarity >= rarity).count();
            assert!((15_000.0..200_000.0).contains(&(count as f64 * rarity)), "{name}: {count} of {rarity}");
        }
    }
}
