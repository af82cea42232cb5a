//! The folders that nodes may read and write.

use std::os::unix::fs::symlink;

use serde_json::json;

use super::{assert_denied, folder, outputs, run_node, single_node, start_host};

const FOLDERS: &str = "[nodes]\nread = ['in']\nwrite = ['out']";

#[tokio::test]
async fn paths_are_checked_after_links_are_resolved() {
    let host = start_host(FOLDERS);
    for (target, link) in
        [("../outside", "out/away"), ("../outside/new", "out/dangling"), ("../in/a.txt", "out/a")]
    {
        symlink(target, host.folder.path(link)).unwrap();
    }
    let read = |path: &str| run_node(&host, "TextReader", json!({}), json!({"file_path": path}));
    let write = |path: &str| {
        run_node(
            &host,
            "TextWriter",
            json!({"create_directories": true}),
            json!({"file_path": path, "text": "x"}),
        )
    };
    outputs(write("out/new/b.txt").await);
    for (path, text) in
        [("in/a.txt", "inside"), ("out/a", "inside"), ("out/../in/a.txt", "inside"), ("out/new/b.txt", "x")]
    {
        assert_eq!(outputs(read(path).await)["text"], text);
    }
    for path in
        ["outside/a.txt", "outside/none", "in/../outside/a.txt", "out/away/a.txt", "out/away/../host.toml"]
    {
        assert_denied(read(path).await, "policy.file", "nodes.read");
    }
    // Just short enough to be opened, but not with the working directory in front.
    let long = format!("{}out/{}", "out/../".repeat(570), "l".repeat(100));
    symlink("../outside/a.txt", host.folder.path(&long[7 * 570..])).unwrap();
    assert_denied(read(&long).await, "policy.file", "nodes.read");
    for path in [
        "in/b.txt",
        "out/a",
        "out/away/b",
        "out/dangling",
        "out/dangling/b",
        "outside/new/../../out/b",
        "out2/b",
    ] {
        assert_denied(write(path).await, "policy.file", "nodes.write");
    }
    assert_eq!(std::fs::read_dir(host.folder.path("outside")).unwrap().count(), 1);
}

#[tokio::test]
async fn every_type_with_a_path_is_checked_at_registration_and_at_run_time() {
    let host = start_host(FOLDERS);
    let readers =
        ["CSVReader", "JSONReader", "JSONLinesReader", "TextReader", "FileReader", "DocumentProcessor"];
    let mut cases = readers.map(|kind| (kind, json!({"file_path": "outside/a.txt"}))).to_vec();
    cases.extend(
        ["CSVWriter", "JSONWriter", "JSONLinesWriter"]
            .map(|kind| (kind, json!({"file_path": "in/b", "data": [{"a": 1}]}))),
    );
    cases.extend([
        ("FileWriter", json!({"file_path": "in/b", "data": {"$bytes": "eA=="}})),
        ("AuditLog", json!({"file_path": "outside/b", "action": "x"})),
        ("DirectoryReader", json!({"directory_path": "outside"})),
        ("FileDiscovery", json!({"directory_path": "outside"})),
        ("FileSearch", json!({"search_paths": ["in", "outside"]})),
        ("HealthCheck", json!({"targets": [{"pid_file": "outside/a.txt"}]})),
    ]);
    for (kind, values) in cases {
        assert_denied(host.register("w", &single_node(kind, &values)).await, "policy.file", "nodes.");
        assert_denied(run_node(&host, kind, json!({}), values).await, "policy.file", "nodes.");
    }
    let mut only_configured = vec![
        ("Workflow", json!({"workflow_file": "outside/a.txt"})),
        ("ForEach", json!({"workflow_file": "outside/a.txt", "item": "n.x", "output": "n.result"})),
        ("Workflow", json!({"workflow_path": "outside/a.txt"})),
        ("JSONLinesLog", json!({"folder": "in"})),
        ("HTTPRequest", json!({"ca_file": "outside/a.txt"})),
        ("SQLDatabase", json!({"connection_string": "sqlite:in/a.db"})),
        (
            "SQLDatabase",
            json!({"connection_string": format!("postgres:///a?host={}", host.folder.path("outside").display())}),
        ),
    ];
    if cfg!(feature = "vision") {
        only_configured.push(("VideoReader", json!({"file_path": "outside/a.txt"})));
        only_configured.push(("FaceDetector", json!({"model_path": "outside/a.txt"})));
    }
    for (kind, config) in only_configured {
        assert_denied(host.register("w", &single_node(kind, &config)).await, "policy.file", "nodes.");
    }
    let append = run_node(&host, "AuditLog", json!({}), json!({"file_path": "in/log", "action": "x"}));
    assert_denied(append.await, "policy.file", "nodes.write");
}

#[tokio::test]
async fn the_data_folder_and_secrets_stay_closed_inside_an_open_folder() {
    let host = start_host("[nodes]\nwrite = ['.']\nsecret_files = ['secrets']");
    symlink("../data/host-id", host.folder.path("in/id.txt")).unwrap();
    for (path, reason) in
        [("data/host-id", "data folder"), ("in/id.txt", "data folder"), ("secrets/token", "secret_files")]
    {
        assert_denied(
            run_node(&host, "TextReader", json!({}), json!({"file_path": path})).await,
            "policy.file",
            reason,
        );
    }
    let write = run_node(&host, "TextWriter", json!({}), json!({"file_path": "data/keys.json", "text": "x"}));
    assert_denied(write.await, "policy.file", "data folder");
    for (kind, config, inputs) in [
        ("DirectoryReader", json!({}), json!({"directory_path": ".", "recursive": true})),
        ("FileDiscovery", json!({}), json!({"directory_path": "."})),
        ("FileSearch", json!({"follow_symlinks": true}), json!({"search_paths": ["."]})),
    ] {
        let found = outputs(run_node(&host, kind, config, inputs).await).to_string();
        assert!(found.contains("a.txt"), "{kind}: {found}");
        assert!(!["host-id", "id.txt", "token"].iter().any(|name| found.contains(name)), "{kind}: {found}");
    }
}

#[tokio::test]
async fn sqlite_opens_no_file_but_its_own() {
    let host = start_host(FOLDERS);
    let query = |sql: &str| {
        run_node(&host, "SQLDatabase", json!({"connection_string": "sqlite:out/a.db"}), json!({"query": sql}))
    };
    outputs(query("CREATE TABLE t (id)").await);
    for sql in ["ATTACH 'outside/b.db' AS b", "/**/ vacuum into 'outside/b.db'"] {
        assert_denied(query(sql).await, "policy.sql", "nodes.write");
    }
    let in_parts = json!({"database_type": "sqlite", "database": "outside/b.db"});
    assert_denied(
        run_node(&host, "AsyncSQLDatabase", in_parts, json!({"query": "SELECT 1"})).await,
        "policy.file",
        "nodes.write",
    );
    assert!(!host.folder.path("outside/b.db").exists());
}

#[tokio::test]
async fn host_without_a_nodes_section_is_open_and_reports_it() {
    let host = start_host("");
    assert_eq!(
        outputs(run_node(&host, "TextReader", json!({}), json!({"file_path": "outside/a.txt"})).await)["text"],
        "outside"
    );
    let checked = host.folder.kailash(&["serve", "--check", "--config", "host.toml"]);
    for text in [host.get("/security").await.to_string(), checked.err] {
        assert!(text.contains("`manage` equals a shell as the host's user"), "{text}");
    }
}

#[test]
fn check_lists_open_settings_and_rejects_invalid_ones() {
    let check = |config: &str| folder(config).kailash(&["serve", "--check", "--config", "host.toml"]);
    let output = check(&format!("{FOLDERS}\ntrusted_python = true"));
    for part in
        ["open[nodes.read]: nodes may read `in`", "open[nodes.types]", "warning[nodes.trusted_python]"]
    {
        assert!(output.code == 0 && output.err.contains(part), "{output:?}");
    }
    for setting in ["read = ['none']", "write = ['in/a.txt']", "hosts = ['http://a']", "types = ['Tempalte']"]
    {
        let output = check(&format!("[nodes]\n{setting}"));
        let name = setting.split(' ').next().unwrap();
        assert!(output.code == 2 && output.err.contains(&format!("nodes.{name}")), "{output:?}");
    }
}
