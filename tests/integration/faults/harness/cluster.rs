//! A cluster of host processes, each behind a fault-injecting proxy.

use std::{collections::BTreeSet, path::Path, time::Duration};

use kailash_test_support::{free_address, wait::Wait};
use serde_json::Value as Json;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use super::{FaultyLinks, HostProcess, Launcher, host};
use crate::http_client;

/// A cluster of hosts. edge-1 bootstraps it and the others join.
pub(crate) struct TestCluster {
    pub(crate) hosts: Vec<HostProcess>,
    pub(crate) links: FaultyLinks,
    /// The proxy address of each host.
    proxies: Vec<String>,
    root: TempDir,
}

impl TestCluster {
    /// Starts a cluster of `count` voters.
    pub(crate) async fn new(count: usize) -> Self {
        Self::with(count, |_| Launcher::default(), &[]).await
    }

    /// Starts a cluster of `count` voters with these settings. `launcher` defines how each process is started.
    pub(crate) async fn with(count: usize, launcher: impl Fn(usize) -> Launcher, settings: &[&str]) -> Self {
        Self::in_folder(tempfile::tempdir().unwrap(), count, |_, index| launcher(index), settings).await
    }

    /// Like [`Self::with`], but in the folder `root`, which is also passed to `launcher`.
    pub(crate) async fn in_folder(
        root: TempDir,
        count: usize,
        launcher: impl Fn(&Path, usize) -> Launcher,
        settings: &[&str],
    ) -> Self {
        let mut cluster = Self { hosts: Vec::new(), links: FaultyLinks::new(), proxies: Vec::new(), root };
        for index in 0..count {
            cluster.add(launcher(cluster.root.path(), index), settings).await;
        }
        cluster.converge().await;
        cluster
    }

    /// Starts a new host and waits until it is a member.
    pub(crate) async fn add(&mut self, launcher: Launcher, settings: &[&str]) -> usize {
        let index = self.prepare(launcher, settings).await;
        self.start(index);
        let name = self.hosts[index].name.clone();
        let is_member = |status: &Json| {
            status["members"].as_array().is_some_and(|members| members.iter().any(|m| m["host"] == name))
        };
        self.hosts[index].wait_for_status("its membership", is_member).await;
        index
    }

    /// Adds a host without starting it. It joins when it is started.
    pub(crate) async fn prepare(&mut self, launcher: Launcher, settings: &[&str]) -> usize {
        let index = self.hosts.len();
        let name = format!("edge-{}", index + 1);
        let listen = free_address();
        let proxy = self.links.proxy(index, listen.parse().unwrap()).await.to_string();
        let mut host_settings = vec![
            format!("identity.id={name}"),
            format!("cluster.listen={listen}"),
            format!("cluster.advertise={proxy}"),
        ];
        if index > 0 {
            host_settings.push(format!("cluster.join={:?}", self.proxies));
        } else {
            host_settings.push("cluster.bootstrap_wait_ms=0".to_owned());
        }
        self.proxies.push(proxy);
        host_settings.extend(settings.iter().map(|setting| (*setting).to_owned()));
        self.hosts.push(host::named(self.root.path(), &name, host_settings, launcher));
        index
    }

    /// Gives the first host the default time to be found by an existing cluster, from its next start on.
    pub(crate) fn restore_bootstrap_wait(&mut self) {
        self.hosts[0].settings.retain(|setting| !setting.starts_with("cluster.bootstrap_wait_ms="));
    }

    /// Starts a host that is not running.
    pub(crate) fn start(&mut self, index: usize) {
        let pid = self.hosts[index].start();
        self.links.register_process(index, pid);
    }

    /// Lets the process of the test connect to the hosts like a further one. Returns their cluster addresses.
    pub(crate) fn admit_test_process(&self) -> &[String] {
        self.links.register_process(self.hosts.len(), std::process::id());
        &self.proxies
    }

    /// Kills every host.
    pub(crate) async fn kill_all(&mut self) {
        for host in &mut self.hosts {
            host.kill().await;
        }
    }

    /// Returns the index of the leader, as reported by a host that has a quorum.
    pub(crate) async fn leader(&mut self) -> usize {
        let wait = Wait::new("a leader");
        loop {
            for index in 0..self.hosts.len() {
                if !self.hosts[index].is_running() {
                    continue;
                }
                if let Some(leader) = self.hosts[index].status().await.as_ref().and_then(leader_name) {
                    return self.hosts.iter().position(|host| host.name == leader).unwrap();
                }
            }
            wait.pause(&"no host names one").await;
        }
    }

    /// Waits until all running hosts agree on the leader and have applied every entry that any of them has now. Returns
    /// how long that took.
    pub(crate) async fn converge(&mut self) -> Duration {
        let started = Instant::now();
        let mut target = None;
        loop {
            let mut statuses = Vec::new();
            for host in self.hosts.iter_mut().filter_map(|host| host.is_running().then_some(host)) {
                statuses.push(host.status().await.filter(|status| status["quorum"] == true));
            }
            let with_quorum: Vec<&Json> = statuses.iter().flatten().collect();
            if !with_quorum.is_empty() && with_quorum.len() == statuses.len() {
                let number = |status: &Json, name: &str| status[name].as_u64().unwrap_or(0);
                let last = with_quorum.iter().map(|status| number(status, "last_log")).max().unwrap_or(0);
                let target = *target.get_or_insert(last);
                let leaders: BTreeSet<String> = with_quorum
                    .iter()
                    .map(|status| format!("{} in {}", status["leader"], status["term"]))
                    .collect();
                if leaders.len() == 1 && with_quorum.iter().all(|status| number(status, "applied") >= target)
                {
                    return started.elapsed();
                }
            }
            if started.elapsed().as_secs() > 90 {
                panic!("the hosts do not converge: {statuses:#?}\n{}", self.logs());
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns the logs of all hosts.
    pub(crate) fn logs(&self) -> String {
        self.hosts.iter().map(|host| format!("{}:\n{}\n", host.name, host.log())).collect()
    }

    /// Waits for convergence, asserts that all running hosts have the same entries, and returns them. No client may be
    /// writing.
    pub(crate) async fn converged_entries(&mut self) -> Vec<Json> {
        self.converge().await;
        let mut contents: Vec<Vec<Json>> = Vec::new();
        for host in &mut self.hosts {
            if host.is_running() {
                contents.push(entries(&host.url).await);
            }
        }
        for content in &contents {
            assert_eq!(content, &contents[0], "all hosts have the same entries");
        }
        contents.remove(0)
    }
}

/// Returns the name of the leader if the status reports a quorum.
fn leader_name(status: &Json) -> Option<String> {
    let members = status["members"].as_array()?;
    let leader = members.iter().find(|member| member["leader"] == true && status["quorum"] == true)?;
    Some(leader["host"].as_str()?.to_owned())
}

/// Returns the client entries of one host. Lifecycle entries are omitted, because they change with the state of the
/// hosts.
async fn entries(url: &str) -> Vec<Json> {
    let mut entries_so_far: Vec<Json> = Vec::new();
    loop {
        let after = entries_so_far.last().map_or("", |entry| entry["key"].as_str().unwrap()).to_owned();
        let request = http_client::new().get(format!("{url}/cluster/map"));
        let request = request.query(&[("stale_ok", "true"), ("limit", "1000"), ("after", &after)]);
        let page: Json = request.send().await.unwrap().json().await.unwrap();
        entries_so_far.extend(page["entries"].as_array().unwrap().iter().cloned());
        if page["next"].is_null() {
            entries_so_far.retain(|entry| !entry["key"].as_str().unwrap().starts_with("lifecycle/"));
            return entries_so_far;
        }
    }
}
