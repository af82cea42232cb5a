//! A flow whose broker is changed while it runs.

use kailash_test_support::{free_address, site::mosquitto};

use crate::cli::{site, support::Folder};

const GATEWAY: &str = r#"
format: "2.0"
name: gateway
nodes:
  read: { type: JSONLinesReader, config: { file_path: in.jsonl, follow: true } }
  publish: { type: MQTTPublish, from: read, config: { broker: "mqtt://BROKER", topic: hall } }
"#;

#[test]
fn changed_node_watches_its_new_peer_and_the_log_names_loss_and_recovery() {
    let (_broker, address) = mosquitto();
    let host = site::start(&Folder::with("in.jsonl", ""), &[]);
    host.folder.write("flow.yaml", GATEWAY.replace("BROKER", &address));
    host.ok("flow deploy flow.yaml");
    host.wait_for("flow status gateway --json", r#""connected":true"#);

    host.folder.write("flow.yaml", GATEWAY.replace("BROKER", &free_address()));
    host.ok("flow deploy flow.yaml");
    host.wait_for("flow status gateway --json", r#""connected":false"#);
    host.wait_for("flow logs gateway", "node `publish` is not connected");

    host.folder.write("flow.yaml", GATEWAY.replace("BROKER", &address));
    host.ok("flow deploy flow.yaml");
    host.wait_for("flow logs gateway", "node `publish` is connected again");
}
