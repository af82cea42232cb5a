//! The lifecycle state of a killed host, as another member sees it.

use std::process::{Command, Stdio};

use kailash_host_api::testing::{ClusterMember, has_lifecycle, listen};
use kailash_test_support::{free_address, process::ChildProcess};

#[tokio::test(flavor = "multi_thread")]
async fn killed_host_is_declared_dead_after_its_timeout() {
    let data = tempfile::tempdir().unwrap();
    let first = free_address();
    let member = ClusterMember::start(&data, "edge-1", &[listen(&first)]).await;
    let settings = ["identity.id=edge-2", "cluster.listen=127.0.0.1:0", "cluster.voter=false"];
    let mut serve = Command::new(env!("CARGO_BIN_EXE_kailash"));
    serve.args(["serve", "--listen", "127.0.0.1:0", "--data"]).arg(data.path().join("edge-2"));
    serve.args(settings.iter().flat_map(|setting| ["--set", setting]));
    serve.args(["--set", &format!("cluster.join=[\"{first}\"]")]);
    let killed = ChildProcess::start(serve.stdout(Stdio::null()));
    member.wait_for_cluster(has_lifecycle("edge-2", "active")).await;
    drop(killed);
    assert!(
        has_lifecycle("edge-2", "active")(&member.wait_for_cluster(|_| true).await),
        "the failure is not detected before the timeout"
    );
    member.wait_for_cluster(has_lifecycle("edge-2", "gone")).await;
}
