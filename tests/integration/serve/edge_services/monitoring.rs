//! A program's own metrics: their thresholds, their alerts, and their way into Prometheus.

use kailash::{
    host::{
        monitor::{Severity, Threshold},
        prometheus_client::{self, encoding::text::encode, metrics::counter::Counter},
    },
    prelude::*,
};
use tempfile::TempDir;

use super::{operate, start};

#[track_caller]
fn assert_line(text: &str, expected: &str) {
    assert!(text.lines().any(|line| line == expected), "`{expected}` is not in\n{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn own_metric_raises_an_alert_that_the_program_awaits() -> Result<()> {
    let folder = TempDir::new()?;
    let host = start(folder.path(), "edge-1", "", catalog()).await;
    host.monitoring.set_threshold("queue_depth", Threshold::at_least(100.0))?;
    let mut alerts = host.monitoring.alerts().of("queue_depth");

    // `join!` polls the receiver first, so the sample must wake it.
    let record = async { host.monitoring.record("queue_depth", 120.0) };
    let (alert, recorded) = tokio::join!(alerts.next(), record);
    recorded?;
    assert_eq!(alert.unwrap().message, "queue_depth on edge-1 is 120: warning from 100 upwards");

    host.stop().await;
    assert_eq!(alerts.next().await, None);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn threshold_that_a_node_has_set_on_any_name_survives_a_restart() -> Result<()> {
    let folder = TempDir::new()?;
    let host = start(folder.path(), "edge-1", "", catalog()).await;
    let limit = value!({
        "operation": "set_threshold", "metric_type": "stock", "threshold_value": 5,
        "comparison": "at_most", "severity": "critical",
    });
    assert_eq!(operate(&host, "EdgeMonitoring", limit).await["threshold_set"], value!(true));
    host.stop().await;
    drop(host);

    let host = start(folder.path(), "edge-1", "", catalog()).await;
    host.monitoring.record_tagged("stock", &[("part", "nut")], 6.0)?;
    host.monitoring.record_tagged("stock", &[("part", "bolt")], 5.0)?;
    host.stop().await;

    let mut alerts = host.monitoring.alerts();
    let alert = alerts.next().await.unwrap();
    assert_eq!(alert.severity, Severity::Critical);
    assert_eq!(alert.tags["part"], "bolt");
    assert_eq!(alerts.next().await, None);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn recorded_samples_are_exported_up_to_a_limit() -> Result<()> {
    let folder = TempDir::new()?;
    let host = start(folder.path(), "edge-1", "", catalog()).await;
    let sample =
        value!({"operation": "record_metric", "edge_node": "pump", "metric_type": "bar", "value": 2.5});
    operate(&host, "EdgeMonitoring", sample).await;
    host.monitoring.record_tagged("depth", &[("queue", "a\"b")], 7.5)?;
    host.monitoring.record_tagged("depth", &[("no label", "a")], 1.0)?;
    for number in 0..1000 {
        host.monitoring.record(&format!("metric {number}"), 1.0)?;
    }

    let text = host.metrics.text().await?;
    assert_line(&text, r#"kailash_monitor_sample{metric="bar",edge="pump"} 2.5"#);
    assert_line(&text, r#"kailash_monitor_sample{metric="depth",edge="local",tag_queue="a\"b"} 7.5"#);
    assert_eq!(text.matches("\nkailash_monitor_sample{").count(), 1000);
    assert_line(&text, "kailash_monitor_samples_omitted 3");
    host.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn registry_of_the_program_serves_the_metrics_of_the_host_without_keeping_it_open() -> Result<()> {
    let folder = TempDir::new()?;
    let host = start(folder.path(), "edge-1", "", catalog()).await;
    let mut registry = prometheus_client::registry::Registry::default();
    registry.register("orders", "Orders", Counter::<u64>::default());
    host.metrics.register_in(&mut registry);

    operate(
        &host,
        "EdgeMonitoring",
        value!({"operation": "record_metric", "metric_type": "bar", "value": 2.5}),
    )
    .await;
    let mut text = String::new();
    encode(&mut text, &registry).unwrap();

    assert_line(&text, "orders_total 0");
    assert_line(&text, r#"kailash_nodes_total{outcome="finished"} 1"#);
    assert_line(&text, "# UNIT kailash_node_duration_seconds seconds");
    assert_line(&text, r#"kailash_monitor_sample{metric="bar",edge="local"} 2.5"#);
    assert_eq!(text.matches("# EOF").count(), 1);

    host.stop().await;
    drop(host);
    start(folder.path(), "edge-1", "", catalog()).await.stop().await;
    drop(registry);
    Ok(())
}
