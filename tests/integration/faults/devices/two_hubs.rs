//! Two processes of one hub on PostgreSQL, behind nginx with the manual's configuration.

use std::{fs, path::Path, process::Command};

use kailash_test_support::{free_address, postgres::TestServer, process::KillOnDrop, wait::Wait};
use reqwest::Method;
use serde_json::json;
use sqlx::{Connection, PgConnection};
use tokio_util::sync::CancellationToken;

use super::{
    client::DeviceClient,
    relay::Relay,
    scenario::{DeviceScenario, wait_until_ready},
};
use crate::{
    faults::{
        edge_data::scenario::succeeds,
        harness::{self, HostProcess},
    },
    http_client, repository,
};

async fn start(hub: &mut HostProcess) {
    hub.start();
    let ready = format!("{}/ready", hub.url);
    wait_until_ready(hub, || http_client::new().get(&ready)).await;
}

async fn start_hubs(root: &Path, database: &TestServer) -> [HostProcess; 2] {
    let mut hubs = ["a", "b"].map(|name| harness::hub(&root.join(name)));
    for (index, hub) in hubs.iter_mut().enumerate() {
        let address = hub.data.with_file_name("address");
        let mut url: reqwest::Url = database.address("postgres").parse().unwrap();
        url.query_pairs_mut().append_pair("application_name", &index.to_string());
        fs::write(&address, url.as_str()).unwrap();
        hub.settings.push(format!("devices.database=file:{}", address.display()));
        start(hub).await;
    }
    hubs
}

/// Returns the balancer and its URL. It sends the requests to the hubs in turn, which is the harder case.
async fn start_balancer(root: &Path, hubs: &[HostProcess; 2]) -> (KillOnDrop, String) {
    let address = free_address();
    let guide = repository::read("guides/hub.md");
    let servers = guide.split("```").find_map(|block| block.strip_prefix("nginx")).unwrap();
    let mut servers =
        servers.replace("hash $http_authorization consistent;", "").replace("8080", &address.to_string());
    for (example, hub) in ["10.0.0.1:8000", "10.0.0.2:8000"].iter().zip(hubs) {
        servers = servers.replace(example, &format!("{} max_fails=0", hub.url.trim_start_matches("http://")));
    }
    let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|name| format!("{name}_temp_path {name};"))
        .concat();
    let process = "daemon off; master_process off; pid pid; error_log errors; events {}";
    fs::write(root.join("nginx.conf"), format!("{process} http {{ access_log off; {folders} {servers} }}"))
        .unwrap();
    let mut nginx = Command::new("/usr/sbin/nginx");
    let nginx = KillOnDrop(nginx.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(root).spawn().unwrap());
    Wait::new("nginx").until(async || tokio::net::TcpStream::connect(&address).await.is_ok()).await;
    (nginx, format!("http://{address}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn device_notices_nothing_when_one_of_two_hub_processes_is_killed() {
    let database = TestServer::start();
    let mut scenario = DeviceScenario::prepare(&[]).await;
    let root = scenario.root.path().to_owned();
    let mut hubs = start_hubs(&root, &database).await;
    let (_nginx, url) = start_balancer(&root, &hubs).await;
    let client = DeviceClient::new(&scenario.device.url, &url);
    scenario.client = client.clone();
    scenario.relay = Relay::start(&url).await;
    scenario.enrol().await;
    scenario.start_device().await;
    scenario.distribute_pipeline().await;

    let stop = CancellationToken::new();
    let runs = client.spawn_runs(1000, &stop);
    let (count, mut syncs) = tokio::sync::watch::channel(0);
    let sync_without_pause = async {
        while !stop.is_cancelled() {
            let number = *count.borrow() + 1;
            succeeds(client.device(Method::PUT, "/state/syncs").json(&number)).await;
            client.sync().await;
            count.send_replace(number);
        }
    };
    let kill_in_turn = async {
        let mut two_syncs = async || {
            let earlier = *syncs.borrow();
            syncs.wait_for(|count| *count >= earlier + 2).await.map(drop).unwrap();
        };
        for victim in [0, 1] {
            two_syncs().await;
            hubs[victim].kill().await;
            two_syncs().await;
            start(&mut hubs[victim]).await;
        }
        stop.cancel();
    };
    tokio::join!(sync_without_pause, kill_in_turn);

    assert_eq!(runs.await.unwrap(), None);
    client.check_exactly_once().await;
    assert_eq!(client.entry_at_hub("state/syncs").await, *count.borrow());
    assert!(!scenario.device.log().contains("cannot sync"));

    // Once more, certainly within the transaction of an upload.
    client.run(3, 0).await;
    let mut lock = TableLock::acquire(&database, "hub_results").await;
    let sync = client.spawn_sync();
    hubs[lock.wait_for_writer().await].kill().await;
    drop(lock);
    sync.await.unwrap().unwrap();
    client.check_exactly_once().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_that_hangs_in_a_transaction_does_not_stop_the_other() {
    let database = TestServer::start();
    let root = tempfile::tempdir().unwrap();
    let [hanging, other] = start_hubs(root.path(), &database).await;
    let add_device = |hub: &HostProcess| {
        http_client::new().post(format!("{}/devices", hub.url)).json(&json!({ "name": "press" }))
    };
    let mut lock = TableLock::acquire(&database, "hub_devices").await;
    let held = tokio::spawn(add_device(&hanging).send());
    lock.wait_for_writer().await;
    hanging.pause();
    drop(lock);
    succeeds(add_device(&other)).await;
    hanging.resume();
    assert_eq!(held.await.unwrap().unwrap().status(), 503);
}

/// Holds the writers of a table in their transaction, until it is dropped.
struct TableLock(PgConnection);

impl TableLock {
    async fn acquire(database: &TestServer, table: &str) -> Self {
        let mut connection = PgConnection::connect(&database.address("postgres")).await.unwrap();
        let sql = format!("BEGIN; LOCK {table} IN EXCLUSIVE MODE");
        sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(&mut connection).await.unwrap();
        Self(connection)
    }

    /// Returns the index of the hub that waits.
    async fn wait_for_writer(&mut self) -> usize {
        let waiting = "SELECT pid FROM pg_locks WHERE NOT granted AND locktype = 'relation'";
        let pid: i32 = Wait::new("a writer")
            .some(async || sqlx::query_scalar(waiting).fetch_optional(&mut self.0).await.unwrap())
            .await;
        let name =
            sqlx::query_scalar("SELECT application_name FROM pg_stat_activity WHERE pid = $1").bind(pid);
        let name: String = name.fetch_one(&mut self.0).await.unwrap();
        name.parse().unwrap()
    }
}
