//! `kailash data` against one host.

use axum::{
    Router,
    http::{HeaderMap, StatusCode},
    routing::get,
};
use kailash_test_support::{
    http_client::ApiClient,
    process::{ChildProcess, SERVE},
};
use reqwest::Method;
use serde_json::{Value as Json, json};
use tokio::net::TcpListener;

use crate::cli::support::{CommandOutput, Folder};

/// A host with the id `shop`.
struct DataHost {
    _process: ChildProcess,
    folder: Folder,
    url: String,
}

impl DataHost {
    async fn start() -> Self {
        let folder = Folder::new();
        let mut process = ChildProcess::start(folder.command(&SERVE).args(["--set", "identity.id=shop"]));
        let url = process.line("kailash serves ").await.expect("the host starts");
        Self { _process: process, folder, url }
    }

    /// Runs a subcommand. The URL follows its name, so that the arguments may contain `--`.
    fn run(&self, arguments: &[&str]) -> CommandOutput {
        self.folder.kailash(&[&["data", arguments[0], "--url", self.url.as_str()], &arguments[1..]].concat())
    }

    fn stdout(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert_eq!(output.code, 0, "{arguments:?}: {output:?}");
        output.out
    }

    fn assert_refused(&self, arguments: &[&str], expected: &str) {
        let output = self.run(arguments);
        assert!(output.code == 2 && output.out.is_empty() && output.err.contains(expected), "{output:?}");
    }
}

#[tokio::test]
async fn commands_define_write_read_and_drop() {
    let host = DataHost::start().await;
    let created = host.stdout(&["define", "stock", "--merge", "counter"]);
    assert_eq!(created, "created stock: counter, latest_wins, 3 replicas wanted\n");
    assert_eq!(host.stdout(&["put", "stock", "bolt", "-5"]), "wrote bolt in stock: version 1\n");
    assert_eq!(host.run(&["add", "stock", "bolt", "-12", "--json"]).json()["version"], 2);
    assert_eq!(host.stdout(&["get", "stock", "bolt", "--consistency", "strong"]), "-17\n");
    assert_eq!(host.run(&["get", "stock", "bolt", "--json"]).json()["host"], "shop");

    host.stdout(&["define", "tags", "--merge", "set"]);
    host.stdout(&["insert", "tags", "bolt", "\"m8\"", "-1", "\"zinc\""]);
    host.stdout(&["remove", "tags", "bolt", "-1", "\"zinc\""]);
    assert_eq!(host.stdout(&["get", "tags", "bolt"]), "[\"m8\"]\n");

    host.stdout(&["define", "notes"]);
    let from_stdin = ["data", "put", "notes", "a", "-", "--url", host.url.as_str()];
    assert_eq!(host.folder.kailash_with_stdin(&from_stdin, b"{\"z\": 1}\n").code, 0);
    host.stdout(&["update", "notes", "a", r#"{"b": true}"#]);
    assert_eq!(host.stdout(&["get", "notes", "a"]), "{\"z\":1,\"b\":true}\n");
    host.stdout(&["delete", "notes", "a"]);
    host.assert_refused(&["get", "notes", "a"], "there is no entry `a` in `notes`");

    let status = host.stdout(&["status"]);
    assert!(
        ["notes: ", "\n\nstock: ", "1 key, ", "conflicts  none"].iter().all(|part| status.contains(part)),
        "{status}"
    );
    assert_eq!(host.run(&["status", "tags", "--json"]).json()["size"]["keys"], 1);
    assert_eq!(host.run(&["conflicts"]).err, "there are no conflicts\n");
    assert_eq!(host.stdout(&["conflicts", "notes", "--json"]), "[]\n");
    assert_eq!(host.stdout(&["sync", "stock"]), "stock: nothing to exchange\n");
    assert_eq!(host.run(&["sync", "--json"]).json()[2], json!({ "collection": "tags", "peers": {} }));
    let replicated = host.run(&["replicate", "stock", "shop", "van"]);
    assert_eq!((replicated.code, replicated.out.as_str()), (1, "shop has a replica of stock\n"));
    assert!(
        replicated.err.contains("error[place.host]: cannot replicate `stock` to `van`"),
        "{replicated:?}"
    );

    assert_eq!(host.stdout(&["drop", "stock"]), "dropped stock\n");
    host.assert_refused(&["add", "stock", "bolt", "1"], "kailash data define stock");
    host.assert_refused(&["put", "notes", "a", "bolt"], "'\"bolt\"'");
    host.assert_refused(&["update", "notes", "a", "[1]"], "`update` must be an object");
    host.assert_refused(&["drop", ".."], "data.name");
    host.assert_refused(&["resolve", "notes", "a", "--keep", "van", "--id", "1"], "sync.no_conflict");
    host.assert_refused(&["resolve", "notes", "a", "--value", "-1"], "sync.no_conflict");
    host.assert_refused(&["resolve", "notes", "a", "--current", "--delete"], "cannot be used with");
}

#[tokio::test]
async fn define_keeps_the_settings_that_it_does_not_name() {
    let host = DataHost::start().await;
    let mut spec = json!({
        "merge": "map", "conflict_resolution": "local_wins", "strong": false, "replication_factor": 2,
        "place": { "hosts": ["shop"], "prefer": ["shop"] }, "sync_interval_ms": 500, "model": { "version": 3 },
    });
    let (status, body) =
        ApiClient::at(host.url.clone()).send(Method::PUT, "/data/products", Some(spec.clone())).await;
    assert_eq!(status, 200, "{body}");
    assert_eq!(host.run(&["define", "products", "--json"]).json()["spec"], spec);

    let http = crate::http_client::new();
    let url = format!("{}/data/products", host.url);
    let tag = http.get(&url).send().await.unwrap().headers()["etag"].to_str().unwrap().to_owned();
    let changed =
        host.run(&["define", "products", "--replicas", "5", "--zone", "gdpr", "--zone", "pci", "--json"]);
    spec["replication_factor"] = json!(5);
    spec["place"]["zones"] = json!(["gdpr", "pci"]);
    assert_eq!(changed.json()["spec"], spec);
    assert!(changed.err.contains("no available host satisfies the rules"), "{changed:?}");
    for (name, value) in [("if-match", tag.as_str()), ("if-none-match", "*")] {
        let outdated = http.put(&url).header(name, value).json(&json!({ "merge": "map" }));
        assert_eq!(outdated.send().await.unwrap().status(), 412, "{name}");
    }
    host.assert_refused(&["define", "products", "--merge", "set"], "data.mismatch");
    host.assert_refused(&["list", "products"], "data.zone");
    let skipped = host.run(&["conflicts"]);
    assert!(skipped.code == 0 && skipped.err.contains("`products` is skipped"), "{skipped:?}");

    assert!(
        host.stdout(&["define", "peaks", "--function", "values[0]"]).starts_with("created peaks: function")
    );
    assert_eq!(host.stdout(&["define", "invoices", "--strong"]), "created invoices: strong last_write\n");
    assert_eq!(host.stdout(&["define", "invoices"]), "updated invoices: strong last_write\n");
}

#[tokio::test]
async fn odd_keys_are_kept_and_escaped_and_lists_have_all_pages() {
    let host = DataHost::start().await;
    host.stdout(&["define", "notes"]);
    for key in ["-x", ".", "..", "a/../b c?%#", "größe\t\n\u{1b}[2J"] {
        host.stdout(&["put", "--", "notes", key, r#""\u009b""#]);
        assert_eq!(host.stdout(&["get", "--", "notes", key]), "\"\\u009b\"\n", "{key}");
    }
    let expected =
        ["-x", ".", "..", "a/../b c?%#", r"größe\t\n\u{1b}[2J"].map(|key| format!("{key}\t\"\\u009b\"\n"));
    assert_eq!(host.stdout(&["list", "notes"]), expected.concat());

    let writes: Json =
        (0..1001).map(|number| json!({ "key": format!("n/{number:04}"), "put": number })).collect();
    ApiClient::at(host.url.clone()).post("/data/notes/entries", json!({ "writes": writes })).await;
    let listed = host.stdout(&["list", "notes", "--prefix", "n/"]);
    assert_eq!((listed.lines().count(), listed.lines().last()), (1001, Some("n/1000\t1000")));
    assert_eq!(host.run(&["list", "notes", "--json"]).json().as_array().map(Vec::len), Some(1006));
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
