//! A local three-member cluster of one system, with one data folder per member.

use std::{
    net::TcpListener,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use tokio::time::{Instant, sleep};

use crate::{BenchResult, etcd, kailash, options::Options, process::Process};

/// Number of members in a cluster.
pub(crate) const MEMBERS: usize = 3;
/// Time limit for a cluster to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between readiness checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The system under test.
#[derive(Clone)]
pub(crate) enum System {
    Kailash(PathBuf),
    Etcd,
}

/// The name, addresses and data folder of a member.
pub(crate) struct MemberConfig {
    pub(crate) name: String,
    pub(crate) clients: String,
    pub(crate) peers: String,
    pub(crate) data: PathBuf,
}

pub(crate) struct Cluster {
    system: System,
    configs: Vec<MemberConfig>,
    pub(crate) members: Vec<Process>,
    folder: tempfile::TempDir,
}

/// A connection of one client to one member.
pub(crate) enum Client {
    Kailash(kailash::KailashClient),
    Etcd(etcd::EtcdClient),
}

impl System {
    /// Returns the systems that are installed and selected.
    pub(crate) fn available(options: &Options) -> Vec<Self> {
        let version =
            Command::new("etcd").arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
        let mut systems = vec![Self::Kailash(options.kailash.clone())];
        match version {
            Ok(status) if status.success() => systems.push(Self::Etcd),
            _ => println!("etcd\tskipped"),
        }
        systems.retain(|system| options.only.as_ref().is_none_or(|only| only == system.name()));
        systems
    }

    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Kailash(_) => "kailash",
            Self::Etcd => "etcd",
        }
    }
}

impl Cluster {
    /// Starts a cluster with its data under the folder in `options`, and waits until every member accepts puts.
    pub(crate) async fn start(system: &System, options: &Options) -> BenchResult<Self> {
        let folder = tempfile::tempdir_in(&options.folder)?;
        // Keep all listeners open until every port is chosen, so that the ports are distinct.
        let ports: Vec<_> =
            (0..2 * MEMBERS).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
        let addresses: Vec<_> =
            ports.iter().map(|port| Ok(port.local_addr()?.to_string())).collect::<BenchResult<_>>()?;
        drop(ports);
        let configs = (0..MEMBERS).map(|member| MemberConfig {
            name: format!("edge-{}", member + 1),
            clients: addresses[2 * member].clone(),
            peers: addresses[2 * member + 1].clone(),
            data: folder.path().join(format!("data-{}", member + 1)),
        });
        let mut cluster =
            Self { system: system.clone(), configs: configs.collect(), members: Vec::new(), folder };
        for member in 0..MEMBERS {
            cluster.members.push(cluster.spawn_member(member)?);
        }
        cluster.ready().await?;
        Ok(cluster)
    }

    fn spawn_member(&self, member: usize) -> BenchResult<Process> {
        let config = &self.configs[member];
        let log = self.folder.path().join(format!("{}.log", config.name));
        match &self.system {
            System::Kailash(program) => kailash::start(program, config, &self.configs, &log),
            System::Etcd => etcd::start(config, &self.configs, &log),
        }
    }

    /// Restarts a member that has exited.
    pub(crate) fn restart(&mut self, member: usize) -> BenchResult {
        self.members[member] = self.spawn_member(member)?;
        Ok(())
    }

    /// Connects to `member`.
    pub(crate) async fn client(&self, member: usize) -> BenchResult<Client> {
        Client::connect(&self.system, &self.configs[member].clients).await
    }

    /// Returns the client address of `member`.
    pub(crate) fn address(&self, member: usize) -> (System, String) {
        (self.system.clone(), self.configs[member].clients.clone())
    }

    /// Waits until all members accept puts and vote, and one is the leader. Returns the leader.
    pub(crate) async fn ready(&self) -> BenchResult<usize> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            match self.find_leader().await {
                Ok(Some(leader)) => return Ok(leader),
                Err(error) if Instant::now() > deadline => return Err(error),
                Ok(None) if Instant::now() > deadline => {
                    return Err(format!(
                        "{} has no leader after {} s",
                        self.system.name(),
                        READY_TIMEOUT.as_secs()
                    )
                    .into());
                }
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Returns the leader, if all members accept puts and vote.
    async fn find_leader(&self) -> BenchResult<Option<usize>> {
        let mut leader = None;
        for member in 0..MEMBERS {
            let mut client = self.client(member).await?;
            client.put("ready", "yes").await?;
            if !client.all_members_vote().await? {
                return Ok(None);
            }
            if client.is_leader().await? {
                leader = Some(member);
            }
        }
        Ok(leader)
    }

    /// Returns the total CPU time of all members.
    pub(crate) fn cpu(&self) -> BenchResult<Duration> {
        self.members.iter().map(Process::cpu).sum()
    }
}

impl Client {
    pub(crate) async fn connect(system: &System, address: &str) -> BenchResult<Self> {
        Ok(match system {
            System::Kailash(_) => Self::Kailash(kailash::KailashClient::connect(address).await?),
            System::Etcd => Self::Etcd(etcd::EtcdClient::connect(address).await?),
        })
    }

    pub(crate) async fn put(&mut self, key: &str, value: &str) -> BenchResult {
        match self {
            Self::Kailash(client) => client.put(key, value).await,
            Self::Etcd(client) => client.put(key, value).await,
        }
    }

    /// A linearizable read.
    pub(crate) async fn get(&mut self, key: &str) -> BenchResult<Option<String>> {
        match self {
            Self::Kailash(client) => client.get(key).await,
            Self::Etcd(client) => client.get(key).await,
        }
    }

    async fn is_leader(&mut self) -> BenchResult<bool> {
        match self {
            Self::Kailash(client) => client.is_leader().await,
            Self::Etcd(client) => client.is_leader().await,
        }
    }

    /// Returns whether all members vote. In etcd they vote from the start.
    async fn all_members_vote(&mut self) -> BenchResult<bool> {
        match self {
            Self::Kailash(client) => Ok(client.voters().await? == MEMBERS),
            Self::Etcd(_) => Ok(true),
        }
    }
}
