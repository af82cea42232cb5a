//! A source stays connected while its flow changes, and still reports on that connection. Its session lasts as long as
//! its flow.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use kailash_test_support::{
    host::{HostProcess, SERVE},
    site::{mosquitto, mosquitto_pub},
    wait::block_until,
};
use serde_json::json;

use super::written;
use crate::cli::support::Folder;

const SUBSCRIBING: &str = r#"
format: "2.0"
name: doors
nodes:
  doors: {type: MQTTSubscribe, config: {broker: "mqtt://ADDRESS", topics: [doors], format: json, keep_alive_s: 4}}
  log: {type: JSONLinesWriter, from: doors, config: {file_path: log.jsonl, append: true}}
"#;

const FILTER: &str = "  all: {type: Filter, from: doors, config: {condition: payload >= 0}}\n";

const UNFIT_WRITER: &str =
    "  bad: {type: JSONLinesWriter, from: doors, config: {file_path: flow.yaml/log.jsonl, append: true}}\n";

fn wait_for_connection(host: &HostProcess, connected: bool) {
    let is_shown =
        || (host.json("flow status doors")["nodes"][0]["connection"]["connected"] == connected).then_some(());
    host.wait(&format!("`connected` is {connected}")).blocking(is_shown);
}

#[test]
fn unchanged_source_misses_nothing_and_then_shows_a_frozen_broker() {
    let (broker, address) = mosquitto();
    // The broker keeps nothing for this subscriber.
    let plain =
        SUBSCRIBING.replace("ADDRESS", &address).replace("format: json", "format: json, persistent: false");
    let filtered = plain.replace("from: doors", "from: all") + FILTER;
    let unfit = format!("{filtered}{UNFIT_WRITER}");
    let folder = Folder::with("flow.yaml", &plain);
    let host = HostProcess::serve(&folder, &folder.command(&SERVE));
    host.ok("flow deploy flow.yaml");
    wait_for_connection(&host, true);

    let is_changing = AtomicBool::new(true);
    let sent = std::thread::scope(|threads| {
        let sender = threads.spawn(|| {
            let mut sent = 0_usize;
            while is_changing.load(Relaxed) && sent < 20_000 {
                mosquitto_pub(&address, "doors", &sent.to_string(), &[]);
                sent += 1;

                // The broker drops what it has to queue beyond 1,000 messages.
                if sent.is_multiple_of(250) {
                    block_until("the flow keeps up", || written(&folder, "log.jsonl").len() + 250 >= sent);
                }
            }
            sent
        });
        for (document, exit_code) in [(&filtered, 0), (&unfit, 2), (&plain, 0)] {
            folder.write("flow.yaml", document);
            host.expect(exit_code, "flow deploy flow.yaml");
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

#[test]
fn session_outlasts_a_stop_and_an_undo_and_ends_with_its_flow() {
    let (_broker, address) = mosquitto();
    let named =
        SUBSCRIBING.replace("ADDRESS", &address).replace("format: json", "format: json, client_id: hall");
    let folder = Folder::with("flow.yaml", &named);
    let host = HostProcess::serve(&folder, &folder.command(&SERVE));
    let publish = |payload: &str| mosquitto_pub(&address, "doors", payload, &[]);
    let logged_until = |last: u64| {
        let payloads =
            || written(&folder, "log.jsonl").iter().filter_map(|row| row["payload"].as_u64()).collect();
        host.wait("the message is logged")
            .blocking(|| Some(payloads()).filter(|log: &Vec<_>| log.contains(&last)))
    };
    host.ok("flow deploy flow.yaml");
    wait_for_connection(&host, true);

    host.ok("flow stop doors");
    publish("1");
    host.ok("flow restart doors");
    assert_eq!(logged_until(1), [1]);

    // The node that returns has missed nothing, as after a rollback.
    folder.write(
        "other.yaml",
        named.replace("doors", "gates").replace("name: gates", "name: doors").replace("hall", "yard"),
    );
    host.ok("flow deploy other.yaml");
    publish("2");
    host.ok("flow deploy flow.yaml");
    assert_eq!(logged_until(2), [1, 2]);

    host.ok("flow remove doors");
    publish("3");
    host.ok("flow deploy flow.yaml");
    wait_for_connection(&host, true);
    publish("4");
    assert_eq!(logged_until(4), [1, 2, 4]);
}

#[test]
fn source_that_cannot_log_in_fails_its_deployment() {
    let (_broker, address) = mosquitto();
    let plain = SUBSCRIBING.replace("ADDRESS", &address);
    let folder = Folder::with("flow.yaml", &plain);
    let host = HostProcess::serve(&folder, &folder.command(&SERVE));
    host.ok("flow deploy flow.yaml");

    folder.write("flow.yaml", plain.replace("format: json", "username: a, password: env:KAILASH_UNSET"));
    let refusal = host.expect(2, "flow deploy flow.yaml").err;

    assert!(refusal.contains("KAILASH_UNSET"), "{refusal}");
    assert_eq!(host.json("flow status doors")["version"], 1);
    wait_for_connection(&host, true);
}

#[test]
fn apply_renames_a_flow_and_undoes_that_over_one_connection() {
    let (broker, address) = mosquitto();
    let plain = SUBSCRIBING.replace("ADDRESS", &address);
    let folder = Folder::with("plant/flow.yaml", &plain);
    let host = HostProcess::serve(&folder, &folder.command(&SERVE));
    host.ok("apply plant");

    for (name, document) in
        [("gates", plain.replace("name: doors", "name: gates\nformer_name: doors")), ("doors", plain)]
    {
        folder.write("plant/flow.yaml", document);
        host.ok("apply plant");

        assert_eq!(
            host.json("flow list").as_array().unwrap().iter().map(|flow| &flow["name"]).collect::<Vec<_>>(),
            [name]
        );
        assert_eq!(host.json(&format!("flow status {name}"))["status"], "running");
    }
    assert_eq!(broker.log().matches("New client connected").count(), 1);
}
