//! Replicas that return from a backup.

use std::fs;

use kailash_cluster::{
    data::AccessOptions,
    sync::{Change, Write},
};
use kailash_core::{log::RESTORED_MARK, value};

use crate::data::hosts::{NAME, spec, three_hosts, until};

#[tokio::test]
async fn restored_replica_deletes_no_counter_before_its_first_sync() {
    let [mut a, _b, _c] = three_hosts().await;
    a.cut_data();
    a.define(NAME, spec(&value!({"merge": "counter"}))).await.unwrap();
    a.wait_for_replicas("abc").await;
    a.change("bolt", Change::Add(1)).await;
    fs::write(a.replica_folder().join(RESTORED_MARK), "").unwrap();
    a.restart().await;
    let options = AccessOptions::default();
    let delete = async || a.write(NAME, vec![Write::new("bolt", Change::Delete)], &options).await;
    assert_eq!(delete().await.unwrap_err().code(), "data.behind");
    a.reconnect();
    until("the deletion is accepted", async || delete().await.is_ok()).await;
    assert_eq!(a.get("bolt").await, None);
}
