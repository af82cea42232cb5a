//! The lifecycle state of a killed host, as another member sees it.

use kailash_host_api::testing::{TestServer, has_lifecycle, listen};
use kailash_test_support::{
    free_address,
    host::{HostProcess, SERVE},
};

use crate::cli::support::Folder;

#[tokio::test(flavor = "multi_thread")]
async fn killed_host_is_declared_dead_after_its_timeout() {
    let data = tempfile::tempdir().unwrap();
    let first = free_address();
    let member = TestServer::member(&data, "edge-1", &[listen(&first)]).await;
    let settings = ["identity.id=edge-2", "cluster.listen=127.0.0.1:0", "cluster.voter=false"];
    let folder = Folder::new();
    let mut serve = folder.command(&SERVE);
    serve.args(settings.iter().flat_map(|setting| ["--set", setting]));
    serve.args(["--set", &format!("cluster.join=[\"{first}\"]")]);
    let killed = HostProcess::spawn(&folder, &serve);
    member.wait_for_cluster(has_lifecycle("edge-2", "active")).await;
    drop(killed);
    assert!(
        has_lifecycle("edge-2", "active")(&member.wait_for_cluster(|_| true).await),
        "the failure is not detected before the timeout"
    );
    member.wait_for_cluster(has_lifecycle("edge-2", "gone")).await;
}
