//! What the cases leave open: repeated rebalancing, rollouts among other calls, and the limits of the mesh.

use std::{sync::Arc, time::Duration};

use kailash::{
    Value,
    exec::ManualClock,
    functions::{
        DeploymentManager, DeploymentStrategy, EdgeCluster, EdgeMesh, EdgeNode, RolloutOptions, RolloutState,
    },
    value,
};

use crate::functions::bodies::named;

fn with_nodes(cluster: EdgeCluster, ids: &[&str]) -> EdgeCluster {
    for id in ids {
        cluster.register_node(EdgeNode::new(*id, *id));
    }
    cluster
}

async fn answer(cluster: &EdgeCluster, node: &str) -> Option<f64> {
    cluster.invoke(node, "f", value!([3, 4])).await.ok()?.as_f64()
}

#[test]
fn function_that_overloads_each_node_does_not_alternate() {
    let clock = Arc::new(ManualClock::default());
    let cluster = with_nodes(EdgeCluster::with_clock(clock.clone()), &["a", "b"]);
    cluster.deploy("a", &named("f", "add")).unwrap();
    let rebalance = || {
        for id in ["a", "b"] {
            let cpu_percent = if cluster.list_functions(id).unwrap().is_empty() { 5.0 } else { 99.0 };
            cluster.update_node(id, |node| node.resources.cpu_percent = cpu_percent);
        }
        cluster.rebalance().len()
    };
    assert_eq!([rebalance(), rebalance(), rebalance()], [1, 0, 0]);
    clock.advance(Duration::from_secs(600));
    assert_eq!(rebalance(), 1);
}

#[tokio::test]
async fn rollback_restores_each_nodes_own_version_and_spares_later_ones() {
    let cluster = with_nodes(EdgeCluster::new(), &["had_add", "had_none", "got_later"]);
    cluster.deploy("had_add", &named("f", "add")).unwrap();
    let manager = DeploymentManager::new(&cluster);
    let mut plan = manager.create_plan(named("f", "mul"), RolloutOptions::default(), None).unwrap();
    assert_eq!(manager.execute(&mut plan).await.unwrap(), RolloutState::Completed);
    cluster.deploy("got_later", &named("f", "to_fahrenheit")).unwrap();

    assert_eq!([manager.rollback(&mut plan).unwrap(), manager.rollback(&mut plan).unwrap()], [2, 0]);
    assert_eq!(plan.state(), RolloutState::RolledBack);
    assert_eq!(answer(&cluster, "had_add").await, Some(7.0));
    assert_eq!(answer(&cluster, "had_none").await, None);
    assert_eq!(answer(&cluster, "got_later").await, Some(37.4));
}

#[tokio::test]
async fn node_that_leaves_during_a_canary_returns_the_others() {
    let cluster = with_nodes(EdgeCluster::new(), &["a", "b", "c"]);
    cluster.deploy_to_all(&named("f", "add")).unwrap();
    let manager = DeploymentManager::new(&cluster);
    let options = RolloutOptions { strategy: Some(DeploymentStrategy::Canary), ..RolloutOptions::default() };
    let mut plan = manager.create_plan(named("f", "mul"), options, None).unwrap();
    manager.step(&mut plan).await.unwrap();
    assert_eq!((answer(&cluster, "a").await, answer(&cluster, "b").await), (Some(12.0), Some(7.0)));

    cluster.deregister_node("c");
    assert_eq!(manager.execute(&mut plan).await.unwrap(), RolloutState::RolledBack);
    assert_eq!(plan.failed_nodes(), ["c"]);
    assert_eq!(answer(&cluster, "a").await, Some(7.0));
}

#[tokio::test(start_paused = true)]
async fn gather_waits_for_room_and_keeps_no_results() {
    let mesh = EdgeMesh::new();
    let function = named("f", "sleep_ms");
    let calls = || (0..250_i64).rev().map(|millis| (function.clone(), Value::list(vec![millis.into()])));
    assert_eq!(mesh.gather(calls()).await.unwrap_err().code(), "fleet.no_node");
    mesh.add_peer("p");
    let outputs = mesh.gather(calls()).await.unwrap();
    assert!(outputs.iter().map(Value::as_i64).eq((0..250).rev().map(Some)));
    assert_eq!((mesh.metrics().stats(None, None).calls, mesh.kept_results()), (250, 0));
}

#[tokio::test]
async fn result_can_be_retrieved_again_until_it_expires() {
    let clock = Arc::new(ManualClock::default());
    let mesh = EdgeMesh::with_clock(clock.clone());
    mesh.add_peer("p");
    let task = mesh.dispatch(&named("f", "read_env"), value!(["UNSET"])).unwrap();
    for _ in 0..2 {
        assert!(mesh.retrieve_result(task.id).await.unwrap().is_null());
        assert_eq!(mesh.kept_results(), 1);
        clock.advance(Duration::from_secs(1800));
    }
    assert_eq!(mesh.retrieve_result(task.id).await.unwrap_err().code(), "fleet.task_missing");
}
