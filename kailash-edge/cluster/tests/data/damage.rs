//! Damaged files, and calls that are cancelled while they change files.

use std::fs;

use futures_util::FutureExt;
use kailash_cluster::{
    data::AccessOptions,
    sync::{Change, Write},
};
use kailash_core::value;

use crate::data::hosts::{NAME, TestHost, files, spec, three_hosts};

#[tokio::test]
async fn damaged_catalog_is_kept_and_the_entries_return_with_their_definition() {
    let mut host = TestHost::alone().await;
    host.define(NAME, spec(&value!({}))).await.unwrap();
    host.put("bolt", 1).await;
    fs::write(host.folder().join("catalog.json"), "{\"format\":").unwrap();
    host.restart().await;
    assert!(host.folder().join("catalog.damaged").exists());
    assert_eq!(host.get("bolt").await, Some(value!(1)));
}

#[tokio::test]
async fn damaged_replica_forwards_reads_and_refills_once_it_is_deleted() {
    let [a, mut b, _c] = three_hosts().await;
    a.define(NAME, spec(&value!({}))).await.unwrap();
    b.wait_for_replicas("abc").await;
    for count in 1..=5 {
        b.put("bolt", count).await;
    }
    a.wait_for_value("bolt", 5).await;
    b.stop().await;
    for file in files(&b.replica_folder().join("log")) {
        let mut bytes = fs::read(&file).unwrap();
        bytes.iter_mut().take(64).for_each(|byte| *byte = !*byte);
        fs::write(file, bytes).unwrap();
    }
    b.restart().await;
    assert!(b.status(NAME).unwrap().problem.is_some());
    b.wait_for_value("bolt", 5).await;
    let writes = vec![Write::new("nut", Change::Put(value!(1)))];
    assert_eq!(b.write(NAME, writes, &AccessOptions::default()).await.unwrap_err().code(), "log.damaged");

    fs::remove_dir_all(b.replica_folder()).unwrap();
    b.put("nut", 1).await;
    assert_eq!(b.status(NAME).unwrap().problem, None);
    b.wait_for_value("bolt", 5).await;
    a.wait_for_value("nut", 1).await;
}

#[tokio::test]
async fn replica_that_could_not_be_created_is_tried_again() {
    let host = TestHost::alone().await;
    host.define(NAME, spec(&value!({}))).await.unwrap();
    fs::write(host.replica_folder(), "").unwrap();
    assert!(host.store(NAME).await.is_err());
    fs::remove_file(host.replica_folder()).unwrap();
    host.put("bolt", 1).await;
    assert_eq!(host.get("bolt").await, Some(value!(1)));
}

#[tokio::test]
async fn cancelled_calls_leave_a_usable_collection() {
    let mut host = TestHost::alone().await;
    for _ in 0..20 {
        drop(host.define("cancelled", spec(&value!({}))).now_or_never());
    }
    host.define(NAME, spec(&value!({}))).await.unwrap();
    host.put("bolt", 1).await;
    drop(host.remove(NAME).now_or_never());
    host.put("bolt", 2).await;
    host.restart().await;
    assert_eq!(host.get("bolt").await, Some(value!(2)));
}
