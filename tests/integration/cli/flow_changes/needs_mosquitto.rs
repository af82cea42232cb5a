//! A source stays connected while its flow changes, and still reports on that connection.

use std::{
    io::Write,
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use kailash_test_support::{
    host::{HostProcess, SERVE},
    process::KillOnDrop,
    site::mosquitto,
};
use serde_json::json;

use super::written;
use crate::cli::support::Folder;

/// The broker keeps nothing for this subscriber.
const SUBSCRIBING: &str = r#"
format: "2.0"
name: doors
nodes:
  doors: {type: MQTTSubscribe, config: {broker: "mqtt://ADDRESS", topics: [doors], format: json, keep_alive_s: 4}}
  log: {type: JSONLinesWriter, from: doors, config: {file_path: log.jsonl, append: true}}
"#;

const FILTER: &str = "  all: {type: Filter, from: doors, config: {condition: payload >= 0}}\n";

fn wait_for_connection(host: &HostProcess, connected: bool) {
    let is_shown =
        || (host.json("flow status doors")["nodes"][0]["connection"]["connected"] == connected).then_some(());
    host.wait(&format!("`connected` is {connected}")).blocking(is_shown);
}

#[test]
fn unchanged_source_misses_nothing_and_then_shows_a_frozen_broker() {
    let (broker, address) = mosquitto();
    let plain = SUBSCRIBING.replace("ADDRESS", &address);
    let filtered = plain.replace("from: doors", "from: all") + FILTER;
    let folder = Folder::with("flow.yaml", &plain);
    let host = HostProcess::serve(&folder, &folder.command(&SERVE));
    host.ok("flow deploy flow.yaml");
    wait_for_connection(&host, true);

    let mut publish = Command::new("mosquitto_pub");
    publish.args(["-L", &format!("mqtt://{address}/doors"), "-q", "1", "-l"]).stdin(Stdio::piped());
    let mut publisher = KillOnDrop(publish.spawn().unwrap());
    let mut lines = publisher.0.stdin.take().unwrap();
    let is_changing = AtomicBool::new(true);
    let sent = std::thread::scope(|threads| {
        let sender = threads.spawn(|| {
            let mut sent = 0;
            while is_changing.load(Relaxed) && sent < 20_000 {
                writeln!(lines, "{sent}").unwrap();
                sent += 1;
                #[expect(clippy::disallowed_methods, reason = "it only paces the messages")]
                std::thread::sleep(std::time::Duration::from_millis(5));
            }
            sent
        });
        for document in [&filtered, &plain] {
            folder.write("flow.yaml", document);
            host.ok("flow deploy flow.yaml");
        }
        is_changing.store(false, Relaxed);
        sender.join().unwrap()
    });

    let with_last =
        || Some(written(&folder, "log.jsonl")).filter(|log| log.iter().any(|row| row["payload"] == sent - 1));
    let log = host.wait("the last message is logged").blocking(with_last);
    let payloads: Vec<_> = log.iter().map(|row| row["payload"].clone()).collect();
    assert_eq!(payloads, (0..sent).map(|number| json!(number)).collect::<Vec<_>>());

    broker.signal("-STOP");
    wait_for_connection(&host, false);
    broker.signal("-CONT");
    wait_for_connection(&host, true);
}
