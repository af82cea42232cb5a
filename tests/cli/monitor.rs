//! `kailash monitor`: this machine without a host, and another one through its host.

use std::{
    io::{BufRead, BufReader},
    process::Stdio,
};

use serde_json::Value;

use crate::{
    serve::{Serving, folder},
    support::{Folder, KillOnDrop},
};

/// Whether a document tells how much of `resource` is in use.
fn tells_of(told: &Value, resource: &str) -> bool {
    let metrics = told["metrics"].as_array().unwrap();
    metrics.iter().any(|metric| {
        metric["tags"]["resource"] == resource
            && metric["value"].as_f64().is_some_and(|used| (0.0..=1.0).contains(&used))
    })
}

#[test]
fn this_machine_is_shown_once_where_nobody_could_watch_it() {
    for arguments in [&["monitor"][..], &["monitor", "--once"]] {
        let said = Folder::new().kailash(arguments);
        assert_eq!(said.code, 0, "{said:?}");
        for row in ["cpu ", "memory "] {
            assert!(said.out.lines().any(|line| line.starts_with(row) && line.contains(" %")), "{said:?}");
        }
        assert!(said.out.contains(" cores    memory  process"), "{said:?}");
    }
}

#[test]
fn as_json_it_is_told_again_and_again() {
    let folder = Folder::new();
    let mut command = folder.command(&["monitor", "--json", "--every", "0.5"]);
    let mut watching = KillOnDrop(command.stdout(Stdio::piped()).spawn().unwrap());
    let lines = BufReader::new(watching.0.stdout.take().unwrap()).lines();
    let told: Vec<Value> = lines.take(3).map(|line| serde_json::from_str(&line.unwrap()).unwrap()).collect();
    assert_eq!(told.len(), 3);
    for told in &told {
        assert!(tells_of(told, "cpu") && tells_of(told, "memory"), "{told}");
        assert!(told["processes"][0]["pid"].is_u64() && told["alerts"].is_array(), "{told}");
    }
}

#[test]
fn another_machine_is_told_by_its_host() {
    let folder = folder();
    let Serving { child, url, .. } =
        Serving::with(&folder, &reqwest::Client::new(), &["--set", "monitor.every_s=1"]);
    let host = KillOnDrop(child);
    // How busy it is, is known after the second look.
    let told = loop {
        let said = folder.kailash(&["monitor", "--once", "--json", "--url", &url]);
        assert_eq!(said.code, 0, "{said:?}");
        let told = said.json();
        if tells_of(&told, "cpu") {
            break told;
        }
    };
    assert_eq!(told["edge_node"], "local");
    let mut command = folder.command(&["monitor", "--json", "--every", "0.5", "--url", &url]);
    let mut watching = KillOnDrop(command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap());
    let mut lines = BufReader::new(watching.0.stdout.take().unwrap()).lines();
    lines.next().unwrap().unwrap();
    drop(host);
    lines.for_each(|line| drop(line.unwrap()));
    assert_eq!(watching.0.wait().unwrap().code(), Some(1), "the host was lost");
    let said = folder.kailash(&["monitor", "--once", "--url", &url]);
    assert!(said.code == 2 && said.err.contains("host.unreachable"), "{said:?}");
}
