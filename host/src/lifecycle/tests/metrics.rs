//! The metrics that the services of a host register.

use kailash_core::Map;
use kailash_host_base::config::Config;
use kailash_host_runs::flows::NodePlacement;
use serde_json::json;

use crate::lifecycle::Host;

#[tokio::test(flavor = "multi_thread")]
async fn renamed_metrics_are_exported_under_both_names() {
    let folder = tempfile::tempdir().unwrap();
    let document = json!({
        "format": "1.0", "name": "ticking",
        "nodes": [
            {"id": "tick", "type": "Timer", "config": {"every": 1.0}},
            {"id": "log", "type": "JSONLinesLog", "config": {"folder": folder.path().join("log")}},
        ],
        "connections": [{"from": "tick.ticks", "to": "log.data", "stream": "durable"}],
    });
    let workflows = folder.path().join("workflows");
    std::fs::create_dir(&workflows).unwrap();
    std::fs::write(workflows.join("ticking.json"), document.to_string()).unwrap();
    let mut config = Config::default();
    config.host.data = folder.path().join("data");
    config.workflows.folder = Some(workflows);
    let host = Host::start(config).await.unwrap();
    host.flows.deploy("ticking", None, Map::default(), NodePlacement::default()).await.unwrap();
    let text = host.metrics.text().await.unwrap();
    host.shutdown().await;
    host.stop().await;

    for (former, new) in [
        ("kailash_journal_waits_for_room", "kailash_journal_blocked"),
        ("kailash_flow_nodes_left_out", "kailash_flow_nodes_omitted"),
    ] {
        let help = format!("# HELP {former} Former name of {new}");
        for expected in [format!("{new} 0"), format!("{former} 0"), help] {
            assert!(text.lines().any(|line| line == expected), "{expected} in\n{text}");
        }
    }
}
