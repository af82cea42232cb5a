//! Three hosts on loopback: they elect a leader and lose it, raise an alert, warm a workflow and move a running counter.
//!
//! Each step is a small workflow of edge nodes, which one of the hosts executes.

#![expect(clippy::print_stdout, reason = "an example prints what it does")]

use std::{net::TcpListener, path::Path, time::Duration};

use kailash::{
    PlaceRules, from_value,
    host::{Host, config::Layers},
    prelude::*,
    workflow::PlaceSection,
};
use tokio::{sync::mpsc, time::sleep};

#[tokio::main]
async fn main() -> Result<()> {
    // The counter's flow ends in a function of this program, so that it can check each count.
    let (sender, mut counts) = mpsc::unbounded_channel();
    let mut registry = catalog();
    registry.function("Collect", move |item: Value| sender.send(item["count"].as_u64()).is_ok())?;

    let folder = tempfile::tempdir()?;
    let [one, two, three] = start_hosts(folder.path(), &registry).await?;
    println!("1. edge-1, edge-2 and edge-3 form a cluster");

    elect(&one).await?;
    println!("2. edge-1 is elected as the leader of the group `pumps`");

    one.stop().await;
    drop(one);
    elect(&two).await?;
    println!("3. edge-1 stops, and edge-2 is elected");

    println!("4. edge-2 raises an alert: {}", raise_alert(&two).await?);
    println!("5. edge-2 warms the workflows {}", warm_report(&two).await?);

    deploy_counter(&two, &registry).await?;
    let before = follow(&mut counts, 0, 100).await?;
    println!("6. a counter on edge-2 has reached {before}");

    let pause = move_counter(&two, "edge-3").await?;
    let waiting = counts.len() as u64;
    let after = follow(&mut counts, before, waiting + 100).await?;
    println!(
        "7. it moves to edge-3 with a pause of {pause:.0} ms, and reaches {after}: no count is lost or repeated"
    );

    two.placement.remove("counter").await?;
    tokio::join!(two.stop(), three.stop());
    Ok(())
}

/// Starts edge-1, and two hosts that join it.
async fn start_hosts(folder: &Path, registry: &Registry) -> Result<[Host; 3]> {
    let first = free_address()?;
    let start = async |id: &str, cluster: String| {
        let mut config =
            Layers::new().text(&format!("[identity]\nid = '{id}'\n[cluster]\n{cluster}"))?.config()?;
        config.host.data = folder.join(id);
        // The hosts share one machine, and the counter stays where this program puts it.
        config.placement.report_cpu = false;
        config.placement.rebalance = false;
        Host::start_with(config, registry.clone()).await
    };
    let joining = || -> Result<String> { Ok(format!("listen = '{}'\njoin = ['{first}']", free_address()?)) };

    let hosts = [
        start("edge-1", format!("listen = '{first}'")).await?,
        start("edge-2", joining()?).await?,
        start("edge-3", joining()?).await?,
    ];

    // A member that has just joined cannot vote yet, so the cluster would not survive the loss of edge-1.
    let coordinator = hosts[0].cluster.coordination().coordinator().await?;
    while coordinator.status().members.iter().filter(|member| member.voter).count() < 3 {
        sleep(Duration::from_millis(50)).await;
    }
    Ok(hosts)
}

fn free_address() -> Result<String> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string())
}

/// Asks until `host` leads. The lease of a leader that has stopped lasts up to five seconds.
async fn elect(host: &Host) -> Result<()> {
    let mut builder = WorkflowBuilder::new("election");
    builder.add_node(
        "EdgeCoordinationNode",
        "elect",
        value!({"operation": "elect_leader", "coordination_group": "pumps"}),
    );
    let workflow = builder.build(&catalog())?;

    // Without `fail_on_error`, a missing majority is a result like any other, and this asks again.
    loop {
        let (results, _run_id) = host.execute_async(&workflow, Params::new()).await?;
        if results.get("elect", "leader").and_then(Value::as_str) == Some(host.identity.id.as_str()) {
            return Ok(());
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// Returns `config` for an edge node that fails if its operation does, so that `?` sees it.
fn operation(name: &str, config: Value) -> Map {
    let mut config = config.into_map().unwrap_or_default();
    config.insert("operation", name);
    config.insert("fail_on_error", true);
    config
}

/// Records a latency above its threshold, and returns the message of the alert.
async fn raise_alert(host: &Host) -> Result<String> {
    let limit = value!({"metric_type": "latency", "threshold_value": 0.5});
    let sample = value!({"edge_node": "pump-7", "metric_type": "latency", "value": 0.9});
    let mut builder = WorkflowBuilder::new("watch");
    builder.add_node("EdgeMonitoringNode", "limit", operation("set_threshold", limit));
    builder.add_node("EdgeMonitoringNode", "record", operation("record_metric", sample)).after("limit");
    builder
        .add_node("EdgeMonitoringNode", "alerts", operation("get_alerts", value!({"edge_node": "pump-7"})))
        .after("record");

    let (results, _run_id) = host.execute_async(&builder.build(&catalog())?, Params::new()).await?;
    results.read("alerts.alerts.0.message")
}

/// Registers the workflow `report`, and has the host prepare its next run.
async fn warm_report(host: &Host) -> Result<Value> {
    let mut report = WorkflowBuilder::new("report");
    report.add_node("Template", "text", value!({"template": "all pumps are running"}));
    host.workflows.register(report.build(&catalog())?).await?;

    let mut builder = WorkflowBuilder::new("prepare");
    builder.add_node(
        "EdgeWarmingNode",
        "warm",
        operation("warm_nodes", value!({"nodes_to_warm": ["report"]})),
    );

    let (results, _run_id) = host.execute_async(&builder.build(&catalog())?, Params::new()).await?;
    results.read("warm.warmed_nodes")
}

/// Starts a flow that counts a hundred ticks a second. All of it starts on edge-2, and only `count` may leave.
async fn deploy_counter(host: &Host, registry: &Registry) -> Result<()> {
    let pinned: PlaceRules = from_value(&value!({"hosts": "edge-2", "standbys": 0}))?;
    let movable: PlaceRules = from_value(&value!({"prefer": "edge-2", "standbys": 0}))?;
    let mut builder = WorkflowBuilder::new("counter");
    builder.add_node("Timer", "clock", value!({"every": 0.01})).place("clock", pinned.clone());
    builder.add_node("Counter", "count", ()).source("clock").place("count", movable);
    builder.add_node("Collect", "collect", ()).source("count").place("collect", pinned);

    host.placement.deploy(&builder.build(registry)?, Map::new(), PlaceSection::new()).await?;
    Ok(())
}

/// Migrates the running node `count` to `target`, and returns its pause in milliseconds.
async fn move_counter(host: &Host, target: &str) -> Result<f64> {
    let plan = value!({"workloads": ["counter/count"], "target_edge": target});
    let mut builder = WorkflowBuilder::new("move");
    builder.add_node("EdgeMigrationNode", "plan", operation("plan_migration", plan));
    builder.add_node("EdgeMigrationNode", "move", operation("execute_migration", value!({})));
    builder.connect("plan.migration_id", "move.migration_id");

    let (results, _run_id) = host.execute_async(&builder.build(&catalog())?, Params::new()).await?;
    results.read("move.result.moved.0.pause_ms")
}

/// Checks that the next `amount` counts follow `last` without a gap, and returns the last of them.
async fn follow(counts: &mut mpsc::UnboundedReceiver<Option<u64>>, last: u64, amount: u64) -> Result<u64> {
    for expected in last + 1..=last + amount {
        let count = counts.recv().await.flatten();
        if count != Some(expected) {
            return Err(Error::node(
                "example.count",
                format!("expected the count {expected}, but got {count:?}"),
            ));
        }
    }
    Ok(last + amount)
}
