//! Edge models that the facade derives, on two hosts that write concurrently.

use std::sync::Arc;

use kailash::{EdgeModel, host::Host, model::Model};
use kailash_host_api::testing::{listen, start_host};
use kailash_test_support::{free_address, wait::Wait};

#[derive(Debug, PartialEq, EdgeModel)]
#[edge_model(edge_enabled = true)]
struct Article {
    #[edge_model(key)]
    id: i64,
    price: i64,
}

async fn start_member(folder: &std::path::Path, id: &str, cluster: &[String]) -> Arc<Host> {
    let own = [format!("host.data={}", folder.join(id).display()), format!("identity.id={id}")];
    let no_wait = cluster.first().map(|_| "cluster.bootstrap_wait_ms=0");
    let settings: Vec<&str> = own.iter().chain(cluster).map(String::as_str).chain(no_wait).collect();
    Arc::new(start_host(&settings).await.unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_edits_of_a_field_are_shown_as_records_and_settled() {
    let data = tempfile::tempdir().unwrap();
    let first = free_address();
    // The depot writes before it has ever met the shop, so the two writes are concurrent.
    let depot = start_member(data.path(), "depot", &[]).await;
    Model::<Article>::open(&depot).await.unwrap().create(&Article { id: 1, price: 10 }).await.unwrap();
    depot.shutdown().await;
    depot.stop().await;
    drop(depot);
    let shop = start_member(data.path(), "shop", &[listen(&first)]).await;
    let articles = Model::<Article>::open(&shop).await.unwrap();
    articles.create(&Article { id: 1, price: 12 }).await.unwrap();
    let depot =
        start_member(data.path(), "depot", &[listen(&free_address()), format!("cluster.join=[\"{first}\"]")])
            .await;

    let have_met = async || !articles.conflicts("").await.unwrap().is_empty();
    Wait::new("the hosts exchange their writes").until(have_met).await;
    let conflict = articles.conflicts("").await.unwrap().remove(0);
    assert_eq!(conflict.fields, ["price"]);
    let sides = conflict
        .versions
        .iter()
        .map(|side| (side.host.as_str(), side.record.as_ref().unwrap().as_ref().unwrap().price));
    assert_eq!(sides.collect::<Vec<_>>(), [("depot", 10), ("shop", 12)]);
    articles.resolve(&conflict, "depot").await.unwrap();
    assert_eq!(articles.query().all().await.unwrap(), [Article { id: 1, price: 10 }]);
    assert!(articles.conflicts("").await.unwrap().is_empty());
    tokio::join!(depot.stop(), shop.stop());
}
