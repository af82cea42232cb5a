//! Reads that promise more than `eventual` keep the promise, or fail.

use std::time::Duration;

use kailash_cluster::{
    data::{AccessOptions, DataConsistency},
    sync::{Change, Write},
};
use kailash_core::value;

use crate::data::hosts::{NAME, TIMEOUT, spec, three_hosts, until};

#[tokio::test]
async fn causal_token_carries_its_causes_across_hosts() {
    let [a, b, c] = three_hosts().await;
    a.define(NAME, spec(&value!({}))).await.unwrap();
    c.wait_for_replicas("abc").await;
    c.cut_data();
    let mut causal = AccessOptions::new(DataConsistency::Causal);
    causal.token = a.put("question", 1).await.token;
    let answer = vec![Write::new("answer", Change::Put(value!(2)))];
    causal.token = b.write(NAME, answer.clone(), &causal).await.unwrap().token;

    causal.timeout = Duration::from_millis(50);
    assert_eq!(c.read(NAME, "question", &causal).await.unwrap_err().code(), "data.behind");
    assert_eq!(c.write(NAME, answer, &causal).await.unwrap_err().code(), "data.behind");
    assert_eq!(c.get("answer").await, None);

    a.cut_data();
    c.reconnect();
    causal.timeout = TIMEOUT;
    assert_eq!(c.read(NAME, "question", &causal).await.unwrap().entry.unwrap().value, value!(1));

    // The token of a deletion holds after all replicas have collected it.
    a.reconnect();
    let deletions = (0..100).map(|index| Write::new(format!("k{index}"), Change::Delete));
    causal.token = b.write(NAME, deletions.collect(), &causal).await.unwrap().token;
    let store = b.store(NAME).await.unwrap();
    until("the tombstones are collected", async || store.replica().size().keys == 2).await;
    assert_eq!(c.read(NAME, "k0", &causal).await.unwrap().entry, None);
}

#[tokio::test]
async fn fresh_reads_cover_a_replica_that_has_just_joined_or_fail() {
    let [a, b, mut c] = three_hosts().await;
    c.define(NAME, spec(&value!({"replication_factor": 1}))).await.unwrap();
    c.wait_for_replicas("c").await;
    c.stop_reconciler().await;
    let strong = AccessOptions::new(DataConsistency::Strong);
    let mut bounded = AccessOptions::new(DataConsistency::BoundedStaleness);
    bounded.max_staleness = Duration::ZERO;

    b.put("bolt", 1).await;
    assert_eq!(c.read(NAME, "bolt", &bounded).await.unwrap().entry.unwrap().value, value!(1));

    // `c` still reaches all replicas that it knows, but cannot learn of `a`.
    c.cut_raft();
    c.wait_for_quorum(false).await;
    a.put("bolt", 2).await;
    for options in [&strong, &bounded] {
        assert_eq!(c.read(NAME, "bolt", options).await.unwrap_err().code(), "data.behind");
    }
}
