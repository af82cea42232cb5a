//! Collections that are created, removed and created again while hosts are apart.

use kailash_cluster::{
    data::{AccessOptions, KeyRange},
    sync::Change,
};
use kailash_core::value;

use crate::data::hosts::{NAME, TIMEOUT, TestHost, spec, three_hosts, until};

#[tokio::test]
async fn collections_created_without_a_majority_merge_unless_their_zones_differ() {
    let [a, b, c] = three_hosts().await;
    tokio::join!(a.isolate(), b.isolate(), c.isolate());
    let in_eu = spec(&value!({"merge": "counter", "place": {"zones": ["eu"]}}));
    for (host, spec, amount) in
        [(&a, &in_eu, 1), (&b, &in_eu, 10), (&c, &spec(&value!({"merge": "counter"})), 100)]
    {
        assert_eq!(host.ensure(NAME, spec).await.unwrap().generation, 0);
        host.change("bolt", Change::Add(amount)).await;
    }
    a.reconnect();
    b.reconnect();
    a.wait_for_value("bolt", 11).await;
    b.wait_for_value("bolt", 11).await;

    c.reconnect();
    until("the mismatch is reported", async || c.status(NAME).unwrap().problem.is_some()).await;
    assert_eq!(c.sync(NAME, TIMEOUT).await.unwrap_err().code(), "data.mismatch");
    assert_eq!(c.get("bolt").await, Some(value!(100)));
    c.remove(NAME).await.unwrap();
    c.wait_for_replicas("ab").await;
    assert_eq!(a.get("bolt").await, Some(value!(11)), "only the entries that stayed apart were dropped");
}

#[tokio::test]
async fn host_that_was_offline_does_not_bring_removed_entries_back() {
    let [a, _b, mut c] = three_hosts().await;
    a.define(NAME, spec(&value!({}))).await.unwrap();
    a.put("old", 1).await;
    c.wait_for_replicas("abc").await;
    c.wait_for_value("old", 1).await;
    c.isolate().await;
    a.remove(NAME).await.unwrap();
    assert_eq!(a.read(NAME, "old", &AccessOptions::default()).await.unwrap_err().code(), "data.unknown");
    assert_eq!(a.define(NAME, spec(&value!({}))).await.unwrap().generation, 2);
    a.put("new", 2).await;

    c.stop().await;
    // The replica knows its generation without the catalog.
    std::fs::write(c.folder().join("catalog.json"), "{").unwrap();
    c.restart().await;
    assert_eq!(c.get("old").await, Some(value!(1)), "it starts without a majority");
    c.put("offline", 3).await;
    c.reconnect();
    c.wait_for_value("new", 2).await;
    assert!(c.sync(NAME, TIMEOUT).await.unwrap().peers.values().all(Result::is_ok));
    for host in [&a, &c] {
        assert_eq!((host.get("old").await, host.get("offline").await), (None, None));
    }
}

#[tokio::test]
async fn write_right_after_a_removal_goes_to_the_new_collection() {
    let [a, _b, _c] = three_hosts().await;
    let counter = spec(&value!({"merge": "counter", "replication_factor": 1}));
    for generation in 1..=20 {
        assert_eq!(a.ensure(NAME, &counter).await.unwrap().generation, generation);
        a.change("bolt", Change::Add(1)).await;
        assert_eq!(a.get("bolt").await, Some(value!(1)));
        a.remove(NAME).await.unwrap();
    }
}

#[tokio::test]
async fn later_generation_of_an_earlier_cluster_joins_the_collection_of_the_new_one() {
    let earlier = TestHost::founder().await;
    let [mut a, b, _c] = three_hosts().await;
    earlier.define(NAME, spec(&value!({}))).await.unwrap();
    earlier.remove(NAME).await.unwrap();
    assert_eq!(earlier.define(NAME, spec(&value!({}))).await.unwrap().generation, 2);
    earlier.put("bolt", 1).await;
    assert_eq!(b.define(NAME, spec(&value!({}))).await.unwrap().generation, 1);
    a.take_folder_of(earlier).await;
    b.wait_for_value("bolt", 1).await;
}

#[tokio::test]
async fn collection_of_an_earlier_cluster_keeps_its_zone_and_its_entries() {
    let earlier = TestHost::founder().await;
    let [mut a, b, c] = three_hosts().await;
    earlier.define(NAME, spec(&value!({"place": {"zones": ["eu"]}}))).await.unwrap();
    earlier.put("bolt", 1).await;
    c.define(NAME, spec(&value!({}))).await.unwrap();
    // An earlier release does not write this file.
    std::fs::remove_file(earlier.folder().join("cluster")).unwrap();
    a.take_folder_of(earlier).await;
    until("the mismatch is reported", async || a.status(NAME).unwrap().problem.is_some()).await;
    assert_eq!(c.get("bolt").await, None);

    c.remove(NAME).await.unwrap();
    b.wait_for_replicas("ab").await;
    b.wait_for_value("bolt", 1).await;
}

#[tokio::test]
async fn host_from_before_a_recovery_follows_the_restriction_and_the_removal_that_it_missed() {
    let [a, mut b, mut c] = three_hosts().await;
    a.define(NAME, spec(&value!({}))).await.unwrap();
    c.put("old", 1).await;
    b.wait_for_replicas("abc").await;
    b.wait_for_value("old", 1).await;
    c.stop().await;
    a.define(NAME, spec(&value!({"place": {"zones": ["eu"]}}))).await.unwrap();
    std::fs::write(c.folder().join("cluster"), "the id before the recovery").unwrap();
    c.restart().await;
    b.wait_for_replicas("ab").await;
    assert!(!c.replica_folder().exists());

    b.stop().await;
    a.remove(NAME).await.unwrap();
    std::fs::write(b.folder().join("cluster"), "the id before the recovery").unwrap();
    b.restart().await;
    until("the entries are deleted", async || !b.replica_folder().exists()).await;
}

#[tokio::test]
async fn entries_of_a_host_without_a_cluster_survive_its_joining_one() {
    let ([mut a, b, _c], alone) = tokio::join!(three_hosts(), TestHost::alone());
    alone.define(NAME, spec(&value!({}))).await.unwrap();
    alone.put("bolt", 1).await;
    a.take_folder_of(alone).await;
    b.wait_for_replicas("abc").await;
    b.wait_for_value("bolt", 1).await;
}

#[tokio::test]
async fn expression_merges_concurrent_values_and_fails_for_one_entry_alone() {
    let [a, b, _c] = three_hosts().await;
    let product = "values[0] if values | length == 1 else values[0] * values[1]";
    a.define(NAME, spec(&value!({"merge": "function", "function": product}))).await.unwrap();
    b.wait_for_replicas("abc").await;
    b.cut_data();
    a.put("axle", "n/a").await;
    b.put("axle", "none").await;
    a.put("bolt", 6).await;
    b.put("bolt", 7).await;
    assert_eq!(b.get("bolt").await, Some(value!(7)));
    b.reconnect();
    a.wait_for_value("bolt", 42).await;
    b.wait_for_value("bolt", 42).await;
    let page = a.list(NAME, &KeyRange::default(), &AccessOptions::default()).await.unwrap();
    assert!(page.items.len() == 1 && page.unreadable.contains_key("axle"), "{page:?}");
}

#[tokio::test]
async fn definition_keeps_its_type_and_needs_a_plain_name() {
    let host = TestHost::alone().await;
    host.define(NAME, spec(&value!({}))).await.unwrap();
    let counter = spec(&value!({"merge": "counter"}));
    assert_eq!(host.define(NAME, counter.clone()).await.unwrap_err().code(), "data.mismatch");
    assert_eq!(host.define("../stock", counter).await.unwrap_err().code(), "data.name");
}
