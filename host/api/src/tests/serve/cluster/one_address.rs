//! Members that share one config, and a client that does not know which of them answers.

use std::time::Duration;

use kailash_host_base::keys::Scopes;
use kailash_test_support::{free_address, http_client::ApiClient, wait::Wait};
use reqwest::Method;
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::testing::{TestServer, listen};

/// Three founders with the same settings.
struct Founders {
    data: TempDir,
    addresses: [String; 3],
}

impl Founders {
    fn new() -> Self {
        Self { data: TempDir::new().unwrap(), addresses: [(); 3].map(|()| free_address()) }
    }

    async fn start(&self, index: usize) -> TestServer {
        let founders = format!("cluster.founders={}", json!(self.addresses));
        let settings = [listen(&self.addresses[index]), founders, "cluster.stop_wait_s=600".to_owned()];
        TestServer::member(&self.data, &format!("edge-{index}"), &settings).await
    }

    async fn start_all(&self) -> [TestServer; 3] {
        let members = [self.start(0).await, self.start(1).await, self.start(2).await];
        wait_until_joined(&members).await;
        members
    }
}

fn api(member: &TestServer) -> ApiClient {
    ApiClient::at(member.url(""))
}

async fn wait_until_joined(members: &[TestServer]) {
    for member in members {
        let has_joined = async || {
            let (status, body) = api(member).get("/ready").await;
            status == 200 && body["quorum"] == true
        };
        Wait::new("the member has joined").until(has_joined).await;
    }
}

async fn cluster_of(member: &TestServer) -> Json {
    api(member).get("/cluster").await.1["cluster"].take()
}

/// Asserts for ten heartbeats that `member` founds no cluster.
async fn assert_waits(member: &TestServer) {
    tokio::time::sleep(Duration::from_secs(1)).await;
    let (status, body) = api(member).get("/ready").await;
    assert_eq!((status, &body["status"]), (503, &json!("joining")));
    assert_eq!(cluster_of(member).await, Json::Null);
}

#[tokio::test(flavor = "multi_thread")]
async fn founders_form_one_cluster_and_a_lost_disk_founds_no_second() {
    let founders = Founders::new();
    let third = founders.start(2).await;
    let first = founders.start(0).await;
    assert_waits(&first).await;
    let members = [first, founders.start(1).await, third];
    wait_until_joined(&members).await;
    let cluster = cluster_of(&members[0]).await;
    for member in members {
        assert_eq!(cluster_of(&member).await, cluster);
        member.stop_host().await;
    }

    std::fs::remove_dir_all(founders.data.path().join("edge-0")).unwrap();
    let first = founders.start(0).await;
    assert_waits(&first).await;
    let members = [first, founders.start(1).await, founders.start(2).await];
    wait_until_joined(&members).await;
    let (_, status) = api(&members[0]).get("/cluster").await;
    assert_eq!((&status["cluster"], status["members"].as_array().unwrap().len()), (&cluster, 3));
}

async fn add_key(client: &ApiClient, request: Json) -> String {
    client.post("/cluster/keys", request).await["token"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn key_of_the_cluster_works_and_is_revoked_on_every_member() {
    let founders = Founders::new();
    let [first, second, third] = founders.start_all().await;
    let admin = add_key(&api(&first), json!({"name": "admin", "scopes": "read,manage"})).await;
    let as_admin = api(&second).with_key(&admin);
    let restricted = json!({"name": "shop", "scopes": "read", "restrictions": {"workflows": ["shop"]}});
    let shop = add_key(&as_admin, restricted).await;
    for member in [&third, &first, &second] {
        let client = api(member).with_key(&shop);
        assert_eq!((client.get("/workflows").await.0, client.get("/cluster").await.0), (200, 403));
        assert_eq!(api(member).get("/workflows").await.0, 401);
    }
    for path in ["/cluster/keys", "/cluster/map?prefix=lifecycle/desired/key/"] {
        let shown = as_admin.get(path).await.1.to_string();
        assert!(shown.contains(&shop[4..22]) && !shown.contains("blake3"), "{shown}");
    }

    let limited = json!({"name": "limited", "scopes": "manage", "restrictions": {"rate_per_s": 100}});
    let limited = api(&first).with_key(&add_key(&as_admin, limited).await);
    for (client, scopes) in [(&as_admin, "execute"), (&limited, "manage")] {
        let request = json!({"name": "wider", "scopes": scopes});
        assert_eq!(client.send(Method::POST, "/cluster/keys", Some(request)).await.0, 403);
    }

    third.stop_host().await;
    let (_, revoked) = as_admin.send(Method::DELETE, "/cluster/keys/shop", None).await;
    assert_eq!(revoked["absent_members"], json!(["edge-2"]));
    let third = founders.start(2).await;
    for member in [first, second, third] {
        let is_rejected = async || api(&member).with_key(&shop).get("/workflows").await.0 == 401;
        Wait::new("the member rejects the key").until(is_rejected).await;
        member.stop_host().await;
    }

    let alone = api(&founders.start(1).await);
    assert_eq!(alone.with_key(&admin).get("/workflows").await.0, 200);
    assert_eq!(alone.with_key(&shop).get("/workflows").await.0, 401);
    assert_eq!(alone.get("/ready").await.1["status"], "joining");

    let without_cluster = api(&TestServer::member(&founders.data, "edge-0", &[]).await);
    assert_eq!(without_cluster.with_key(&admin).get("/workflows").await.0, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn any_member_answers_for_a_run_if_its_host_has_the_same_key() {
    let founders = Founders::new();
    let [first, second, third] = founders.start_all().await;
    let admin = add_key(&api(&first), json!({"name": "admin", "scopes": "read,execute,manage"})).await;
    let [owner, other] = [&first, &second].map(|member| api(member).with_key(&admin));
    let workflow = json!({"nodes": {"wait": {"type": "SignalWait", "config": {"signal_name": "go"}}}});
    let started = owner.post("/execute", json!({"workflow": workflow})).await;
    let run = format!("/runs/{}", started["run_id"].as_str().unwrap());
    assert_eq!(other.get(&run).await.1["status"], "suspended");

    let (_, own) = second.host.keys.add("own", Scopes::all()).unwrap();
    let shop = json!({"name": "shop", "scopes": "read", "restrictions": {"workflows": ["shop"]}});
    let reader = add_key(&other, json!({"name": "reader", "scopes": "read"})).await;
    for key in [own, add_key(&other, shop).await] {
        assert_eq!(api(&second).with_key(&key).get(&run).await.0, 404);
    }
    let signal = json!({"name": "go", "value": 7});
    let path = format!("{run}/signal");
    assert_eq!(api(&third).with_key(&reader).send(Method::POST, &path, Some(signal.clone())).await.0, 403);

    let request = third.request(Method::GET, &format!("{run}/events")).bearer_auth(&admin);
    let events = request.send().await.unwrap();
    other.post(&path, signal).await;
    assert!(events.text().await.unwrap().contains("completed"));

    first.stop_host().await;
    let (status, problem) = other.get(&run).await;
    assert!(status == 404 && problem["hint"].as_str().unwrap().contains("does not answer"), "{problem}");
    assert_eq!(problem["retry"], "after");
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_a_majority_needs_serves_until_another_returns() {
    let founders = Founders::new();
    let [first, second, third] = founders.start_all().await;
    first.host.leave().await;
    first.stop_host().await;
    let has_noticed = async || {
        let status = api(&second).get("/cluster").await.1;
        let members = status["members"].as_array().unwrap();
        status["quorum"] == true
            && members.iter().filter(|member| member["lifecycle"] == "active").count() == 2
    };
    Wait::new("the first member has stopped").until(has_noticed).await;

    let mut leaving = Box::pin(second.host.leave());
    assert!(tokio::time::timeout(Duration::from_millis(500), &mut leaving).await.is_err());
    let ready = second.request(Method::GET, "/ready").send().await.unwrap();
    assert_eq!((ready.status().as_u16(), ready.headers()["connection"].as_bytes()), (503, &b"close"[..]));
    assert_eq!(second.run("Expression", json!({"expression": "6 * 7"})).await["result"], 42);

    let first = founders.start(0).await;
    leaving.await;
    // Nothing is gained by waiting once all are being stopped.
    let hosts = [&first, &third].map(|member| &member.host);
    tokio::join!(hosts[0].leave(), hosts[1].leave());
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_of_a_member_takes_no_workflow_from_the_others() {
    let founders = Founders::new();
    let [first, second, mut third] = founders.start_all().await;
    let document =
        json!({"name": "one", "nodes": {"one": {"type": "Expression", "config": {"expression": "1"}}}});
    api(&first).post("/sets/plant/apply", json!({"documents": {"one": document}})).await;
    let is_completed = async || api(&first).get("/rollouts/set/plant").await.1["state"] == "completed";
    Wait::new("the set is applied").until(is_completed).await;
    let rollout = async || {
        let path = "/cluster/map/lifecycle%2Fdesired%2Frollout%2Fset%2Fplant";
        api(&second).get(path).await.1["version"].as_u64().unwrap()
    };
    let revision = rollout().await;
    for _ in 0..2 {
        third.stop_host().await;
        third = founders.start(2).await;
        wait_until_joined(std::slice::from_ref(&third)).await;
        assert_eq!(api(&third).get("/workflows/one").await.0, 200);
    }
    assert_eq!(rollout().await, revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn schedule_pauses_when_another_member_revokes_its_key() {
    let founders = Founders::new();
    let [first, second, third] = founders.start_all().await;
    let admin = add_key(&api(&first), json!({"name": "admin", "scopes": "read,execute,manage"})).await;
    let as_admin = api(&first).with_key(&admin);
    let user = add_key(&as_admin, json!({"name": "user", "scopes": "read,execute"})).await;
    let document =
        json!({"name": "one", "nodes": {"one": {"type": "Expression", "config": {"expression": "1"}}}});
    for member in [&first, &second, &third] {
        api(member).with_key(&admin).post("/workflows", document.clone()).await;
    }
    let often = json!({"workflow": "one", "every_s": 0.2});
    assert_eq!(api(&third).with_key(&user).send(Method::PUT, "/schedules/often", Some(often)).await.0, 201);
    let has_run = async || as_admin.get("/schedules/often").await.1["run_count"].as_u64() > Some(0);
    Wait::new("the schedule has run").until(has_run).await;
    assert_eq!(as_admin.send(Method::DELETE, "/cluster/keys/user", None).await.0, 200);
    let is_refused =
        async || as_admin.get("/schedules/often").await.1["last_error"]["code"] == "schedule.key";
    Wait::new("the schedule is refused").until(is_refused).await;
}
