//! Hosts that stop or die outside of a migration, and a new version of the flow.

use kailash::host::recovery;
use serde_json::json;

use super::scenario::{FlowScenario, SETTINGS, TICKS_PER_S, host_name, spread_over_hosts, starts};
use crate::faults::harness::{Launcher, TestCluster};

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_loses_and_repeats_nothing() {
    let (mut scenario, mut parts) = FlowScenario::on_three_hosts().await;
    for host in 0..3 {
        assert!(parts.values().any(|part| part.owner() == host), "the host has a part to hand over");
        scenario.cluster.hosts[host].terminate().await;
        let handed_over = scenario.wait_for_parts("a host answers", |_| true).await;
        for (name, part) in &parts {
            let heir = if part.owner() == host { part.standby() } else { part.owner() };
            assert_eq!(handed_over[name].owner(), heir, "the owner of `{name}` once the host has exited");
        }
        scenario.wait_for_failover().await;
        scenario.cluster.start(host);
        parts = scenario.settle().await;
    }
    assert_eq!(scenario.repeats(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_update_keeps_the_counts_and_repeats_nothing() {
    let (scenario, before) = FlowScenario::on_three_hosts().await;
    assert_eq!(scenario.server.history().version(), 1);
    let version = scenario.deploy(&scenario.document(2, 50_000), &spread_over_hosts()).await;
    assert!(before.values().all(|part| part.version < Some(version)));
    let description = "all parts run the new version";
    scenario
        .wait_for_parts(description, |parts| parts.values().all(|part| part.version == Some(version)))
        .await;
    let after = scenario.settle().await;
    assert_eq!(scenario.server.history().version(), 2);
    assert!(after.iter().all(|(name, part)| part.host == before[name].host), "no part has moved");
    assert_eq!(scenario.repeats(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn flow_resumes_after_all_hosts_were_killed_at_once_and_one_was_restored() {
    let (mut scenario, parts) = FlowScenario::on_three_hosts().await;
    let restored = parts["count"].owner();
    let data = scenario.cluster.hosts[restored].data.clone();
    let backup = data.with_extension("backup");
    recovery::backup(&data, &backup).await.unwrap();
    let before = scenario.settle().await;
    // Paused first, no host sees another one die.
    scenario.cluster.hosts.iter().for_each(|host| host.pause());
    scenario.cluster.kill_all().await;
    std::fs::remove_dir_all(&data).unwrap();
    recovery::restore(&backup, &data).unwrap();
    (0..3).for_each(|host| scenario.cluster.start(host));
    let after = scenario.settle().await;
    assert!(after.iter().all(|(name, part)| part.epoch > before[name].epoch), "each part has a new epoch");
    assert_ne!(after["count"].owner(), restored, "the standby has the newer state");
    assert!(scenario.repeats() <= after["effect"].epoch - before["effect"].epoch);
}

#[tokio::test(flavor = "multi_thread")]
async fn survivor_of_two_hosts_keeps_its_own_parts_and_takes_over_none() {
    let mut scenario =
        FlowScenario::new(TestCluster::with(2, |_| Launcher::default(), &SETTINGS).await, 0).await;
    let mut document = scenario.document(1, 2_500);
    let mut place = json!({});
    document["nodes"]["total"] = json!({ "type": "Counter" });
    let link = json!({ "from": "clock.ticks", "to": "total.data", "stream": "durable" });
    document["connections"].as_array_mut().unwrap().push(link);
    for (node, host) in [("clock", 0), ("key", 0), ("count", 0), ("effect", 0), ("total", 1)] {
        place[node] = json!({ "prefer": [host_name(host)] });
    }
    scenario.deploy(&document, &place).await;
    let before = scenario.settle().await;
    assert!(before.iter().all(|(name, part)| part.owner() == usize::from(name == "total")));

    scenario.cluster.hosts[1].kill().await;
    // The ticks of six seconds: longer than the lease, and than the time after which a host is declared dead.
    let ticks = scenario.server.history().tick_count() + 6 * TICKS_PER_S;
    let has_continued = async || (scenario.server.history().tick_count() >= ticks).then_some(());
    scenario.wait_until("the survivor has kept running its parts", has_continued).await;
    scenario.cluster.hosts[0]
        .wait_for_status("the loss of the quorum", |status| status["quorum"] == false)
        .await;

    scenario.cluster.start(1);
    let after = scenario.settle().await;
    let mut expected = starts(&before);
    // One new epoch, on the same host, leaves no room for a takeover in between.
    expected.insert("total", (1, before["total"].epoch + 1));
    assert_eq!(starts(&after), expected);
    assert_eq!(scenario.repeats(), 0);
}
