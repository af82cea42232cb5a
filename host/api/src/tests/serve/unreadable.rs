//! An entry that cannot be read is reported by itself, and hides no other.

use bytes::Bytes;
use kailash_core::{Value, log::Folder};
use kailash_edge::{
    coordination::state::{Command, Encoded, Expect},
    desired::{DesiredRecord, DesiredStore, LocalStore, LocalStoreSettings, RecordKey},
};
use reqwest::Method;
use serde_json::json;

use crate::testing::TestServer;

#[tokio::test(flavor = "multi_thread")]
async fn schedules_rollouts_and_the_map_list_past_an_unreadable_entry() {
    let data = tempfile::tempdir().unwrap();
    for (kind, name) in [("schedule", "bad"), ("rollout", "workflow/bad")] {
        let folder = Folder::open(data.path().join(format!("{kind}s"))).unwrap();
        let store = LocalStore::open(folder, LocalStoreSettings::default()).unwrap();
        store.put(&DesiredRecord::new(RecordKey::new(kind, name), Value::Null), None).await.unwrap();
    }
    let server = TestServer::with_data::<1>(data.into(), &["journal.place=host"]).await;
    let yearly = json!({"workflow": "count", "cron": "0 0 1 1 *"});
    server.request(Method::PUT, "/schedules/good").json(&yearly).send().await.unwrap();
    let (_, listing) = server.get("/schedules").await;
    assert_eq!(listing["schedules"][0]["name"], "good");
    assert!(listing["unreadable"]["bad"].is_object(), "{listing}");
    assert_eq!(server.get("/rollouts").await.1["unreadable"]["workflow/bad"]["code"], "rollout.unreadable");

    let coordinator = server.host.cluster.coordination().coordinator().await.unwrap();
    for (key, byte) in [("k/bad", 0xc1_u8), ("k/good", 7)] {
        let value = Encoded(Bytes::from(vec![byte]));
        let put = Command::Put { key: key.into(), value, expect: Expect::Any, ttl: None, fence: None };
        coordinator.propose(put).await.unwrap();
    }
    let (_, listing) = server.get("/cluster/map?prefix=k/").await;
    assert_eq!(listing["entries"][0]["value"], 7);
    assert!(listing["unreadable"]["k/bad"].is_object(), "{listing}");
}
