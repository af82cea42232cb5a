//! The behaviors B40 to B49 of Codomyrmex's `EdgeSynchronizer`, in the terms of the engine.

use kailash_core::value;
use kailash_sync::{Batch, ConflictStrategy, Cursor, MergeType};

use crate::site::{Site, converge, settings, sites, update};

/// Returns a device with `strategy`, and a hub whose clock is `hub_ahead` milliseconds ahead.
fn device_and_hub(strategy: ConflictStrategy, hub_ahead: i64) -> [Site; 2] {
    let [device, mut hub] = ["device", "hub"].map(|host| {
        let mut settings = settings(host, MergeType::LastWrite);
        settings.strategy = strategy;
        settings.home = "device".into();
        Site::new(settings)
    });
    hub.now_millis += hub_ahead;
    [device, hub]
}

#[test]
fn b40_new_replica_has_no_state() {
    let [a] = sites(MergeType::LastWrite);
    assert_eq!((a.value("state"), a.replica.size().keys, a.replica.head()), (None, 0, Cursor::default()));
}

#[test]
fn b41_writes_count_versions_and_an_update_merges_shallowly() {
    let [mut a] = sites(MergeType::LastWrite);
    assert_eq!(a.put("state", value!({"a": 1, "b": {"x": 2}})).version, 1);
    assert_eq!(a.write("state", update(value!({"b": {"y": 3}, "c": 4}))).version, 2);
    assert_eq!(a.value("state"), Some(value!({"a": 1, "b": {"y": 3}, "c": 4})));
    assert_eq!(a.put("state", value!({"d": 5})).version, 3);
    assert_eq!(a.value("state"), Some(value!({"d": 5})));
}

#[test]
fn b42_remote_wins_accepts_newer_state_and_ignores_older() {
    let [mut device, mut hub] = device_and_hub(ConflictStrategy::RemoteWins, 0);
    hub.put("state", 1);
    let first = device.fetch(&hub, 1000);
    device.receive("hub", first.clone());
    assert_eq!(device.value("state"), Some(value!(1)));
    for version in 2..=10 {
        hub.put("state", version);
    }
    let tenth = device.fetch(&hub, 1000);
    for batch in [tenth.clone(), first, tenth.clone()] {
        device.receive("hub", batch);
        assert_eq!(device.value("state"), Some(value!(10)));
    }
    assert_eq!(device.put("state", "local").version, 11);
    device.receive("hub", tenth);
    assert_eq!((device.value("state"), device.conflict("state")), (Some(value!("local")), None));
}

#[test]
fn b43_pending_changes_are_ordered_and_reading_them_consumes_nothing() {
    let [mut a, b] = sites(MergeType::LastWrite);
    for key in ["z", "x", "y"] {
        a.put(key, 1);
    }
    assert_eq!(a.pending_for(&b), ["z", "x", "y"]);
    assert_eq!(b.fetch(&a, 1000).len(), 3);
    assert_eq!(a.pending_for(&b), ["z", "x", "y"]);
}

#[test]
fn b44_next_pull_confirms_the_changes_that_were_stored() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    let [.., last] = ["x", "y", "z"].map(|key| a.put(key, 1).dot);
    b.pull_cells(&a, 2);
    assert_eq!(a.pending_for(&b), ["z"]);
    assert!(!a.replica.is_acknowledged(last, &b.replica.pull("a")));
    b.pull_from(&a);
    assert!(a.pending_for(&b).is_empty() && a.replica.is_acknowledged(last, &b.replica.pull("a")));
}

#[test]
fn b45_strategy_decides_only_between_concurrent_writes() {
    for (strategy, hub_ahead, shown) in [
        (ConflictStrategy::LocalWins, 1000, "local"),
        (ConflictStrategy::RemoteWins, -1000, "remote"),
        (ConflictStrategy::LatestWins, 1000, "remote"),
        (ConflictStrategy::LatestWins, -1000, "local"),
    ] {
        let [mut device, mut hub] = device_and_hub(strategy, hub_ahead);
        device.put("concurrent", "local");
        hub.put("concurrent", "remote");
        device.put("sequential", "local");
        hub.pull_from(&device);
        hub.put("sequential", "remote");
        converge([&mut device, &mut hub]);
        for site in [&device, &hub] {
            assert_eq!((site.value("concurrent"), site.rivals("concurrent").len()), (Some(value!(shown)), 2));
            assert_eq!(
                (site.value("sequential"), site.conflict("sequential")),
                (Some(value!("remote")), None)
            );
        }
    }
}

#[test]
fn b46_batch_with_any_changed_byte_is_refused() {
    let [mut a, b] = sites(MergeType::LastWrite);
    a.put("state", "value");
    let reply = a.replica.reply(&b.replica.pull("a"), a.now()).unwrap();
    for position in 0..reply.len() {
        let mut bytes = reply.to_vec();
        bytes[position] ^= 1;
        assert_eq!(Batch::decode(bytes.into()).unwrap_err().code(), "sync.damaged");
        assert_eq!(Batch::decode(reply.slice(..position)).unwrap_err().code(), "sync.damaged");
    }
}

#[test]
fn b47_pull_keeps_an_unsent_local_write_as_a_conflict() {
    let [mut device, mut hub] = device_and_hub(ConflictStrategy::RemoteWins, 1000);
    device.put("state", "local");
    hub.put("state", "remote");
    device.pull_from(&hub);
    assert_eq!(device.value("state"), Some(value!("remote")));
    assert_eq!(device.pending_for(&hub), ["state"]);
    hub.pull_from(&device);
    assert_eq!(hub.rivals("state"), [value!("local"), value!("remote")]);
}

#[test]
fn b48_long_backlog_is_compacted_and_never_dropped() {
    let [mut a, mut b] = sites(MergeType::Counter);
    for index in 0..900 {
        a.write(&format!("k{}", index % 300), kailash_sync::Change::Add(1));
    }
    assert_eq!((a.pending_for(&b).len(), b.pull_from(&a)), (300, 300));
    let entries = b.replica.list("", "", 1000).unwrap();
    assert!(entries.len() == 300 && entries.iter().all(|entry| entry.value == value!(3)));
}

#[test]
fn b49_state_pending_changes_and_conflicts_survive_the_process() {
    let [mut device, mut hub] = device_and_hub(ConflictStrategy::LocalWins, 1000);
    device.put("state", "local");
    hub.put("state", "remote");
    device.pull_from(&hub);
    device.put("other", 1);
    device.restart();
    assert_eq!(device.pending_for(&hub), ["state", "other"]);
    assert_eq!((device.value("state"), device.replica.size().conflicts), (Some(value!("local")), 1));
    assert_eq!(device.put("other", 2).version, 2);
}
