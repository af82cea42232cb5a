//! The cluster API over HTTP: entries, leases, watches and members.

use futures_util::StreamExt;
use kailash_test_support::http_client;
use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, start_three};

impl TestServer {
    /// Sends a request to a path under `/cluster`. Returns the status and the body.
    pub(super) async fn cluster_send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Json>,
    ) -> (StatusCode, Json) {
        let request = self.request(method, &format!("/cluster{path}"));
        let request = body.into_iter().fold(request, |request, body| request.json(body));
        let response = request.send().await.unwrap();
        let status = response.status();
        (status, response.json().await.unwrap_or_default())
    }

    pub(super) async fn cluster_get(&self, path: &str) -> (StatusCode, Json) {
        self.cluster_send(Method::GET, path, None).await
    }

    pub(super) async fn cluster_put(&self, path: &str, body: Json) -> (StatusCode, Json) {
        self.cluster_send(Method::PUT, path, Some(&body)).await
    }

    /// Reads the events of a stream until `is_complete` accepts them.
    async fn events(
        &self,
        path: &str,
        last: Option<&str>,
        is_complete: impl Fn(&[(String, Json)]) -> bool,
    ) -> Vec<(String, Json)> {
        let request = self.request(Method::GET, &format!("/cluster{path}"));
        let request = last.into_iter().fold(request, |request, last| request.header("Last-Event-ID", last));
        let mut stream = request.send().await.unwrap().error_for_status().unwrap().bytes_stream();
        let mut text = String::new();
        let mut events = Vec::new();
        while !is_complete(&events) {
            text += std::str::from_utf8(&stream.next().await.unwrap().unwrap()).unwrap();
            while let Some((event, rest)) = text.split_once("\n\n") {
                let field = |name: &str| event.lines().find_map(|line| line.strip_prefix(name));
                if let Some(data) = field("data: ").filter(|_| !is_complete(&events)) {
                    let id = field("id: ").unwrap_or_default().to_owned();
                    events.push((id, serde_json::from_str(data).unwrap()));
                }
                text = rest.to_owned();
            }
        }
        events
    }
}

fn problem(response: &(StatusCode, Json)) -> (u16, String) {
    (response.0.as_u16(), response.1["code"].as_str().unwrap_or_default().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_have_versions_and_are_the_same_on_every_host() {
    let data = tempfile::tempdir().unwrap();
    let members = start_three(&data).await;
    let (status, body) =
        members[0].cluster_put("/map/doors%2Fa", json!({"value": {"open": true}, "if_version": 0})).await;
    assert_eq!((status, &body["version"]), (StatusCode::OK, &json!(1)), "{body}");
    for member in &members {
        let (_, body) = member.cluster_get("/map/doors%2Fa").await;
        assert_eq!((&body["value"], &body["stale"]), (&json!({"open": true}), &json!(false)), "{body}");
    }
    let conflict = members[1].cluster_put("/map/doors%2Fa", json!({"value": 1, "if_version": 0})).await;
    assert_eq!(problem(&conflict), (409, "map.version".into()));
    let (_, body) = members[2].cluster_put("/map/doors%2Fa", json!({"value": null, "if_version": 1})).await;
    assert_eq!(body["version"], 2, "{body}");
    let (_, body) = members[2].cluster_put("/map/doors%2Fb", json!({"value": 1, "ttl_s": 0.05})).await;
    assert_eq!(body["version"], 1, "{body}");
    let started = std::time::Instant::now();
    while members[0].cluster_get("/map/doors%2Fb").await.0 == StatusCode::OK {
        assert!(started.elapsed().as_secs() < 10, "the entry expires");
    }
    let (_, body) = members[1].cluster_get("/map?prefix=doors/&limit=1&stale_ok=true").await;
    assert_eq!((&body["entries"][0]["key"], &body["next"]), (&json!("doors/a"), &json!("doors/a")), "{body}");
    let (_, body) = members[1].cluster_send(Method::DELETE, "/map/doors%2Fa?if_version=2", None).await;
    assert_eq!(body["existed"], true, "{body}");
    assert_eq!(problem(&members[1].cluster_get("/map/doors%2Fa").await), (404, "map.key".into()));
    let reserved = members[0].cluster_put("/map/state%2Fx%2Fy", json!({"value": 1})).await;
    assert_eq!(problem(&reserved), (422, "cluster.reserved".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_has_one_holder_and_its_token_fences_entries() {
    let data = tempfile::tempdir().unwrap();
    let members = start_three(&data).await;
    let lease_request = |holder: &str| json!({"holder": holder, "ttl_s": 30});
    let (_, first) = members[0].cluster_send(Method::POST, "/leases/press", Some(&lease_request("a"))).await;
    let token = first["token"].as_u64().unwrap();
    let second = members[1].cluster_send(Method::POST, "/leases/press", Some(&lease_request("b"))).await;
    assert_eq!(problem(&second), (409, "lease.held".into()));
    let fenced = |token: u64| json!({"value": 1, "fence": {"lease": "press", "token": token}});
    assert_eq!(members[2].cluster_put("/map/k", fenced(token)).await.0, StatusCode::OK);
    let (status, _) = members[1].cluster_put("/leases/press", json!({"token": token, "ttl_s": 30})).await;
    assert_eq!(status, StatusCode::OK);
    let (_, body) = members[1].cluster_get("/leases/press").await;
    assert_eq!((&body["holder"], &body["token"]), (&json!("a"), &json!(token)), "{body}");
    let (_, body) =
        members[1].cluster_send(Method::DELETE, &format!("/leases/press?token={token}"), None).await;
    assert_eq!(body["released"], true, "{body}");
    assert_eq!(problem(&members[2].cluster_put("/map/k", fenced(token)).await), (409, "lease.lost".into()));
    let (_, body) = members[1].cluster_send(Method::POST, "/leases/press", Some(&lease_request("b"))).await;
    assert!(body["token"].as_u64().unwrap() > token, "{body}");
    let late = members[0].cluster_put("/leases/press", json!({"token": token, "ttl_s": 30})).await;
    assert_eq!(problem(&late), (409, "lease.lost".into()));
    let (_, body) = members[0].cluster_get("/leases?prefix=pr").await;
    assert_eq!(body["leases"][0]["holder"], "b", "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_delivers_changes_in_order_and_resumes_at_another_host() {
    let data = tempfile::tempdir().unwrap();
    let members = start_three(&data).await;
    let (_, body) = members[0].cluster_put("/map/w%2F0", json!({"value": 0})).await;
    let from = body["index"].as_u64().unwrap();
    for n in 1..6 {
        members[n % 3].cluster_put("/map/w%2Fk", json!({"value": n})).await;
        members[n % 3].cluster_put("/map/other", json!({"value": n})).await;
    }
    let values = |events: &[(String, Json)]| -> Vec<Json> {
        events.iter().map(|(_, event)| event["data"]["value"].clone()).collect()
    };
    let path = format!("/watch?from={from}&prefix=w/");
    let first = members[1].events(&path, None, |events| events.len() == 4).await;
    assert_eq!(values(&first), [0, 1, 2, 3].map(Json::from));
    let rest = members[2].events(&path, Some(&first[3].0), |events| events.len() == 2).await;
    assert_eq!(values(&rest), [4, 5].map(Json::from));
    let refused = http_client::new().get(members[0].url("/cluster/watch")).header("Last-Event-ID", "x");
    assert_eq!(refused.send().await.unwrap().status(), StatusCode::UNPROCESSABLE_ENTITY);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_reports_its_status_and_removes_members() {
    let data = tempfile::tempdir().unwrap();
    let mut members = start_three(&data).await;
    let is_converged = |body: &Json| {
        let members = body["members"].as_array().unwrap();
        body["quorum"] == true && members.len() == 3 && members.iter().all(|member| member["lag"] == 0)
    };
    let body = members[2].wait_for_cluster(is_converged).await;
    let hosts: std::collections::BTreeSet<&str> =
        body["members"].as_array().unwrap().iter().map(|member| member["host"].as_str().unwrap()).collect();
    assert_eq!(hosts, ["edge-1", "edge-2", "edge-3"].into());
    let leader = body["leader"].clone();
    let (status, body) = members[1].cluster_send(Method::POST, "/step-down", None).await;
    assert_eq!(status, StatusCode::OK, "{body}");
    let body = members[0].wait_for_cluster(|body| body["quorum"] == true && body["leader"] != leader).await;
    assert_eq!(body["term"], 2, "{body}");
    let metrics = http_client::new().get(members[0].url("/metrics")).send().await.unwrap();
    let metrics = metrics.text().await.unwrap();
    for line in ["kailash_cluster_term 2", "kailash_cluster_quorum 1", "kailash_cluster_voters 3"] {
        assert!(metrics.contains(line), "{line} is missing in\n{metrics}");
    }
    assert!(metrics.contains("kailash_cluster_sync_duration_seconds_count"), "{metrics}");
    assert_eq!(
        problem(&members[0].cluster_send(Method::DELETE, "/members/edge-9", None).await),
        (404, "cluster.member".into())
    );
    let (status, body) = members[0].cluster_send(Method::DELETE, "/members/edge-3", None).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{body}");
    members[1].wait_for_cluster(|body| body["members"].as_array().unwrap().len() == 2).await;
    let removed = members.remove(2);
    removed.stop_host().await;
    assert_eq!(members[1].cluster_put("/map/after", json!({"value": 1})).await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn event_stream_reports_the_loss_of_quorum() {
    let data = tempfile::tempdir().unwrap();
    let mut members = start_three(&data).await;
    members[0].wait_for_cluster(|body| body["quorum"] == true).await;
    let others = members.split_off(1);
    let is_lost = |(_, event): &(String, Json)| event["type"] == "quorum.lost";
    let watched = members[0].events("/events", None, |events| events.iter().any(is_lost));
    let stopped = async {
        for member in others {
            member.stop_host().await;
        }
    };
    tokio::join!(watched, stopped);
    members[0].wait_for_cluster(|body| body["quorum"] == false).await;
    let refused = members[0].cluster_put("/map/k", json!({"value": 1})).await;
    assert_eq!(problem(&refused), (503, "coordinate.no_quorum".into()));
}
