//! `kailash mcp` as a process, with a real host behind it.

use std::{collections::BTreeSet, net::TcpListener};

use kailash_test_support::{host::HostProcess, wait::block_until};
use serde_json::{Value, json};

use crate::{
    cli::{
        mcp_client::McpClient,
        serve::serve_flows,
        support::{ADD, Folder},
    },
    repository,
};

const WORKFLOWS: [(&str, &str); 4] = [
    ("add", ADD),
    (
        "ask",
        r#"{"format": "1.0", "name": "ask", "nodes": {"ask": {"type": "SignalWait", "config": {"signal_name": "go"}}}}"#,
    ),
    (
        "divide",
        r#"{"format": "1.1", "name": "divide", "inputs": {"by": {"type": "integer", "to": "share.by"}},
            "nodes": {"share": {"type": "Expression", "config": {"expression": "12 / by"}}}}"#,
    ),
    (
        "large",
        r#"{"format": "1.0", "name": "large", "nodes": {"text": {"type": "Expression", "config": {"expression": "'x' * 200000"}}}}"#,
    ),
];

const TICKS: &str = "
format: '1.0'
name: ticks
nodes: {clock: {type: Timer, config: {every: 0.1}}, count: {type: Counter}}
connections: [{from: clock.ticks, to: count.data, stream: reliable}]
";

/// Starts a host named `gate` with [`WORKFLOWS`], and writes a key to a file for each set of scopes.
fn start_host() -> HostProcess {
    let folder = Folder::new();
    std::fs::create_dir(folder.path("flows")).unwrap();
    for (name, document) in WORKFLOWS {
        folder.write(&format!("flows/{name}.json"), document);
    }
    for (name, scopes) in [("all", "read,execute,manage"), ("read", "read"), ("execute", "execute")] {
        folder.write(name, folder.kailash(&["keys", "--data", "data", "add", name, "--scopes", scopes]).out);
    }
    let settings = ["--set", "identity.id=gate", "--set", "identity.labels.site=berlin"];
    serve_flows(&folder, &settings)
}

/// Connects with all logs enabled, since none of them may reach stdout.
fn connect(host: &HostProcess, key: &str) -> McpClient {
    let mut command =
        host.folder.command(&["-vvv", "mcp", "--url", &host.url, "--key", &format!("file:{key}")]);
    command.stderr(std::process::Stdio::null());
    McpClient::start(command)
}

/// Connects to a server that closes every connection without a response.
fn connect_to_dead_host() -> McpClient {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().for_each(drop));
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_kailash"));
    command.args(["mcp", "--url", &url]);
    McpClient::start(command)
}

fn column<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    list.as_array().unwrap().iter().map(|item| item[field].as_str().unwrap()).collect()
}

#[test]
fn workflows_are_listed_validated_run_and_inspected() {
    let host = start_host();
    let mut client = connect(&host, "all");
    let page = client.call("list_workflows", &json!({ "limit": 2.0, "after": null })).unwrap();
    assert_eq!((column(&page["workflows"], "name"), &page["next"]), (vec!["add", "ask"], &json!("ask")));
    let schema = client.call("get_workflow_schema", &json!({ "name": "divide" })).unwrap();
    assert_eq!(schema["required"], json!(["by"]));
    assert_eq!(client.call("get_node_type", &json!({ "type": "Delay" })).unwrap()["type"], "Delay");

    let stored = client.call("get_workflow", &json!({ "name": "add", "version": 1 })).unwrap();
    let checked = client.call("validate_workflow", &json!({ "document": stored["document"] })).unwrap();
    assert_eq!(checked["valid"], true, "{checked}");
    let typo = "format: '1.0'\nname: typo\nnodes: {sum: {type: Expresion}}";
    let checked = client.call("validate_workflow", &json!({ "document": typo })).unwrap();
    assert_eq!(
        (&checked["valid"], &checked["issues"][0]["node"]),
        (&json!(false), &json!("sum")),
        "{checked}"
    );
    let valid = typo.replace("Expresion", "Expression, config: {expression: '1'}");
    assert_eq!(client.call("validate_workflow", &json!({ "document": valid })).unwrap()["valid"], true);
    assert_eq!(
        client.call("get_workflow", &json!({ "name": "typo" })).unwrap_err()["code"],
        "workflow.unknown"
    );

    let once = json!({ "name": "divide", "inputs": { "by": 4 }, "idempotency_key": "größe 1" });
    let run = client.call("run_workflow", &once).unwrap();
    assert_eq!(run["outputs"]["share"]["result"].as_f64(), Some(3.0), "{run}");
    assert_eq!(client.call("run_workflow", &once).unwrap(), run);
    let history = client.call("get_run_history", &json!({ "run_id": run["run_id"] })).unwrap();
    assert!(!history["history"].as_array().unwrap().is_empty());

    let failed =
        client.call("run_workflow", &json!({ "name": "divide", "inputs": { "by": 0 } })).unwrap_err();
    assert_eq!((&failed["code"], &failed["errors"][0]["node"]), (&json!("mcp.run_failed"), &json!("share")));
    let listed = client.call("list_runs", &json!({ "status": "failed" })).unwrap();
    assert_eq!(column(&listed["runs"], "run_id"), [failed["run_id"].as_str().unwrap()]);

    let waiting = client.call("run_workflow", &json!({ "name": "ask" })).unwrap();
    assert_eq!(waiting["status"], "suspended");
    let id = json!({ "run_id": waiting["run_id"] });
    client.call("cancel_run", &id).unwrap();
    assert_eq!(client.call("get_run", &id).unwrap()["status"], "cancelled");

    let large = client.call("run_workflow", &json!({ "name": "large" })).unwrap();
    assert!(large.to_string().len() <= 64 << 10 && large["truncated"].is_string());
    assert!(large["outputs"]["text"]["result"].as_str().unwrap().starts_with("xxx"));

    // Without encoding, these would name the workflow `add` and the list of runs.
    for name in ["add?version=1", "add#", "../runs", "%61dd"] {
        let error = client.call("get_workflow", &json!({ "name": name })).unwrap_err();
        assert!(error["code"].as_str().unwrap().starts_with("workflow."), "{name}: {error}");
    }
}

#[test]
fn scopes_of_the_key_limit_the_tools() {
    let host = start_host();
    let mut reader = connect(&host, "read");
    let guide = repository::read("guides/mcp.md");
    for tool in reader.tools() {
        let name = tool["name"].as_str().unwrap();
        let required = tool["inputSchema"]["required"].as_array().unwrap().iter();
        let arguments = required.map(|parameter| match parameter.as_str().unwrap() {
            "kind" => ("kind", "workflow"),
            "run_id" => ("run_id", "01920000-0000-7000-8000-000000000000"),
            other => (other, "add"),
        });
        let error = reader.call(name, &arguments.collect()).err().unwrap_or_default();
        assert!(error["code"] != "http.path" && error["code"] != "http.method", "{name}: {error}");
        let row = guide.lines().find(|line| line.starts_with(&format!("| `{name}`"))).unwrap();
        match row.split('|').nth(3).unwrap().trim() {
            "read" => {
                assert_ne!(error["code"], "key.scope", "{name}");
                assert_eq!(tool["annotations"]["readOnlyHint"], true, "{name}");
            }
            scope => {
                assert_eq!(error["code"], "key.scope", "{name}");
                assert!(error["hint"].as_str().unwrap().contains(&format!("--scopes {scope}")), "{error}");
                assert_eq!(tool["annotations"]["readOnlyHint"], name == "validate_workflow", "{name}");
                let is_destructive = !["validate_workflow", "pause_rollout"].contains(&name);
                assert_eq!(tool["annotations"]["destructiveHint"], is_destructive, "{name}");
            }
        }
    }
    assert_eq!(reader.call("list_runs", &json!({})).unwrap()["runs"], json!([]));

    let started = connect(&host, "execute").call("run_workflow", &json!({ "name": "add" })).unwrap();
    assert_eq!(started["wait_error"]["code"], "key.scope");
    let id = json!({ "run_id": started["run_id"] });
    block_until("the run completes", || reader.call("get_run", &id).unwrap()["status"] == "completed");
}

#[test]
fn functions_rollouts_and_hosts_are_those_of_the_host() {
    let host = start_host();
    for (version, factor) in [("1", 2), ("2", 3)] {
        // As an editor on Windows saves it.
        host.folder
            .write("SCALE.PY", format!("\u{feff}def handler(number):\r\n    return number * {factor}\r\n"));
        let deploy = ["fn", "deploy", "SCALE.PY", "--name", "scale", "--version", version];
        let deployed =
            host.folder.kailash(&[&deploy[..], &["--url", &host.url, "--key", "file:all"]].concat());
        assert_eq!(deployed.code, 0, "{deployed:?}");
    }
    let mut client = connect(&host, "all");
    let call = json!({ "name": "scale", "input": [7] });
    assert_eq!(client.call("invoke_function", &call).unwrap()["output"], 21);
    assert_eq!(column(&client.call("list_functions", &json!({})).unwrap()["functions"], "version"), ["2"]);
    assert_eq!(column(&client.call("list_hosts", &json!({})).unwrap()["hosts"], "id"), ["gate"]);

    let counts = |client: &mut McpClient, site: &str| {
        let health =
            client.call("edge_computing_cluster_health", &json!({ "labels": { "site": site } })).unwrap();
        ["total_nodes", "online", "total_functions", "total_invocations"]
            .map(|name| health[name].as_u64().unwrap())
    };
    block_until("the call is counted", || counts(&mut client, "berlin") == [1, 1, 1, 1]);
    assert_eq!(counts(&mut client, "paris"), [0; 4]);
    for (timeout, healthy) in [(60, 1), (0, 0)] {
        let check =
            client.call("edge_computing_health_check", &json!({ "heartbeat_timeout_seconds": timeout }));
        let check = check.unwrap();
        assert_eq!((&check["monitored_nodes"], &check["healthy"]), (&json!(1), &json!(healthy)), "{check}");
    }

    let rollout = json!({ "kind": "function", "name": "scale" });
    client.call("undo_rollout", &rollout).unwrap();
    block_until("it is undone", || client.call("get_rollout", &rollout).unwrap()["state"] == "rolled_back");
    assert_eq!(client.call("invoke_function", &call).unwrap()["output"], 14);
}

#[test]
fn flow_is_listed_stopped_and_restarted() {
    let host = start_host();
    host.folder.write("ticks.yaml", TICKS);
    let deployed =
        host.folder.kailash(&["flow", "deploy", "ticks.yaml", "--url", &host.url, "--key", "file:all"]);
    assert_eq!(deployed.code, 0, "{deployed:?}");
    let mut client = connect(&host, "all");
    let flow = json!({ "name": "ticks" });
    assert_eq!(column(&client.call("list_flows", &json!({})).unwrap()["flows"], "name"), ["ticks"]);
    for (tool, status) in [("stop_flow", "stopped"), ("restart_flow", "running")] {
        client.call(tool, &flow).unwrap();
        block_until(status, || client.call("get_flow", &flow).unwrap()["status"] == status);
    }
}

#[test]
fn unreachable_host_is_an_error_and_never_an_empty_fleet() {
    let mut client = connect_to_dead_host();
    let tools = client.tools();
    let without_arguments = tools.iter().filter(|tool| tool["inputSchema"]["required"] == json!([]));
    let names: Vec<_> = without_arguments.map(|tool| tool["name"].as_str().unwrap()).collect();
    assert!(names.contains(&"edge_computing_cluster_health"));
    for name in names {
        assert_eq!(client.call(name, &json!({})).unwrap_err()["code"], "host.unreachable", "{name}");
    }
}

#[test]
fn wrong_arguments_are_rejected_before_any_request() {
    let mut client = connect_to_dead_host();
    for (tool, arguments, detail) in [
        ("get_workflow", json!({}), "`name` is missing"),
        ("get_workflow", json!({ "name": ".." }), "`name` must be"),
        ("get_workflow", json!({ "name": "" }), "`name` must be"),
        ("get_workflow", json!({ "name": "a", "versoin": 1 }), "no argument `versoin`"),
        ("list_runs", json!({ "limit": 1.5 }), "an integer from 1 to 1000, not 1.5"),
        ("run_workflow", json!({ "name": "a", "wait_seconds": -1 }), "from 0 to 300"),
        ("undo_rollout", json!({ "kind": "host", "name": "a" }), "one of workflow, function"),
    ] {
        let error = client.call(tool, &arguments).unwrap_err();
        assert_eq!(error["code"], "mcp.argument", "{error}");
        assert!(error["detail"].as_str().unwrap().contains(detail), "{error}");
    }
    assert_eq!(client.request("tools/call", &json!({ "name": "no_such_tool" }))["error"]["code"], -32602);
}

/// B113.
#[test]
fn guide_names_exactly_the_tools_that_exist_with_their_arguments() {
    let guide = repository::read("guides/mcp.md");
    let rows = guide.lines().filter(|line| line.starts_with("| `"));
    let documented = rows.map(|row| {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        (cells[1].trim_matches('`').to_owned(), cells[2].split_terminator(", ").map(str::to_owned).collect())
    });
    let offered = connect_to_dead_host().tools().into_iter().map(|tool| {
        let schema = &tool["inputSchema"];
        let is_required = |name: &str| schema["required"].as_array().unwrap().contains(&name.into());
        let names = schema["properties"].as_object().unwrap().keys();
        let names = names.map(|name| format!("{name}{}", if is_required(name) { "" } else { "?" }));
        (tool["name"].as_str().unwrap().to_owned(), names.collect())
    });
    let documented: Vec<(String, BTreeSet<String>)> = documented.collect();
    assert_eq!(documented, offered.collect::<Vec<(String, BTreeSet<String>)>>());
}
