//! Schedules and waits under wall clocks that jump, and runs of a schedule that must not overlap.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use jiff::Timestamp;
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep, timeout};

use super::{
    clocks::faked,
    harness::{Cluster, Host, Started},
};

const TIMEOUT: Duration = Duration::from_secs(60);
const BEGAN: &str = "a run began by the clock";
const SKIPPED: &str = "a time was skipped";
const QUICK: &str = r#"{ type: Expression, config: { expression: "1" } }"#;
const WAITS: &str = "{ type: SignalWait, config: { signal_name: go } }";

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

/// Sets a faked clock. The process never reads half a file.
fn set(clock: &Path, time: &str) {
    let new = clock.with_extension("new");
    fs::write(&new, time).unwrap();
    fs::rename(new, clock).unwrap();
}

/// The times of the log lines with `message`.
fn times(hosts: &[Host], message: &str) -> Vec<Timestamp> {
    let logs: String = hosts.iter().map(Host::log).collect();
    let lines = logs.lines().filter(|line| line.contains(message));
    lines.filter_map(|line| line.split_once(" at=")?.1.split(' ').next()?.parse().ok()).collect()
}

async fn until(hosts: &[Host], what: &str, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < TIMEOUT, "{what}:\n{}", hosts.iter().map(Host::log).collect::<String>());
        sleep(Duration::from_millis(20)).await;
    }
}

/// Waits for `count` further log lines with `message`.
async fn more(hosts: &[Host], message: &str, count: usize) {
    let before = times(hosts, message).len();
    until(hosts, message, || times(hosts, message).len() >= before + count).await;
}

async fn get(host: &Host, path: &str) -> String {
    let began = Instant::now();
    loop {
        match reqwest::get(format!("{}{path}", host.url)).await {
            Ok(answer) if answer.status().is_success() => return answer.text().await.unwrap(),
            answer => assert!(began.elapsed() < TIMEOUT, "{path}: {answer:?}\n{}", host.log()),
        }
        sleep(Duration::from_millis(20)).await;
    }
}

async fn status(host: &Host, run: &str) -> Json {
    serde_json::from_str(&get(host, &format!("/runs/{run}")).await).unwrap()
}

async fn reaches(host: &Host, run: &str, wanted: &str) {
    let reached = async {
        while status(host, run).await["status"] != wanted {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, reached).await.unwrap_or_else(|_| panic!("{run} is not {wanted}:\n{}", host.log()));
}

/// Starts a run that waits for `seconds`, and returns its id once it is suspended.
async fn delay(host: &Host, seconds: u32) -> String {
    get(host, "/health").await;
    let run =
        json!({ "workflow": { "nodes": { "wait": { "type": "Delay", "config": { "seconds": seconds } } } } });
    let answer = reqwest::Client::new().post(format!("{}/execute", host.url)).json(&run).send();
    let answer: Json = answer.await.unwrap().json().await.unwrap();
    answer["run_id"].as_str().unwrap_or_else(|| panic!("{answer}")).to_owned()
}

fn alone(root: &Path, settings: &[String], time: &str) -> ([Host; 1], PathBuf) {
    let clock = root.join("clock");
    set(&clock, time);
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let mut host = Host::alone(root, &settings, faked(&clock));
    host.start();
    ([host], clock)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_and_waits_survive_a_start_in_1970_a_clock_set_back_and_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let settings = every_second(root.path(), QUICK, false);
    let (mut hosts, clock) = alone(root.path(), &settings, "@1970-01-01 00:05:00");
    let long = delay(&hosts[0], 600).await;
    let today = Timestamp::now();
    set(&clock, "+0");
    until(&hosts, "a run of today", || times(&hosts, BEGAN).iter().any(|at| *at >= today)).await;

    let (short, began) = (delay(&hosts[0], 2).await, Instant::now());
    set(&clock, "-1h");
    reaches(&hosts[0], &short, "completed").await;
    assert!(began.elapsed() > Duration::from_secs(1));
    until(&hosts, "a run by the new time", || times(&hosts, BEGAN).last().is_some_and(|at| *at < today))
        .await;

    hosts[0].terminate().await;
    hosts[0].start();
    more(&hosts, BEGAN, 1).await;
    let waiting = status(&hosts[0], &long).await;
    assert_eq!(waiting["status"], "suspended");
    let shown: Timestamp = waiting["waits"]["until"].as_str().unwrap().parse().unwrap();
    let left = shown.as_second() - (Timestamp::now().as_second() - 3600);
    assert!((400..=600).contains(&left), "{left} s are left");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_ends_after_a_restart_in_1970() {
    let root = tempfile::tempdir().unwrap();
    let (mut hosts, clock) = alone(root.path(), &[], "+0");
    let run = delay(&hosts[0], 2).await;
    hosts[0].kill().await;
    set(&clock, "@1970-01-01 00:05:00");
    hosts[0].start();
    reaches(&hosts[0], &run, "completed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_without_a_host_ends_although_the_clock_is_set_back() {
    let root = tempfile::tempdir().unwrap();
    let (clock, document) = (root.path().join("clock"), root.path().join("waits.yaml"));
    set(&clock, "+0");
    fs::write(&document, "nodes: { wait: { type: Delay, config: { seconds: 1 } } }").unwrap();
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_kailash"));
    command.arg("run").arg(document).envs(faked(&clock).with).kill_on_drop(true);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    // Again and again, so that a jump falls into the wait whenever that starts.
    let began = Instant::now();
    for hours in 1.. {
        if let Ok(status) = timeout(Duration::from_millis(200), child.wait()).await {
            return assert!(status.unwrap().success());
        }
        assert!(began.elapsed() < TIMEOUT, "the wait does not end");
        set(&clock, &format!("-{hours}h"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_wrong_clock_moves_no_schedule_and_ends_no_wait() {
    let root = tempfile::tempdir().unwrap();
    let clock = |at: usize| root.path().join(format!("clock-{at}"));
    (0..3).for_each(|at| set(&clock(at), "+0"));
    let [folder, schedule] = every_second(root.path(), QUICK, false);
    let mut cluster =
        Cluster::with(3, |at| faked(&clock(at)), &[&folder, &schedule, "journal.place=cluster"]).await;
    let leader = cluster.leader().await;
    let other = (leader + 1) % 3;
    let long = delay(&cluster.hosts[other], 600).await;

    set(&clock(leader), "+1h");
    let short = delay(&cluster.hosts[leader], 1).await;
    reaches(&cluster.hosts[other], &short, "completed").await;
    more(&cluster.hosts, BEGAN, 3).await;
    cluster.hosts[leader].kill().await;
    cluster.start(leader);
    cluster.converge().await;
    more(&cluster.hosts, BEGAN, 2).await;

    assert_eq!(status(&cluster.hosts[other], &long).await["status"], "suspended");
    let began = times(&cluster.hosts, BEGAN);
    let ahead = Timestamp::now().as_second() + 5;
    assert!(began.iter().all(|at| at.as_second() < ahead), "{began:?}");
    assert_eq!(began.iter().collect::<BTreeSet<_>>().len(), began.len(), "{began:?}");
}

/// Kills the host that started a run, once times were skipped. Returns which one that is.
async fn kill_owner(hosts: &mut [Host]) -> usize {
    more(hosts, SKIPPED, 2).await;
    let owner = hosts.iter().position(|host| host.log().contains(BEGAN)).unwrap();
    hosts[owner].kill().await;
    owner
}

/// Checks that times are skipped until the waiting run of `owner` ends.
async fn skips_until_the_run_ends(hosts: &[Host], owner: usize) {
    let began = Instant::now();
    let runs: Json = loop {
        let runs: Json = serde_json::from_str(&get(&hosts[owner], "/runs").await).unwrap();
        if runs["runs"][0].is_object() {
            break runs;
        }
        assert!(began.elapsed() < TIMEOUT, "{runs}");
        sleep(Duration::from_millis(20)).await;
    };
    more(hosts, SKIPPED, 2).await;
    assert_eq!(times(hosts, BEGAN).len(), 1);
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
    let signal = reqwest::Client::new().post(signal).json(&json!({ "name": "go", "value": 1 }));
    signal.send().await.unwrap().error_for_status().unwrap();
    until(hosts, "the next run", || times(hosts, BEGAN).len() == 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_schedule_do_not_overlap_across_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let (mut hosts, _) = alone(root.path(), &every_second(root.path(), WAITS, false), "+0");
    let owner = kill_owner(&mut hosts).await;
    hosts[owner].start();
    skips_until_the_run_ends(&hosts, owner).await;
}

async fn cluster_skips(place: &str) {
    let root = tempfile::tempdir().unwrap();
    let [folder, schedule] = every_second(root.path(), WAITS, false);
    let mut cluster = Cluster::with(3, |_| Started::default(), &[&folder, &schedule, place]).await;
    let owner = kill_owner(&mut cluster.hosts).await;
    cluster.start(owner);
    skips_until_the_run_ends(&cluster.hosts, owner).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_schedule_do_not_overlap_between_hosts_with_their_own_journals() {
    cluster_skips("journal.place=host").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_schedule_do_not_overlap_between_hosts_with_journals_in_the_cluster() {
    cluster_skips("journal.place=cluster").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_schedule_overlap_if_it_says_so() {
    let root = tempfile::tempdir().unwrap();
    let (hosts, _) = alone(root.path(), &every_second(root.path(), WAITS, true), "+0");
    more(&hosts, BEGAN, 2).await;
    assert!(times(&hosts, SKIPPED).is_empty());
}
