//! `kailash artifact` against a host, also through a connection that breaks.

use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::Path,
    process::Command,
};

use kailash::artifact::ArtifactHash;
use kailash_host_api::testing::{TestServer, read_response};
use reqwest::Method;
use serde_json::{Value as Json, json};
use tokio::{
    io::{AsyncReadExt, copy},
    net::{TcpListener, TcpStream},
};

/// Returns `len` bytes without a short period, so that a misplaced range changes them.
fn content(len: usize) -> Vec<u8> {
    (0..len as u64).map(|index| (index.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 56) as u8).collect()
}

/// Uploads `content`, which the host must not have yet.
async fn upload(server: &TestServer, content: &[u8]) {
    let request = server.request(Method::PUT, &format!("/artifacts/{}", ArtifactHash::of(content)));
    let (status, body) = read_response(request.body(content.to_vec()).send().await.unwrap()).await;
    assert_eq!(status, 201, "{body}");
    assert!(body["code"].is_null(), "{body}");
}

struct CommandOutput {
    status: i32,
    stdout: String,
    stderr: String,
}

impl CommandOutput {
    #[track_caller]
    fn success(self) -> String {
        assert_eq!(self.status, 0, "{}", self.stderr);
        self.stdout.trim().to_owned()
    }

    #[track_caller]
    fn assert_error(&self, status: i32, code: &str) {
        assert!(self.status == status && self.stderr.contains(code), "{}: {}", self.status, self.stderr);
    }
}

/// Runs `kailash artifact` in `folder`, with `arguments` separated by spaces.
fn artifact(folder: &Path, host: SocketAddr, arguments: &str) -> CommandOutput {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kailash"));
    command.current_dir(folder).env("KAILASH_URL", format!("http://{host}"));
    let output =
        tokio::task::block_in_place(|| command.arg("artifact").args(arguments.split(' ')).output()).unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    CommandOutput {
        status: output.status.code().unwrap(),
        stdout: text(output.stdout),
        stderr: text(output.stderr),
    }
}

fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// Starts a proxy for `host` that closes each connection after `limit` bytes in either direction.
async fn breaking_proxy(host: SocketAddr, limit: u64) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut server = TcpStream::connect(host).await.unwrap();
                let (from_client, mut to_client) = client.split();
                let (from_server, mut to_server) = server.split();
                let mut from_client = from_client.take(limit);
                let mut from_server = from_server.take(limit);
                tokio::select! {
                    _ = copy(&mut from_client, &mut to_server) => {}
                    _ = copy(&mut from_server, &mut to_client) => {}
                }
            });
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread")]
async fn signed_data_set_round_trips() {
    let work = tempfile::tempdir().unwrap();
    let work = work.path();
    let unused = SocketAddr::from(([127, 0, 0, 1], 0));
    let [public, other] =
        ["keygen a.key", "keygen b.key"].map(|command| artifact(work, unused, command).success());
    assert_eq!(fs::metadata(work.join("a.key")).unwrap().mode() & 0o777, 0o600);
    artifact(work, unused, "keygen a.key").assert_error(2, "artifact.exists");
    let keys = format!("artifacts.trusted_keys=[\"{public}\"]");
    let server = TestServer::with(&[keys.as_str(), "artifacts.require_signature=true"]).await;
    let run = |arguments: &str| artifact(work, server.address, arguments);

    let files =
        [("large", content(500_000)), ("a/one", content(9)), ("a/same", content(9)), ("empty", Vec::new())];
    fs::create_dir_all(work.join("set/a/nothing")).unwrap();
    for (path, content) in &files {
        fs::write(work.join("set").join(path), content).unwrap();
    }
    fs::set_permissions(work.join("set/a/one"), fs::Permissions::from_mode(0o700)).unwrap();
    run("put set").assert_error(2, "artifact.unsigned");
    run("put set --sign b.key").assert_error(2, "artifact.untrusted");
    let hash = run("put set --sign a.key").success();
    let again: Json = serde_json::from_str(&run("put set --sign a.key --json").success()).unwrap();
    assert_eq!(
        [&again["hash"], &again["files"], &again["bytes"]],
        [&json!(hash), &json!(4), &json!(500_018)]
    );
    assert_eq!(run("list").success().matches(&public).count(), 4, "three contents and the manifest");

    run(&format!("get {hash} copy --trust {other}")).assert_error(2, "artifact.untrusted");
    run(&format!("get {hash} copy --trust {public}")).success();
    run(&format!("get {hash} copy")).assert_error(2, "artifact.exists");
    for (path, content) in &files {
        assert!(fs::read(work.join("copy").join(path)).unwrap() == *content, "{path}");
    }
    let is_executable = |path: &str| fs::metadata(work.join(path)).unwrap().mode() & 0o100 != 0;
    assert_eq!(["copy/a/one", "copy/a/same"].map(is_executable), [true, false]);
    assert!(work.join("copy/a/nothing").is_dir());
    run(&format!("verify {hash}")).success();

    let large = ArtifactHash::of(&files[0].1);
    fs::write(server.host.config.host.data.join(format!("artifacts/content/{large}")), vec![0; 500_000])
        .unwrap();
    run(&format!("verify {hash}")).assert_error(1, "artifact.checksum");
    run(&format!("get {large} damaged")).assert_error(1, "artifact.checksum");
    assert_eq!(names(work), ["a.key", "b.key", "copy", "set"]);
    run("put set --sign a.key").success();
    run(&format!("verify {hash}")).success();

    run(&format!("rm {hash} --with-files")).success();
    let listed: Json = serde_json::from_str(&run("list --json").success()).unwrap();
    assert_eq!(listed, json!({ "artifacts": [], "uploads": [] }));
    run(&format!("verify {hash}")).assert_error(2, "artifact.missing");
}

#[tokio::test(flavor = "multi_thread")]
async fn transfers_resume_when_no_connection_carries_the_whole_file() {
    let server = TestServer::new().await;
    let work = tempfile::tempdir().unwrap();
    let content = content(1_000_000);
    let work = work.path();
    let proxy = breaking_proxy(server.address, 300_000).await;
    fs::write(work.join("model"), &content).unwrap();
    let hash = artifact(work, proxy, "put model").success();
    assert_eq!(hash, ArtifactHash::of(&content).to_string());

    artifact(work, proxy, &format!("get {hash} copy --retry-for 0")).assert_error(1, "host.gone");
    assert_eq!(names(work), [".copy.kailash-download", "model"]);
    let resumed = artifact(work, proxy, &format!("get {hash} copy"));
    assert!(resumed.stderr.starts_with("resuming at "), "{}", resumed.stderr);
    resumed.success();
    assert!(fs::read(work.join("copy")).unwrap() == content);
    assert_eq!(names(work), ["copy", "model"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn hostile_manifest_writes_nothing() {
    let server = TestServer::new().await;
    let root = tempfile::tempdir().unwrap();
    let work = root.path().join("work");
    fs::create_dir(&work).unwrap();
    upload(&server, b"payload").await;
    let mut hash = ArtifactHash::of(b"");
    let absolute = root.path().join("escaped").display().to_string();
    for path in ["../../../escaped", absolute.as_str(), "\u{1b}[2J/x"] {
        let file = json!({ "path": path, "hash": ArtifactHash::of(b"payload"), "len": 7 });
        let manifest = format!(r#"{{"kailash_dataset":"1.0","folders":[],"files":[{file}]}}"#);
        upload(&server, manifest.as_bytes()).await;
        hash = ArtifactHash::of(manifest.as_bytes());
        let refused = artifact(&work, server.address, &format!("get {hash} copy"));
        refused.assert_error(1, "artifact.manifest");
        assert!(!refused.stderr.contains('\u{1b}'), "{:?}", refused.stderr);
        assert!(names(root.path()) == ["work"] && names(&work).is_empty(), "{path:?}");
    }
    artifact(&work, server.address, &format!("get {hash} manifest --raw")).success();
    assert_eq!(ArtifactHash::of(&fs::read(work.join("manifest")).unwrap()), hash);
}
