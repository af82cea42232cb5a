//! Tests of the scaler through its public API.

use super::*;
use crate::resources::ResourceKey;

const STEP: i64 = 300 * 1_000_000;

fn key() -> ResourceKey {
    ResourceKey::new("berlin", "cpu").unwrap()
}

fn scaler() -> Scaler {
    Scaler::new(ScalerSettings::default()).unwrap()
}

#[test]
fn every_strategy_scales_up_an_overloaded_resource() {
    use Strategy::{Aggressive, Conservative, Hybrid, Predictive, Reactive, Scheduled};
    for strategy in [Reactive, Predictive, Scheduled, Hybrid, Aggressive, Conservative] {
        let mut scaler = scaler();
        (0..600).for_each(|step| assert!(scaler.record_usage(&key(), step * STEP, 19.5, 20.0).is_ok()));
        scaler.record_usage(&key(), 600 * STEP, 19.5, 12.0).unwrap();
        let decision = scaler.decide(&key(), 600 * STEP, strategy, Horizon::Immediate).unwrap();
        assert_eq!(decision.action, Action::ScaleUp, "{strategy:?}: {decision:?}");
        assert!(decision.recommended_capacity >= 20.0);
    }
}

#[test]
fn cool_down_defers_scaling_down() {
    let mut scaler = scaler();
    let mut decide = |at: i64, usage: f64, capacity: f64| {
        scaler.record_usage(&key(), at, usage, capacity).unwrap();
        scaler.decide(&key(), at, Strategy::Reactive, Horizon::Immediate).unwrap().action
    };
    assert_eq!(decide(0, 10.0, 10.0), Action::ScaleUp);
    assert_eq!(decide(STEP - 1, 0.0, 19.0), Action::Maintain);
    assert_eq!(decide(2 * STEP, 1.0, 19.0), Action::ScaleDown);
}

#[test]
fn ignored_decision_starts_no_cool_down() {
    let mut scaler = scaler();
    scaler.record_usage(&key(), 0, 1.0, 19.0).unwrap();
    for at in 0..3 {
        let decision = scaler.decide(&key(), at, Strategy::Reactive, Horizon::Immediate).unwrap();
        assert_eq!(decision.action, Action::ScaleDown);
    }
}

#[test]
fn feedback_shifts_later_decisions() {
    let bursty = |step: i64| if step * 7919 % 101 < 30 { 20.0 } else { 8.0 };
    let mut capacities = [Outcome::TooLittle, Outcome::TooMuch].map(|feedback| {
        let mut scaler = scaler();
        let mut sum = 0.0;
        for step in 0..900 {
            scaler.record_usage(&key(), step * STEP, bursty(step), 10.0).unwrap();
            let decision = scaler.decide(&key(), step * STEP, Strategy::Hybrid, Horizon::Immediate).unwrap();
            scaler.evaluate_decision(decision.decision_id, 10.0, Some(feedback)).unwrap();
            sum += decision.recommended_capacity;
        }
        sum
    });
    capacities.reverse();
    assert!(capacities.is_sorted() && capacities[0] < capacities[1], "{capacities:?}");
}

/// Simulates `steps` five-minute steps of `demand`. Returns the number of steps from `from` on in which demand exceeded
/// capacity.
fn shortages(steps: i64, from: i64, demand: impl Fn(i64) -> f64) -> usize {
    let mut scaler = scaler();
    let mut capacity = 10.0;
    let mut short = 0;
    for step in 0..steps {
        short += usize::from(step >= from && demand(step) > capacity);
        scaler.record_usage(&key(), step * STEP, demand(step), capacity).unwrap();
        let decision = scaler.decide(&key(), step * STEP, Strategy::Hybrid, Horizon::Immediate).unwrap();
        capacity = decision.recommended_capacity;
    }
    short
}

#[test]
fn idle_night_causes_no_shortage_the_next_day() {
    // Demand is so low that the minimum of one unit would count as overspending.
    let demand = |step: i64| if step % 288 < 144 { 0.0 } else { 1.5 + (step % 5) as f64 / 5.0 };
    let short = shortages(4 * 288, 2 * 288, demand);
    assert!(short <= 2 * 8, "{short} of 288 busy steps");
}

#[test]
fn new_resource_is_not_starved() {
    let short = shortages(150, 30, |step| 50.0 + (step * 7919 % 11) as f64);
    assert!(short <= 12, "{short} of 120 steps");
}

#[test]
fn capacity_covers_the_next_record_at_any_spacing() {
    for spacing in [1, 2, 6, 12, 36] {
        let mut scaler = Scaler::new(ScalerSettings { regression: false, ..Default::default() }).unwrap();
        let mut capacity = 100.0;
        let mut short = 0;
        for record in 0..200 {
            let at = record * spacing * STEP;
            let usage = 50.0 + (record * 7919 % 101) as f64 / 5.0;
            short += usize::from(record >= 50 && usage > capacity);
            scaler.record_usage(&key(), at, usage, capacity).unwrap();
            capacity =
                scaler.decide(&key(), at, Strategy::Hybrid, Horizon::Immediate).unwrap().recommended_capacity;
        }
        assert!(short <= 15, "{short} of 150 records, {spacing} steps apart");
    }
}

#[test]
fn evaluation_updates_the_forecast() {
    let mut scaler = scaler();
    (0..600).for_each(|step| assert!(scaler.record_usage(&key(), step * STEP, 10.0, 20.0).is_ok()));
    let median = |scaler: &Scaler| scaler.forecast(&key(), 5).unwrap()[0].median();
    let before = median(&scaler);
    for _ in 0..50 {
        let decision = scaler.decide(&key(), 600 * STEP, Strategy::Hybrid, Horizon::Immediate).unwrap();
        scaler.evaluate_decision(decision.decision_id, 30.0, None).unwrap();
    }
    assert!(median(&scaler) > before + 1.0);
}

#[test]
fn evaluation_uses_the_actual_usage_and_works_once() {
    let mut scaler = scaler();
    scaler.record_usage(&key(), 0, 10.0, 10.0).unwrap();
    let id = scaler.decide(&key(), 0, Strategy::Reactive, Horizon::Immediate).unwrap().decision_id;
    assert_eq!(scaler.evaluate_decision(id, 100.0, None).unwrap().outcome, Outcome::TooLittle);
    assert_eq!(scaler.evaluate_decision(id, 100.0, None), Err(ScalingError::NoDecision { decision_id: id }));
}

#[test]
fn invalid_records_are_rejected_without_effect() {
    let mut scaler = Scaler::new(ScalerSettings { resource_limit: 1, ..Default::default() }).unwrap();
    for usage in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -1.0, 1e300] {
        assert!(matches!(scaler.record_usage(&key(), 0, usage, 1.0), Err(ScalingError::Amount { .. })));
    }
    assert!(matches!(scaler.forecast(&key(), 60), Err(ScalingError::Unknown { .. })));
    scaler.record_usage(&key(), 0, 1.0, 0.0).unwrap();
    let other = ResourceKey::new("oslo", "cpu").unwrap();
    assert_eq!(scaler.record_usage(&other, 0, 1.0, 1.0), Err(ScalingError::Full { limit: 1 }));
    assert_eq!(scaler.record_usage(&key(), -STEP, 1.0, 1.0), Err(ScalingError::Astray));
    let late = scaler.decide(&key(), 20 * STEP, Strategy::Hybrid, Horizon::Short);
    assert!(matches!(late, Err(ScalingError::Stale { seconds: 6000, .. })));
}

#[test]
fn forecast_stays_finite_with_erratic_clocks_and_values() {
    let mut scaler = scaler();
    let mut seed = 1_u64;
    let mut random = || {
        // Knuth's linear congruential generator.
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        seed >> 33
    };
    let mut at = 0_i64;
    for _ in 0..6000 {
        at = match random() % 1000 {
            0 => i64::MIN,
            1 => i64::MAX,
            2..100 => at.saturating_sub((random() % 1000) as i64 * 1_000_000),
            _ => at.saturating_add((random() % 600) as i64 * 1_000_000),
        };
        let usage = [0.0, 1e-30, 1.0, 5.0, 1e30][(random() % 5) as usize];
        if scaler.record_usage(&key(), at, usage, 1.0).is_ok() {
            let decision = scaler.decide(&key(), at, Strategy::Hybrid, Horizon::Immediate).unwrap();
            assert!(decision.recommended_capacity.is_finite(), "{decision:?}");
        }
    }
    let forecasts = scaler.forecast(&key(), 1440).unwrap();
    assert_eq!(forecasts.len(), 288);
    assert!(forecasts.iter().flat_map(|forecast| forecast.quantiles).all(|quantile| quantile.is_finite()));
    assert!(Scaler::restore(ScalerSettings::default(), scaler.save()).is_ok());
}

#[test]
fn record_in_the_wrong_unit_does_not_distort_the_forecast() {
    let mut scaler = scaler();
    for step in 0..600 {
        let usage = if step == 400 { 1e12 } else { 10.0 + (step % 3) as f64 };
        scaler.record_usage(&key(), step * STEP, usage, 20.0).unwrap();
    }
    for forecast in scaler.forecast(&key(), 60).unwrap() {
        assert!(forecast.quantile(0.1) > 5.0 && forecast.quantile(0.9) < 20.0, "{forecast:?}");
    }
}

/// The name of a bad timestamp sequence, and a generator of the timestamp of each record.
type BadTimestampCase = (&'static str, fn(i64) -> i64);

#[test]
fn forecast_recovers_from_bad_timestamps() {
    let cases: [BadTimestampCase; 7] = [
        ("only one record", |n| if n == 0 { 0 } else { -STEP }),
        ("growing gaps", |n| n * n * STEP),
        ("identical timestamps", |_| 7),
        ("time that runs backwards", |n| -n * STEP),
        ("unordered timestamps", |n| n * 7919 % 500 * STEP),
        ("microseconds between records", |n| n),
        ("a clock that jumps", |n| if n % 100 < 50 { n * STEP } else { i64::MAX - 500 + n }),
    ];
    for (name, generate) in cases {
        let mut scaler = Scaler::new(ScalerSettings { regression: false, ..Default::default() }).unwrap();
        let regular = (500..900).map(|step| step * STEP);
        for (number, at) in (0..).zip((0..500).map(generate).chain(regular)) {
            // A rejected record has no effect.
            scaler.record_usage(&key(), at, f64::from(10 + number % 3), 20.0).ok();
        }
        for forecast in scaler.forecast(&key(), 60).unwrap() {
            assert!(forecast.quantile(0.1) > 8.0 && forecast.quantile(0.9) < 14.0, "{name}: {forecast:?}");
        }
    }
}

#[test]
fn records_microseconds_apart_occupy_one_step() {
    let mut scaler = scaler();
    scaler.record_usage(&key(), 0, 1.0, 2.0).unwrap();
    let bytes = scaler.bytes(&key());
    (0..1_000_000).for_each(|at| assert!(scaler.record_usage(&key(), at, 1.0, 2.0).is_ok()));
    assert_eq!(scaler.forecaster(&key()).unwrap().steps(), 1);
    assert_eq!(scaler.bytes(&key()), bytes);
}

#[test]
fn resource_uses_at_most_eight_kibibytes() {
    let mut scaler = scaler();
    // More steps than the history stores.
    for step in 0..1100 {
        scaler.record_usage(&key(), step * STEP, (step % 17) as f64, 20.0).unwrap();
        scaler.decide(&key(), step * STEP, Strategy::Hybrid, Horizon::Immediate).unwrap();
    }
    let bytes = scaler.bytes(&key()).unwrap();
    assert!(bytes <= 8192, "{bytes}");
}

#[test]
fn restore_rejects_a_damaged_state() {
    let mut scaler = scaler();
    scaler.record_usage(&key(), 0, 1.0, 2.0).unwrap();
    let saved = serde_json::to_string(&scaler.save()).unwrap();
    let damaged = saved.replacen("\"price\":0.05", "\"price\":-7", 1);
    assert_ne!(saved, damaged);
    let restored = Scaler::restore(ScalerSettings::default(), serde_json::from_str(&damaged).unwrap());
    assert!(matches!(restored, Err(ScalingError::Damaged { .. })));
}

#[test]
fn forecast_follows_the_daily_profile_between_horizons() {
    let wave = |step: i64| 100.0 + 50.0 * (step as f64 * std::f64::consts::TAU / 288.0).sin();
    let mut scaler = scaler();
    for step in 0..3 * 288 {
        scaler.record_usage(&key(), step * STEP, wave(step), 0.0).unwrap();
    }
    let forecasts = scaler.forecast(&key(), 1440).unwrap();
    for (ahead, forecast) in (1..).zip(&forecasts) {
        let expected = wave(3 * 288 - 1 + ahead);
        assert!((forecast.median() - expected).abs() < 4.0, "{ahead}: {} for {expected}", forecast.median());
    }
}
