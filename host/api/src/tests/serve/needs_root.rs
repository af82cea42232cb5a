//! What another user of the machine gets from a host on loopback. Only root can start `curl` as that user.

use std::{os::unix::process::CommandExt, process::Command};

use kailash_host_base::keys::Scopes;

use crate::testing::TestServer;

fn other_user() -> uzers::User {
    uzers::get_user_by_name("nobody").unwrap()
}

/// Returns the setting that trusts the group of the other user.
fn trusted_group() -> String {
    let group = uzers::get_group_by_gid(other_user().primary_group_id()).unwrap();
    format!("http.trusted_groups=['{}']", group.name().display())
}

/// Returns the status and the body of the response that the other user gets.
fn get_as_other_user(server: &TestServer, path: &str, options: &[&str]) -> (u16, String) {
    let user = other_user();
    let mut curl = Command::new("curl");
    curl.uid(user.uid()).gid(user.primary_group_id()).current_dir("/").env_clear();
    curl.args(["--silent", "--write-out", "\n%{http_code}"]).args(options).arg(server.url(path));

    let output = String::from_utf8(curl.output().unwrap().stdout).unwrap();
    let (body, status) = output.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), body.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn other_user_is_refused_with_the_way_to_a_key() {
    let server = TestServer::with(&["http.trusted_groups=['root', 'no-such-group']"]).await;
    assert_eq!(server.get("/runs").await.0, 200);

    let (status, body) = get_as_other_user(&server, "/runs", &[]);
    assert_eq!(status, 401, "{body}");
    assert!(body.contains("its own user"), "{body}");
    assert!(body.contains("kailash keys add"), "{body}");

    let (_, key) = server.host.keys.add("guest", Scopes::all()).unwrap();
    assert_eq!(get_as_other_user(&server, "/runs", &["--oauth2-bearer", &key]).0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_user_may_probe_the_host() {
    let server = TestServer::new().await;
    for path in ["/health", "/ready"] {
        assert_eq!(get_as_other_user(&server, path, &[]).0, 200, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn member_of_a_trusted_group_is_served_until_the_first_key() {
    let server = TestServer::with(&[&trusted_group()]).await;
    assert_eq!(get_as_other_user(&server, "/runs", &[]).0, 200);

    server.host.keys.add("first", Scopes::all()).unwrap();
    assert_eq!(get_as_other_user(&server, "/runs", &[]).0, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn trusted_loopback_serves_every_user() {
    let server = TestServer::with(&["http.trust_loopback=true"]).await;
    assert_eq!(get_as_other_user(&server, "/runs", &[]).0, 200);
}
