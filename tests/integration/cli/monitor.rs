//! `kailash monitor`: the local machine without a host, and a remote machine through its host.

use std::{
    io::{BufRead, BufReader},
    process::Stdio,
};

use kailash_test_support::process::KillOnDrop;
use serde_json::Value;

use crate::cli::{
    serve::{folder, serve_flows},
    support::Folder,
};

/// Returns whether a report contains the usage of `resource`.
fn has_usage(report: &Value, resource: &str) -> bool {
    let metrics = report["metrics"].as_array().unwrap();
    metrics.iter().any(|metric| {
        metric["tags"]["resource"] == resource
            && metric["value"].as_f64().is_some_and(|used| (0.0..=1.0).contains(&used))
    })
}

#[test]
fn local_machine_is_shown_once_without_a_terminal() {
    for arguments in [&["monitor"][..], &["monitor", "--once"]] {
        let output = Folder::new().kailash(arguments);
        assert_eq!(output.code, 0, "{output:?}");
        for row in ["cpu ", "memory "] {
            assert!(
                output.out.lines().any(|line| line.starts_with(row) && line.contains(" %")),
                "{output:?}"
            );
        }
        assert!(output.out.contains(" cores    memory  process"), "{output:?}");
    }
}

#[test]
fn json_reports_are_printed_periodically() {
    let folder = Folder::new();
    let mut command = folder.command(&["monitor", "--json", "--every", "0.5"]);
    let mut monitor = KillOnDrop(command.stdout(Stdio::piped()).spawn().unwrap());
    let lines = BufReader::new(monitor.0.stdout.take().unwrap()).lines();
    let reports: Vec<Value> =
        lines.take(3).map(|line| serde_json::from_str(&line.unwrap()).unwrap()).collect();
    assert_eq!(reports.len(), 3);
    for report in &reports {
        assert!(has_usage(report, "cpu") && has_usage(report, "memory"), "{report}");
        assert!(report["processes"][0]["pid"].is_u64() && report["alerts"].is_array(), "{report}");
    }
}

#[test]
fn remote_machine_is_reported_by_its_host() {
    let folder = folder();
    let host = serve_flows(&folder, &["--set", "monitor.every_s=1"]);
    let url = host.url.clone();
    // CPU usage is available after the second sample.
    let report = loop {
        let output = folder.kailash(&["monitor", "--once", "--json", "--url", &url]);
        assert_eq!(output.code, 0, "{output:?}");
        let report = output.json();
        if has_usage(&report, "cpu") {
            break report;
        }
    };
    assert_eq!(report["edge_node"], "local");
    let mut command = folder.command(&["monitor", "--json", "--every", "0.5", "--url", &url]);
    let mut monitor = KillOnDrop(command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap());
    let mut lines = BufReader::new(monitor.0.stdout.take().unwrap()).lines();
    lines.next().unwrap().unwrap();
    drop(host);
    lines.for_each(|line| drop(line.unwrap()));
    assert_eq!(monitor.0.wait().unwrap().code(), Some(1), "the host was lost");
    let output = folder.kailash(&["monitor", "--once", "--url", &url]);
    assert!(output.code == 2 && output.err.contains("host.unreachable"), "{output:?}");
}
