//! Which hosts hold a collection, and how a host gives up its replica.

use kailash_cluster::{
    data::{AccessOptions, DataConsistency, KeyRange},
    sync::{Change, Write},
};
use kailash_core::value;

use crate::data::hosts::{NAME, TIMEOUT, spec, three_hosts, until};

#[tokio::test]
async fn replicas_are_the_nearest_hosts_and_each_writer() {
    let [a, b, c] = three_hosts().await;
    a.define(NAME, spec(&value!({"replication_factor": 2}))).await.unwrap();
    b.wait_for_replicas("ac").await;
    a.put("bolt", 1).await;
    c.wait_for_value("bolt", 1).await;

    let options = AccessOptions::default();
    let forwarded = b.read(NAME, "bolt", &options).await.unwrap();
    assert_eq!(forwarded.entry.unwrap().value, value!(1));
    assert_ne!(forwarded.replica, "b");
    assert_eq!(b.list(NAME, &KeyRange::default(), &options).await.unwrap().items.len(), 1);
    assert!(!b.replica_folder().exists(), "a read makes no replica");

    b.put("bolt", 2).await;
    a.wait_for_replicas("abc").await;
    a.wait_for_value("bolt", 2).await;
    assert_eq!(a.status(NAME).unwrap().size.unwrap().conflicts, 0, "the writer fetched the entry first");

    let near_b = value!({"replication_factor": 1, "place": {"near": {"latitude": 0.0, "longitude": 80.0}}});
    assert_eq!(a.define("near", spec(&near_b)).await.unwrap().replicas, ["b".into()].into());
}

#[tokio::test]
async fn barred_host_hands_over_its_writes_and_deletes_its_replica() {
    let [a, b, c] = three_hosts().await;
    a.define(NAME, spec(&value!({}))).await.unwrap();
    c.wait_for_replicas("abc").await;
    c.cut_data();
    c.put("unsynced", 1).await;
    let store = c.store(NAME).await.unwrap();

    a.define(NAME, spec(&value!({"place": {"zones": ["eu"]}}))).await.unwrap();
    a.put("secret", 2).await;
    until("the rules arrive", async || c.check_access(NAME).is_err()).await;
    assert_eq!(c.read(NAME, "unsynced", &AccessOptions::default()).await.unwrap_err().code(), "data.zone");
    assert!(c.replica_folder().exists(), "no other host has its write yet");

    // Writes that began under the old rules continue until the replica closes. Each that succeeds must survive.
    c.reconnect();
    let mut acknowledged = 0;
    let is_closed = async || {
        let is_stored = store.write(Write::new("late", Change::Put(value!(acknowledged + 1)))).await.is_ok();
        acknowledged += i64::from(is_stored);
        !is_stored
    };
    until("the replica closes", is_closed).await;
    a.wait_for_replicas("ab").await;
    assert!(!c.replica_folder().exists());
    assert_eq!(store.get("secret").unwrap(), None);
    let strong = AccessOptions::new(DataConsistency::Strong);
    for (key, expected) in [("unsynced", 1), ("late", acknowledged)] {
        let entry = b.read(NAME, key, &strong).await.unwrap().entry;
        assert_eq!(entry.map_or(0, |entry| entry.value.as_i64().unwrap()), expected, "{key}");
    }
    let refused = a.replicate(NAME, &["c".into()], TIMEOUT).await.unwrap();
    assert_eq!(refused["c"].as_ref().unwrap_err().code(), "data.zone");
}
