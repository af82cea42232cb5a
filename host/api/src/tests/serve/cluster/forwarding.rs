//! A member that breaks the `place` of a workflow forwards its runs to one that does not.

use kailash_core::RunId;
use kailash_host_base::keys::Scopes;
use kailash_test_support::{free_address, http_client::ApiClient, wait::Wait};
use reqwest::Method;
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::testing::{TestServer, listen, start_three_with, wait_until};

fn api(member: &TestServer) -> ApiClient {
    ApiClient::at(member.url(""))
}

/// Returns a workflow that doubles `x` under `rules`.
fn doubling(name: &str, rules: &Json) -> Json {
    json!({
        "format": "2.0", "name": name, "place": {"*": rules},
        "inputs": {"x": {"type": "number", "to": "double.x"}}, "outputs": {"doubled": "double.result"},
        "nodes": {"double": {"type": "Expression", "config": {"expression": "x * 2"}}},
    })
}

/// Returns a request for a run that waits for a signal on `host`.
fn waiting_on(host: &str) -> Json {
    let nodes = json!({"wait": {"type": "SignalWait", "config": {"signal_name": "go"}}});
    json!({"workflow": {"format": "2.0", "name": "wait", "place": {"*": {"hosts": host}}, "nodes": nodes}})
}

/// Returns the positions of the members that have the run of `response`.
fn owners(members: &[TestServer], response: &Json) -> Vec<usize> {
    let run: RunId = response["run_id"].as_str().unwrap_or_else(|| panic!("{response}")).parse().unwrap();
    (0..members.len()).filter(|member| members[*member].host.runs.summary(run).is_ok()).collect()
}

/// Starts three members, and waits until the first can forward to the others.
async fn start(data: &TempDir, settings: &[&str]) -> Vec<TestServer> {
    let members = start_three_with(data, &[&["placement.report_cpu=false"], settings].concat()).await;
    for host in ["edge-2", "edge-3"] {
        let request = json!({"workflow": doubling("probe", &json!({"hosts": host})), "inputs": {"x": 1}});
        let is_served =
            async || api(&members[0]).send(Method::POST, "/execute", Some(request.clone())).await.0 == 200;
        Wait::new("the first member knows the others").until(is_served).await;
    }
    members
}

async fn execute_once(member: &TestServer, key: &str) -> Json {
    let request = member.request(Method::POST, "/workflows/either/execute").header("idempotency-key", key);
    request.json(&json!({"inputs": {"x": 4}})).send().await.unwrap().json().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn run_goes_to_a_member_that_satisfies_its_rules() {
    let data = TempDir::new().unwrap();
    let members = start(&data, &[]).await;
    let entry = api(&members[0]);

    // Only the first member has registered these workflows.
    entry
        .post("/workflows", doubling("best", &json!({"hosts": ["edge-2", "edge-3"], "prefer": "edge-3"})))
        .await;
    let response = entry.post("/workflows/best/execute", json!({"inputs": {"x": 21}})).await;
    assert_eq!(response["outputs"]["doubled"], 42, "{response}");
    assert_eq!(owners(&members, &response), [2]);

    entry.post("/workflows", doubling("nowhere", &json!({"zones": "mars"}))).await;
    let request = Some(json!({"inputs": {"x": 1}}));
    assert_eq!(
        entry.send(Method::POST, "/workflows/nowhere/execute", request).await.1["code"],
        "place.rejected"
    );

    let waiting = entry.post("/execute", waiting_on("edge-2")).await;
    let cancelled =
        entry.post(&format!("/runs/{}/cancel", waiting["run_id"].as_str().unwrap()), json!({})).await;
    assert_eq!(cancelled["status"], "cancelled", "{cancelled}");

    // A repeated request gets the first run, and no second one while the member of that run is down.
    entry.post("/workflows", doubling("either", &json!({"hosts": ["edge-2", "edge-3"]}))).await;
    let first = execute_once(&members[0], "order-7").await;
    assert_eq!(execute_once(&members[0], "order-7").await["run_id"], first["run_id"]);
    let mut changed = doubling("either", &json!({"hosts": ["edge-2", "edge-3"]}));
    changed["nodes"]["double"]["config"]["expression"] = "x + x".into();
    entry.post("/workflows", changed).await;
    assert_eq!(execute_once(&members[0], "order-7").await["run_id"], first["run_id"], "after a new version");
    let owner = owners(&members, &first)[0];
    let mut members = members;
    members.remove(owner).stop_host().await;
    assert_eq!(execute_once(&members[0], "order-7").await["code"], "place.unreachable");

    let unkeyed = entry.post("/workflows/either/execute", json!({"inputs": {"x": 4}})).await;
    assert_eq!(owners(&members, &unkeyed), [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn key_of_the_cluster_is_forwarded_with_its_limits_and_that_of_a_host_is_not() {
    let data = TempDir::new().unwrap();
    let members = start(&data, &[]).await;
    let entry = api(&members[0]);
    for name in ["shop", "other"] {
        entry.post("/workflows", doubling(name, &json!({"hosts": "edge-2"}))).await;
    }
    let restrictions = json!({"workflows": ["shop"], "hide_outputs": true});
    let key = json!({"name": "shop", "scopes": "read,execute", "restrictions": restrictions});
    let token = entry.post("/cluster/keys", key).await["token"].take();
    let shop = entry.with_key(token.as_str().unwrap());
    let request = || Some(json!({"inputs": {"x": 21}}));

    let execute = async || shop.send(Method::POST, "/workflows/shop/execute", request()).await;
    let (_, response) =
        Wait::new("the other member has the key").value(execute, |(status, _)| *status == 200).await;
    assert_eq!(owners(&members, &response), [1]);
    let (status, run) = shop.get(&format!("/runs/{}", response["run_id"].as_str().unwrap())).await;
    assert_eq!(status, 200, "{run}");
    assert!(!run.to_string().contains("doubled"), "{run}");
    assert_eq!(shop.send(Method::POST, "/workflows/other/execute", request()).await.0, 403);
    assert_eq!(shop.send(Method::POST, "/execute", Some(waiting_on("edge-2"))).await.0, 403);

    let (_, own) = members[0].host.keys.add("own", Scopes::all()).unwrap();
    let (_, refusal) = entry.with_key(&own).send(Method::POST, "/workflows/shop/execute", request()).await;
    assert_eq!(refusal["code"], "place.rejected");
    assert!(refusal["hint"].as_str().unwrap().contains("forward_host_keys"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn key_of_a_host_is_forwarded_with_the_setting() {
    let data = TempDir::new().unwrap();
    let members = start(&data, &["placement.forward_host_keys=true"]).await;
    let (_, token) = members[0].host.keys.add("own", Scopes::all()).unwrap();
    let own = api(&members[0]).with_key(&token);

    let waiting = own.post("/execute", waiting_on("edge-3")).await;

    assert_eq!(owners(&members, &waiting), [2]);
    let run = format!("/runs/{}", waiting["run_id"].as_str().unwrap());
    assert_eq!(own.post(&format!("{run}/cancel"), json!({})).await["status"], "cancelled");
    assert_eq!(
        api(&members[2]).with_key(&token).get(&run).await.0,
        401,
        "the token works only at its own host"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn run_that_its_host_may_no_longer_resume_says_why() {
    let listen = listen(&free_address());
    let in_zones = |zones| [listen.as_str(), "cluster.bootstrap_wait_ms=0", "journal.place=host", zones];
    let member = TestServer::with(&in_zones("identity.zones=['eu']")).await;
    let pause = json!({"type": "Delay", "after": "hold", "config": {"seconds": 1}});
    let nodes = json!({"hold": {"type": "Hold"}, "pause": pause});
    let workflow = json!({"format": "2.0", "name": "held", "place": {"*": {"zones": "eu"}}, "nodes": nodes});
    let started = api(&member).post("/execute", json!({"workflow": workflow, "mode": "async"})).await;
    let run = started["run_id"].as_str().unwrap();
    member.probe.wait_for_held(1).await;
    // The pause begins while the host stops, so that only the next host can end it.
    let release = async {
        wait_until(|| member.host.runs.is_draining()).await;
        member.probe.release(1);
    };
    tokio::join!(member.host.shutdown(), release);

    let member = member.restarted(&in_zones("identity.zones=['us']")).await;

    let get_status = async || member.get(&format!("/status/{run}")).await.1;
    let status = Wait::new("the reason").value(get_status, |status| status["errors"].is_array()).await;
    assert_eq!(status["status"], "suspended");
    assert_eq!(status["errors"][0]["code"], "place.rejected");
    let is_reported =
        || member.host.findings().unwrap().iter().any(|finding| finding.code == "run.unresumable");
    assert!(is_reported());

    let cancelled = api(&member).post(&format!("/runs/{run}/cancel"), json!({})).await;
    assert_eq!(cancelled["status"], "cancelled", "{cancelled}");
    assert!(!is_reported());
}
