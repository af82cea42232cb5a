//! Tests of the policy through its public API.

use std::time::Duration;

use super::{Budget, Config, ConfigError, Decision, Policy, RestoreError, Snapshot};

const MINUTE: i64 = 60_000_000;
const HOUR: i64 = 60 * MINUTE;

fn policy(keys: usize) -> Policy<u32> {
    Policy::new(Config { keys, ..Config::default() }).unwrap()
}

/// Simulates thirty half-hourly timers, each firing in a different minute.
fn run_timers(policy: &mut Policy<u32>, hours: i64) -> Vec<Decision> {
    let uses = (0..hours * 60)
        .flat_map(|minute| (0..30).filter(move |key| minute % 30 == *key).map(move |key| (key, minute)));
    uses.map(|(key, minute)| policy.record_use(&(key as u32), minute * MINUTE, 1)).collect()
}

#[test]
fn timer_is_unloaded_and_reloaded_just_in_time() {
    let decisions = run_timers(&mut policy(100), 12);
    let Decision { prewarm, keep_alive } = *decisions.last().unwrap();
    let minutes = |time: Duration| time.as_secs() / 60;
    assert!((25..=30).contains(&minutes(prewarm)), "{prewarm:?}");
    assert!(minutes(prewarm + keep_alive) >= 30, "{keep_alive:?}");
}

/// Returns the decision after the first `uses` of a timer with a period of `minutes`.
fn new_timer_decision(minutes: i64, uses: i64) -> Decision {
    let mut policy = policy(1);
    let decisions: Vec<_> =
        (0..uses).map(|index| policy.record_use(&0, index * minutes * MINUTE, 1)).collect();
    *decisions.last().unwrap()
}

#[test]
fn frequent_timer_is_unloaded_after_a_few_uses() {
    let Decision { prewarm, keep_alive } = new_timer_decision(5, 6);
    assert!(!prewarm.is_zero());
    assert!((prewarm..=prewarm + keep_alive).contains(&Duration::from_secs(5 * 60)));
}

#[test]
fn rare_key_stays_loaded_after_its_first_return() {
    let Decision { prewarm, keep_alive } = new_timer_decision(40, 2);
    assert!(prewarm.is_zero() && keep_alive >= Duration::from_secs(40 * 60), "{prewarm:?} {keep_alive:?}");
}

#[test]
fn decisions_are_deterministic() {
    assert_eq!(run_timers(&mut policy(100), 6), run_timers(&mut policy(100), 6));
}

#[test]
fn repeated_use_in_one_tick_does_not_change_the_decision() {
    let mut policy = policy(10);
    let first = policy.record_use(&1, 0, 1);
    assert_eq!(policy.record_use(&1, 1, u64::MAX), first);
    assert_eq!(policy.record_use(&1, -5 * MINUTE, 0), first, "a late use does not change it either");
    assert_eq!(policy.metrics().uses, 1);
}

#[test]
fn policy_tolerates_extreme_timestamps() {
    let mut policy = policy(50);
    let timestamps = [0, i64::MAX, i64::MIN, 1, -1, i64::MAX, 0, MINUTE, HOUR, i64::MIN + 1, 10_000 * HOUR];
    for round in 0..400_i64 {
        for (key, timestamp) in (0_u32..).zip(timestamps) {
            let Decision { prewarm, keep_alive } =
                policy.record_use(&key, timestamp.wrapping_add(round * MINUTE), round as u64);
            assert!(prewarm + keep_alive <= Duration::from_secs(60 * 2048));
        }
    }
    assert!(policy.metrics().price.is_finite());
}

#[test]
fn key_count_stays_within_the_limit() {
    let mut policy = policy(1000);
    for key in 0..20_000 {
        policy.record_use(&key, i64::from(key) * 1000, 1);
    }
    let metrics = policy.metrics();
    assert_eq!((metrics.keys, metrics.evicted), (1000, 19_000));
    assert!(metrics.held <= 1000);
}

#[test]
fn smaller_budget_unloads_sooner() {
    let held = |bytes| {
        let mut policy = Policy::new(Config { budget: Budget::Bytes(bytes), ..Config::default() }).unwrap();
        let mut held = 0;
        let mut state = 7_u32;
        for minute in 0..3000 {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let key = (state >> 16) % 40;
            policy.record_use(&key, minute * MINUTE, 1);
            policy.set_size(&key, 1 << 20);
            held += policy.metrics().held;
        }
        held / 3000
    };
    let small = held(4 << 20);
    let large = held(30 << 20);
    assert!(small < 8 << 20 && large > 15 << 20, "{small} {large}");
}

#[test]
fn restore_preserves_decisions_and_rejects_invalid_snapshots() {
    let mut before = policy(100);
    run_timers(&mut before, 12);
    let saved = serde_json::to_string(&before.snapshot()).unwrap();
    let restore = |text: &str| {
        Policy::restore(Config::default(), serde_json::from_str::<Snapshot<u32>>(text).expect("a snapshot"))
    };
    let mut after = restore(&saved).unwrap();
    assert_eq!(after.metrics().keys, 30);
    assert_eq!(after.record_use(&0, 12 * HOUR, 1).prewarm, before.record_use(&0, 12 * HOUR, 1).prewarm);

    assert_eq!(
        restore(&saved.replacen("\"format\":1", "\"format\":9", 1)).unwrap_err(),
        RestoreError::Format(9)
    );
    let other_tick = Config { tick: Duration::from_secs(1), ..Config::default() };
    assert_eq!(Policy::restore(other_tick, before.snapshot()).unwrap_err(), RestoreError::Tick);
    let damaged =
        saved.replacen("\"idles\":23", "\"idles\":23,\"more\":1", 1).replacen("\"last\":", "\"last\":9", 1);
    assert_eq!(restore(&damaged).unwrap_err(), RestoreError::Damaged);
    let negative = saved.replacen("\"ended\":[0.0", "\"ended\":[-1.0", 1);
    assert!(serde_json::from_str::<Snapshot<u32>>(&negative).is_err());
}

#[test]
fn steady_key_is_prewarmed_after_a_restore() {
    let mut before = policy(100);
    run_timers(&mut before, 13);
    let mut after = Policy::restore(Config::default(), before.snapshot()).unwrap();
    assert!(after.record_use(&0, 13 * HOUR, 1).prewarm > Duration::ZERO);
}

#[test]
fn policy_rejects_invalid_settings() {
    let error_for = |config| Policy::<u32>::new(config).unwrap_err();
    assert_eq!(error_for(Config { tick: Duration::ZERO, ..Config::default() }), ConfigError::Tick);
    assert_eq!(error_for(Config { keys: 0, ..Config::default() }), ConfigError::Keys);
    for share in [0.0, -1.0, f64::NAN, f64::INFINITY] {
        let budget = Budget::Share { keep_alive: Duration::from_secs(600), share };
        assert_eq!(error_for(Config { budget, ..Config::default() }), ConfigError::Budget);
    }
}
