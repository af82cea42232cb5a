//! Tests of the anomaly detector with ordinary and malformed streams.
mod aftermath;
mod event_rates;
mod false_alarms;
mod recurring_peaks;

use super::{ALARM, Detector, DetectorQuality, Judgement, Reason};

const ORDINARY: Judgement = Judgement { score: 0.0, reason: None };
const STEP: i64 = 300_000_000;
const QUALITIES: [DetectorQuality; 2] = [DetectorQuality::Fast, DetectorQuality::Deep];

/// Noise between 0 and 1 from a fixed seed.
fn noise(number: i64) -> f64 {
    let mixed = (number as u64).wrapping_add(0x9e37_79b9_7f4a_7c15).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 29)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (mixed >> 11) as f64 / (1_u64 << 53) as f64
}

/// A daily pattern: high by day, low at night.
fn usual(number: i64) -> f64 {
    let busy = (number.rem_euclid(288) - 100).clamp(0, 100) as f64;
    20.0 + busy + noise(number)
}

fn trained(quality: DetectorQuality, rows: i64) -> Detector {
    let mut detector = Detector::new(quality);
    for number in 0..rows {
        detector.observe(number * STEP, usual(number));
    }
    detector
}

fn alarms(judgements: impl Iterator<Item = Judgement>) -> Vec<Reason> {
    judgements.filter(Judgement::is_alarm).filter_map(|judgement| judgement.reason).collect()
}

#[test]
fn new_maximum_is_reported_with_its_values() {
    for quality in QUALITIES {
        let judgement = trained(quality, 3000).observe(3000 * STEP, 300.0);
        assert!(judgement.is_alarm());
        assert!(
            matches!(judgement.reason, Some(Reason::Highest { value: 300.0, before, .. }) if before < 122.0)
        );
        let text = judgement.reason.map(|reason| reason.to_string()).unwrap_or_default();
        assert!(text.starts_with("300.0000 is above everything seen in 10.4 days"), "{text}");
    }
}

#[test]
fn daytime_value_at_night_is_unusual_for_the_time() {
    for quality in QUALITIES {
        let judgement = trained(quality, 288 * 12 + 12).observe((288 * 12 + 12) * STEP, 90.0);
        assert!(
            matches!(judgement.reason, Some(Reason::UnusualForTime { value: 90.0, usual }) if usual < 30.0)
        );
    }
}

#[test]
fn level_shift_is_reported_only_at_its_onset() {
    for quality in QUALITIES {
        let mut detector = trained(quality, 3000);
        let reasons =
            alarms((3000..3200).map(|number| detector.observe(number * STEP, usual(number) + 400.0)));
        assert!((1..=3).contains(&reasons.len()), "{reasons:?}");
    }
}

#[test]
fn constant_stream_is_ordinary_until_it_changes() {
    for quality in QUALITIES {
        let mut detector = Detector::new(quality);
        assert!(alarms((0..3000).map(|number| detector.observe(number * STEP, 45.1))).is_empty());
        assert!(detector.observe(3000 * STEP, 45.2).is_alarm());
    }
}

#[test]
fn stuck_sensor_is_reported_once() {
    for quality in QUALITIES {
        let mut detector = trained(quality, 288 * 12);
        let reasons = alarms((0..80).map(|number| detector.observe((288 * 12 + number) * STEP, 20.5)));
        assert!(matches!(reasons[..], [Reason::Flat { value: 20.5, readings: 33 }]), "{reasons:?}");
    }
}

#[test]
fn non_finite_values_do_not_change_the_model() {
    for quality in QUALITIES {
        let mut detector = trained(quality, 1000);
        let before = serde_json::to_string(&detector).unwrap();
        for value in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
            assert_eq!(detector.observe(1000 * STEP, value), ORDINARY);
        }
        assert_eq!(serde_json::to_string(&detector).unwrap(), before);
    }
}

#[test]
fn extreme_reading_does_not_mask_later_anomalies() {
    for quality in QUALITIES {
        for extreme in [1e300, -1e300, f64::MAX, 65_535.0] {
            let mut detector = trained(quality, 3000);
            assert!(detector.observe(3000 * STEP, extreme).is_alarm());
            for number in 3001..6000 {
                detector.observe(number * STEP, usual(number));
            }
            assert!(detector.observe(6000 * STEP, 300.0).is_alarm(), "{quality:?} after {extreme}");
        }
    }
}

/// Maps an index to the timestamp and value of a reading.
type BadInput = fn(i64) -> (i64, f64);

#[test]
fn detector_finds_a_spike_after_bad_input_without_growing() {
    let cases: [(&str, BadInput); 10] = [
        ("no numbers", |n| (n * STEP, [f64::NAN, f64::INFINITY, f64::NEG_INFINITY][n as usize % 3])),
        ("one reading, which is nonsense", |n| (n * STEP, if n == 0 { 65_535.0 } else { f64::NAN })),
        ("a glitch now and then", |n| (n * STEP, if n % 250 == 100 { 1e300 } else { usual(n) })),
        ("a constant", |n| (n * STEP, 45.1)),
        ("growing gaps", |n| (n * n * STEP, usual(n))),
        ("one stamp for all", |n| (7 * STEP, usual(n))),
        ("time that runs backwards", |n| (-n * STEP, usual(n))),
        ("stamps in no order", |n| (n * 7919 % 1000 * STEP, usual(n))),
        ("microseconds between readings", |n| (n, usual(n))),
        ("a clock that jumps", |n| (n * STEP + if n % 200 < 100 { 0 } else { 1 << 60 }, usual(n))),
    ];
    for quality in QUALITIES {
        for (name, input) in cases {
            let mut detector = Detector::new(quality);
            let memory = detector.bytes();
            for (at, value) in (0..500).map(input) {
                detector.observe(at, value);
            }
            for number in 500..1500 {
                detector.observe(number * STEP, usual(number));
            }
            assert!(detector.observe(1500 * STEP, 300.0).is_alarm(), "{quality:?} after {name}");
            assert_eq!(detector.bytes(), memory, "{quality:?} after {name}");
        }
    }
}

#[test]
fn score_is_between_0_and_1_for_any_finite_input() {
    let timestamps = [0, -1, i64::MIN, i64::MAX, 1, 1, 0, 86_400_000_000, i64::MAX - 1];
    let values = [0.0, -0.0, 1e300, -1e300, f64::MIN_POSITIVE, 5e-324, 1.0, f64::MAX, f64::MIN, -1.0];
    for quality in QUALITIES {
        let mut detector = Detector::new(quality);
        for number in 0..20_000_usize {
            let pick = (noise(number as i64) * 1e6) as usize;
            let judgement =
                detector.observe(timestamps[pick % timestamps.len()], values[pick / 7 % values.len()]);
            assert!((0.0..=1.0).contains(&judgement.score), "{judgement:?}");
            assert_eq!(judgement.reason.is_some(), judgement.score >= ALARM);
        }
        // JSON cannot hold a state that has become infinite.
        serde_json::from_str::<Detector>(&serde_json::to_string(&detector).unwrap()).unwrap();
    }
}

#[test]
fn detector_raises_no_alarm_during_warm_up() {
    for quality in QUALITIES {
        let mut detector = Detector::new(quality);
        assert_eq!(detector.observe(0, 1e9), ORDINARY);
        assert!(alarms((1..60).map(|number| detector.observe(number, noise(number)))).is_empty());
    }
}

#[test]
fn restored_detector_scores_like_the_original() {
    for quality in QUALITIES {
        let mut detector = trained(quality, 3000);
        let mut restored: Detector = rmp_serde::from_slice(&rmp_serde::to_vec(&detector).unwrap()).unwrap();
        for number in 3000..4000 {
            let value = usual(number) * if number % 300 == 0 { 3.0 } else { 1.0 };
            assert_eq!(restored.observe(number * STEP, value), detector.observe(number * STEP, value));
        }
    }
}

#[test]
fn damaged_state_is_rejected() {
    let text = serde_json::to_string(&trained(DetectorQuality::Deep, 1000)).unwrap();
    assert!(serde_json::from_str::<Detector>(&text).is_ok());
    for (from, to) in
        [("\"filled\":", "\"filled\":9"), ("\"Deep\"", "\"Fast\""), ("\"history\":[", "\"history\":[0,")]
    {
        assert!(text.contains(from), "{from}");
        assert!(serde_json::from_str::<Detector>(&text.replacen(from, to, 1)).is_err(), "{to}");
    }
}

#[test]
fn detector_memory_is_bounded_by_4_kb_or_16_kb() {
    for (quality, limit) in [(DetectorQuality::Fast, 4000), (DetectorQuality::Deep, 16_000)] {
        for rows in [0, 10_000] {
            let bytes = trained(quality, rows).bytes();
            println!("{quality:?} after {rows} readings: {bytes} bytes");
            assert!(bytes <= limit, "{quality:?}: {bytes}");
        }
    }
}

/// The files hold `trained(quality, 288 * 12)` as the first detector serialized it.
#[test]
fn released_detector_opens_with_its_profile_and_range() {
    let fast: Detector = serde_json::from_slice(include_bytes!("released-fast.json")).unwrap();
    let deep: Detector = rmp_serde::from_slice(include_bytes!("released-deep.msgpack")).unwrap();
    for (mut detector, quality) in [fast, deep].into_iter().zip(QUALITIES) {
        assert_eq!(detector.quality, quality);
        let end = 288 * 13 + 20;
        for number in 288 * 12..end {
            detector.observe(number * STEP, usual(number));
        }
        let reason = detector.observe((end + 30) * STEP, 300.0).reason;
        assert!(matches!(reason, Some(Reason::Highest { days, .. }) if days > 13.0), "{reason:?}");
    }
}

#[test]
fn dismissal_excuses_only_incidents_of_the_same_direction_size_and_length() {
    let has_alarm = |detector: &mut Detector, start: i64, height: f64, length: i64| {
        let value = |number| noise(number) + if number < start + length { height } else { 0.0 };
        !alarms((start..start + 1000).map(|number| detector.observe(number * STEP, value(number)))).is_empty()
    };
    for quality in QUALITIES {
        let mut detector = Detector::new(quality);
        assert!(!has_alarm(&mut detector, 0, 0.0, 0) && has_alarm(&mut detector, 1000, 50.0, 2));
        assert!(has_alarm(&mut detector.clone(), 2000, 55.0, 2));
        assert!(!detector.dismiss(999 * STEP) && detector.dismiss(1000 * STEP));
        for (height, length, is_alarm) in [
            (55.0, 2, false),
            (30.0, 1, false),
            (100.0, 2, true),
            (-50.0, 2, true),
            (5.0, 2, true),
            (50.0, 200, true),
        ] {
            assert_eq!(
                has_alarm(&mut detector.clone(), 2000, height, length),
                is_alarm,
                "{height} for {length}"
            );
        }
    }
}
