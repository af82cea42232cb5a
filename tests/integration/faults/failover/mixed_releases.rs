//! Placed flows in a cluster with a member of an earlier release.
//!
//! `KAILASH_PREVIOUS_PROGRAM` names the `kailash` of a release that cannot run them. Without it, the test runs a bare cluster
//! member, which publishes no profile either. `KAILASH_RELEASED_PROGRAM` names that of one which can.

use std::sync::Arc;

use kailash_core::{Text, Value, exec::SystemClock, log::Folder};
use kailash_edge::{
    coordination::{
        Consistency, Coordinator, Settings,
        net::{plain_dial, serve_connection},
        state::{Command, Encoded, Expect},
    },
    lifecycle::{Lifecycle, State},
};
use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;
use tokio::{net::TcpListener, sync::watch};
use tokio_util::sync::CancellationToken;

use super::{
    migrations::plan_request,
    scenario::{FlowScenario, SETTINGS, host_name, spread_over_hosts, starts},
};
use crate::faults::harness::{Launcher, TestCluster};

/// The index of the old member.
const OLD: usize = 3;

/// The member of the previous release.
enum OldMember {
    Program,
    Library { coordinator: Coordinator, _lifecycle: watch::Sender<Lifecycle>, _folder: TempDir },
}

impl OldMember {
    async fn join(scenario: &mut FlowScenario) -> Self {
        let Ok(program) = std::env::var("KAILASH_PREVIOUS_PROGRAM") else {
            return Self::join_as_library(scenario).await;
        };
        assert_eq!(scenario.cluster.prepare(Launcher::default(), &[]).await, OLD);
        scenario.cluster.hosts[OLD].program = Some(program);
        scenario.cluster.start(OLD);
        // It does not know the flow.
        scenario.isolated = Some(OLD);
        Self::Program
    }

    async fn join_as_library(scenario: &FlowScenario) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let lifecycle = watch::Sender::new(Lifecycle::at(State::Active));
        let settings = Settings {
            address: listener.local_addr().unwrap().to_string().into(),
            lifecycle: Some(lifecycle.subscribe()),
            ..Settings::alone(host_name(OLD))
        };
        let disk = Arc::new(Folder::open(folder.path()).unwrap());
        let opened = Coordinator::open(disk, settings, plain_dial(), Arc::new(SystemClock::default())).await;
        let (coordinator, service) = opened.unwrap();
        tokio::spawn(service.run(CancellationToken::new()));
        let handler = Arc::new(coordinator.clone());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).unwrap();
                tokio::spawn(serve_connection(stream, Arc::clone(&handler)));
            }
        });
        let seeds: Vec<Text> = scenario.cluster.admit_test_process().iter().map(Text::from).collect();
        // One call gives up after five seconds, which can be too short to copy the log. A host calls again, too.
        let has_joined = async || match coordinator.join(&seeds, true).await {
            Err(error) if error.code() == "coordinate.join" => None,
            joined => Some(joined.unwrap()),
        };
        scenario.wait_until("the old member has joined", has_joined).await;
        Self::Library { coordinator, _lifecycle: lifecycle, _folder: folder }
    }

    /// Writes `value` through this member, and reads it from this member's own state. Returns `None` if either fails.
    async fn write_and_read(&self, scenario: &FlowScenario, key: &str, value: u64) -> Option<u64> {
        match self {
            Self::Program => {
                let path = format!("/cluster/map/{key}");
                let body = json!({ "value": value });
                scenario.request(OLD, Method::PUT, &path, Some(&body)).await.ok()?;
                scenario.request(OLD, Method::GET, &format!("{path}?stale_ok=true"), None).await.ok()?["value"].as_u64()
            }
            Self::Library { coordinator, .. } => {
                let value = Encoded::of(&Value::from(value)).unwrap();
                let put =
                    Command::Put { key: key.into(), value, expect: Expect::Any, ttl: None, fence: None };
                coordinator.propose(put).await.ok()?;
                coordinator.get(key, Consistency::StaleOk).await.ok()?.value?.value.value().ok()?.as_u64()
            }
        }
    }

    /// Asserts that the member has applied the log so far, and that the other hosts see its writes.
    async fn assert_takes_part(&self, scenario: &FlowScenario, value: u64) {
        let is_applied =
            async || self.write_and_read(scenario, "probe", value).await.filter(|read| *read == value);
        scenario.wait_until("the old member applies its own write", is_applied).await;
        let host = scenario.reachable_hosts()[0];
        assert_eq!(
            scenario.request(host, Method::GET, "/cluster/map/probe", None).await.unwrap()["value"],
            value
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn target_of_the_previous_release_is_refused_and_stays_a_voter() {
    let (mut scenario, before) = FlowScenario::on_three_hosts().await;
    let old = OldMember::join(&mut scenario).await;
    for host in &scenario.cluster.hosts[..OLD] {
        host.wait_for_status("the old member as an active voter", |status| {
            let mut members = status["members"].as_array().into_iter().flatten();
            members.any(|m| m["host"] == host_name(OLD) && m["voter"] == true && m["lifecycle"] == "active")
        })
        .await;
    }
    old.assert_takes_part(&scenario, 1).await;

    let count = &before["count"];
    let mut body = plan_request("count", count.owner(), OLD);
    body["execute"] = true.into();
    let problem = scenario.request(0, Method::POST, "/migrations", Some(&body)).await.unwrap_err();
    assert_eq!(problem["code"], "migration.version");
    assert!(problem["detail"].as_str().unwrap().contains(&host_name(OLD)), "{problem}");
    assert_eq!(starts(&scenario.settle().await), starts(&before), "no part was interrupted");

    scenario.migrate("count", (count.owner(), count.spare_host())).await;
    let parts = scenario.settle().await;
    assert!(parts.values().all(|part| part.owner() != OLD && part.standby() != OLD));
    // Three of four voters remain, so the failover needs the old member.
    scenario.cluster.hosts[parts["count"].owner()].kill().await;
    assert_eq!(scenario.wait_for_failover().await["count"].owner(), parts["count"].standby());
    old.assert_takes_part(&scenario, 2).await;
}

mod soak {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "it needs the program of the last release, which `tests/soak rollback` builds"]
    async fn part_moves_and_fails_over_to_the_last_release_and_back() {
        let mut cluster = TestCluster::with(1, |_| Launcher::default(), &SETTINGS).await;
        for _ in 0..2 {
            let released = cluster.prepare(Launcher::default(), &SETTINGS).await;
            cluster.hosts[released].program = Some(std::env::var("KAILASH_RELEASED_PROGRAM").unwrap());
            cluster.start(released);
        }
        cluster.converge().await;
        let mut scenario = FlowScenario::new(cluster, 1).await;
        scenario.deploy(&scenario.document(1, 50_000), &spread_over_hosts()).await;

        // Only host 0 runs this release.
        for target in [0, 2, 0] {
            let owner = scenario.settle().await["count"].owner();
            scenario.migrate("count", (owner, target)).await;
        }

        let parts = scenario.settle().await;
        scenario.cluster.hosts[0].kill().await;
        let heir = scenario.wait_for_failover().await["count"].owner();
        assert_eq!(heir, parts["count"].standby());
        scenario.cluster.start(0);

        // The source of a migration becomes the standby.
        scenario.settle().await;
        scenario.migrate("count", (heir, 0)).await;
        scenario.settle().await;
        scenario.migrate("count", (0, heir)).await;
        assert_eq!(scenario.settle().await["count"].standby(), 0);

        scenario.cluster.hosts[heir].kill().await;
        assert_eq!(scenario.wait_for_failover().await["count"].owner(), 0);
        scenario.cluster.start(heir);
        scenario.settle().await;
    }
}
