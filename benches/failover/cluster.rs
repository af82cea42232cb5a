//! Three hosts that are processes of this program, and the flow on them.

use std::{
    fs,
    net::{SocketAddr, TcpListener},
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use kailash_benches::HostProcess;
use reqwest::Method;
use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::arrivals::ArrivalReader;

/// Limit on every wait. Only a hang exceeds it.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
const FLOW_PATH: &str = "/flows/bench";
/// The index of the host that runs the source and the sink. The counter runs on one of the other two.
pub(crate) const GATEWAY: usize = 0;

pub(crate) fn host_name(index: usize) -> String {
    format!("edge-{}", index + 1)
}

/// Returns the other one of the two hosts that may run the counter.
pub(crate) fn other_host(index: usize) -> usize {
    3 - index
}

/// A cluster in a temporary folder.
pub(crate) struct BenchCluster {
    /// The process of each host, while it runs.
    hosts: [Option<HostProcess>; 3],
    api_addresses: Vec<SocketAddr>,
    cluster_addresses: Vec<SocketAddr>,
    http: reqwest::Client,
    pub(crate) arrivals: ArrivalReader,
    root: TempDir,
}

impl BenchCluster {
    /// Starts the hosts, and waits until all are active voters.
    pub(crate) async fn start() -> Result<Self> {
        let root = tempfile::tempdir()?;
        let listeners = (0..6).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
        let addresses = listeners.into_iter().map(|free| free.local_addr()).collect::<Result<Vec<_>, _>>()?;
        let (api_addresses, cluster_addresses) = addresses.chunks(2).map(|pair| (pair[0], pair[1])).unzip();
        let http = reqwest::Client::builder().no_proxy().timeout(WAIT_TIMEOUT).build()?;
        let arrivals = ArrivalReader::create(&root.path().join("arrivals"))?;
        let mut cluster =
            Self { hosts: [None, None, None], api_addresses, cluster_addresses, http, arrivals, root };
        (0..3).try_for_each(|index| cluster.start_host(index))?;
        if let Err(error) = cluster.wait_for_members().await {
            cluster.print_diagnostics().await;
            return Err(error);
        }
        Ok(cluster)
    }

    /// Returns the folder of the cluster, which is on the same disk as the data of its hosts.
    pub(crate) fn folder(&self) -> &Path {
        self.root.path()
    }

    fn data_folder(&self, index: usize) -> PathBuf {
        self.folder().join(host_name(index))
    }

    pub(crate) fn start_host(&mut self, index: usize) -> Result<()> {
        let address = self.api_addresses[index];
        let data = self.data_folder(index);
        let settings = [
            format!("identity.id={}", host_name(index)),
            format!("cluster.listen={}", self.cluster_addresses[index]),
            "placement.rebalance=false".to_owned(),
            "placement.report_cpu=false".to_owned(),
            match index {
                GATEWAY => "cluster.bootstrap_wait_ms=0".to_owned(),
                _ => format!("cluster.join=[\"{}\"]", self.cluster_addresses[GATEWAY]),
            },
        ];
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["serve", "--listen", &address.to_string(), "--data"]).arg(&data);
        command.args(settings.iter().flat_map(|setting| ["--set", setting]));
        self.hosts[index] =
            Some(HostProcess::spawn(&mut command, address.port(), &data.with_extension("log"))?);
        Ok(())
    }

    pub(crate) fn pid(&self, index: usize) -> Result<u32> {
        self.hosts[index].as_ref().map(HostProcess::pid).context("the host does not run")
    }

    /// Kills a host as `kill -9` does, and waits until its process is gone.
    pub(crate) fn kill(&mut self, index: usize) {
        self.hosts[index] = None;
    }

    pub(crate) fn kill_all(&mut self) {
        self.hosts = [None, None, None];
    }

    /// Sends a request to a host. Returns null for an empty response.
    pub(crate) async fn request(
        &self,
        index: usize,
        method: Method,
        path: &str,
        body: Option<Json>,
    ) -> Result<Json> {
        let mut request =
            self.http.request(method.clone(), format!("http://{}{path}", self.api_addresses[index]));
        if let Some(body) = body {
            request = request.json(&body);
        }
        let response = request.send().await?;
        let status = response.status();
        let text = response.text().await?;
        ensure!(status.is_success(), "{method} {path}: {status} {text}");
        Ok(if text.is_empty() { Json::Null } else { serde_json::from_str(&text)? })
    }

    pub(crate) async fn get(&self, index: usize, path: &str) -> Result<Json> {
        self.request(index, Method::GET, path, None).await
    }

    /// Returns the part of the counter, as a host reports it.
    pub(crate) async fn counter(&self, index: usize) -> Result<Json> {
        let flow = self.get(index, FLOW_PATH).await?;
        let mut parts = flow["parts"].as_array().into_iter().flatten();
        parts.find(|part| part["name"] == "count").cloned().context("the flow has no part `count`")
    }

    pub(crate) async fn wait_for_members(&self) -> Result<()> {
        wait_until("all hosts are active voters", POLL_INTERVAL, async || {
            let status = self.get(GATEWAY, "/cluster").await?;
            let members = status["members"].as_array().into_iter().flatten();
            Ok(members.filter(|member| member["voter"] == true && member["lifecycle"] == "active").count()
                == 3)
        })
        .await
    }

    /// Transfers the leadership until `is_wanted` accepts the index of the leader, and returns that index.
    pub(crate) async fn elect(&self, is_wanted: impl Fn(usize) -> bool) -> Result<usize> {
        let mut leader = GATEWAY;
        wait_until("a suitable host leads the cluster", Duration::from_millis(200), async || {
            let status = self.get(GATEWAY, "/cluster").await?;
            let mut members = status["members"].as_array().into_iter().flatten();
            let member = members.find(|member| member["leader"] == true).context("no leader")?;
            leader = (0..3).find(|index| member["host"] == host_name(*index)).context("an unknown leader")?;
            if !is_wanted(leader) {
                self.request(leader, Method::POST, "/cluster/step-down", Some(json!({}))).await?;
            }
            Ok(is_wanted(leader))
        })
        .await?;
        Ok(leader)
    }

    /// Deploys the flow with the counter on `owner`, and waits until it is steady.
    pub(crate) async fn deploy(&mut self, owner: usize, has_standby: bool) -> Result<()> {
        let document = json!({
            "format": "1.0",
            "name": "bench",
            "nodes": {
                "source": { "type": "PacedNumbers" },
                "count": { "type": "LargeCounter" },
                "sink": { "type": "ArrivalSink", "config": { "file": self.folder().join("arrivals") } },
            },
            "connections": [
                { "from": "source.items", "to": "count.items", "stream": "durable" },
                { "from": "count.items", "to": "sink.items", "stream": "durable" },
            ],
        });
        let fixed = json!({ "hosts": [host_name(GATEWAY)], "standbys": 0 });
        let hosts = [host_name(owner), host_name(other_host(owner))];
        let movable =
            json!({ "hosts": hosts, "prefer": [host_name(owner)], "standbys": u8::from(has_standby) });
        let place = json!({ "place": { "source": fixed, "count": movable, "sink": fixed } });
        self.request(GATEWAY, Method::PUT, "/workflows/bench", Some(document)).await?;
        self.request(GATEWAY, Method::PUT, FLOW_PATH, Some(place)).await?;
        self.wait_for_copies(owner, has_standby).await?;
        self.arrivals.until_steady().await.map(drop)
    }

    /// Removes the flow, and waits until its state is deleted.
    pub(crate) async fn remove(&self) -> Result<()> {
        self.request(GATEWAY, Method::DELETE, FLOW_PATH, None).await?;
        wait_until("the copies are deleted", POLL_INTERVAL, async || {
            Ok(!self.has_copy(1) && !self.has_copy(2))
        })
        .await
    }

    /// Waits until `owner` runs the counter, and the other host has a copy that is in sync, or else none at all.
    pub(crate) async fn wait_for_copies(&self, owner: usize, has_standby: bool) -> Result<()> {
        let other = other_host(owner);
        let standbys = if has_standby { json!({ host_name(other): "in_sync" }) } else { json!({}) };
        wait_until("the counter runs with the expected copies", POLL_INTERVAL, async || {
            let part = self.counter(GATEWAY).await?;
            let runs = part["host"] == host_name(owner) && part["status"] == "running";
            Ok(runs && part["standbys"] == standbys && self.has_copy(other) == has_standby)
        })
        .await
    }

    /// Returns whether a host stores more than a megabyte for placed flows.
    fn has_copy(&self, index: usize) -> bool {
        let entries = walkdir::WalkDir::new(self.data_folder(index).join("placed")).into_iter().flatten();
        entries.filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum::<u64>() > 1 << 20
    }

    /// Moves the counter to `target`, and returns the completed migration.
    pub(crate) async fn migrate(&self, target: usize, compresses: bool) -> Result<Json> {
        let body = json!({ "workloads": ["bench/count"], "target": host_name(target), "enable_compression": compresses });
        let source = other_host(target);
        let started = Instant::now();
        let mut migration = self.request(source, Method::POST, "/migrations", Some(body)).await?;
        let path = format!("/migrations/{}?wait=true", migration["id"].as_str().context("no id")?);
        while migration["phase"] != "completed" {
            ensure!(migration["phase"] != "failed" && started.elapsed() < WAIT_TIMEOUT, "{migration:#}");
            migration = self.get(source, &path).await?;
        }
        Ok(migration)
    }

    /// Prints the flow and the end of each host's log.
    pub(crate) async fn print_diagnostics(&self) {
        for index in 0..self.hosts.len() {
            let log = fs::read_to_string(self.data_folder(index).with_extension("log")).unwrap_or_default();
            let lines: Vec<_> = log.lines().collect();
            eprintln!("--- {}\n{}", host_name(index), lines[lines.len().saturating_sub(40)..].join("\n"));
        }
        match self.get(GATEWAY, FLOW_PATH).await {
            Ok(flow) => eprintln!("--- the flow\n{flow:#}"),
            Err(error) => eprintln!("--- no flow: {error:#}"),
        }
    }
}

/// Polls until `probe` returns true. It may fail in the meantime, as requests do during an election.
pub(crate) async fn wait_until(
    description: &str,
    interval: Duration,
    mut probe: impl AsyncFnMut() -> Result<bool>,
) -> Result<()> {
    let started = Instant::now();
    loop {
        let reason = match probe().await {
            Ok(true) => return Ok(()),
            Ok(false) => anyhow!("not yet"),
            Err(error) => error,
        };
        if started.elapsed() > WAIT_TIMEOUT {
            bail!("timed out waiting until {description}: {reason:#}");
        }
        sleep(interval).await;
    }
}
