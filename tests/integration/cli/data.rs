//! `kailash data` against one host.

use axum::{
    Router,
    http::{HeaderMap, StatusCode},
    routing::get,
};
use kailash_test_support::{
    host::{HostProcess, SERVE},
    http_client::ApiClient,
};
use reqwest::Method;
use serde_json::{Value as Json, json};
use tokio::net::TcpListener;

use crate::cli::support::{CommandOutput, Folder};

/// Starts a host with the id `shop`.
fn start_shop() -> HostProcess {
    let folder = Folder::new();
    HostProcess::serve(&folder, folder.command(&SERVE).args(["--set", "identity.id=shop"]))
}

/// Runs a subcommand. The URL follows its name, so that the arguments may contain `--`.
fn run(host: &HostProcess, arguments: &[&str]) -> CommandOutput {
    host.folder.kailash(&[&["data", arguments[0], "--url", host.url.as_str()], &arguments[1..]].concat())
}

fn stdout(host: &HostProcess, arguments: &[&str]) -> String {
    let output = run(host, arguments);
    assert_eq!(output.code, 0, "{arguments:?}: {output:?}");
    output.out
}

fn assert_refused(host: &HostProcess, arguments: &[&str], expected: &str) {
    let output = run(host, arguments);
    assert!(output.code == 2 && output.out.is_empty() && output.err.contains(expected), "{output:?}");
}

#[tokio::test]
async fn commands_define_write_read_and_drop() {
    let host = start_shop();
    let created = stdout(&host, &["define", "stock", "--merge", "counter"]);
    assert_eq!(created, "created stock: counter, latest_wins, 3 replicas wanted\n");
    assert_eq!(stdout(&host, &["put", "stock", "bolt", "-5"]), "wrote bolt in stock: version 1\n");
    assert_eq!(run(&host, &["add", "stock", "bolt", "-12", "--json"]).json()["version"], 2);
    assert_eq!(stdout(&host, &["get", "stock", "bolt", "--consistency", "strong"]), "-17\n");
    assert_eq!(run(&host, &["get", "stock", "bolt", "--json"]).json()["host"], "shop");

    stdout(&host, &["define", "tags", "--merge", "set"]);
    stdout(&host, &["insert", "tags", "bolt", "\"m8\"", "-1", "\"zinc\""]);
    stdout(&host, &["remove", "tags", "bolt", "-1", "\"zinc\""]);
    assert_eq!(stdout(&host, &["get", "tags", "bolt"]), "[\"m8\"]\n");

    stdout(&host, &["define", "notes"]);
    let from_stdin = ["data", "put", "notes", "a", "-", "--url", host.url.as_str()];
    assert_eq!(host.folder.kailash_with_stdin(&from_stdin, b"{\"z\": 1}\n").code, 0);
    stdout(&host, &["update", "notes", "a", r#"{"b": true}"#]);
    assert_eq!(stdout(&host, &["get", "notes", "a"]), "{\"z\":1,\"b\":true}\n");
    stdout(&host, &["delete", "notes", "a"]);
    assert_refused(&host, &["get", "notes", "a"], "there is no entry `a` in `notes`");

    let status = stdout(&host, &["status"]);
    assert!(
        ["notes: ", "\n\nstock: ", "1 key, ", "conflicts  none"].iter().all(|part| status.contains(part)),
        "{status}"
    );
    assert_eq!(run(&host, &["status", "tags", "--json"]).json()["size"]["keys"], 1);
    assert_eq!(run(&host, &["conflicts"]).err, "there are no conflicts\n");
    assert_eq!(stdout(&host, &["conflicts", "notes", "--json"]), "[]\n");
    assert_eq!(stdout(&host, &["sync", "stock"]), "stock: nothing to exchange\n");
    assert_eq!(run(&host, &["sync", "--json"]).json()[2], json!({ "collection": "tags", "peers": {} }));
    let replicated = run(&host, &["replicate", "stock", "shop", "van"]);
    assert_eq!((replicated.code, replicated.out.as_str()), (1, "shop has a replica of stock\n"));
    assert!(
        replicated.err.contains("error[place.host]: cannot replicate `stock` to `van`"),
        "{replicated:?}"
    );

    assert_eq!(stdout(&host, &["drop", "stock"]), "dropped stock\n");
    assert_refused(&host, &["add", "stock", "bolt", "1"], "kailash data define stock");
    assert_refused(&host, &["put", "notes", "a", "bolt"], "'\"bolt\"'");
    assert_refused(&host, &["update", "notes", "a", "[1]"], "`update` must be an object");
    assert_refused(&host, &["drop", ".."], "data.name");
    assert_refused(&host, &["resolve", "notes", "a", "--keep", "van", "--id", "1"], "sync.no_conflict");
    assert_refused(&host, &["resolve", "notes", "a", "--value", "-1"], "sync.no_conflict");
    assert_refused(&host, &["resolve", "notes", "a", "--current", "--delete"], "cannot be used with");
}

#[tokio::test]
async fn define_keeps_the_settings_that_it_does_not_name() {
    let host = start_shop();
    let mut spec = json!({
        "merge": "map", "conflict_resolution": "local_wins", "strong": false, "replication_factor": 2,
        "place": { "hosts": ["shop"], "prefer": ["shop"] }, "sync_interval_ms": 500, "model": { "version": 3 },
    });
    let (status, body) =
        ApiClient::at(host.url.clone()).send(Method::PUT, "/data/products", Some(spec.clone())).await;
    assert_eq!(status, 200, "{body}");
    assert_eq!(run(&host, &["define", "products", "--json"]).json()["spec"], spec);

    let http = crate::http_client::new();
    let url = format!("{}/data/products", host.url);
    let tag = http.get(&url).send().await.unwrap().headers()["etag"].to_str().unwrap().to_owned();
    let changed =
        run(&host, &["define", "products", "--replicas", "5", "--zone", "gdpr", "--zone", "pci", "--json"]);
    spec["replication_factor"] = json!(5);
    spec["place"]["zones"] = json!(["gdpr", "pci"]);
    assert_eq!(changed.json()["spec"], spec);
    assert!(changed.err.contains("no available host satisfies the rules"), "{changed:?}");
    for (name, value) in [("if-match", tag.as_str()), ("if-none-match", "*")] {
        let outdated = http.put(&url).header(name, value).json(&json!({ "merge": "map" }));
        assert_eq!(outdated.send().await.unwrap().status(), 412, "{name}");
    }
    assert_refused(&host, &["define", "products", "--merge", "set"], "data.mismatch");
    assert_refused(&host, &["list", "products"], "data.zone");
    let skipped = run(&host, &["conflicts"]);
    assert!(skipped.code == 0 && skipped.err.contains("`products` is skipped"), "{skipped:?}");

    assert!(
        stdout(&host, &["define", "peaks", "--function", "values[0]"]).starts_with("created peaks: function")
    );
    assert_eq!(stdout(&host, &["define", "invoices", "--strong"]), "created invoices: strong last_write\n");
    assert_eq!(stdout(&host, &["define", "invoices"]), "updated invoices: strong last_write\n");
}

#[tokio::test]
async fn odd_keys_are_kept_and_escaped_and_lists_have_all_pages() {
    let host = start_shop();
    stdout(&host, &["define", "notes"]);
    for key in ["-x", ".", "..", "a/../b c?%#", "größe\t\n\u{1b}[2J"] {
        stdout(&host, &["put", "--", "notes", key, r#""\u009b""#]);
        assert_eq!(stdout(&host, &["get", "--", "notes", key]), "\"\\u009b\"\n", "{key}");
    }
    let expected =
        ["-x", ".", "..", "a/../b c?%#", r"größe\t\n\u{1b}[2J"].map(|key| format!("{key}\t\"\\u009b\"\n"));
    assert_eq!(stdout(&host, &["list", "notes"]), expected.concat());

    let writes: Json =
        (0..1001).map(|number| json!({ "key": format!("n/{number:04}"), "put": number })).collect();
    ApiClient::at(host.url.clone()).post("/data/notes/entries", json!({ "writes": writes })).await;
    let listed = stdout(&host, &["list", "notes", "--prefix", "n/"]);
    assert_eq!((listed.lines().count(), listed.lines().last()), (1001, Some("n/1000\t1000")));
    assert_eq!(run(&host, &["list", "notes", "--json"]).json().as_array().map(Vec::len), Some(1006));
}

#[tokio::test(flavor = "multi_thread")]
async fn define_replaces_only_the_definition_that_it_has_read() {
    let read = async || ([("etag", "\"7\"")], axum::Json(json!({ "spec": {} })));
    let write = async |headers: HeaderMap| match headers.get("if-match") {
        Some(tag) if tag == "\"7\"" => StatusCode::IM_A_TEAPOT,
        _ => StatusCode::FORBIDDEN,
    };
    let host = Router::new().route("/data/products", get(read).put(write));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, host).into_future());
    let output = Folder::new().kailash(&["data", "define", "products", "--zone", "gdpr", "--url", &url]);
    assert!(output.err.contains("418"), "{output:?}");
}
