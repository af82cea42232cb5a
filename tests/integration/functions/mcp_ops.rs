//! The operations that use the real program: the tools of `kailash mcp`, and the commands for nodes and deployments.
//!
//! Each node of a case becomes a `kailash serve` process in one cluster. A real fleet is never empty, because it has the
//! host that answers. That host is not a node of the case, so the nodes get a label, and the tools select by it.

use std::process::Command;

use kailash_core::testing::reserve_address;
use kailash_test_support::{host::HostProcess, wait::Wait};
use serde_json::{Value, json};

use crate::{
    cli::mcp_client::McpClient,
    functions::world::{World, text},
    http_client,
    page::host::start_host,
};

/// The code of every function. No case calls a function on a real host.
const FUNCTION: &str = "def handler(a, b):\n    return a + b\n";

#[derive(Default)]
pub(crate) struct McpOps {
    /// The host that answers, and then the nodes. They start at the first operation that needs them.
    hosts: Vec<HostProcess>,
}

impl McpOps {
    pub(crate) async fn run(&mut self, world: &World, op: &Value) -> Option<Value> {
        if !crate::functions::PROGRAM_OPS.contains(&text(op, "op")) {
            return None;
        }
        if self.hosts.is_empty() {
            self.start(world).await;
        }
        Some(match (text(op, "op"), op["command"].as_str()) {
            ("list_tools", _) => self.connect().tools().iter().map(|tool| tool["name"].clone()).collect(),
            ("call_tool", _) => self.call_tool(text(op, "tool"), op["args"].clone()),
            (_, Some("nodes")) => self.output(&["fleet", "list"]).into(),
            (_, Some("deploy")) => {
                self.deploy(world, op["args"][0].as_str().unwrap(), ["--label", "role=node"]).into()
            }
            _ => return None,
        })
    }

    /// Starts a host for each node of the case, and deploys the node's functions to it.
    async fn start(&mut self, world: &World) {
        let first = reserve_address();
        let nodes = world.cluster.list_nodes(None);
        let settings =
            ["identity.id=control", &format!("cluster.listen={first}"), "cluster.bootstrap_wait_ms=0"];
        self.hosts.push(start_host(&[], &settings));
        for node in &nodes {
            let id = format!("identity.id={}", node.id);
            let listen = format!("cluster.listen={}", reserve_address());
            let join = format!(r#"cluster.join=["{first}"]"#);
            self.hosts.push(start_host(&[], &[&id, &listen, &join, "identity.labels.role=node"]));
        }
        Wait::new("a cluster").until(async || self.online_hosts().await == self.hosts.len()).await;
        let mut functions: Vec<_> =
            nodes.iter().flat_map(|node| world.cluster.list_functions(&node.id).unwrap()).collect();
        functions.sort();
        functions.dedup();
        for function in functions {
            let hosts: Vec<_> = world.cluster.nodes_with(&function).iter().map(ToString::to_string).collect();
            self.deploy(world, &function, ["--to", &hosts.join(",")]);
        }
    }

    async fn online_hosts(&self) -> usize {
        let client = http_client::new();
        let fleet: Value =
            client.get(self.hosts[0].url_of("fleet")).send().await.unwrap().json().await.unwrap();
        fleet["hosts"].as_array().into_iter().flatten().filter(|host| host["status"] == "online").count()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kailash"));
        command.args(arguments).args(["--url", &self.hosts[0].url_of("")]).env_remove("RUST_LOG");
        command
    }

    /// Runs a command that must succeed, and returns what it prints.
    fn output(&self, arguments: &[&str]) -> String {
        let output = self.command(arguments).output().unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success(), "{arguments:?}: {printed}");
        printed
    }

    fn deploy(&self, world: &World, name: &str, [option, hosts]: [&str; 2]) -> String {
        let file = world.folder.join("function.py");
        std::fs::write(&file, FUNCTION).unwrap();
        self.output(&["fn", "deploy", file.to_str().unwrap(), "--name", name, option, hosts])
    }

    fn connect(&self) -> McpClient {
        McpClient::start(self.command(&["mcp"]))
    }

    fn call_tool(&self, name: &str, mut arguments: Value) -> Value {
        let mut client = self.connect();
        let takes_labels = |tool: &Value| tool["inputSchema"]["properties"]["labels"].is_object();
        if client.tools().iter().any(|tool| tool["name"] == name && takes_labels(tool)) {
            arguments["labels"] = json!({ "role": "node" });
        }
        client.call(name, &arguments).unwrap_or_else(|error| json!({ "error": error }))
    }
}
