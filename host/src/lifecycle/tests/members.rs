//! Hosts that the same few lines make members of one cluster.

use kailash_core::{RunStatus, testing::reserve_address, value};
use kailash_runtime::RunSignal;
use kailash_test_support::wait::Wait;

use super::orders::{Orders, host_in, run_with};

#[tokio::test(flavor = "multi_thread")]
async fn members_share_their_runs_and_outlive_the_founder() {
    let folder = tempfile::tempdir().unwrap();
    let orders = Orders::with_approval();
    let members = ["a", "b", "c"].map(|id| (id, reserve_address()));
    let start = |id| host_in(&folder, id).members(members).workflow(&orders.workflow).start();
    let (c, b, a) = tokio::try_join!(start("c"), start("b"), start("a")).unwrap();
    let inputs = value!({"charge": {"item": 5}});

    let (on_a, on_b) =
        tokio::try_join!(a.submit("order", "o-17", &inputs), b.submit("order", "o-17", &inputs)).unwrap();
    assert_eq!(on_a.id(), on_b.id());
    a.submit("order", "o-18", &inputs).await.unwrap();
    let on_c = c.run("order", "o-18").await.unwrap();
    a.stop().await;

    let approve = async { b.run("order", "o-18").await?.signal("approve", ()).await };
    let (results, ()) = tokio::try_join!(async { Ok(on_c.result().await?) }, approve).unwrap();
    assert_eq!(results.read::<u32>("charge").unwrap(), 5);
    assert_eq!(orders.charges(), 1);
    assert_eq!(c.run("order", "o-19").await.unwrap_err().code(), "run.unknown");
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_lacks_a_function_passes_a_signal_on() {
    let folder = tempfile::tempdir().unwrap();
    let orders = Orders::with_approval();
    let members = ["a", "b", "c"].map(|id| (id, reserve_address()));
    let member = |id| host_in(&folder, id).members(members);
    let upgraded = member("c").workflow(&orders.workflow).start();
    let (a, _b, c) = tokio::try_join!(member("a").start(), member("b").start(), upgraded).unwrap();
    let run = c.submit("order", "o-17", value!({"charge": {"item": 5}})).await.unwrap();
    run_with(&a, RunStatus::Suspended).await;

    a.run("order", "o-17").await.unwrap().signal("approve", ()).await.unwrap();

    run.result().await.unwrap();
    assert_eq!(orders.charges(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn signal_waits_until_the_cluster_has_a_leader_again() {
    let folder = tempfile::tempdir().unwrap();
    let orders = Orders::with_approval();
    let members = ["a", "b"].map(|id| (id, reserve_address()));
    let start = |id| host_in(&folder, id).members(members).workflow(&orders.workflow).start();
    let (a, b) = tokio::try_join!(start("a"), start("b")).unwrap();
    let run = b.submit("order", "o-17", value!({"charge": {"item": 5}})).await.unwrap();
    run_with(&b, RunStatus::Suspended).await;
    a.stop().await;
    drop(a);
    Wait::new("no quorum").value(async || b.cluster.has_quorum(), |quorum| *quorum == Some(false)).await;

    let approve = b.runs.signal(run.id(), RunSignal::new("approve", value!(null)));
    let (approved, restarted) = tokio::join!(approve, start("a"));

    let _a = restarted.unwrap();
    approved.unwrap();
    run.result().await.unwrap();
    assert_eq!(orders.charges(), 1);
}
