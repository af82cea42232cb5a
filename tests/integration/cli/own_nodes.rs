//! `kailash::cli::main_with`: the example `own_tool` has the node type `Vat` in every command.

use std::{path::Path, process::Command};

use kailash_test_support::{
    host::{HostProcess, SERVE},
    process::ChildProcess,
    wait::block_until,
};
use reqwest::Method;
use serde_json::{Value, json};

use crate::cli::support::{CommandOutput, Folder};

/// A flow that logs the tax on 200 three times.
const FLOW: &str = r#"
format: "1.0"
name: taxes
nodes:
  clock: { type: Timer, config: { every: 0.005, count: 3 } }
  price: { type: Expression, config: { expression: "200 + 0 * item.tick" } }
  vat: { type: Vat, config: { rate: 0.25 } }
  row: { type: Expression, config: { expression: "{'tax': item}" } }
  log: { type: JSONLinesLog, config: { folder: taxes } }
connections:
  - { from: clock.ticks, to: price.item, stream: true }
  - { from: price.result, to: vat.net, stream: true }
  - { from: vat.result, to: row.item, stream: true }
  - { from: row.result, to: log.data, stream: true }
"#;

/// A project of the template `node`, whose `src/main.rs` is the example.
struct ToolProject(Folder);

impl ToolProject {
    fn new() -> Self {
        let folder = Folder::new();
        let created = folder.kailash(&["new", ".", "--template", "node"]);
        assert_eq!(created.code, 0, "{created:?}");
        Self(folder)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let program = Path::new(env!("CARGO_BIN_EXE_kailash")).with_file_name("examples").join("own_tool");
        assert!(program.exists(), "build it first: cargo build --example own_tool");
        let mut command = Command::new(program);
        command.current_dir(self.0.path(".")).args(arguments).env_remove("RUST_LOG");
        command
    }

    /// Runs a command that must succeed.
    fn run(&self, arguments: &[&str]) -> CommandOutput {
        let output = CommandOutput::from_output(self.command(arguments).output().unwrap());
        assert_eq!(output.code, 0, "{arguments:?}: {output:?}");
        output
    }

    fn serve(&self, arguments: &[&str]) -> HostProcess {
        HostProcess::spawn(&self.0, &self.command(&[&SERVE[..], arguments].concat()))
    }

    fn document(&self) -> Value {
        self.run(&["convert", "workflow.yaml", "--to", "own"]).json()
    }
}

fn tax(results: &Value) -> Option<f64> {
    results["vat"]["result"].as_f64()
}

#[test]
fn own_type_runs_in_the_tool_and_is_unknown_to_kailash() {
    let project = ToolProject::new();
    assert_eq!(tax(&project.run(&["run", "workflow.yaml", "--json"]).json()["results"]), Some(50.0));
    let cheaper = project.run(&["run", "workflow.yaml", "--json", "--param", "vat.net=80"]);
    assert_eq!(tax(&cheaper.json()["results"]), Some(20.0));
    let refused = project.0.kailash(&["run", "workflow.yaml", "--json"]);
    assert_eq!(refused.code, 2);
    assert!(refused.codes().contains(&"node.type.unknown".to_owned()), "{refused:?}");
}

#[test]
fn own_type_is_validated_listed_and_drawn() {
    let project = ToolProject::new();
    project.run(&["validate", "workflow.yaml"]);
    let listed = project.run(&["nodes"]).out;
    assert!(listed.contains("Vat") && listed.contains("CSVReader"), "{listed}");
    assert!(project.run(&["nodes", "Vat"]).out.contains("The price without tax"));
    assert!(project.run(&["schema"]).out.contains("\"Vat\""));
    assert!(project.run(&["graph", "workflow.yaml"]).out.contains("Vat"));

    project.0.write("wrong.yaml", project.0.read("workflow.yaml").replace("type: Vat", "type: Vatt"));
    let output = CommandOutput::from_output(project.command(&["validate", "wrong.yaml"]).output().unwrap());
    assert_eq!(output.code, 2);
    assert!(format!("{output:?}").contains("did you mean `Vat`?"), "{output:?}");
}

#[test]
fn help_completions_and_manual_pages_have_the_name_of_the_tool() {
    let project = ToolProject::new();
    let help = project.run(&["run", "--help"]).out;
    assert!(help.contains("Usage: own_tool run") && help.contains("\n  own_tool run "), "{help}");
    assert!(project.run(&["completions", "fish"]).out.contains("complete -c own_tool "));
    project.run(&["man", "man"]);
    assert!(project.0.path("man/own_tool-run.1").exists() && !project.0.path("man/kailash.1").exists());
}

#[test]
fn processes_of_an_isolated_flow_know_the_own_type() {
    let project = ToolProject::new();
    project.0.write("flow.yaml", FLOW);
    project.run(&["flow", "run", "flow.yaml", "--isolate", "process", "--json"]);
    let taxes: Vec<_> = project.0.logged("taxes").iter().map(|row| row["tax"].as_f64()).collect();
    assert_eq!(taxes, [Some(50.0); 3]);
}

#[tokio::test]
async fn host_runs_the_own_type_and_keeps_its_services() {
    let project = ToolProject::new();
    let mut host = project.serve(&["--config", "kailash.toml"]);
    let api = host.api().await;
    api.post("/workflows", project.document()).await;
    let run = api.post("/workflows/workflow/execute", json!({})).await;
    assert_eq!(tax(&run["outputs"]), Some(50.0), "{run}");
    host.stop().await;
    for service in ["monitor", "resources", "warming"] {
        assert!(project.0.path("data").join(service).is_dir(), "{service} is not stored in the data folder");
    }
}

#[tokio::test]
async fn host_decides_about_a_type_that_kailash_does_not_know() {
    let project = ToolProject::new();
    project.0.write("flow.yaml", FLOW);
    project.0.write("wrong.yaml", FLOW.replace("type: Vat", "type: Vatt"));
    let mut host = project.serve(&[]);
    host.api().await;

    host.ok("flow deploy flow.yaml");
    let refused = host.kailash("flow deploy wrong.yaml");

    assert_ne!(refused.code, 0);
    assert!(refused.err.contains("unknown node type `Vatt`"), "{refused:?}");
    host.stop().await;
}

#[tokio::test]
async fn node_policy_decides_about_the_own_type() {
    for (types, is_allowed) in [(r#"["Template"]"#, false), (r#"["Template", "Vat"]"#, true)] {
        let project = ToolProject::new();
        project.0.write("confined.toml", format!("[nodes]\ntypes = {types}\n"));
        let mut host = project.serve(&["--config", "confined.toml"]);
        let (status, body) =
            host.api().await.send(Method::POST, "/workflows", Some(project.document())).await;
        assert_eq!((200..300).contains(&status), is_allowed, "{types}: {body}");
        assert_eq!(body.to_string().contains("policy.type"), !is_allowed, "{types}: {body}");
        host.stop().await;
    }
}

mod needs_redis {
    use super::*;

    #[tokio::test]
    async fn worker_offers_the_own_type() {
        let project = ToolProject::new();
        let redis = kailash_test_support::redis::RedisServer::start();
        let url = redis.url();
        let mut worker = ChildProcess::start(&mut project.command(&["worker", "--redis", &url]));
        assert!(worker.line("kailash works as ").await.is_some(), "{}", worker.log());
        block_until("the worker offers `Vat`", || {
            project.run(&["workers", "--json", "--redis", &url]).json()[0]["types"]["Vat"].is_number()
        });
        let run =
            project.run(&["run", "workflow.yaml", "--json", "--runtime", "distributed", "--redis", &url]);
        assert_eq!(tax(&run.json()["results"]), Some(50.0));
        worker.stop().await;
    }
}
