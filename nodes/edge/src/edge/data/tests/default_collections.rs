//! Nodes without `collection`: the names of their collections, and keys that are in several of them.

use std::collections::BTreeSet;

use kailash_edge::data::{CollectionSpec, check_name};
use serde_json::{Value as Json, json};

use super::{DataFixture, assert_mentions, assert_outputs, merged};
use crate::edge::data::settings::default_name;

#[tokio::test]
async fn name_follows_from_the_settings_and_the_newest_entry_wins() {
    let fixture =
        DataFixture::with_host(|host| host.profile.zones = ["gdpr".into(), "sox".into()].into()).await;
    let sdk_defaults = json!({"replication_factor": 3, "conflict_resolution": "last_write_wins", "edge_strategy": "balanced"});
    let cases = [
        (json!({}), "default"),
        (json!({"consistency": "strong", "replication_factor": 2}), "default.strong"),
        (json!({"merge": "counter"}), "default.counter"),
        (json!({"merge": "counter", "consistency": "strong"}), "default.strong.counter"),
        (json!({"compliance_zones": ["gdpr"]}), "default.gdpr"),
        (json!({"compliance_zones": ["SOX", "gdpr"], "replication_factor": 2}), "default.r2.gdpr.sox"),
        (json!({"conflict_resolution": "remote_wins"}), "default.remote_wins"),
        (sdk_defaults, "default"),
    ];
    for (number, (settings, name)) in cases.into_iter().enumerate() {
        assert_outputs(
            &fixture.write("k", json!(number), settings).await,
            &json!({"collection": name, "warning": null}),
        );
        for consistency in ["strong", "eventual"] {
            let read = fixture.run(json!({"key": "k", "consistency": consistency})).await;
            assert_outputs(&read, &json!({"data": number, "collection": name}));
        }
    }
    fixture.write("k", json!("named"), json!({"collection": "defaults"})).await;
    assert_eq!(fixture.run(json!({"key": "k"})).await["data"], 7);
}

#[test]
fn different_settings_get_different_valid_names() {
    let zones = |zones: Json| json!({"place": {"zones": zones}});
    let definitions = [
        json!({"strong": true}),
        zones(json!(["strong"])),
        json!({"merge": "counter"}),
        zones(json!(["counter"])),
        json!({"replication_factor": 2}),
        zones(json!(["r2"])),
        zones(json!(["a", "b"])),
        zones(json!(["a.b"])),
        zones(json!(["zürich"])),
        zones(json!(["z".repeat(100)])),
        json!({"place": {"prefer": ["a.b"]}}),
        json!({"place": {"optimize": "cost"}}),
        json!({"merge": "function", "function": "values|first"}),
        json!({"merge": "function", "function": "values|last", "conflict_resolution": "remote_wins", "replication_factor": 64}),
    ];
    let name = |definition: &Json| {
        default_name(&serde_json::from_value::<CollectionSpec>(definition.clone()).unwrap())
    };
    let names: BTreeSet<_> = definitions.iter().map(name).collect();
    assert_eq!(names.len(), definitions.len(), "{names:?}");
    assert!(names.iter().all(|name| check_name(name).is_ok()), "{names:?}");
}

#[tokio::test]
async fn delete_and_remove_uncover_no_older_entry() {
    let fixture = DataFixture::new();
    for settings in [json!({"consistency": "strong"}), json!({}), json!({"replication_factor": 1})] {
        fixture.write("k", json!(1), settings).await;
    }
    let deleted = fixture.run(json!({"action": "delete", "key": "k"})).await;
    assert_outputs(&deleted, &json!({"deleted": true, "collection": "default.r1"}));
    fixture.refused(json!({"key": "k", "consistency": "strong"}), "sync.missing").await;

    fixture.write("k", json!(1), json!({})).await;
    fixture.write("k", json!(["a"]), json!({"merge": "set"})).await;
    fixture.run(json!({"action": "remove", "key": "k", "data": ["a"]})).await;
    fixture.refused(json!({"key": "k"}), "sync.missing").await;
}

#[tokio::test]
async fn change_goes_to_the_collection_that_has_the_value() {
    let fixture = DataFixture::new();
    fixture.write("k", json!({"a": 1}), json!({"replication_factor": 2})).await;
    let update = json!({"action": "update", "key": "k", "data": {"b": 2}});
    assert_eq!(fixture.run(update.clone()).await["collection"], "default.r2");
    fixture.refused(merged(update, json!({"compliance_zones": ["gdpr"]})), "data.mismatch").await;
    assert_eq!(fixture.run(json!({"key": "k"})).await["data"], json!({"a": 1, "b": 2}));

    for consistency in ["strong", "eventual"] {
        let added =
            fixture.run(json!({"action": "add", "key": "n", "data": 2, "consistency": consistency})).await;
        assert_eq!(added["collection"], "default.strong.counter");
    }
    assert_eq!(fixture.run(json!({"key": "n", "consistency": "strong"})).await["data"], 4);
}

#[tokio::test]
async fn closed_collection_gives_its_reason_only_for_keys_that_it_may_have() {
    let fixture = DataFixture::new();
    fixture.write("open", json!(1), json!({})).await;
    for inputs in [
        json!({"action": "write", "data": 1, "compliance_zones": ["gdpr"]}),
        json!({"action": "read"}),
        json!({"action": "read", "collection": "default.gdpr"}),
        json!({"action": "replicate", "target_edges": ["local"]}),
        json!({"action": "sync", "keys": ["k"]}),
        json!({"action": "delete"}),
    ] {
        let outputs = fixture.refused(merged(inputs, json!({"key": "k"})), "data.zone").await;
        assert_mentions(&outputs["error"], "not in the zone `gdpr`");
    }
    assert_eq!(fixture.run(json!({"key": "open"})).await["data"], 1);
    for inputs in [json!({"action": "list"}), json!({"action": "delete", "key": "open"})] {
        assert_mentions(&fixture.run(inputs).await["warning"], "not in the zone `gdpr`");
    }
}

#[tokio::test]
async fn list_pages_through_the_newest_entries_of_all_collections() {
    let fixture = DataFixture::new();
    for (factor, keys) in [(3, &["p/a", "p/b", "p/c", "q"][..]), (2, &["p/b", "p/d", "p/e"])] {
        for key in keys {
            fixture.write(key, json!(factor), json!({"replication_factor": factor})).await;
        }
    }
    let mut listed = Vec::new();
    let mut next = json!("");
    while !next.is_null() {
        let page =
            fixture.run(json!({"action": "list", "prefix": "p/", "limit": 2, "start_after": next})).await;
        let entries = page["entries"].as_array().unwrap();
        assert!(entries.len() <= 2 && page["count"] == entries.len(), "{page}");
        listed.extend(entries.iter().map(|entry| json!([entry["key"], entry["data"]])));
        next = page["next"].clone();
    }
    assert_eq!(json!(listed), json!([["p/a", 3], ["p/b", 2], ["p/c", 3], ["p/d", 2], ["p/e", 2]]));
}

#[tokio::test]
async fn token_carries_the_writes_of_several_collections() {
    let fixture = DataFixture::new();
    let first = fixture.write("k", json!(1), json!({})).await;
    let add =
        json!({"action": "add", "key": "n", "data": 1, "consistency": "causal", "token": first["token"]});
    let token = &fixture.run(add).await["token"];
    assert_mentions(token, first["token"].as_str().unwrap());
    assert_mentions(token, "default.counter:");
    for (collection, key) in [(json!(null), "k"), (json!(null), "n"), (json!("default"), "k")] {
        let read = json!({"collection": collection, "key": key, "consistency": "causal", "token": token});
        assert_eq!(fixture.run(read).await["data"], 1);
    }
}
