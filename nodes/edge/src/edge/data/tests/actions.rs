//! The results of each action, and the settings of named collections.

use std::sync::Arc;

use kailash_core::{Retry, exec::SystemClock, value};
use kailash_edge::sync::{Change, MemoryStorage, MergeType, Settings, Store, Write};
use serde_json::json;

use super::{DataFixture, assert_mentions, assert_outputs, merged};

#[tokio::test]
async fn write_and_read_have_the_result_keys_of_the_sdk() {
    let fixture = DataFixture::new();
    let missing = fixture.refused(json!({"key": "k"}), "sync.missing").await;
    assert_outputs(&missing, &json!({"key": "k", "error": "there is no entry `k`", "data": null}));
    fixture.write("k", json!({"n": 1}), json!({})).await;
    // A member that is named like a time must stay a number.
    let written = fixture.write("k", json!({"timestamp": 2}), json!({})).await;
    let status = json!({"pending": 0, "completed": 0, "failed": 0});
    assert_outputs(
        &written,
        &json!({"key": "k", "version": 2, "edge": "local", "consistency": "eventual", "replication_status": status}),
    );
    for consistency in ["eventual", "causal", "bounded_staleness", "strong"] {
        let read =
            fixture.run(json!({"key": "k", "consistency": consistency, "token": written["token"]})).await;
        assert_outputs(
            &read,
            &json!({"data": {"timestamp": 2}, "version": 2, "edge": "local", "collection": "default", "conflict": null}),
        );
        assert!(read["timestamp"].as_str().unwrap().parse::<jiff::Timestamp>().is_ok(), "{read}");
        assert!(read["latency_ms"].as_f64().unwrap() > 0.0, "{read}");
    }
}

#[tokio::test]
async fn changes_create_a_collection_of_their_type() {
    let fixture = DataFixture::new();
    for (collection, changes, expected) in [
        ("stock", [("add", json!(10)), ("add", json!(-3))], json!(7)),
        ("tags", [("insert", json!(["a", "b"])), ("remove", json!(["a"]))], json!(["b"])),
        ("items", [("write", json!({"a": 1})), ("update", json!({"b": 2}))], json!({"a": 1, "b": 2})),
    ] {
        let entry = json!({"collection": collection, "key": "k"});
        for (action, data) in changes {
            fixture.run(merged(entry.clone(), json!({"action": action, "data": data}))).await;
        }
        assert_eq!(fixture.run(entry.clone()).await["data"], expected);
        for deleted in [true, false] {
            assert_eq!(
                fixture.run(merged(entry.clone(), json!({"action": "delete"}))).await["deleted"],
                deleted
            );
        }
        fixture.refused(entry, "sync.missing").await;
    }
    fixture.refused(json!({"collection": "other", "key": "k"}), "data.unknown").await;
    let misfit = json!({"action": "add", "collection": "other", "merge": "map", "key": "k", "data": 1});
    assert_eq!(fixture.try_run(misfit).await.unwrap_err().code(), "sync.change");
    assert_eq!(fixture.collection_names(), ["items", "stock", "tags"]);
}

#[tokio::test]
async fn named_collection_keeps_the_settings_that_a_node_omits() {
    let fixture = DataFixture::with_host(|host| host.profile.zones = ["gdpr".into()].into()).await;
    let settings = json!({
        "collection": "people", "merge": "map", "replication_factor": 2, "conflict_resolution": "local_wins",
        "compliance_zones": ["GDPR"], "preferred_locations": ["local"], "edge_strategy": "cost_optimal",
    });
    fixture.write("k", json!({"a": 1}), settings.clone()).await;
    let defined = fixture.service().collection("people").unwrap().spec;
    assert_eq!((defined.merge, defined.replication_factor), (MergeType::Map, 2));
    for extra in [json!({"collection": "people"}), settings] {
        assert_outputs(&fixture.write("k", json!({"a": 2}), extra).await, &json!({"warning": null}));
        assert_eq!(fixture.service().collection("people").unwrap().spec, defined);
    }

    fixture.write("k", json!(1), json!({"collection": "votes", "consistency": "strong"})).await;
    fixture.write("k", json!(2), json!({"collection": "votes"})).await;
    assert_eq!(
        fixture.run(json!({"collection": "votes", "key": "k", "consistency": "strong"})).await["data"],
        2
    );
}

#[tokio::test]
async fn named_collection_reports_the_settings_that_differ() {
    let fixture = DataFixture::new();
    let items = json!({"collection": "items"});
    fixture.write("k", json!(1), items.clone()).await;
    for (input, value) in [
        ("merge", json!("counter")),
        ("conflict_resolution", json!("remote_wins")),
        ("compliance_zones", json!(["gdpr"])),
    ] {
        for action in ["write", "read"] {
            let inputs =
                json!({"action": action, "collection": "items", "key": "k", "data": 2, input: value});
            assert_mentions(&fixture.refused(inputs, "data.mismatch").await["error"], input);
        }
    }
    let strong =
        json!({"action": "write", "collection": "items", "key": "k", "data": 2, "consistency": "strong"});
    assert_eq!(fixture.try_run(strong).await.unwrap_err().code(), "data.not_strong");
    assert_eq!(fixture.run(json!({"collection": "items", "key": "k"})).await["data"], 1);

    let raised = fixture.write("k", json!(3), merged(items.clone(), json!({"replication_factor": 5}))).await;
    assert_outputs(&raised, &json!({"warning": null}));
    for (extra, expected) in [
        (json!({"replication_factor": 2}), "stays `5`, not `2`"),
        (json!({"preferred_locations": ["paris"]}), "stays `[]`, not `[paris]`"),
        (json!({"edge_strategy": "latency"}), "stays `balanced`, not `latency`"),
        (json!({"wait_for_replicas": 1}), "0 other replicas of `items` have confirmed the write, not 1"),
    ] {
        assert_mentions(
            &fixture.write("k", json!(4), merged(items.clone(), extra)).await["warning"],
            expected,
        );
    }
}

/// Brings in a write of `k` that the host `depot` made without knowing the entry.
async fn write_concurrently(fixture: &DataFixture, collection: &str, merge: MergeType, number: i64) {
    let settings = Settings::new("depot", merge);
    let clock = Arc::new(SystemClock::default());
    let mut depot = Store::open(settings, MemoryStorage::default(), clock).unwrap();
    depot.write(Write::new("k", Change::Put(value!(number)))).await.unwrap();
    fixture.service().store(collection).await.unwrap().pull_from("depot", &mut depot).await.unwrap();
}

#[tokio::test]
async fn conflict_shows_all_versions_until_it_is_resolved() {
    for (choice, expected) in [
        (json!({"keep": "depot"}), json!(2)),
        (json!({"data": 3}), json!(3)),
        (json!({"resolution": "current"}), json!(1)),
        (json!({"resolution": "delete"}), json!(null)),
    ] {
        let fixture = DataFixture::new();
        fixture.write("k", json!(1), json!({"conflict_resolution": "local_wins"})).await;
        write_concurrently(&fixture, "default.local_wins", MergeType::LastWrite, 2).await;
        let read = fixture.run(json!({"key": "k"})).await;
        let conflict = &read["conflict"];
        let versions = read["conflict"]["versions"].as_array().unwrap();
        assert_eq!((&read["data"], versions.len()), (&json!(1), 2), "{read}");
        let of = |host: &str| versions.iter().find(|version| version["host"] == host).unwrap();
        assert_outputs(of("local"), &json!({"value": 1, "is_shown": true}));
        assert_outputs(of("depot"), &json!({"value": 2, "is_shown": false}));
        assert_eq!(fixture.run(json!({"action": "conflicts"})).await["conflicts"], json!([conflict]));

        let resolve = merged(json!({"action": "resolve", "key": "k"}), choice);
        fixture
            .refused(merged(resolve.clone(), json!({"conflict_id": "old"})), "sync.conflict_changed")
            .await;
        fixture.run(merged(resolve.clone(), json!({"conflict_id": conflict["id"]}))).await;
        let read = fixture.try_run(json!({"key": "k"})).await.unwrap();
        assert_outputs(&read, &json!({"data": expected, "conflict": null}));
        fixture.refused(resolve, "sync.no_conflict").await;
    }
}

#[tokio::test]
async fn function_merges_concurrent_values() {
    let fixture = DataFixture::new();
    let peaks = json!({"collection": "peaks", "key": "k"});
    fixture.write("k", json!(9), json!({"collection": "peaks", "function": "values|sum"})).await;
    write_concurrently(&fixture, "peaks", MergeType::Function, 4).await;
    assert_eq!(fixture.run(peaks.clone()).await["data"], 13);
    fixture.refused(merged(peaks, json!({"function": "values|first"})), "data.mismatch").await;
}

#[tokio::test]
async fn replicate_and_sync_report_each_target_and_key() {
    let fixture = DataFixture::new();
    fixture
        .refused(json!({"action": "replicate", "key": "k", "target_edges": ["local"]}), "sync.missing")
        .await;
    fixture.write("k", json!(1), json!({})).await;
    let own = fixture.run(json!({"action": "replicate", "key": "k", "target_edges": ["local"]})).await;
    assert_outputs(
        &own,
        &json!({"key": "k", "source_edge": "local", "replication_results": {"local": true}}),
    );
    let whole = json!({"action": "replicate", "collection": "default", "target_edges": ["local", "paris"]});
    let partial = fixture.refused(whole, "place.host").await;
    assert_eq!(partial["replication_results"], json!({"local": true, "paris": false}));
    assert_mentions(&partial["failed_edges"]["paris"], "unknown");

    let results = &fixture.run(json!({"action": "sync", "keys": ["k", "other"]})).await["sync_results"];
    let expected =
        json!({"status": "synced", "winner_edge": "local", "winner_version": 1, "synced_edges": []});
    assert_outputs(&results["k"], &expected);
    assert_eq!(results["other"], json!({"status": "not_found"}));
    assert_eq!(fixture.run(json!({"action": "sync"})).await["sync_results"], json!({}));
}

#[tokio::test]
async fn causal_read_fails_without_the_writes_of_its_token() {
    let here = DataFixture::new();
    let elsewhere = DataFixture::new();
    for collection in [json!(null), json!("items")] {
        here.write("k", json!(1), json!({"collection": collection})).await;
        let token = &elsewhere.write("k", json!(2), json!({"collection": collection})).await["token"];
        let read = json!({"collection": collection, "key": "k", "consistency": "causal", "token": token, "timeout_ms": 1});
        here.refused(read, "data.behind").await;
    }
}

#[tokio::test]
async fn full_collection_fails_the_node_so_that_a_flow_retries() {
    let fixture = DataFixture::with_host(|host| host.max_collection_bytes = 4096).await;
    for index in 0..1000 {
        if let Err(error) =
            fixture.try_run(json!({"action": "add", "key": index.to_string(), "data": 1})).await
        {
            assert_eq!(error.code(), "sync.full");
            assert_ne!(error.retry(), Retry::Never);
            return;
        }
    }
    panic!("the collection has no limit");
}
