//! Startup of a host with damaged files. It reports what it skips, keeps its API closed, and drops no Raft state
//! silently.

use std::{fs, net::TcpListener, os::unix::fs::symlink, path::Path, process::Command};

use Damage::{Directory, Empty, Garbage, Truncated, Unreadable, Zeros};
use futures_util::future::join_all;
use kailash_test_support::{
    host::{HostProcess, SERVE},
    http_client::ApiClient,
    wait::eventually,
};
use reqwest::Method;
use serde_json::{Value, json};

use crate::cli::support::Folder;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Empty,
    Truncated,
    Zeros,
    Garbage,
    /// A symlink to itself, because permissions would not stop root.
    Unreadable,
    Directory,
}

const ALL: &[Damage] = &[Empty, Truncated, Zeros, Garbage, Unreadable, Directory];
/// A truncated id is still valid, and a truncated log looks like a write that a power loss interrupted.
const EXCEPT_TRUNCATED: &[Damage] = &[Empty, Zeros, Garbage, Unreadable, Directory];
/// For files whose content the start does not depend on.
const NOT_A_FILE: &[Damage] = &[Unreadable, Directory];

/// Each file, the kinds of damage that `GET /security` reports for it, and whether `serve --check` reads it.
const REPORTED: [(&str, &[Damage], bool); 18] = [
    ("documents/broken.json", ALL, true),
    ("prices.toml", ALL, true),
    ("webhook.pem", ALL, true),
    ("webhook.token", NOT_A_FILE, false),
    ("data/host-id", EXCEPT_TRUNCATED, true),
    ("data/workflows/good/1.json", ALL, true),
    ("data/flows/ticking/flow.json", ALL, true),
    ("data/warming/warming", ALL, false),
    ("data/warming/policy", ALL, false),
    ("data/resources/analyzer", ALL, false),
    ("data/resources/scaler", ALL, false),
    ("data/resources/costs", ALL, false),
    ("data/monitor/lock", NOT_A_FILE, false),
    ("data/monitor/0", EXCEPT_TRUNCATED, false),
    ("data/journal/log/lock", NOT_A_FILE, false),
    ("data/journal/log/0", EXCEPT_TRUNCATED, false),
    ("data/audit/changes.jsonl", NOT_A_FILE, false),
    ("data/audit/activity.jsonl", NOT_A_FILE, false),
];

/// Files that stay intact when all others are damaged: they have their own tests, or they refer to further files.
const INTACT: [&str; 9] = [
    "host.toml",
    "documents/good.json",
    "data/keys.json",
    "data/key-restrictions.json",
    "data/cluster/member",
    "data/cluster/vote",
    "data/cluster/0",
    "data/workflows/linked/",
    "data/flows/linked/flow.json",
];

const CONFIG: &str = r#"
workflows.folder = "documents"
resources.prices = "prices.toml"
cluster.listen = "127.0.0.1:0"
schedules.nightly = { workflow = "broken", cron = "0 3 29 2 *" }
"#;

impl Damage {
    fn apply(self, path: &Path) {
        let content = fs::read(path).unwrap();
        let length = content.len().max(64);
        fs::remove_file(path).unwrap();
        match self {
            Empty => fs::write(path, ""),
            Truncated => fs::write(path, &content[..content.len() / 2]),
            Zeros => fs::write(path, vec![0; length]),
            Garbage => {
                fs::write(path, (0..length).map(|index| (index * 167 + 251) as u8).collect::<Vec<_>>())
            }
            Unreadable => symlink(path.file_name().unwrap(), path),
            Directory => fs::create_dir(path),
        }
        .unwrap();
    }
}

/// The folder of a host that has run, with every kind of file.
struct UsedFolder {
    folder: Folder,
    key: String,
    restricted_key: String,
}

fn one_node(name: &str, kind: &str, config: &Value) -> Value {
    json!({"format": "1.0", "name": name, "nodes": {"a": {"type": kind, "config": config}}})
}

impl UsedFolder {
    async fn new() -> Self {
        let folder = Folder::with("host.toml", CONFIG);
        fs::create_dir(folder.path("documents")).unwrap();
        for name in ["good", "broken"] {
            let document = one_node(name, "Expression", &json!({"expression": "1 + 1"}));
            folder.write(&format!("documents/{name}.json"), document.to_string());
        }
        folder.write("prices.toml", "version = 'v1'\ndate = '2026-01-01'\nsource = 'a test'\nprices = []");
        let add = |extra_args: &[&str]| {
            folder.kailash(&[&["keys", "--data", "data", "add"], extra_args].concat()).out.trim().to_owned()
        };
        let key = add(&["admin", "--scopes", "read,execute,manage"]);
        let restricted_key = add(&["guest", "--hide-outputs"]);
        let site = Self { folder, key, restricted_key };

        let mut host = site.start(&[]);
        let api = host.api().await.with_key(&site.key);
        let large = one_node(
            "large",
            "Expression",
            &json!({"expression": "item|length", "item": "x".repeat(300_000)}),
        );
        api.post("/execute", json!({"workflow": large})).await;
        for name in ["ticking", "linked"] {
            let flow = json!({"format": "1.0", "name": name, "nodes": {
                "tick": {"type": "Timer", "config": {"every": 3600}},
                "log": {"type": "JSONLinesLog", "config": {"folder": "ticks"}}},
                "connections": [{"from": "tick.ticks", "to": "log.data", "stream": "durable"}]});
            api.post("/workflows", flow).await;
            assert_eq!(api.send(Method::PUT, &format!("/flows/{name}"), Some(json!({}))).await.0, 200);
        }
        assert_eq!(api.get("/ready").await.1["unusable_files"], Value::Null, "{}", host.log());
        host.stop().await;
        assert_eq!(
            site.folder.kailash(&[&SERVE[..], &["--config", "host.toml", "--check"]].concat()).code,
            0
        );
        site
    }

    fn copy(&self) -> Self {
        let folder = Folder::new();
        let copied = Command::new("cp").arg("-a").args([self.folder.path("."), folder.path(".")]).status();
        assert!(copied.unwrap().success());
        Self { folder, key: self.key.clone(), restricted_key: self.restricted_key.clone() }
    }

    /// The relative paths of all files.
    fn files(&self) -> Vec<String> {
        let root = self.folder.path("");
        let files =
            walkdir::WalkDir::new(&root).into_iter().flatten().filter(|entry| entry.file_type().is_file());
        files.map(|file| file.path().strip_prefix(&root).unwrap().display().to_string()).collect()
    }

    fn start(&self, extra_args: &[&str]) -> HostProcess {
        HostProcess::spawn(
            &self.folder,
            &self.folder.command(&[&SERVE[..], &["--config", "host.toml"], extra_args].concat()),
        )
    }
}

async fn findings(api: &ApiClient) -> String {
    let (status, findings) = api.get("/security").await;
    assert_eq!(status, 200, "{findings}");
    findings.to_string()
}

async fn damage_all_files(site: UsedFolder, damage: Damage) {
    site.folder.write("webhook.pem", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
    site.folder.write("webhook.token", "token");
    fs::create_dir_all(site.folder.path("data/resumed")).unwrap();
    site.folder.write(&format!("data/resumed/{}", kailash::RunId::generate()), "1");
    for file in site.files().iter().filter(|file| !INTACT.iter().any(|intact| file.starts_with(intact))) {
        damage.apply(&site.folder.path(file));
    }
    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    let webhook = format!("monitor.webhook=https://{}/", receiver.local_addr().unwrap());
    let webhook = ["--set", &webhook, "--set", "monitor.webhook_ca_file=webhook.pem"];
    let expected = || REPORTED.iter().filter(|(_, damages, _)| damages.contains(&damage));

    let mut check = site.start(&[&webhook[..], &["--check"]].concat());
    assert_eq!(check.exit_code().await, Some(2), "{damage:?}");
    for (file, ..) in expected().filter(|(.., is_checked)| *is_checked) {
        assert!(check.log().contains(file), "{damage:?} {file}: {}", check.log());
    }

    let mut host =
        site.start(&[&webhook[..], &["--set", "monitor.webhook_token=file:webhook.token"]].concat());
    let anonymous = host.api().await;
    assert_eq!(anonymous.get("/runs").await.0, 401, "{damage:?}");
    let api = anonymous.with_key(&site.key);
    assert_eq!(api.post("/workflows/good/execute", json!({})).await["outputs"]["a"]["result"], 2);
    let findings = findings(&api).await;
    for (file, ..) in expected() {
        assert!(findings.contains(file) && host.log().contains(file), "{damage:?} {file}: {findings}");
    }
    assert!(findings.contains("schedule `nightly` starts no runs"), "{damage:?}: {findings}");
    let (status, ready) = api.get("/ready").await;
    let count = findings.matches("file.unusable").count();
    assert_eq!((status, &ready["unusable_files"]), (200, &json!(count)));
    assert!(
        api.get("/metrics")
            .await
            .1
            .as_str()
            .unwrap()
            .contains(&format!("\nkailash_unusable_files {count}\n"))
    );
    // The member still has its cluster, although the host has another id.
    let put = async || {
        (api.send(Method::PUT, "/cluster/map/a", Some(json!({"value": 1}))).await.0 == 200).then_some(())
    };
    eventually("a write to the cluster", put).await;
    assert!(!host.stop().await.contains("panicked"));
}

#[tokio::test]
async fn a_host_starts_without_its_damaged_files_and_reports_each() {
    let site = UsedFolder::new().await;
    join_all(ALL.iter().map(|damage| damage_all_files(site.copy(), *damage))).await;
}

#[tokio::test]
async fn damaged_key_files_never_open_the_api_and_are_reloaded_once_repaired() {
    let site = &UsedFolder::new().await;
    let cases = ["data/keys.json", "data/key-restrictions.json"]
        .map(|file| ALL.iter().map(move |damage| (file, *damage)));
    join_all(cases.into_iter().flatten().map(|(file, damage)| async move {
        let copy = site.copy();
        let case = format!("{file} {damage:?}");
        let path = copy.folder.path(file);
        damage.apply(&path);
        assert_eq!(copy.start(&["--check"]).exit_code().await, Some(2), "{case}");
        let mut host = copy.start(&[]);
        let anonymous = host.api().await;
        let admin = anonymous.with_key(&site.key);
        let guest = anonymous.with_key(&site.restricted_key);
        let responses = [anonymous.get("/runs").await, guest.get("/runs").await, admin.get("/runs").await];
        let expected = if file == "data/keys.json" { [401, 503, 503] } else { [401, 401, 200] };
        assert_eq!(responses.each_ref().map(|(status, _)| *status), expected, "{case}");
        assert!(!format!("{responses:?}").contains(file), "{case}: {responses:?}");
        assert_eq!(anonymous.get("/ready").await.1["unusable_files"], 1, "{case}");
        assert!(host.log().contains(file), "{case}");

        fs::rename(&path, copy.folder.path("damaged")).unwrap();
        fs::copy(site.folder.path(file), &path).unwrap();
        eventually(&case, async || (guest.get("/runs").await.0 == 200).then_some(())).await;
        assert_eq!(anonymous.get("/ready").await.1["unusable_files"], Value::Null, "{case}");
    }))
    .await;
}

#[tokio::test]
async fn damaged_raft_state_stops_the_start_or_is_reported() {
    let site = &UsedFolder::new().await;
    let files = site.files();
    for (prefix, damages) in
        [("data/cluster/member", ALL), ("data/cluster/vote", ALL), ("data/cluster/0", EXCEPT_TRUNCATED)]
    {
        let file = files.iter().find(|file| file.starts_with(prefix)).unwrap();
        join_all(damages.iter().map(|damage| async move {
            let copy = site.copy();
            damage.apply(&copy.folder.path(file));
            let mut host = copy.start(&[]);
            if host.starts_serving().await {
                assert!(
                    findings(&host.api().await.with_key(&site.key)).await.contains(file),
                    "{file} {damage:?}"
                );
            } else {
                assert_eq!(host.exit_code().await, Some(2), "{file} {damage:?}: {}", host.log());
            }
        }))
        .await;
    }
}

#[tokio::test]
async fn files_where_folders_are_expected_are_renamed() {
    let folder = Folder::new();
    fs::create_dir(folder.path("data")).unwrap();
    let names = ["audit", "flows", "journal", "monitor", "resources", "resumed", "warming", "workflows"];
    names.iter().for_each(|name| folder.write(&format!("data/{name}"), name));
    let mut host =
        HostProcess::spawn(&folder, &folder.command(&[&SERVE[..], &["--workflows", "unmounted"]].concat()));
    let api = host.api().await;
    api.post("/workflows", one_node("new", "Expression", &json!({"expression": "1"}))).await;
    api.post("/workflows/new/execute", json!({})).await;
    assert_eq!(api.get("/ready").await.1["unusable_files"], names.len() + 1, "{}", host.log());
    assert_eq!(names.map(|name| folder.read(&format!("data/{name}.damaged"))), names);
}

#[tokio::test]
async fn corrupt_journal_is_salvaged_unless_the_config_forbids_it() {
    let folder = Folder::new();
    let start = |extra_args: &[&str]| {
        HostProcess::spawn(&folder, &folder.command(&[&SERVE[..], extra_args].concat()))
    };
    let waiting = json!({"workflow": one_node("waiting", "SignalWait", &json!({"signal_name": "go"}))});
    let mut host = start(&[]);
    let api = host.api().await;
    let mut runs = Vec::new();
    for _ in 0..2 {
        runs.push(api.post("/execute", waiting.clone()).await["run_id"].as_str().unwrap().to_owned());
    }
    host.stop().await;
    let segment = "00000000000000000000.log";
    let mut bytes = fs::read(folder.path(&format!("data/journal/log/{segment}"))).unwrap();
    bytes[100] ^= 1;
    folder.write(&format!("data/journal/log/{segment}"), &bytes);

    let mut refused = start(&["--set", "journal.salvage=false"]);
    assert!(
        refused.exit_code().await == Some(2) && refused.log().contains("log.damaged"),
        "{}",
        refused.log()
    );
    let mut host = start(&[]);
    let api = host.api().await;
    assert!(findings(&api).await.contains("at least 1 are lost"), "{}", host.log());
    assert_eq!(fs::read(folder.path(&format!("data/journal/log.damaged/{segment}"))).unwrap(), bytes);
    assert_eq!(api.get(&format!("/status/{}", runs[0])).await.0, 404);
    host.stop().await;

    // As after a crash between renaming the original and renaming the copy.
    fs::rename(folder.path("data/journal/log"), folder.path("data/journal/log.salvaged")).unwrap();
    let mut host = start(&[]);
    let api = host.api().await;
    api.post(&format!("/runs/{}/signal", runs[1]), json!({"name": "go"})).await;
    let status =
        async || (api.get(&format!("/status/{}", runs[1])).await.1["status"] == "completed").then_some(());
    eventually("the end of the intact run", status).await;
}
