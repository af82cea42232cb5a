//! Schedules and waits under wall clocks that jump, and runs of a schedule that must not overlap.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use jiff::Timestamp;
use kailash_test_support::wait::Wait;
use serde_json::{Value as Json, json};
use tokio::time::{Instant, timeout};

use super::{
    clocks::{set_clock, with_fake_clock},
    harness::{self, HostProcess, Launcher, TestCluster},
};
use crate::http_client;

const TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const RUN_STARTED_LOG: &str = "a run began by the clock";
const RUN_SKIPPED_LOG: &str = "skipped a scheduled run";
const QUICK_NODE: &str = r#"{ type: Expression, config: { expression: "1" } }"#;
const WAITING_NODE: &str = "{ type: SignalWait, config: { signal_name: go } }";

/// The settings of a schedule that runs `node` every second.
fn every_second(root: &Path, node: &str, overlap: bool) -> [String; 2] {
    let folder = root.join("workflows");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("tick.yaml"), format!("name: tick\nnodes: {{ only: {node} }}\n")).unwrap();
    [
        format!("workflows.folder={}", folder.display()),
        format!(r#"schedules.tick={{ workflow = "tick", cron = "* * * * * *", overlap = {overlap} }}"#),
    ]
}

/// The times of the log lines with `message`.
pub(super) fn logged_times(hosts: &[HostProcess], message: &str) -> Vec<Timestamp> {
    let logs: String = hosts.iter().map(HostProcess::log).collect();
    let lines = logs.lines().filter(|line| line.contains(message));
    lines.filter_map(|line| line.split_once(" at=")?.1.split(' ').next()?.parse().ok()).collect()
}

async fn wait_until(hosts: &[HostProcess], description: &str, condition: impl Fn() -> bool) {
    let logs = || hosts.iter().map(HostProcess::log).collect();
    Wait::new(description).logs(logs).until(async || condition()).await;
}

/// Waits for `count` further log lines with `message`.
async fn wait_for_more_lines(hosts: &[HostProcess], message: &str, count: usize) {
    let before = logged_times(hosts, message).len();
    wait_until(hosts, message, || logged_times(hosts, message).len() >= before + count).await;
}

async fn get(host: &HostProcess, path: &str) -> String {
    let send =
        async || http_client::new().get(format!("{}{path}", host.url)).send().await?.error_for_status();
    host.wait(path).value(send, Result::is_ok).await.unwrap().text().await.unwrap()
}

async fn status(host: &HostProcess, run: &str) -> Json {
    serde_json::from_str(&get(host, &format!("/runs/{run}")).await).unwrap()
}

async fn wait_for_status(host: &HostProcess, run: &str, expected: &str) {
    host.wait(expected).value(async || status(host, run).await, |run| run["status"] == expected).await;
}

/// Starts a run that waits for `seconds`, and returns its id once it is suspended.
async fn delay(host: &HostProcess, seconds: u32) -> String {
    get(host, "/health").await;
    let run =
        json!({ "workflow": { "nodes": { "wait": { "type": "Delay", "config": { "seconds": seconds } } } } });
    let response = http_client::new().post(format!("{}/execute", host.url)).json(&run).send();
    let response: Json = response.await.unwrap().json().await.unwrap();
    response["run_id"].as_str().unwrap_or_else(|| panic!("{response}")).to_owned()
}

fn start_standalone(root: &Path, settings: &[String], time: &str) -> ([HostProcess; 1], PathBuf) {
    let clock = root.join("clock");
    set_clock(&clock, time);
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let mut host = harness::standalone(root, &settings, with_fake_clock(&clock));
    host.start();
    ([host], clock)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_and_waits_survive_a_start_in_1970_a_clock_set_back_and_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let settings = every_second(root.path(), QUICK_NODE, false);
    let (mut hosts, clock) = start_standalone(root.path(), &settings, "@1970-01-01 00:05:00");
    let long = delay(&hosts[0], 600).await;
    let today = Timestamp::now();
    set_clock(&clock, "+0");
    wait_until(&hosts, "a run at the current time", || {
        logged_times(&hosts, RUN_STARTED_LOG).iter().any(|time| *time >= today)
    })
    .await;

    let short = delay(&hosts[0], 2).await;
    let started = Instant::now();
    set_clock(&clock, "-1h");
    wait_for_status(&hosts[0], &short, "completed").await;
    assert!(started.elapsed() > Duration::from_secs(1));
    wait_until(&hosts, "a run at the adjusted time", || {
        logged_times(&hosts, RUN_STARTED_LOG).last().is_some_and(|time| *time < today)
    })
    .await;

    hosts[0].terminate().await;
    hosts[0].start();
    wait_for_more_lines(&hosts, RUN_STARTED_LOG, 1).await;
    let waiting = status(&hosts[0], &long).await;
    assert_eq!(waiting["status"], "suspended");
    let shown: Timestamp = waiting["waits"]["until"].as_str().unwrap().parse().unwrap();
    let remaining = shown.as_second() - (Timestamp::now().as_second() - 3600);
    assert!((400..=600).contains(&remaining), "{remaining} s are left");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_ends_after_a_restart_in_1970() {
    let root = tempfile::tempdir().unwrap();
    let (mut hosts, clock) = start_standalone(root.path(), &[], "+0");
    let run = delay(&hosts[0], 2).await;
    hosts[0].kill().await;
    set_clock(&clock, "@1970-01-01 00:05:00");
    hosts[0].start();
    wait_for_status(&hosts[0], &run, "completed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_without_a_host_ends_although_the_clock_is_set_back() {
    let root = tempfile::tempdir().unwrap();
    let clock = root.path().join("clock");
    let document = root.path().join("waits.yaml");
    set_clock(&clock, "+0");
    fs::write(&document, "nodes: { wait: { type: Delay, config: { seconds: 1 } } }").unwrap();
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_kailash"));
    command.arg("run").arg(document).envs(with_fake_clock(&clock).env).kill_on_drop(true);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    // Set the clock back repeatedly, so that a jump falls into the wait whenever that starts.
    let started = Instant::now();
    for hours in 1.. {
        if let Ok(status) = timeout(Duration::from_millis(200), child.wait()).await {
            return assert!(status.unwrap().success());
        }
        assert!(started.elapsed() < TIMEOUT, "the wait does not end");
        set_clock(&clock, &format!("-{hours}h"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_wrong_clock_moves_no_schedule_and_ends_no_wait() {
    let root = tempfile::tempdir().unwrap();
    let clock = |index: usize| root.path().join(format!("clock-{index}"));
    (0..3).for_each(|index| set_clock(&clock(index), "+0"));
    let [folder, schedule] = every_second(root.path(), QUICK_NODE, false);
    let mut cluster = TestCluster::with(
        3,
        |index| with_fake_clock(&clock(index)),
        &[&folder, &schedule, "journal.place=cluster"],
    )
    .await;
    let leader = cluster.leader().await;
    let other = (leader + 1) % 3;
    let long = delay(&cluster.hosts[other], 600).await;

    set_clock(&clock(leader), "+1h");
    let short = delay(&cluster.hosts[leader], 1).await;
    wait_for_status(&cluster.hosts[other], &short, "completed").await;
    wait_for_more_lines(&cluster.hosts, RUN_STARTED_LOG, 3).await;
    cluster.hosts[leader].kill().await;
    cluster.start(leader);
    cluster.converge().await;
    wait_for_more_lines(&cluster.hosts, RUN_STARTED_LOG, 2).await;

    assert_eq!(status(&cluster.hosts[other], &long).await["status"], "suspended");
    let start_times = logged_times(&cluster.hosts, RUN_STARTED_LOG);
    let ahead = Timestamp::now().as_second() + 5;
    assert!(start_times.iter().all(|time| time.as_second() < ahead), "{start_times:?}");
    assert_eq!(start_times.iter().collect::<BTreeSet<_>>().len(), start_times.len(), "{start_times:?}");
}

/// Waits until scheduled runs are skipped, then kills the host that started the first run. Returns its index.
async fn kill_owner(hosts: &mut [HostProcess]) -> usize {
    wait_for_more_lines(hosts, RUN_SKIPPED_LOG, 2).await;
    let owner = hosts.iter().position(|host| host.log().contains(RUN_STARTED_LOG)).unwrap();
    hosts[owner].kill().await;
    owner
}

/// Checks that scheduled runs are skipped until the waiting run of `owner` ends.
async fn assert_skips_until_the_run_ends(hosts: &[HostProcess], owner: usize) {
    let list = async || serde_json::from_str::<Json>(&get(&hosts[owner], "/runs").await).unwrap();
    let runs = Wait::new("a run").value(list, |runs| runs["runs"][0].is_object()).await;
    wait_for_more_lines(hosts, RUN_SKIPPED_LOG, 2).await;
    assert_eq!(logged_times(hosts, RUN_STARTED_LOG).len(), 1);
    let mut counted = 0;
    for host in hosts.iter() {
        let metrics = get(host, "/metrics").await;
        let count = metrics
            .lines()
            .find_map(|line| line.strip_prefix(r#"kailash_schedule_skipped_total{schedule="tick"} "#));
        counted += count.unwrap().parse::<u64>().unwrap();
    }
    assert!(counted >= 2, "{counted} skips are counted");

    let signal = format!("{}/runs/{}/signal", hosts[owner].url, runs["runs"][0]["run_id"].as_str().unwrap());
    let signal = http_client::new().post(signal).json(&json!({ "name": "go", "value": 1 }));
    signal.send().await.unwrap().error_for_status().unwrap();
    wait_until(hosts, "the next run", || logged_times(hosts, RUN_STARTED_LOG).len() == 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_schedule_do_not_overlap_across_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let (mut hosts, _) = start_standalone(root.path(), &every_second(root.path(), WAITING_NODE, false), "+0");
    let owner = kill_owner(&mut hosts).await;
    hosts[owner].start();
    assert_skips_until_the_run_ends(&hosts, owner).await;
}

async fn assert_cluster_skips(journal_setting: &str) {
    let root = tempfile::tempdir().unwrap();
    let [folder, schedule] = every_second(root.path(), WAITING_NODE, false);
    let mut cluster =
        TestCluster::with(3, |_| Launcher::default(), &[&folder, &schedule, journal_setting]).await;
    let owner = kill_owner(&mut cluster.hosts).await;
    cluster.start(owner);
    assert_skips_until_the_run_ends(&cluster.hosts, owner).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_schedule_do_not_overlap_between_hosts_with_their_own_journals() {
    assert_cluster_skips("journal.place=host").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_schedule_do_not_overlap_between_hosts_with_journals_in_the_cluster() {
    assert_cluster_skips("journal.place=cluster").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_schedule_overlap_if_configured() {
    let root = tempfile::tempdir().unwrap();
    let (hosts, _) = start_standalone(root.path(), &every_second(root.path(), WAITING_NODE, true), "+0");
    wait_for_more_lines(&hosts, RUN_STARTED_LOG, 2).await;
    assert!(logged_times(&hosts, RUN_SKIPPED_LOG).is_empty());
}
