//! The policy as a whole.

use std::time::Duration;

use super::{Budget, Config, ConfigError, Decision, Policy, RestoreError, Snapshot};

const MINUTE: i64 = 60_000_000;
const HOUR: i64 = 60 * MINUTE;

fn policy(keys: usize) -> Policy<u32> {
    Policy::new(Config { keys, ..Config::default() }).unwrap()
}

/// Thirty timers of half an hour, each at its own minute.
fn timers(policy: &mut Policy<u32>, hours: i64) -> Vec<Decision> {
    let uses = (0..hours * 60)
        .flat_map(|minute| (0..30).filter(move |key| minute % 30 == *key).map(move |key| (key, minute)));
    uses.map(|(key, minute)| policy.used(&(key as u32), minute * MINUTE, 1)).collect()
}

#[test]
fn a_timer_is_unloaded_and_loaded_again_just_in_time() {
    let decisions = timers(&mut policy(100), 12);
    let Decision { prewarm, keep_alive } = *decisions.last().unwrap();
    let minutes = |time: Duration| time.as_secs() / 60;
    assert!((25..=30).contains(&minutes(prewarm)), "{prewarm:?}");
    assert!(minutes(prewarm + keep_alive) >= 30, "{keep_alive:?}");
}

#[test]
fn the_same_uses_give_the_same_decisions() {
    assert_eq!(timers(&mut policy(100), 6), timers(&mut policy(100), 6));
}

#[test]
fn more_uses_in_a_minute_keep_the_decision() {
    let mut policy = policy(10);
    let first = policy.used(&1, 0, 1);
    assert_eq!(policy.used(&1, 1, u64::MAX), first);
    assert_eq!(policy.used(&1, -5 * MINUTE, 0), first, "one that comes late changes nothing either");
    assert_eq!(policy.metrics().uses, 1);
}

#[test]
fn no_stamp_brings_the_policy_down() {
    let mut policy = policy(50);
    let stamps = [0, i64::MAX, i64::MIN, 1, -1, i64::MAX, 0, MINUTE, HOUR, i64::MIN + 1, 10_000 * HOUR];
    for round in 0..400_i64 {
        for (key, stamp) in (0_u32..).zip(stamps) {
            let Decision { prewarm, keep_alive } =
                policy.used(&key, stamp.wrapping_add(round * MINUTE), round as u64);
            assert!(prewarm + keep_alive <= Duration::from_secs(60 * 2048));
        }
    }
    assert!(policy.metrics().price.is_finite());
}

#[test]
fn a_flood_of_keys_takes_no_more_than_the_limit() {
    let mut policy = policy(1000);
    for key in 0..20_000 {
        policy.used(&key, i64::from(key) * 1000, 1);
    }
    let metrics = policy.metrics();
    assert_eq!((metrics.keys, metrics.evicted), (1000, 19_000));
    assert!(metrics.held <= 1000);
}

#[test]
fn little_memory_unloads_sooner() {
    let held = |bytes| {
        let mut policy = Policy::new(Config { budget: Budget::Bytes(bytes), ..Config::default() }).unwrap();
        let (mut held, mut state) = (0, 7_u32);
        for minute in 0..3000 {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let key = (state >> 16) % 40;
            policy.used(&key, minute * MINUTE, 1);
            policy.weigh(&key, 1 << 20);
            held += policy.metrics().held;
        }
        held / 3000
    };
    let (little, much) = (held(4 << 20), held(30 << 20));
    assert!(little < 8 << 20 && much > 15 << 20, "{little} {much}");
}

#[test]
fn a_restored_policy_goes_on() {
    let mut before = policy(100);
    timers(&mut before, 12);
    let saved = serde_json::to_string(&before.snapshot()).unwrap();
    let restore = |text: &str| {
        Policy::restore(Config::default(), serde_json::from_str::<Snapshot<u32>>(text).expect("a snapshot"))
    };
    let mut after = restore(&saved).unwrap();
    assert_eq!(after.metrics().keys, 30);
    assert_eq!(after.used(&0, 12 * HOUR, 1).prewarm, before.used(&0, 12 * HOUR, 1).prewarm);

    assert_eq!(
        restore(&saved.replacen("\"format\":1", "\"format\":9", 1)).unwrap_err(),
        RestoreError::Format(9)
    );
    let older = Config { tick: Duration::from_secs(1), ..Config::default() };
    assert_eq!(Policy::restore(older, before.snapshot()).unwrap_err(), RestoreError::Tick);
    let damaged =
        saved.replacen("\"idles\":23", "\"idles\":23,\"more\":1", 1).replacen("\"last\":", "\"last\":9", 1);
    assert_eq!(restore(&damaged).unwrap_err(), RestoreError::Damaged);
    let negative = saved.replacen("\"ended\":[0.0", "\"ended\":[-1.0", 1);
    assert!(serde_json::from_str::<Snapshot<u32>>(&negative).is_err());
}

#[test]
fn a_steady_key_is_loaded_ahead_after_a_restart_too() {
    let mut before = policy(100);
    timers(&mut before, 13);
    let mut after = Policy::restore(Config::default(), before.snapshot()).unwrap();
    assert!(after.used(&0, 13 * HOUR, 1).prewarm > Duration::ZERO);
}

#[test]
fn settings_that_make_no_sense_are_refused() {
    let refused = |config| Policy::<u32>::new(config).unwrap_err();
    assert_eq!(refused(Config { tick: Duration::ZERO, ..Config::default() }), ConfigError::Tick);
    assert_eq!(refused(Config { keys: 0, ..Config::default() }), ConfigError::Keys);
    for share in [0.0, -1.0, f64::NAN, f64::INFINITY] {
        let budget = Budget::Share { keep_alive: Duration::from_secs(600), share };
        assert_eq!(refused(Config { budget, ..Config::default() }), ConfigError::Budget);
    }
}
