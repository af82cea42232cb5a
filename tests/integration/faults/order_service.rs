//! The example `order_service` as three processes: its features, and what it does when a request, a member or a link fails.

use std::{fs::File, net::SocketAddr, process::Command};

use kailash_core::testing::reserve_address;
use kailash_test_support::{http_client::ApiClient, process::KillOnDrop, redis::RedisServer, wait::Wait};
use reqwest::Method;
use serde_json::{Value, json};
use sqlx::{SqlitePool, query_as, query_scalar, sqlite::SqliteConnectOptions};
use tempfile::TempDir;

use super::harness::{FaultyLinks, LinkFault};
use crate::examples::program;

const IDS: [&str; 3] = ["edge-1", "edge-2", "edge-3"];

/// The processes of the service, behind proxies that can cut their links.
struct OrderService {
    members: Vec<ServiceMember>,
    workers: Vec<KillOnDrop>,
    /// The argument that lists the members.
    list: String,
    links: FaultyLinks,
    redis_url: Option<String>,
    database: SqlitePool,
    folder: TempDir,
}

struct ServiceMember {
    process: Option<KillOnDrop>,
    http: SocketAddr,
    listen: SocketAddr,
}

impl OrderService {
    async fn start(redis_url: Option<String>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let file = SqliteConnectOptions::new().filename(folder.path().join("kailash-data/shop.db"));
        let database = SqlitePool::connect_lazy_with(file.busy_timeout(std::time::Duration::from_secs(60)));

        let links = FaultyLinks::new();
        let mut members = Vec::new();
        let mut list = Vec::new();
        for (index, id) in IDS.into_iter().enumerate() {
            let listen = reserve_address();
            list.push(format!("{id}={}", links.proxy(index, listen).await));
            members.push(ServiceMember { process: None, http: reserve_address(), listen });
        }

        let list = list.join(",");
        let mut service = Self { members, workers: Vec::new(), list, links, redis_url, database, folder };
        if service.redis_url.is_some() {
            for id in ["worker-1", "worker-2"] {
                service.workers.push(KillOnDrop(service.command().args(["worker", id]).spawn().unwrap()));
                service.wait_for_line(&format!("{id} works")).await;
            }
        }
        for index in [2, 1, 0] {
            service.start_member(index);
        }
        for id in IDS {
            service.wait_for_line(&format!("{id} serves")).await;
        }
        service
    }

    fn command(&self) -> Command {
        let output =
            File::options().append(true).create(true).open(self.folder.path().join("output")).unwrap();
        let mut command = Command::new(program("order_service"));
        command.current_dir(self.folder.path()).stdout(output.try_clone().unwrap()).stderr(output);
        match &self.redis_url {
            Some(url) => command.env("KAILASH_REDIS", url),
            None => command.env_remove("KAILASH_REDIS"),
        };
        command
    }

    fn start_member(&mut self, index: usize) {
        let ServiceMember { http, listen, .. } = self.members[index];
        let mut command = self.command();
        command
            .args(["member", IDS[index], &http.to_string(), &self.list])
            .env("SHOP_LISTEN", listen.to_string());

        let process = command.spawn().unwrap();
        self.links.register_process(index, process.id());
        self.members[index].process = Some(KillOnDrop(process));
    }

    fn output(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("output")).unwrap()
    }

    fn wait<'a>(&self, description: &'a str) -> Wait<'a> {
        let output = self.folder.path().join("output");
        Wait::new(description).logs(move || std::fs::read_to_string(&output).unwrap())
    }

    async fn wait_for_line(&self, text: &str) {
        self.wait(text).until(async || self.output().contains(text)).await;
    }

    async fn send(&self, index: usize, method: Method, path: &str, body: &Value) -> (u16, Value) {
        let client = ApiClient::at(format!("http://{}", self.members[index].http));
        client.send(method, path, Some(body.clone())).await
    }

    /// Repeats a request while the member is unavailable, as a client would, and returns the body of its success.
    async fn call(&self, index: usize, method: Method, path: &str, body: &Value) -> Value {
        let send = async || self.send(index, method.clone(), path, body).await;
        let (status, body) = self.wait(path).value(send, |(status, _)| ![0, 503, 504].contains(status)).await;
        assert_eq!(status, 200, "{path}: {body}\n{}", self.output());
        body
    }

    /// Returns the member and the token of each sweep, in the order in which the database has seen them.
    async fn sweeps(&self) -> Vec<(String, i64)> {
        query_as("SELECT member, token FROM sweeps ORDER BY rowid").fetch_all(&self.database).await.unwrap()
    }

    /// Waits until a member other than `former` is the latest to have swept, and returns it.
    async fn wait_for_leader(&self, former: Option<usize>) -> usize {
        let latest = async || {
            let (member, _) = self.sweeps().await.pop()?;
            IDS.iter().position(|id| *id == member).filter(|index| Some(*index) != former)
        };
        self.wait("a leader").some(latest).await
    }

    async fn wait_for_holds(&self, expected: &[&str]) {
        let states = async || -> Vec<String> {
            query_scalar("SELECT state FROM holds ORDER BY rowid").fetch_all(&self.database).await.unwrap()
        };
        self.wait("the holds").value(states, |states| states == expected).await;
    }

    async fn count_quotes(&self) -> i64 {
        query_scalar("SELECT count(*) FROM quotes").fetch_one(&self.database).await.unwrap()
    }
}

fn order(product: &str, count: u32) -> Value {
    json!({"product": product, "count": count})
}

#[tokio::test(flavor = "multi_thread")]
async fn service_quotes_alerts_warms_compensates_and_migrates() {
    let service = OrderService::start(None).await;

    let quote = service.call(0, Method::POST, "/quotes", &order("pump", 3)).await;
    assert_eq!(quote, json!({"cents": 144_000, "priced_by": "edge-1"}));
    service.wait_for_line("edge-1 alerts: quote_cents").await;
    assert_eq!(service.send(0, Method::POST, "/quotes", &order("anvil", 1)).await.0, 422);

    let warm = async || service.call(0, Method::POST, "/warm", &Value::Null).await;
    service
        .wait("a warm quote")
        .value(warm, |warmed| warmed.as_array().unwrap().contains(&json!("quote")))
        .await;

    service.call(0, Method::PUT, "/orders/o-1", &order("valve", 2)).await;
    service.wait_for_holds(&["held"]).await;
    service.call(1, Method::DELETE, "/orders/o-1", &Value::Null).await;
    service.wait_for_holds(&["freed"]).await;

    let counts = async || -> Vec<(usize, String)> {
        let rows = query_as("SELECT count, member FROM counts ORDER BY rowid").fetch_all(&service.database);
        rows.await.unwrap().into_iter().map(|(count, member): (u32, _)| (count as usize, member)).collect()
    };
    service.call(1, Method::POST, "/counter", &Value::Null).await;
    let (_, first) = service.wait("a count").some(async || counts().await.pop()).await;
    let target = IDS.into_iter().find(|id| *id != first).unwrap();
    service.call(1, Method::POST, &format!("/counter/{target}"), &Value::Null).await;
    let moved =
        service.wait("a moved count").value(counts, |counts| counts.last().unwrap().1 == target).await;
    assert!(moved.iter().map(|(count, _)| *count).eq(1..=moved.len()), "{moved:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_node_begins_after_the_timeout_of_its_request() {
    let service = OrderService::start(None).await;
    service.call(0, Method::POST, "/quotes", &order("valve", 1)).await;
    let cancelled = async || {
        let metrics = service.call(0, Method::GET, "/metrics", &Value::Null).await;
        let series = r#"kailash_runs_total{workflow="quote",status="cancelled"} "#;
        metrics.as_str().unwrap().lines().find_map(|line| line.strip_prefix(series)?.parse::<u32>().ok())
    };
    let cancelled_before = cancelled().await;
    let quotes_before = service.count_quotes().await;

    // The first node now waits for the database.
    let lock = service.database.begin_with("BEGIN EXCLUSIVE").await.unwrap();
    let (status, _) = service.send(0, Method::POST, "/quotes", &order("valve", 1)).await;
    lock.rollback().await.unwrap();

    assert_eq!(status, 504);
    service.wait("the end of the run").value(cancelled, |count| *count > cancelled_before).await;
    assert_eq!(service.count_quotes().await, quotes_before);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_leader_works_and_an_order_survives_a_kill_and_a_partition() {
    let mut service = OrderService::start(None).await;
    let killed = service.wait_for_leader(None).await;
    service.call(killed, Method::PUT, "/orders/o-1", &order("pump", 1)).await;
    service.wait_for_holds(&["held"]).await;
    let is_waiting = async || {
        let metrics = service.call(killed, Method::GET, "/metrics", &Value::Null).await;
        metrics.as_str().unwrap().contains("kailash_runs_suspended 1")
    };
    service.wait("the wait for the approval").until(is_waiting).await;

    service.members[killed].process = None;
    let cut_off = service.wait_for_leader(Some(killed)).await;
    service.start_member(killed);
    // The order is known, so this books nothing.
    service.call(killed, Method::PUT, "/orders/o-1", &order("pump", 1)).await;

    let others = (0..3).filter(|index| *index != cut_off);
    service.links.set(LinkFault::CUT, others.flat_map(|other| [(cut_off, other), (other, cut_off)]));
    let leader = service.wait_for_leader(Some(cut_off)).await;
    assert_eq!(service.send(cut_off, Method::PUT, "/orders/o-2", &order("pump", 1)).await.0, 503);
    service.call(leader, Method::POST, "/orders/o-1/approval", &json!({"approver": "purchasing"})).await;
    assert!(service.links.heal() > 0);

    let receipt = service.call(cut_off, Method::GET, "/orders/o-1", &Value::Null).await;
    assert_eq!(receipt, "48000 cents, approved by purchasing");
    service.wait_for_holds(&["billed"]).await;

    // The database enforces no fence, so a former leader that still worked would show between the rows of its successor.
    let mut terms = service.sweeps().await;
    terms.dedup();
    assert!(terms.len() >= 3, "{terms:?}");
    assert!(terms.is_sorted_by(|earlier, later| earlier.1 < later.1), "{terms:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn same_workflows_run_on_two_workers() {
    let redis = RedisServer::start();
    let service = OrderService::start(Some(redis.url())).await;

    for worker in ["worker-1", "worker-2"] {
        let order = order("valve", 2);
        let quote = async || {
            let calls = (0..3).map(|index| service.call(index, Method::POST, "/quotes", &order));
            futures_util::future::join_all(calls).await
        };
        let expected = json!({"cents": 2500, "priced_by": worker});
        service.wait(worker).value(quote, |quotes| quotes.contains(&expected)).await;
    }

    service.call(0, Method::PUT, "/orders/o-1", &order("pump", 1)).await;
    service.call(1, Method::POST, "/orders/o-1/approval", &json!({"approver": "purchasing"})).await;
    let receipt = service.call(2, Method::GET, "/orders/o-1", &Value::Null).await;
    assert_eq!(receipt, "48000 cents, approved by purchasing");
}
