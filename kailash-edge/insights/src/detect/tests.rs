//! What the detector promises, for ordinary streams and for bad ones.
use super::{ALARM, Detector, Grade, Judgement, Reason};

const STEP: i64 = 300_000_000;
const GRADES: [Grade; 2] = [Grade::Fast, Grade::Deep];

/// Noise between 0 and 1 from a fixed seed.
fn noise(number: i64) -> f64 {
    let mixed = (number as u64).wrapping_add(0x9e37_79b9_7f4a_7c15).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 29)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (mixed >> 11) as f64 / (1_u64 << 53) as f64
}

/// A busy day and a quiet night.
fn usual(number: i64) -> f64 {
    let busy = (number.rem_euclid(288) - 100).clamp(0, 100) as f64;
    20.0 + busy + noise(number)
}

fn trained(grade: Grade, rows: i64) -> Detector {
    let mut detector = Detector::new(grade);
    for number in 0..rows {
        detector.observe(number * STEP, usual(number));
    }
    detector
}

fn alarms(judgements: impl Iterator<Item = Judgement>) -> Vec<Reason> {
    judgements.filter(Judgement::is_alarm).filter_map(|judgement| judgement.reason).collect()
}

#[test]
fn a_value_above_everything_seen_is_told_with_its_figures() {
    for grade in GRADES {
        let told = trained(grade, 3000).observe(3000 * STEP, 300.0);
        assert!(told.is_alarm());
        assert!(matches!(told.reason, Some(Reason::Highest { value: 300.0, before, .. }) if before < 122.0));
        let text = told.reason.map(|reason| reason.to_string()).unwrap_or_default();
        assert!(text.starts_with("300.0000 is above everything seen in 10.4 days"), "{text}");
    }
}

#[test]
fn a_daytime_value_at_night_is_unusual_for_the_time() {
    for grade in GRADES {
        let told = trained(grade, 288 * 12).observe(288 * 12 * STEP, 90.0);
        assert!(matches!(told.reason, Some(Reason::UnusualForTime { value: 90.0, usual }) if usual < 30.0));
    }
}

#[test]
fn a_new_level_is_told_at_its_onset_only() {
    for grade in GRADES {
        let mut detector = trained(grade, 3000);
        let told = alarms((3000..3200).map(|number| detector.observe(number * STEP, usual(number) + 400.0)));
        assert!((1..=3).contains(&told.len()), "{told:?}");
    }
}

#[test]
fn a_constant_stream_is_ordinary_until_it_moves() {
    for grade in GRADES {
        let mut detector = Detector::new(grade);
        assert!(alarms((0..3000).map(|number| detector.observe(number * STEP, 45.1))).is_empty());
        assert!(detector.observe(3000 * STEP, 45.2).is_alarm());
    }
}

#[test]
fn a_stuck_sensor_is_told_once() {
    for grade in GRADES {
        let mut detector = trained(grade, 288 * 12);
        let told = alarms((0..80).map(|number| detector.observe((288 * 12 + number) * STEP, 20.5)));
        assert!(matches!(told[..], [Reason::Flat { value: 20.5, readings: 33 }]), "{told:?}");
    }
}

#[test]
fn what_is_not_a_number_leaves_no_trace() {
    for grade in GRADES {
        let mut detector = trained(grade, 1000);
        let before = serde_json::to_string(&detector).unwrap();
        for value in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
            assert_eq!(detector.observe(1000 * STEP, value), Judgement::ORDINARY);
        }
        assert_eq!(serde_json::to_string(&detector).unwrap(), before);
    }
}

#[test]
fn an_absurd_reading_does_not_blind_the_detector() {
    for grade in GRADES {
        for absurd in [1e300, -1e300, f64::MAX, 65_535.0] {
            let mut detector = trained(grade, 3000);
            assert!(detector.observe(3000 * STEP, absurd).is_alarm());
            for number in 3001..6000 {
                detector.observe(number * STEP, usual(number));
            }
            assert!(detector.observe(6000 * STEP, 300.0).is_alarm(), "{grade:?} after {absurd}");
        }
    }
}

/// The stamp and the value of each reading.
type Wild = fn(i64) -> (i64, f64);

#[test]
fn after_any_bad_input_a_plain_spike_is_found_in_the_same_memory() {
    let wild: [(&str, Wild); 10] = [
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
    for grade in GRADES {
        for (name, wild) in wild {
            let mut detector = Detector::new(grade);
            let memory = detector.bytes();
            for (at, value) in (0..500).map(wild) {
                detector.observe(at, value);
            }
            for number in 500..1500 {
                detector.observe(number * STEP, usual(number));
            }
            assert!(detector.observe(1500 * STEP, 300.0).is_alarm(), "{grade:?} after {name}");
            assert_eq!(detector.bytes(), memory, "{grade:?} after {name}");
        }
    }
}

#[test]
fn any_stamps_and_any_finite_values_give_a_score_between_0_and_1() {
    let stamps = [0, -1, i64::MIN, i64::MAX, 1, 1, 0, 86_400_000_000, i64::MAX - 1];
    let values = [0.0, -0.0, 1e300, -1e300, f64::MIN_POSITIVE, 5e-324, 1.0, f64::MAX, f64::MIN, -1.0];
    for grade in GRADES {
        let mut detector = Detector::new(grade);
        for number in 0..20_000_usize {
            let pick = (noise(number as i64) * 1e6) as usize;
            let told = detector.observe(stamps[pick % stamps.len()], values[pick / 7 % values.len()]);
            assert!((0.0..=1.0).contains(&told.score), "{told:?}");
            assert_eq!(told.reason.is_some(), told.score >= ALARM);
        }
    }
}

#[test]
fn the_first_readings_are_ordinary() {
    for grade in GRADES {
        let mut detector = Detector::new(grade);
        assert_eq!(detector.observe(0, 1e9), Judgement::ORDINARY);
        assert!(alarms((1..60).map(|number| detector.observe(number, noise(number)))).is_empty());
    }
}

#[test]
fn a_restored_detector_goes_on_as_if_nothing_had_happened() {
    for grade in GRADES {
        let mut detector = trained(grade, 3000);
        let text = serde_json::to_string(&detector).unwrap();
        let mut restored: Detector = serde_json::from_str(&text).unwrap();
        for number in 3000..4000 {
            let value = usual(number) * if number % 300 == 0 { 3.0 } else { 1.0 };
            assert_eq!(restored.observe(number * STEP, value), detector.observe(number * STEP, value));
        }
    }
}

#[test]
fn a_damaged_state_is_refused() {
    let text = serde_json::to_string(&trained(Grade::Deep, 1000)).unwrap();
    assert!(serde_json::from_str::<Detector>(&text).is_ok());
    for (from, to) in
        [("\"room\":128", "\"room\":0"), ("\"Deep\"", "\"Fast\""), ("\"period\":8", "\"period\":-8")]
    {
        assert!(text.contains(from), "{from}");
        assert!(serde_json::from_str::<Detector>(&text.replacen(from, to, 1)).is_err(), "{to}");
    }
}

#[test]
fn a_stream_takes_less_than_2_kib_or_8_kib_however_long_it_is() {
    for (grade, limit) in [(Grade::Fast, 2048), (Grade::Deep, 8192)] {
        for rows in [0, 10_000] {
            let bytes = trained(grade, rows).bytes();
            println!("{grade:?} after {rows} readings: {bytes} bytes");
            assert!(bytes <= limit, "{grade:?}: {bytes}");
        }
    }
}
