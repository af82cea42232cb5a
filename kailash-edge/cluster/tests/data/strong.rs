//! Collections in the Raft group.

use std::time::Duration;

use futures_util::future::join_all;
use kailash_cluster::{
    coordination::Consistency,
    data::{AccessOptions, DataConsistency, KeyRange, STRONG_PREFIX},
    sync::{Change, IdempotencyKey, Write},
};
use kailash_core::value;

use crate::data::hosts::{NAME, TIMEOUT, TestHost, spec, three_hosts};

#[tokio::test]
async fn concurrent_additions_all_count() {
    let hosts = three_hosts().await;
    let counter = spec(&value!({"merge": "counter", "strong": true}));
    let add = async |host: &TestHost| {
        host.ensure(NAME, &counter).await.unwrap();
        for _ in 0..10 {
            host.change("bolt", Change::Add(1)).await;
        }
    };
    join_all(hosts.iter().map(add)).await;
    for host in &hosts {
        let outcome = host.read(NAME, "bolt", &AccessOptions::new(DataConsistency::Strong)).await.unwrap();
        assert_eq!(outcome.entry.unwrap().value, value!(30));
    }
}

#[tokio::test]
async fn host_that_has_not_caught_up_since_a_power_loss_denies_no_entry() {
    let [_a, _b, mut c] = three_hosts().await;
    c.define(NAME, spec(&value!({"strong": true}))).await.unwrap();
    c.put("bolt", 1).await;
    c.coordinator().catch_up().await.unwrap();
    c.isolate().await;
    c.restart_after_power_loss().await;
    let mut options = AccessOptions::default();
    options.timeout = Duration::from_millis(50);
    assert_eq!(c.read(NAME, "bolt", &options).await.unwrap_err().code(), "data.behind");
    c.reconnect();
    c.wait_for_quorum(true).await;
    assert_eq!(c.get("bolt").await, Some(value!(1)));
}

#[tokio::test]
async fn repeated_addition_counts_once() {
    let host = TestHost::alone().await;
    host.define(NAME, spec(&value!({"merge": "counter", "strong": true}))).await.unwrap();
    let writes = [Some(("a", "1")), Some(("b", "2")), None, Some(("c", "1")), Some(("c", "3"))].map(|key| {
        let mut write = Write::new("bolt", Change::Add(1));
        write.idempotency_key = key.map(|(source, id)| IdempotencyKey::new(id).with_source(source));
        write
    });
    host.write(NAME, writes.into(), &AccessOptions::default()).await.unwrap();
    assert_eq!(host.get("bolt").await, Some(value!(4)));
}

#[tokio::test]
async fn pages_skip_deleted_entries_and_limits_refuse_single_writes() {
    let host = TestHost::alone().await;
    let options = AccessOptions::new(DataConsistency::Strong);
    host.define(NAME, spec(&value!({"strong": true}))).await.unwrap();
    for key in ["j", "k1", "k2", "k3", "k4", "k5", "l"] {
        host.put(key, 1).await;
    }
    let writes = vec![
        Write::new("k1", Change::Delete),
        Write::new("k6", Change::Put("x".repeat(64 << 10).into())),
        Write::new("k3", Change::Add(1)),
        Write::new("k2", Change::Delete),
    ];
    let outcome = host.write(NAME, writes, &options).await.unwrap();
    let codes: Vec<_> =
        outcome.versions.iter().map(|version| version.as_ref().err().map(|error| error.code())).collect();
    assert_eq!(codes, [None, Some("data.value"), Some("sync.change"), None]);

    let mut range = KeyRange { prefix: "k".into(), limit: 2, ..KeyRange::default() };
    let mut keys = Vec::new();
    loop {
        let page = host.list(NAME, &range, &options).await.unwrap();
        keys.extend(page.items.iter().map(|entry| entry.key.to_string()));
        let Some(next) = page.next else { break };
        range.after = next;
    }
    assert_eq!(keys, ["k3", "k4", "k5"]);

    host.remove(NAME).await.unwrap();
    host.define(NAME, spec(&value!({"strong": true}))).await.unwrap();
    assert_eq!(host.read(NAME, "k3", &options).await.unwrap().entry, None);
}

#[tokio::test]
async fn host_with_an_old_definition_cannot_write_to_a_removed_collection() {
    let [a, mut b, mut c] = three_hosts().await;
    a.define(NAME, spec(&value!({"strong": true}))).await.unwrap();
    for host in [&mut b, &mut c] {
        host.put("old", "text").await;
        host.stop_reconciler().await;
    }
    a.remove(NAME).await.unwrap();
    let writes = vec![Write::new("late", Change::Put("text".into()))];
    let options = AccessOptions::default();
    assert_eq!(b.write(NAME, writes.clone(), &options).await.unwrap_err().code(), "data.unknown");

    a.define(NAME, spec(&value!({"merge": "counter", "strong": true}))).await.unwrap();
    let outcome = c.write(NAME, writes, &options).await.unwrap();
    assert_eq!(outcome.versions[0].as_ref().unwrap_err().code(), "sync.type");
    let stored = a.coordinator().list(STRONG_PREFIX, "", 10, Consistency::Linearizable).await.unwrap();
    assert!(stored.value.is_empty());
}

#[tokio::test]
async fn collection_that_stays_apart_neither_reads_nor_deletes_the_entries_of_the_cluster() {
    let [a, _b, mut c] = three_hosts().await;
    c.stop_reconciler().await;
    c.isolate().await;
    a.define(NAME, spec(&value!({"strong": true}))).await.unwrap();
    a.put("bolt", "text").await;
    c.ensure(NAME, &spec(&value!({"merge": "counter", "strong": true}))).await.unwrap();
    let mut strong = AccessOptions::new(DataConsistency::Strong);
    strong.timeout = Duration::from_millis(50);
    assert_eq!(c.read(NAME, "bolt", &strong).await.unwrap_err().code(), "coordinate.no_quorum");
    c.reconnect();
    c.wait_for_quorum(true).await;

    strong.timeout = TIMEOUT;
    assert_eq!(c.read(NAME, "bolt", &strong).await.unwrap_err().code(), "data.mismatch");
    c.remove(NAME).await.unwrap();
    assert_eq!(a.read(NAME, "bolt", &strong).await.unwrap().entry.unwrap().value, value!("text"));
}
