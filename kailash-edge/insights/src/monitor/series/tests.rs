//! Tests of the store's memory budget, eviction and retention.

use super::*;

const SECOND: i64 = 1_000_000;
const MINUTE: i64 = 60 * SECOND;

fn key(number: usize) -> SeriesKey {
    SeriesKey::new("latency", "west", [("request", number.to_string().as_str())]).unwrap()
}

#[test]
fn flood_of_keys_is_rejected_and_evicts_no_active_series() {
    let settings = StoreSettings { budget: 1 << 20, ..StoreSettings::default() };
    let mut store = Store::new(settings);
    let active: Vec<_> = (0..100).map(|number| store.open(0, &key(number)).unwrap()).collect();
    let mut rejected = 0;
    for number in 100..5000 {
        let now = number as i64 * 1000;
        store.record(now, active[number % 100], now, 1.0).unwrap();
        rejected += u64::from(store.open(now, &key(number)).is_err());
    }
    let status = store.status();
    assert!(status.bytes <= settings.budget && status.refused == rejected && rejected > 3000);
    assert!(active.iter().all(|id| store.key(*id).is_some()));
    assert_eq!(status.evicted, 0);
}

#[test]
fn longest_idle_series_is_evicted() {
    let mut store = Store::new(StoreSettings { budget: 100_000, ..StoreSettings::default() });
    let mut ids = Vec::new();
    while let Ok(id) = store.open(ids.len() as i64, &key(ids.len())) {
        ids.push(id);
    }
    store.record(20 * MINUTE, ids[0], 20 * MINUTE, 1.0).unwrap();
    store.open(20 * MINUTE, &key(100_000)).unwrap();
    assert_eq!(store.take_removed(), [(ids[1], key(1))]);
    assert_eq!(store.record(20 * MINUTE, ids[1], 20 * MINUTE, 1.0), Err(RecordError::Gone));
    assert_eq!(store.status().evicted, 1);
}

#[test]
fn busy_series_are_downsampled_within_the_budget() {
    let settings = StoreSettings { budget: 300_000, ..StoreSettings::default() };
    let mut store = Store::new(settings);
    let ids: Vec<_> = (0..50).map(|number| store.open(0, &key(number)).unwrap()).collect();
    for second in 0..2000_i64 {
        for id in &ids {
            store.record(second * SECOND, *id, second * SECOND, (second as f64).sin()).unwrap();
            assert!(store.status().bytes <= settings.budget);
        }
    }
    let rows = store.read(ids[7], 0, i64::MAX);
    assert!(rows.iter().any(|row| row.count > 1), "older samples are downsampled");
    assert!(rows.last().is_some_and(|row| row.count == 1), "the newest samples are exact");
}

#[test]
fn invalid_samples_are_rejected_and_counted() {
    let mut store = Store::new(StoreSettings::default());
    let now = 100 * 24 * 60 * MINUTE;
    let id = store.open(now, &key(0)).unwrap();
    assert_eq!(store.record(now, id, now, f64::NAN), Err(RecordError::NotFinite));
    assert_eq!(store.record(now, id, now + 11 * MINUTE, 1.0), Err(RecordError::Future));
    assert_eq!(store.record(now, id, i64::MAX, 1.0), Err(RecordError::Future));
    assert_eq!(store.record(now, id, i64::MIN, 1.0), Err(RecordError::TooOld));
    assert_eq!(store.record(now, id, now, 1e300), Ok(()));
    assert_eq!((store.status().samples, store.status().refused), (1, 4));
}

#[test]
fn clock_jumps_keep_recent_samples_and_drop_future_ones() {
    let mut store = Store::new(StoreSettings::default());
    let start = 1_700_000_000 * SECOND;
    let id = store.open(start, &key(0)).unwrap();
    let at = |store: &mut Store, from: i64, seconds: i64| {
        for second in 0..seconds {
            let now = from + second * SECOND;
            store.record(now, id, now, (second as f64).cos()).unwrap();
        }
    };
    at(&mut store, start, 3000);
    // Set the clock back half an hour, so that timestamps repeat.
    at(&mut store, start + 1200 * SECOND, 3000);
    let single = store.read(id, start, start + 4200 * SECOND);
    assert_eq!(single.iter().map(|row| row.count).sum::<u64>(), 4200);
    // Twelve years ahead, and back.
    at(&mut store, start + 400_000_000 * SECOND, 3000);
    at(&mut store, start + 4200 * SECOND, 5000);
    let future = store.read(id, start + 300_000_000 * SECOND, i64::MAX);
    assert!(future.len() < 100, "{} are left", future.len());
    assert!(store.quantiles(id, start + 300_000_000 * SECOND, i64::MAX).count() < 100);
}

#[test]
fn series_expires_after_the_retention_period() {
    let mut store = Store::new(StoreSettings { retention: 10 * MINUTE, ..StoreSettings::default() });
    let id = store.open(0, &key(0)).unwrap();
    store.record(0, id, 0, 1.0).unwrap();
    store.sweep(9 * MINUTE, 10);
    assert_eq!(store.status().series, 1);
    store.sweep(11 * MINUTE, 10);
    assert_eq!((store.status().series, store.status().bytes), (0, 0));
}

#[test]
fn shorter_retention_applies_to_existing_samples() {
    let day = 24 * 60 * MINUTE;
    let mut store = Store::new(StoreSettings { retention: 30 * day, ..StoreSettings::default() });
    let id = store.open(0, &key(0)).unwrap();
    for minute in 0..20 * 24 * 60 {
        let now = minute * MINUTE;
        store.record(now, id, now, (minute as f64).sin()).unwrap();
    }
    assert!(!store.read(id, 0, 5 * day).is_empty());
    store.set_retention(day);
    store.sweep(20 * day, 1);
    assert!(store.read(id, 0, 18 * day).is_empty(), "expired data is dropped at every resolution");
    let last: u64 = store.read(id, 19 * day + day / 2, 20 * day).iter().map(|row| row.count).sum();
    assert_eq!(last, 12 * 60);
}
