//! Values that are stored as artifacts.

use std::{fs, time::Duration};

use kailash_cluster::{
    data::{AccessOptions, KeyRange},
    sync::{Change, Write},
};
use kailash_core::{Value, value};

use crate::data::hosts::{NAME, TIMEOUT, TestHost, files, spec, three_hosts, until};

/// Returns a value that travels in four pieces.
fn large(letter: &str) -> Value {
    letter.repeat(1_000_000).into()
}

#[tokio::test]
async fn interrupted_transfer_resumes_and_shows_no_entry_before_its_content() {
    let [a, b, c] = three_hosts().await;
    a.define(NAME, spec(&value!({"replication_factor": 2}))).await.unwrap();
    c.wait_for_replicas("ac").await;
    a.network.state().max_pieces = Some(2);
    a.put("photo", large("x")).await;
    let has_failed = async || {
        let pieces = a.network.state().pieces;
        pieces == 2 && c.status(NAME).unwrap().peers["a"].error.is_some()
    };
    until("the transfer breaks", has_failed).await;
    assert_eq!(c.get("photo").await, None);

    a.network.state().max_pieces = None;
    c.wait_for_value("photo", large("x")).await;
    assert_eq!(a.network.state().pieces, 4, "no piece travels twice");
    let page = b.list(NAME, &KeyRange::default(), &AccessOptions::default()).await.unwrap();
    assert!(page.items[0].value == large("x"), "a forwarded read returns the content");

    // Peers must not wait for content that does not exist.
    let lookalike = value!({"$artifact": {"hash": ("0".repeat(64)), "len": 1, "media": "text/plain"}});
    a.put("lookalike", lookalike.clone()).await;
    c.wait_for_value("lookalike", lookalike).await;
}

#[tokio::test]
async fn damaged_content_blocks_no_other_entry_and_is_repaired() {
    let [a, b, _c] = three_hosts().await;
    a.define(NAME, spec(&value!({"place": {"zones": ["eu"]}}))).await.unwrap();
    b.wait_for_replicas("ab").await;
    let damages: [fn(&mut Vec<u8>); 2] = [|bytes| bytes[100] ^= 1, |bytes| bytes.truncate(100)];
    let damage_all = || {
        for (file, damage) in files(&a.replica_folder().join("values/content")).iter().zip(damages) {
            let mut bytes = fs::read(file).unwrap();
            damage(&mut bytes);
            fs::write(file, bytes).unwrap();
        }
    };
    b.cut_data();
    for key in ["x", "y"] {
        a.put(key, large(key)).await;
    }
    a.put("z", 1).await;
    damage_all();
    b.reconnect();
    b.wait_for_value("z", 1).await;
    let page = b.list(NAME, &KeyRange::default(), &AccessOptions::default()).await.unwrap();
    assert_eq!((page.items.len(), page.unreadable.len()), (1, 2));

    for key in ["x", "y"] {
        a.put(key, large(key)).await;
    }
    assert!(a.sync(NAME, TIMEOUT).await.unwrap().peers["b"].is_ok());
    damage_all();
    for key in ["x", "y"] {
        assert!(a.get(key).await == Some(large(key)), "`{key}` returns from the peer");
    }
}

#[tokio::test]
async fn oversized_value_is_refused_alone() {
    let host = TestHost::alone().await;
    host.define(NAME, spec(&value!({}))).await.unwrap();
    let values = [value!(1), "x".repeat(16 << 20).into(), value!(3)];
    let writes = values.map(|value| Write::new("bolt", Change::Put(value)));
    let outcome = host.write(NAME, writes.into(), &AccessOptions::default()).await.unwrap();
    let codes: Vec<_> =
        outcome.versions.iter().map(|version| version.as_ref().err().map(|error| error.code())).collect();
    assert_eq!(codes, [None, Some("data.value"), None]);
    assert_eq!(host.get("bolt").await, Some(value!(3)));
}

#[tokio::test]
async fn replaced_content_is_swept_while_small_writes_continue() {
    let host = TestHost::alone().await;
    host.define(NAME, spec(&value!({}))).await.unwrap();
    host.put("photo", large("x")).await;
    host.put("photo", large("y")).await;
    let content = host.replica_folder().join("values/content");
    assert_eq!(files(&content).len(), 2);

    tokio::time::pause();
    let is_swept = async || {
        tokio::join!(host.put("bolt", 1), tokio::time::advance(Duration::from_secs(60)));
        files(&content).len() == 1
    };
    until("the old content is deleted", is_swept).await;
    assert!(host.get("photo").await == Some(large("y")));
}
