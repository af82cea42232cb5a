//! Operator commands for security: quarantined runs, keys, the audit log and `serve --check`.

use std::os::unix::fs::PermissionsExt;

use kailash_test_support::{certificates::openssl, host::HostProcess, wait::Wait};
use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    cli::{
        serve::serve_flows,
        support::{ADD, Folder},
    },
    repository,
};

fn start_host(folder: &Folder, arguments: &[&str]) -> HostProcess {
    std::fs::create_dir_all(folder.path("flows")).unwrap();
    serve_flows(folder, arguments)
}

/// Returns the response as text, in which the tests search. Each request names its own key.
async fn send(host: &HostProcess, method: Method, path: &str, key: Option<&str>, body: &str) -> String {
    let mut request = host.request(method, path).header("content-type", "application/json");
    if let Some(key) = key {
        request = request.bearer_auth(key);
    }
    request.body(body.to_owned()).send().await.unwrap().text().await.unwrap()
}

async fn wait_for_text(host: &HostProcess, path: &str, text: &str) -> String {
    let get = async || send(host, Method::GET, path, None, "").await;
    Wait::new(&format!("{text} in {path}")).value(get, |body| body.contains(text)).await
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_that_were_running_at_two_crashes_wait_to_be_resumed_or_cancelled() {
    // A server that accepts connections and never responds keeps the runs in flight.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", silent.local_addr().unwrap());
    let folder = Folder::new();
    let start = || start_host(&folder, &["--set", "runs.slow_start_s=0"]);
    let host = start();
    let document = json!({"format": "1.0", "nodes": {"ask": {"type": "HTTPRequest", "config": {"url": url, "idempotent": true}}}});
    send(&host, Method::PUT, "/workflows/hang", None, &document.to_string()).await;
    let mut runs = Vec::new();
    for _ in 0..2 {
        let started =
            send(&host, Method::POST, "/workflows/hang/execute", None, r#"{"mode": "async"}"#).await;
        runs.push(parse(&started)["run_id"].as_str().unwrap().to_owned());
    }
    drop(host);
    let host = start();
    wait_for_text(&host, "/ready", r#""running":2"#).await;
    drop(host);

    // A further restart changes nothing.
    start().stop_blocking();
    let host = start();
    wait_for_text(&host, "/metrics", "kailash_runs_quarantined 2").await;
    for run in &runs {
        let status = parse(&wait_for_text(&host, &format!("/runs/{run}"), r#""quarantined":true"#).await);
        assert_eq!(status["status"], "suspended");
        wait_for_text(&host, "/security", &format!("kailash runs resume {run}")).await;
    }
    let command = |action: &str, run: &str| folder.kailash(&["runs", action, run, "--url", &host.url]);
    assert_eq!(command("cancel", &runs[0]).out, format!("{} cancelled\n", runs[0]));
    assert!(command("resume", &runs[0]).err.contains("is not quarantined"));
    assert_eq!(command("resume", &runs[1]).code, 0);
    wait_for_text(&host, &format!("/runs/{}", runs[1]), r#""status":"running""#).await;
    assert!(send(&host, Method::GET, "/metrics", None, "").await.contains("kailash_runs_quarantined 0"));

    drop(host);
    wait_for_text(&start(), &format!("/runs/{}", runs[1]), r#""quarantined":true"#).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_log_names_key_route_run_and_address_and_no_secret() {
    let folder = Folder::new();
    let add = |arguments: &[&str]| {
        folder.kailash(&[&["keys", "--data", "data", "--json", "add"], arguments].concat()).json()
    };
    let admin = add(&["admin", "--scopes", "manage"]);
    let shop = add(&["shop", "--workflows", "add", "--expires", "90d"]);
    let admin_token = admin["token"].as_str();
    let shop_token = shop["token"].as_str();
    let audit = |arguments: &[&str]| -> Vec<Value> {
        let printed = folder.kailash(&[&["audit", "--data", "data", "--json"], arguments].concat());
        printed.out.lines().map(parse).collect()
    };
    let host = start_host(&folder, &[]);
    send(&host, Method::POST, "/workflows?token=hunter2", admin_token, ADD).await;
    // A change is persisted before its response is sent.
    drop(host);
    let changes = audit(&["--changes"]);
    assert_eq!(
        changes.iter().map(|entry| &entry["route"]).collect::<Vec<_>>(),
        ["keys add", "keys add", "POST /workflows"]
    );
    assert_eq!(
        (&changes[2]["key"], &changes[2]["target"]),
        (&admin["id"], &json!("/workflows/add?version=1"))
    );

    let host = start_host(&folder, &[]);
    let body = r#"{"inputs": {"a": "hunter2", "b": "!"}}"#;
    let run =
        parse(&send(&host, Method::POST, "/workflows/add/execute", shop_token, body).await)["run_id"].clone();
    send(&host, Method::DELETE, "/workflows/add", shop_token, "").await;
    host.stop_blocking();
    let entries = audit(&["--key", "shop", "--since", "1h"]);
    let origin =
        json!({"key": shop["id"], "address": "127.0.0.1", "route": "POST /workflows/{name}/execute"});
    assert!(
        origin.as_object().unwrap().iter().all(|(name, value)| entries[0][name] == *value),
        "{entries:?}"
    );
    assert_eq!((entries.len(), &entries[0]["run"], &entries[1]["status"]), (2, &run, &json!(403)));
    assert_eq!(audit(&["--run", run.as_str().unwrap()]), entries[..1]);

    let host = start_host(&folder, &[]);
    let status = send(&host, Method::GET, &format!("/runs/{}", run.as_str().unwrap()), shop_token, "").await;
    assert_eq!(parse(&status)["started_by"], origin);
    let stored = folder.read("data/audit/changes.jsonl") + &folder.read("data/audit/activity.jsonl");
    for secret in
        [Some("hunter2"), admin_token, shop_token].map(|token| token.unwrap().rsplit('_').next().unwrap())
    {
        assert!(!stored.contains(secret), "{stored}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn data_is_private_in_a_folder_that_stays_open() {
    let folder = Folder::new();
    std::fs::create_dir_all(folder.path("data/compiled")).unwrap();
    std::fs::set_permissions(folder.path("data"), PermissionsExt::from_mode(0o1777)).unwrap();
    let host = start_host(&folder, &[]);
    let model = json!({"name": "patient", "key": "name", "fields": [{"name": "name", "type": "text"}]});
    let config = json!({"model": model, "operation": "create", "record": {"name": "ada"}});
    let admit =
        json!({"workflow": {"format": "1.0", "nodes": {"n": {"type": "EdgeModel", "config": config}}}});
    let response = send(&host, Method::POST, "/execute", None, &admit.to_string()).await;
    assert!(folder.path("data/models.sqlite").exists(), "{response}");
    host.stop_blocking();
    for entry in std::fs::read_dir(folder.path("data")).unwrap().flatten() {
        assert_eq!(entry.metadata().unwrap().permissions().mode() & 0o077, 0, "{entry:?}");
    }
}

#[test]
fn keys_add_warns_until_a_host_has_used_the_folder() {
    let folder = Folder::new();
    let warns = |name: &str| {
        folder.kailash(&["keys", "--data", "data", "add", name]).err.contains("no host has used")
    };
    assert!(warns("first") && warns("second"));
    start_host(&folder, &[]).stop_blocking();
    assert!(!warns("third"));
}

#[test]
fn check_lists_open_settings_separately_from_the_config() {
    let folder = Folder::new();
    let check = |settings: &[&str]| {
        let settings = settings.iter().flat_map(|setting| ["--set", setting]);
        folder.kailash(&["serve", "--check"].into_iter().chain(settings).collect::<Vec<_>>())
    };
    let default = check(&[]);
    assert!(default.err.contains("open[keys.loopback]") && !default.err.contains("warning"), "{default:?}");
    assert!(!default.out.contains("open[") && !folder.path("kailash-data").exists());

    folder.write("token", "sixteen letters!");
    let exposed = check(&[
        "http.listen=0.0.0.0:8470",
        "identity.cluster_token=file:token",
        "monitor.webhook=http://alerts.example/",
        "monitor.webhook_token=file:token",
    ]);
    for code in ["http.plain", "cluster.token_length", "webhook.plain"] {
        assert!(exposed.err.contains(&format!("warning[{code}]")), "{exposed:?}");
    }
}

#[test]
fn a_short_cluster_token_is_rejected_for_a_new_cluster_only() {
    let folder = Folder::with("token", "hunter2");
    let serve =
        ["serve", "--data", "data", "--listen", "127.0.0.1:0", "--set", "identity.cluster_token=file:token"];
    let refused = folder.kailash(&serve);
    assert!(refused.code == 2 && refused.err.contains("cluster.token_length"), "{refused:?}");
    assert!(!refused.err.contains("hunter2"));
    std::fs::create_dir_all(folder.path("data/cluster")).unwrap();
    let existing = folder.kailash(&[&serve[..], &["--check"]].concat());
    assert!(existing.code == 0 && existing.err.contains("warning[cluster.token_length]"), "{existing:?}");
}

#[test]
fn trace_level_log_has_details_only_from_kailash() {
    let document = r#"{"format": "1.0", "nodes": {"lead": {"type": "EdgeCoordination", "config": {"operation": "elect_leader"}}}}"#;
    let run = Folder::with("lead.json", document).kailash(&["-vvv", "run", "lead.json"]);
    assert_eq!(run.code, 0, "{run:?}");
    let details = run.err.lines().filter(|line| line.contains(" DEBUG ") || line.contains(" TRACE "));
    let (own, others): (Vec<&str>, Vec<&str>) = details.partition(|line| line.contains(" kailash"));
    assert!(!own.is_empty() && others.is_empty(), "{run:?}");
}

mod needs_openssl {
    use super::*;

    #[test]
    fn the_hardened_config_of_the_guide_opens_only_what_it_lists() {
        let guide = repository::read("guides/security.md");
        let config =
            guide.split("```").find_map(|block| block.strip_prefix("toml file=hardened.toml")).unwrap();
        let folder = Folder::with("host.toml", config.replace("\"/", "\""));
        for path in ["srv/kailash/in", "srv/kailash/out", "etc/kailash"] {
            std::fs::create_dir_all(folder.path(path)).unwrap();
        }
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 90 -subj /CN=host -keyout host.key -out host.pem";
        openssl(&folder.path("etc/kailash"), request);
        let check = folder.kailash(&["serve", "--check", "--config", "host.toml"]);
        let findings: Vec<&str> =
            check.err.lines().filter_map(|line| Some(line.split_once("]: ")?.0)).collect();
        assert_eq!(check.code, 0, "{check:?}");
        assert_eq!(findings, ["open[nodes.read", "open[nodes.write", "open[nodes.env", "open[nodes.hosts"]);
    }
}
