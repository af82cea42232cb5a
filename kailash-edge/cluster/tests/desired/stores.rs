//! Both stores pass the conformance suite.

use std::sync::Arc;

use kailash_cluster::{
    coordination::Coordination,
    desired::{ClusterStore, LocalStore, LocalStoreSettings},
    testing::desired_store::check_all,
};
use kailash_core::{log::Folder, testing::SimulatedDisk};

#[tokio::test]
async fn cluster_store_conforms() {
    let mut clusters = Vec::new();
    check_all(async || {
        let cluster = Coordination::temporary();
        let coordinator = cluster.coordinator().await.unwrap().clone();
        clusters.push(cluster);
        ClusterStore::new(coordinator)
    })
    .await;
}

#[tokio::test]
async fn local_store_conforms_in_a_folder() {
    let root = tempfile::tempdir().unwrap();
    let mut count = 0;
    check_all(async || {
        count += 1;
        let folder = Folder::open(root.path().join(count.to_string())).unwrap();
        LocalStore::open(folder, LocalStoreSettings::default()).unwrap()
    })
    .await;
}

#[tokio::test]
async fn local_store_conforms_with_tiny_segments_and_a_runner_that_writes_at_once() {
    check_all(async || {
        let disk = SimulatedDisk::default();
        let mut settings = LocalStoreSettings::default();
        disk.set_runner(Some(Arc::new(|_, step| step())));
        settings.segment_bytes = 128;
        LocalStore::open(disk, settings).unwrap()
    })
    .await;
}
