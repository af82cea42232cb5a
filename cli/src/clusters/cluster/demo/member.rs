//! The hosts of a demo: child processes of this program, each with its own folder.

use std::{
    fs::File,
    net::{TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
};

use anyhow::{Context, Result, bail};
use kailash_core::validate::Issue;
use kailash_host_api::cluster::ClusterStatus;
use kailash_host_base::files::private_folder;
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    process::{Child, Command},
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{super::status::fetch_status, POLL_INTERVAL, START_STOP_TIMEOUT, print_line};
use crate::{
    client::remote::HostClient,
    terminal::{refusal::Refusal, term::sanitize},
};

/// A host of the demo.
pub(super) struct DemoMember {
    pub(super) name: String,
    data: PathBuf,
    /// The peer addresses of this host and of the first host.
    peers: (String, String),
    pub(super) http: String,
    child: Child,
}

impl DemoMember {
    pub(super) fn start(root: &Path, number: u8, first: &str, peers: &str) -> Result<Self> {
        let name = format!("edge-{number}");
        let data = root.join(&name);
        let http = free_address()?;
        private_folder(&data).map_err(Refusal::from)?;
        let peers = (peers.to_owned(), first.to_owned());
        let child = spawn(&name, &data, &peers, &http)?;
        Ok(Self { name, data, peers, http, child })
    }

    pub(super) fn restart(&mut self) -> Result<()> {
        self.child = spawn(&self.name, &self.data, &self.peers, &self.http)?;
        Ok(())
    }

    pub(super) fn client(&self) -> Result<HostClient> {
        Ok(HostClient::new(&format!("http://{}", self.http), None).map_err(Refusal::from)?)
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id().unwrap_or_default()
    }

    /// Returns the exit status if the process has exited.
    pub(super) fn exit_status(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    fn log_path(&self) -> PathBuf {
        self.data.join("log")
    }
}

fn spawn(name: &str, data: &Path, (own, first): &(String, String), http: &str) -> Result<Child> {
    let log = File::options().create(true).append(true).open(data.join("log"));
    let log = log.with_context(|| format!("cannot open the log of {name}"))?;
    let mut command = Command::new(std::env::current_exe().context("cannot find the path of this program")?);
    command.arg("serve").arg("--data").arg(data).args(["--listen", http]);
    command.args(["--set", &format!("identity.id={name}"), "--set", &format!("cluster.listen={own}")]);
    if own != first {
        command.args(["--set", &format!("cluster.join=[\"{first}\"]")]);
    }
    // A separate process group keeps Ctrl-C from reaching the host; the demo stops its hosts itself.
    command.process_group(0).kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    command.spawn().with_context(|| format!("cannot start {name}"))
}

/// Returns an address on loopback that stays free until its host has started.
///
/// The kernel may hand out a closed port again at once, even to the next call. It skips a port whose connection was
/// closed within the last minute, while a server that asks for that port still gets it.
fn free_address() -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").context("no free port")?;
    let address = listener.local_addr()?;

    // The side that closes first keeps its port for that minute.
    let client = TcpStream::connect(address).context("cannot connect on loopback")?;
    drop(listener.accept()?);
    drop(client);
    Ok(address.to_string())
}

/// Returns the peer address of each host. Reuses the addresses of an earlier demo in this folder.
pub(super) fn addresses(root: &Path, hosts: u8) -> Result<Vec<String>> {
    let file = root.join("addresses.json");
    let mut addresses: Vec<String> = match std::fs::read(&file) {
        Ok(text) => serde_json::from_slice(&text).with_context(|| file.display().to_string())?,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(error).with_context(|| file.display().to_string()),
    };
    if addresses.len() > usize::from(hosts) {
        let message = format!("the demo in this folder has {} hosts", addresses.len());
        let issue = Issue::error("demo.hosts", message)
            .hint("pass at least that number with --hosts, or use another folder");
        return Err(Refusal::from_issue(issue).into());
    }
    while addresses.len() < usize::from(hosts) {
        addresses.push(free_address()?);
    }
    private_folder(root).map_err(Refusal::from)?;
    std::fs::write(&file, serde_json::to_vec(&addresses)?).with_context(|| file.display().to_string())?;
    Ok(addresses)
}

/// Waits until all hosts have joined the cluster.
pub(super) async fn wait_for_cluster(members: &mut [DemoMember]) -> Result<ClusterStatus> {
    let started = Instant::now();
    loop {
        for member in &mut *members {
            if let Some(status) = member.exit_status()? {
                let log = std::fs::read_to_string(member.log_path()).unwrap_or_default();
                let last = log.lines().last().unwrap_or_default();
                bail!("{} failed to start ({}): {}", member.name, status, sanitize(last));
            }
        }
        if let Some(cluster_status) = formed_status(members).await? {
            return Ok(cluster_status);
        }
        if started.elapsed() > START_STOP_TIMEOUT {
            bail!(
                "the hosts did not form a cluster within {} s; see the logs in their folders",
                START_STOP_TIMEOUT.as_secs()
            );
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the cluster status once every host reports all members and a leader.
async fn formed_status(members: &[DemoMember]) -> Result<Option<ClusterStatus>> {
    let mut last_status = None;
    for member in members {
        match fetch_status(&member.client()?).await {
            Ok(cluster_status)
                if cluster_status.members.len() >= members.len() && cluster_status.leader().is_some() =>
            {
                last_status = Some(cluster_status);
            }
            _ => return Ok(None),
        }
    }
    Ok(last_status)
}

/// Sends SIGTERM to every host, and kills those that do not exit in time.
pub(super) async fn stop(members: Vec<DemoMember>) -> Result<()> {
    let mut stopping = JoinSet::new();
    for mut member in members {
        if let Some(pid) = member.child.id().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?))
            && let Err(error) = kill_process(pid, Signal::TERM)
        {
            tracing::debug!(target: "kailash::cli::cluster::demo::member", %error, host = member.name, "the host has already exited");
        }
        stopping.spawn(async move {
            let exited = timeout(START_STOP_TIMEOUT, member.child.wait()).await;
            (member.name, exited.is_ok())
        });
    }
    while let Some(stopped) = stopping.join_next().await {
        let (name, exited) = stopped?;
        if !exited {
            print_line(&format!("{name} did not stop in time and was killed"))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn free_addresses_differ() {
        let addresses: BTreeSet<String> = (0..400).map(|_| free_address().unwrap()).collect();

        assert_eq!(addresses.len(), 400);
    }
}
