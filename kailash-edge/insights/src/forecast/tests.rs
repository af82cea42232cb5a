//! Forecasts of generated series.

use std::{f64::consts::TAU, time::Duration};

use jiff::{civil::date, tz::TimeZone};
use serde_json::json;

use super::*;

/// Monday, 2026-03-02. Summer time starts in Europe 27 days later.
const START: i64 = 20_514 * DAY;

/// Returns uniform noise between -1 and 1.
fn noise(seed: i64) -> f64 {
    let mix = |bits: u64, _| (bits ^ (bits >> 31)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (0..3).fold(seed.cast_unsigned(), mix).cast_signed() as f64 / i64::MAX as f64
}

fn wave(at: i64) -> f64 {
    50.0 * (at as f64 / DAY as f64 * TAU).sin()
}

fn office(calendar: &Calendar, at: i64) -> f64 {
    let local = calendar.local(at);
    let is_open = calendar.is_working_day(local) && (8..17).contains(&(local % DAY / HOUR));
    if is_open { 100.0 } else { 10.0 }
}

fn sampled(span: i64, step: i64, value: impl Fn(i64) -> f64) -> SeriesHistory {
    let mut history = SeriesHistory::default();
    (0..span / step).map(|number| START + number * step).for_each(|at| history.record(at, value(at)));
    history
}

fn week(history: &SeriesHistory, calendar: &Calendar, step: i64) -> Vec<ForecastPoint> {
    history.forecast(calendar, MAX_HORIZON, Duration::from_micros(step as u64)).unwrap()
}

#[track_caller]
fn assert_close(points: &[ForecastPoint], tolerance: f64, value: impl Fn(i64) -> f64) {
    let worst = points.iter().map(|point| (point.expected - value(point.at)).abs()).max_by(f64::total_cmp);
    assert!(worst.unwrap() <= tolerance, "{worst:?}");
}

#[test]
fn daily_pattern_is_found_at_any_step() {
    for (days, step) in [(9, 10 * SECOND), (3, 7 * MINUTE), (2, 30 * MINUTE), (20, 2 * HOUR)] {
        assert_close(&week(&sampled(days * DAY, step, wave), &Calendar::default(), HOUR), 4.0, wave);
    }
}

#[test]
fn irregular_times_and_gaps_keep_the_pattern() {
    let mut history = SeriesHistory::default();
    for number in (0..1500).chain(1900..2200) {
        let at = START + number * 10 * MINUTE + (noise(number) * 9e8) as i64;
        history.record(at, wave(at));
    }
    assert_close(&week(&history, &Calendar::default(), HOUR), 3.0, wave);
}

#[test]
fn outliers_do_not_return() {
    for age in [1, 2, 10, 100, 400] {
        let outlier = START + 3 * WEEK - age * HOUR;
        let history = sampled(3 * WEEK, HOUR, |at| if at == outlier { 1e9 } else { wave(at) + noise(at) });
        let points = week(&history, &Calendar::default(), HOUR);
        assert_close(&points, 10.0, wave);
        assert!(points.iter().all(|point| point.high - point.low < 20.0), "{age}");
    }
}

#[test]
fn working_hours_follow_summer_time() {
    let calendar = Calendar::new(TimeZone::get("Europe/Vienna").unwrap());
    assert_eq!(calendar.local(START + 28 * DAY), START + 28 * DAY + 2 * HOUR);
    for days in [10, 25, 29] {
        let history = sampled(days * DAY, HOUR, |at| office(&calendar, at) + noise(at));
        assert_close(&week(&history, &calendar, HOUR), 5.0, |at| office(&calendar, at));
        let daily = week(&history, &calendar, DAY);
        assert_eq!(calendar.local(daily[6].at) - calendar.local(daily[0].at), 6 * DAY);
    }
}

#[test]
fn holidays_are_days_off_and_do_not_repeat() {
    let calendar = Calendar::default().with_holidays([date(2026, 3, 24), date(2026, 3, 27)]);
    assert!(calendar.is_working_day(START + 21 * DAY) && !calendar.is_working_day(START + 22 * DAY));
    for days in [21, 23, 28] {
        let history = sampled(days * DAY + 3 * HOUR, HOUR, |at| office(&calendar, at) + noise(at));
        assert_close(&week(&history, &calendar, HOUR), 5.0, |at| office(&calendar, at));
    }
}

#[test]
fn daily_values_show_their_weekday() {
    let sales = |at| if (at - START) / DAY % 7 == 2 { 80.0 } else { 20.0 };
    let history = sampled(6 * WEEK, DAY, |at| sales(at) + noise(at));
    assert_close(&week(&history, &Calendar::default(), DAY), 5.0, sales);
}

#[test]
fn steady_trend_continues_but_not_below_zero() {
    for span in [8 * HOUR, 5 * DAY, 30 * DAY] {
        let free = |at| (100.0 - (at - START - span) as f64 / HOUR as f64).max(0.0);
        let points = week(&sampled(span, 10 * MINUTE, free), &Calendar::default(), HOUR);
        assert_close(&points, 1.0, free);
        assert!(points.iter().all(|point| point.low >= 0.0));
    }
}

#[test]
fn new_level_stays() {
    let load = |at| wave(at) + if at > START + 18 * DAY { 300.0 } else { 100.0 };
    let history = sampled(20 * DAY, HOUR, |at| load(at) + noise(at));
    assert_close(&week(&history, &Calendar::default(), HOUR), 20.0, load);
}

#[test]
fn recent_step_is_followed_but_may_end() {
    let load = |at| noise(at) + if at > START + WEEK - 2 * HOUR { 90.0 } else { 30.0 };
    let points = week(&sampled(WEEK, 5 * MINUTE, load), &Calendar::default(), HOUR);
    assert_close(&points, 3.0, load);
    assert!(points.iter().all(|point| point.low < 32.0));
}

#[test]
fn short_jobs_return() {
    let jobs = [
        (DAY, 10 * MINUTE, 5 * MINUTE, 6),
        (DAY, 20 * MINUTE, MINUTE, 15),
        (DAY, HOUR, HOUR, 20),
        (WEEK, 2 * HOUR, HOUR, 28),
        (WEEK, 2 * HOUR, 5 * MINUTE, 28),
    ];
    let errors = jobs.map(|(period, length, step, days)| {
        let load = |at: i64| if (at - 2 * HOUR) % period < length { 100.0 } else { 10.0 };
        let history = sampled(days * DAY, step, |at| load(at) + 3.0 * noise(at));
        let points = week(&history, &Calendar::default(), step.max(5 * MINUTE));
        let peaks: Vec<_> = points.iter().filter(|point| load(point.at) > 50.0).collect();
        peaks.iter().map(|point| (point.expected - 100.0).abs()).sum::<f64>() / peaks.len() as f64
    });
    assert!(errors.iter().all(|error| *error < 20.0), "{errors:?}");
}

#[test]
fn intervals_hold_four_of_five_values() {
    let shares = [(15, MINUTE), (20, 15 * MINUTE), (30, HOUR), (150, DAY)].map(|(days, step)| {
        let mut hits = Vec::new();
        for seed in 0..if step == DAY { 20 } else { 4 } {
            let value = |at| wave(at) + 9.0 * (noise(at + seed) + noise(seed - at));
            let points = week(&sampled(days * DAY, step, value), &Calendar::default(), step.max(HOUR));
            hits.extend(points.iter().map(|point| (point.low..=point.high).contains(&value(point.at))));
        }
        hits.iter().filter(|hit| **hit).count() * 100 / hits.len()
    });
    assert!(shares.iter().all(|share| (75..=85).contains(share)), "{shares:?}");
}

#[test]
fn constant_series_is_exact() {
    let points = week(&sampled(DAY, HOUR, |_| 0.1), &Calendar::default(), DAY);
    assert!(points.iter().all(|point| [point.low, point.expected, point.high] == [0.1; 3]));
}

#[test]
fn wild_records_change_no_forecast() {
    let mut history = sampled(WEEK, HOUR, wave);
    let before = week(&history, &Calendar::default(), HOUR);
    for at in [i64::MIN, i64::MAX, 0, 2 * START] {
        history.record(at, 7.0);
    }
    history.record(START + WEEK, f64::NAN);
    assert_eq!(week(&history, &Calendar::default(), HOUR), before);
}

#[test]
fn history_recovers_from_a_wrong_clock() {
    for wrong in [0, 2 * START] {
        let mut history = sampled(WEEK, HOUR, wave);
        (0..100).for_each(|hour| history.record(wrong + hour * HOUR, 7.0));
        (0..5).map(|hour| START + WEEK + hour * HOUR).for_each(|at| history.record(at, wave(at)));
        assert_eq!(history.newest_at(), Some(START + WEEK + 4 * HOUR));
        assert_close(&week(&history, &Calendar::default(), HOUR), 3.0, wave);
    }
}

#[test]
fn extreme_series_give_ordered_finite_bounds() {
    for seed in 0..300 {
        let mut history = SeriesHistory::default();
        let mut at = -2 * 10_i64.pow(17);
        for number in seed * 100..seed * 100 + seed % 40 {
            at += 10_f64.powf((seed % 17) as f64 + noise(number)) as i64;
            history.record(at, noise(at) * 10_f64.powf(noise(-number) * seed as f64));
        }
        for point in history.forecast(&Calendar::default(), MAX_HORIZON, MAX_HORIZON / 7).unwrap_or_default()
        {
            assert!([-1e99, point.low, point.expected, point.high, 1e99].is_sorted(), "{seed}: {point:?}");
        }
    }
}

#[test]
fn stored_history_is_bounded_and_validated() {
    let history = sampled(8 * WEEK, MINUTE, noise);
    let bytes = rmp_serde::to_vec(&history).unwrap();
    assert!(bytes.len() < 52_000, "{}", bytes.len());
    assert_eq!(rmp_serde::from_slice::<SeriesHistory>(&bytes).unwrap(), history);
    for (pointer, damage) in [
        ("/tiers/0/0/1", json!(-1)),
        ("/tiers/0/0/1", json!(i64::MAX)),
        ("/tiers/0/1/1", json!(1e300)),
        ("/tiers/0/1", json!([])),
        ("/newest", json!(i64::MIN)),
        ("/jump", json!([0, 255])),
    ] {
        let mut stored = json!(history);
        *stored.pointer_mut(pointer).unwrap() = damage;
        assert!(serde_json::from_value::<SeriesHistory>(stored).is_err(), "{pointer}");
    }
}

#[test]
fn impossible_requests_are_refused() {
    let second = Duration::from_secs(1);
    let forecast = |hours| sampled(hours * HOUR, HOUR, wave).forecast(&Calendar::default(), second, second);
    assert_eq!(forecast(7), Err(ForecastError::TooLittleHistory { values: 7 }));
    assert!(forecast(0).is_err() && forecast(8).is_ok());
    assert_eq!(point_count(MAX_HORIZON + second, second), Err(ForecastError::Horizon));
    assert_eq!(point_count(second, Duration::ZERO), Err(ForecastError::Step));
    assert_eq!(point_count(MAX_HORIZON, second), Err(ForecastError::TooManyPoints { points: 604_800 }));
}
